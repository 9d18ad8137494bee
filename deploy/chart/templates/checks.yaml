{{- /* Rejects values that would be dropped unseen. */ -}}
{{- $auth := .Values.auth }}
{{- $backup := .Values.backup }}
{{- if and (or $auth.rbac.rootPassword $auth.rbac.existingSecret) (not $auth.rbac.create) }}
{{- fail "a password in auth.rbac has no effect without authentication: set auth.rbac.create=true" }}
{{- end }}
{{- if and $auth.rbac.rootPassword $auth.rbac.existingSecret }}
{{- fail "auth.rbac.rootPassword and auth.rbac.existingSecret both give root's password: drop one of them" }}
{{- end }}
{{- if and (or $auth.client.enableAuthentication $auth.client.existingSecret) (not $auth.client.secureTransport) }}
{{- fail "the certificates of auth.client have no effect without TLS: set auth.client.secureTransport=true" }}
{{- end }}
{{- if and $auth.client.extraDnsNames (or $auth.client.existingSecret (not $auth.client.secureTransport)) }}
{{- fail "auth.client.extraDnsNames has no effect unless the chart or cert-manager issues the clients' certificate: drop it" }}
{{- end }}
{{- if and $auth.peer.existingSecret (not $auth.peer.secureTransport) }}
{{- fail "auth.peer.existingSecret has no effect without TLS: set auth.peer.secureTransport=true" }}
{{- end }}
{{- if and $auth.certManager.issuerRef (not (or $auth.client.secureTransport $auth.peer.secureTransport)) }}
{{- fail "auth.certManager.issuerRef has no effect without TLS: set secureTransport=true in auth.client or auth.peer" }}
{{- end }}
{{- if and (or $backup.s3.url $backup.volume.existingClaim $backup.encryption.existingSecret) (not $backup.enabled) }}
{{- fail "the place or key in backup has no effect while it is off: set backup.enabled=true" }}
{{- end }}
{{- if and (or $backup.s3.endpoint $backup.s3.region $backup.s3.existingSecret) (not $backup.s3.url) }}
{{- fail "backup.s3 names no bucket: set backup.s3.url=s3://BUCKET/PREFIX" }}
{{- end }}
{{- if and $backup.s3.url $backup.volume.existingClaim }}
{{- fail "backup.s3.url and backup.volume.existingClaim both name a place: drop one of them" }}
{{- end }}
{{- if and $backup.restoreAt (not (and $backup.enabled $backup.restore)) }}
{{- fail "backup.restoreAt has no effect without a restore: set backup.enabled=true and backup.restore=true" }}
{{- end }}
{{- /* The members know each other by URLs that contain the scheme and the domain. */ -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.fullname" .) }}
{{- $known := dig "metadata" "annotations" "quorate/roster" "" . }}
{{- if and $known (ne $known (include "quorate.roster" $)) }}
{{- fail (printf "auth.peer.secureTransport and clusterDomain cannot be changed: keep those of %s" $known) }}
{{- end }}
{{- end }}

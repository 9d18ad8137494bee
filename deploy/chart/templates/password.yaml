{{- $rbac := .Values.auth.rbac }}
{{- if and $rbac.create (not $rbac.existingSecret) }}
{{- $key := $rbac.existingSecretPasswordKey }}
{{- $data := include "quorate.keptSecret" (list . (include "quorate.authSecret" .)) | fromJson | dig "data" dict }}
{{- $kept := get $data $key }}
{{- if and $data (not $kept) }}
{{- fail (printf "the secret %s has no key %s, and a new password would replace root's: set auth.rbac.existingSecretPasswordKey back" (include "quorate.authSecret" .) $key) }}
{{- end }}
{{- if and $kept $rbac.rootPassword (ne $kept (b64enc $rbac.rootPassword)) }}
{{- fail (printf "a new auth.rbac.rootPassword changes no password: run `quoratectl user passwd root`, and put the password into the secret %s first; for a new cluster, delete that secret" (include "quorate.authSecret" .)) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list . "-auth" dict) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep  # as the claims are kept
data:
  {{ quote $key }}: {{ $rbac.rootPassword | b64enc | default $kept | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}

{{- range $port := list "client" "peer" }}
{{- $settings := get $.Values.auth $port }}
{{- $secret := include "quorate.tlsSecret" (list $ $port) }}
{{- $names := include "quorate.dnsNames" (list $ $port) | fromJsonArray }}
{{- if and $settings.secureTransport (not $settings.existingSecret) }}
---
{{- if $.Values.auth.certManager.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "quorate.metadata" (list $ (printf "-%s" $port) dict) | nindent 2 }}
spec:
  secretName: {{ quote $secret }}
  commonName: quorate-{{ $port }}
  dnsNames: {{ toJson $names }}
  usages: [digital signature, key encipherment, server auth, client auth]
  issuerRef: {{ toJson $.Values.auth.certManager.issuerRef }}
{{- else }}
{{- $kept := include "quorate.keptSecret" (list $ $secret) | fromJson }}
{{- $data := $kept.data | default dict }}
{{- $extra := $settings.extraDnsNames | default list | uniq | sortAlpha | join "," }}
{{- if or (not $data) (ne $extra (dig "metadata" "annotations" "quorate/extra-dns-names" "" $kept)) }}
{{- $authority := dict }}
{{- if not $data }}
{{- $authority = genCA (printf "quorate-%s-ca" $port) 3650 }}
{{- $data = dict "ca.crt" (b64enc $authority.Cert) "ca.key" (b64enc $authority.Key) }}
{{- else if hasKey $data "ca.key" }}
{{- $authority = buildCustomCert (get $data "ca.crt") (get $data "ca.key") }}
{{- else }}
{{- fail (printf "auth.client.extraDnsNames needs a new certificate, but the secret %s has no ca.key: use auth.client.existingSecret" $secret) }}
{{- end }}
{{- $issued := genSignedCert (printf "quorate-%s" $port) nil $names 3650 $authority }}
{{- $data = merge (dict "tls.crt" (b64enc $issued.Cert) "tls.key" (b64enc $issued.Key)) $data }}
{{- end }}
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "quorate.metadata" (list $ (printf "-%s-tls" $port) dict) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep  # clients trust its CA
    quorate/extra-dns-names: {{ quote $extra }}  # other names get a new certificate of the same CA
data: {{ toJson $data }}  # no pod mounts ca.key
{{- end }}
{{- end }}
{{- end }}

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
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "quorate.metadata" (list $ (printf "-%s-tls" $port) dict) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep  # clients trust its CA
{{- with lookup "v1" "Secret" $.Release.Namespace $secret }}
data: {{ toJson .data }}
{{- else }}
{{- $authority := genCA (printf "quorate-%s-ca" $port) 3650 }}
{{- $issued := genSignedCert (printf "quorate-%s" $port) nil $names 3650 $authority }}
data:
  ca.crt: {{ b64enc $authority.Cert }}
  ca.key: {{ b64enc $authority.Key }}  # for further certificates; no pod mounts it
  tls.crt: {{ b64enc $issued.Cert }}
  tls.key: {{ b64enc $issued.Key }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- $rbac := .Values.auth.rbac }}
{{- if and $rbac.create (not $rbac.existingSecret) }}
{{- $key := $rbac.existingSecretPasswordKey }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace (include "quorate.authSecret" .) | dig "data" $key "" }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list . "-auth" dict) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep  # as the claims are kept
data:
  {{ quote $key }}: {{ $rbac.rootPassword | b64enc | default $kept | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}

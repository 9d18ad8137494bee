{{- if .Values.networkPolicy.enabled }}
{{- $members := dict "matchLabels" (include "quorate.selector" . | fromYaml) | toJson }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "quorate.metadata" (list . "" dict) | nindent 2 }}
spec:
  podSelector: {{ $members }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 2379}, {port: 2380}]
      from: [{podSelector: {{ $members }}}]
    - ports: [{port: 2381}]
    - ports: [{port: 2379}]
      {{- if not .Values.networkPolicy.allowExternal }}
      from: [{podSelector: {matchLabels: {"{{ include "quorate.fullname" . }}-client": "true"}}}]
      {{- end }}
    {{- range .Values.networkPolicy.extraIngress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}

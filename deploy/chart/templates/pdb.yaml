{{- if .Values.pdb.create }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "quorate.metadata" (list . "" dict) | nindent 2 }}
spec:
  maxUnavailable: {{ toJson .Values.pdb.maxUnavailable }}
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
{{- end }}

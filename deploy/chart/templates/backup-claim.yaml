{{- $volume := .Values.backup.volume }}
{{- if and .Values.backup.enabled (not .Values.backup.s3.url) (not $volume.existingClaim) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "quorate.metadata" (list . "-backup" (dict "app.kubernetes.io/component" "backup")) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: {{ toJson $volume.accessModes }}
  {{- with $volume.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ quote $volume.size }}}
{{- end }}

{{- $metrics := .Values.metrics }}
{{- if $metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "quorate.metadata" (list . "" $metrics.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  endpoints:
    - {port: metrics, interval: {{ quote $metrics.serviceMonitor.interval }}}  # only the headless service has this port
{{- end }}
{{- if $metrics.prometheusRule.enabled }}
{{- $own := printf "{job=\"%s-headless\",namespace=\"%s\"}" (include "quorate.fullname" .) .Release.Namespace }}
{{- $rules := .Files.Get "files/prometheus-rules.yml" | replace "{job=~\".*quorate.*\"}" $own }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "quorate.metadata" (list . "" $metrics.prometheusRule.labels) | nindent 2 }}
spec: {{- regexReplaceAll "\\bquorate_[a-z_]+" $rules (printf "${0}%s" $own) | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if $metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list . "-dashboard" $metrics.dashboard.labels) | nindent 2 }}
data:
  {{ include "quorate.fullname" . }}.json: {{ .Files.Get "files/dashboard.json" | quote }}
{{- end }}

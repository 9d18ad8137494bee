{{- define "quorate.name" -}}
{{- default .Chart.Name .Values.nameOverride | lower | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* The name of the StatefulSet and of the clients' service: a DNS label, with room for Kubernetes' suffixes.
A subchart always adds its own name, because the name of the release may contain several aliases. */}}
{{- define "quorate.fullname" -}}
{{- $name := include "quorate.name" . -}}
{{- $isNamed := and (contains $name .Release.Name) (not (contains "/charts/" .Template.BasePath)) -}}
{{- $full := .Values.fullnameOverride | default ($isNamed | ternary .Release.Name (printf "%s-%s" .Release.Name $name)) -}}
{{- $label := regexReplaceAll "^([0-9])" (regexReplaceAll "[._]" $full "-") "q${1}" -}}
{{- if gt (len $label) 52 -}}
{{- printf "%s-%s" (trunc 43 $label | trimSuffix "-") (sha256sum $full | trunc 8) -}}
{{- else -}}
{{- $label -}}
{{- end -}}
{{- end -}}

{{- define "quorate.selector" -}}
app.kubernetes.io/name: {{ include "quorate.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: member
{{- end -}}

{{/* The labels of an object. Argument: (list $ OWN-LABELS). */}}
{{- define "quorate.labels" -}}
{{- $ := first . -}}
{{- $usual := dict "app.kubernetes.io/version" $.Chart.AppVersion "app.kubernetes.io/managed-by" $.Release.Service -}}
{{- $_ := set $usual "helm.sh/chart" (printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_") -}}
{{- mergeOverwrite $usual ($.Values.commonLabels | default dict) (include "quorate.selector" $ | fromYaml) (last .) | toYaml -}}
{{- end -}}

{{/* Name, namespace and labels. Argument: (list $ SUFFIX OWN-LABELS). */}}
{{- define "quorate.metadata" -}}
{{- $ := first . -}}
name: {{ printf "%s%s" (include "quorate.fullname" $) (index . 1) | quote }}
namespace: {{ $.Release.Namespace | quote }}
labels: {{- include "quorate.labels" (list $ (last .)) | nindent 2 }}
{{- end -}}

{{- define "quorate.image" -}}
{{- $registry := (.Values.global | default dict).imageRegistry | default .Values.image.registry -}}
{{- list $registry .Values.image.repository | compact | join "/" -}}
{{- with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end -}}
{{- end -}}

{{- define "quorate.pullSecrets" -}}
{{- $secrets := list -}}
{{- range concat ((.Values.global | default dict).imagePullSecrets | default list) .Values.image.pullSecrets -}}
{{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) -}}
{{- end -}}
{{- toJson $secrets -}}
{{- end -}}

{{/* The domain below which each member has its name. */}}
{{- define "quorate.domain" -}}
{{ include "quorate.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "quorate.url" -}}
{{ .Values.auth.client.secureTransport | ternary "https" "http" }}://{{ include "quorate.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:{{ .Values.service.ports.client }}
{{- end -}}

{{/* The secret with the certificate for one port. Argument: (list $ "client") or (list $ "peer"). */}}
{{- define "quorate.tlsSecret" -}}
{{- $ := first . -}}
{{- (get $.Values.auth (last .)).existingSecret | default (printf "%s-%s-tls" (include "quorate.fullname" $) (last .)) -}}
{{- end -}}

{{/* The secret that an earlier installation or upgrade has left, as JSON. Argument: (list $ NAME). */}}
{{- define "quorate.keptSecret" -}}
{{- lookup "v1" "Secret" (first .).Release.Namespace (last .) | toJson -}}
{{- end -}}

{{/* The names in a port's certificate, as JSON. */}}
{{- define "quorate.dnsNames" -}}
{{- $ := first . -}}
{{- $names := list (printf "*.%s" (include "quorate.domain" $)) -}}
{{- if eq (last .) "client" -}}
{{- $short := include "quorate.fullname" $ -}}
{{- $long := printf "%s.%s" $short $.Release.Namespace -}}
{{- $service := list $short $long (printf "%s.svc" $long) (printf "%s.svc.%s" $long $.Values.clusterDomain) -}}
{{- $names = concat $names $service (list "localhost") ($.Values.auth.client.extraDnsNames | default list) -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}

{{- define "quorate.authSecret" -}}
{{- .Values.auth.rbac.existingSecret | default (printf "%s-auth" (include "quorate.fullname" .)) -}}
{{- end -}}

{{- define "quorate.roster" -}}
{{ .Values.auth.peer.secureTransport | ternary "https" "http" }}://{{ include "quorate.fullname" . }}-{n}.{{ include "quorate.domain" . }}:2380
{{- end -}}

{{/* A user's text in an argument or a variable, where Kubernetes would replace $(NAME). */}}
{{- define "quorate.literal" -}}
{{- replace "$" "$$" . | quote -}}
{{- end -}}

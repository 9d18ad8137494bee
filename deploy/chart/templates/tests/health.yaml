{{- $client := .Values.auth.client }}
apiVersion: v1
kind: Pod
metadata:
  {{- $labels := dict "app.kubernetes.io/component" "test" (printf "%s-client" (include "quorate.fullname" .)) "true" }}
  {{- include "quorate.metadata" (list . "-test" $labels) | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext: {{ toJson .Values.podSecurityContext }}
  imagePullSecrets: {{ include "quorate.pullSecrets" . }}
  nodeSelector: {{ toJson .Values.nodeSelector }}
  tolerations: {{ toJson .Values.tolerations }}
  containers:
    - name: health
      image: {{ include "quorate.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [python, -m, quorate.node.check]  # a linearizable read through the clients' service
      args:
        - --wait=60
        {{- if $client.secureTransport }}
        - --cacert=/etc/quorate/ca.crt
        {{- end }}
        {{- if $client.enableAuthentication }}
        - --cert=/etc/quorate/tls.crt
        - --key=/etc/quorate/tls.key
        {{- end }}
        - {{ include "quorate.url" . | quote }}
      resources: {{ toJson .Values.resources }}
      securityContext: {{ toJson .Values.containerSecurityContext }}
      {{- if $client.secureTransport }}
      volumeMounts: [{name: tls, mountPath: /etc/quorate, readOnly: true}]
  volumes:
    - name: tls
      secret:
        secretName: {{ include "quorate.tlsSecret" (list . "client") | quote }}
        items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
      {{- end }}

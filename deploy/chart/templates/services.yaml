# Gives each member its name before it is ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "-headless" dict) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "" dict) | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: client, port: {{ .Values.service.ports.client }}, targetPort: client}

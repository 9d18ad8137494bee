{{- $name := include "quorate.fullname" . }}
{{- $domain := include "quorate.domain" . }}
{{- $auth := .Values.auth }}
{{- $backup := .Values.backup }}
{{- $client := $auth.client.secureTransport | ternary "https" "http" }}
{{- $peer := $auth.peer.secureTransport | ternary "https" "http" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" (list . "" dict) | nindent 2 }}
  annotations:
    quorate/roster: {{ include "quorate.roster" . | quote }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ .Values.replicaCount }}  # the members read it here, so a new size restarts none of them
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorate.labels" (list . (merge (include "quorate.selector" . | fromYaml) .Values.podLabels)) | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      serviceAccountName: {{ $name | quote }}
      enableServiceLinks: false  # variables of a service named etcd would be read as settings
      terminationGracePeriodSeconds: 140  # a surplus member may need 100 s to leave
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ include "quorate.pullSecrets" . }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      priorityClassName: {{ .Values.priorityClassName | quote }}
      {{- $members := dict "matchLabels" (include "quorate.selector" . | fromYaml) }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $members }}
      {{- if .Values.affinity }}
      affinity: {{ toJson .Values.affinity }}
      {{- else if eq .Values.podAntiAffinityPreset "hard" }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $apart }}]
      {{- else if eq .Values.podAntiAffinityPreset "soft" }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $apart }}}]
      {{- end }}
      {{- $zones := dict "topologyKey" "topology.kubernetes.io/zone" "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway" "labelSelector" $members }}
      topologySpreadConstraints: {{ .Values.topologySpreadConstraints | default (list $zones) | toJson }}
      containers:
        - name: quorate
          image: {{ include "quorate.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - --name=$(POD)
            - --data-dir=/var/lib/quorate/data
            - --run-dir=/tmp/quorate
            - --listen-client-urls={{ $client }}://0.0.0.0:2379
            - --listen-peer-urls={{ $peer }}://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls={{ $client }}://$(POD).{{ $domain }}:2379
            - --initial-advertise-peer-urls={{ $peer }}://$(POD).{{ $domain }}:2380
            - --roster={{ include "quorate.roster" . }}
            - --roster-size=https://kubernetes.default.svc/apis/apps/v1/namespaces/{{ .Release.Namespace }}/statefulsets/{{ $name }}/scale
            {{- if $auth.rbac.create }}
            - --root-password-file=/etc/quorate/auth/root-password
            {{- end }}
            {{- if $auth.client.secureTransport }}
            - --cert-file=/etc/quorate/client/tls.crt
            - --key-file=/etc/quorate/client/tls.key
            - --discovery-cacert=/etc/quorate/client/ca.crt
            {{- end }}
            {{- if $auth.client.enableAuthentication }}
            - --client-cert-auth
            - --trusted-ca-file=/etc/quorate/client/ca.crt
            - --discovery-cert=/etc/quorate/client/tls.crt
            - --discovery-key=/etc/quorate/client/tls.key
            {{- end }}
            {{- if $auth.peer.secureTransport }}
            - --peer-cert-file=/etc/quorate/peer/tls.crt
            - --peer-key-file=/etc/quorate/peer/tls.key
            - --peer-client-cert-auth
            - --peer-trusted-ca-file=/etc/quorate/peer/ca.crt
            - --peer-cert-allowed-hostname={{ $name }}-0.{{ $domain }}  # all members show one certificate
            {{- end }}
            {{- if $backup.enabled }}
            - {{ include "quorate.literal" (printf "--backup-to=%s" ($backup.s3.url | default (printf "/var/backups/quorate/%s" $name))) }}
            - --restore-from-backup={{ $backup.restore }}
            {{- end }}
            {{- if $backup.encryption.existingSecret }}
            - --backup-key-file=/etc/quorate/encryption/key
            {{- end }}
            {{- with $backup.restoreAt }}
            - {{ printf "--restore-at=%s" . | quote }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCDCTL_ENDPOINTS, value: "{{ $client }}://$(POD).{{ $domain }}:2379"}  # for quoratectl in the pod
            {{- if $auth.client.secureTransport }}
            - {name: ETCDCTL_CACERT, value: /etc/quorate/client/ca.crt}
            {{- end }}
            {{- if $auth.client.enableAuthentication }}
            - {name: ETCDCTL_CERT, value: /etc/quorate/client/tls.crt}
            - {name: ETCDCTL_KEY, value: /etc/quorate/client/tls.key}
            {{- end }}
            {{- with $backup.s3.endpoint }}
            - {name: AWS_ENDPOINT_URL, value: {{ include "quorate.literal" . }}}
            {{- end }}
            {{- with $backup.s3.region }}
            - {name: AWS_DEFAULT_REGION, value: {{ include "quorate.literal" . }}}
            {{- end }}
            {{- if $backup.s3.existingSecret }}
            - {name: AWS_SHARED_CREDENTIALS_FILE, value: /etc/quorate/s3/credentials}
            {{- end }}
            {{- range .Values.extraEnvVars }}
            - {{ toJson . }}
            {{- end }}
          {{- if or .Values.extraEnvVarsCM .Values.extraEnvVarsSecret }}
          envFrom:
            {{- with .Values.extraEnvVarsCM }}
            - configMapRef: {name: {{ quote . }}}
            {{- end }}
            {{- with .Values.extraEnvVarsSecret }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
          {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          startupProbe:  # a member may wait for the others without a limit
            exec: {command: [test, -e, /tmp/quorate/settled]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 1000000000
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 10
          resources: {{ toJson .Values.resources }}
          securityContext: {{ toJson .Values.containerSecurityContext }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: tmp, mountPath: /tmp}
            - {name: secrets, mountPath: /etc/quorate, readOnly: true}
            {{- if and $backup.enabled (not $backup.s3.url) }}
            - {name: backup, mountPath: /var/backups/quorate}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: secrets
          projected:
            defaultMode: 288  # 0440
            sources:
              - downwardAPI: {items: [{path: pod, fieldRef: {fieldPath: metadata.name}}]}  # the list must not be empty
              {{- if $auth.rbac.create }}
              - secret:
                  name: {{ include "quorate.authSecret" . | quote }}
                  items: [{key: {{ $auth.rbac.existingSecretPasswordKey | quote }}, path: auth/root-password}]
              {{- end }}
              {{- range $port := list "client" "peer" }}
              {{- if (get $auth $port).secureTransport }}
              - secret:
                  name: {{ include "quorate.tlsSecret" (list $ $port) | quote }}
                  items:
                    {{- range list "tls.crt" "tls.key" "ca.crt" }}
                    - {key: {{ . }}, path: {{ $port }}/{{ . }}}
                    {{- end }}
              {{- end }}
              {{- end }}
              {{- with $backup.s3.existingSecret }}
              - secret: {name: {{ quote . }}, items: [{key: credentials, path: s3/credentials}]}
              {{- end }}
              {{- with $backup.encryption.existingSecret }}
              - secret: {name: {{ quote . }}, items: [{key: key, path: encryption/key}]}
              {{- end }}
        {{- if and $backup.enabled (not $backup.s3.url) }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ $backup.volume.existingClaim | default (printf "%s-backup" $name) | quote }}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: {{ toJson .Values.persistence.accessModes }}
        {{- $global := .Values.global | default dict }}
        {{- with coalesce $global.storageClass .Values.persistence.storageClass $global.defaultStorageClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size | quote }}}

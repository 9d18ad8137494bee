# docs/helm.md explains these values. values.schema.json rejects unknown ones.

nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
commonLabels: {}

image:
  registry: ""
  repository: quorate  # the name in your registry
  tag: ""  # default: the chart's appVersion
  digest: ""  # sha256:...; replaces the tag
  pullPolicy: IfNotPresent
  pullSecrets: []  # names

replicaCount: 3  # up to 9; 0 pauses the cluster

auth:
  rbac:
    create: false  # turn authentication on
    rootPassword: ""  # default: a random one
    existingSecret: ""
    existingSecretPasswordKey: root-password
  # Certificates come from existingSecret (tls.crt, tls.key, ca.crt), else from cert-manager, else from the chart.
  client:
    secureTransport: false
    enableAuthentication: false  # require client certificates
    existingSecret: ""
    extraDnsNames: []  # names, no IP addresses
  peer:
    secureTransport: false  # cannot be changed after the installation
    existingSecret: ""
  certManager:
    issuerRef: {}  # such as {kind: ClusterIssuer, name: internal}; it has to supply ca.crt

backup:
  enabled: false
  restore: true  # restore when no member has data
  restoreAt: ""  # such as "2026-03-01T14:05:00Z", later with the code that confirms it; default: the newest state
  s3:
    url: ""  # s3://BUCKET/PREFIX; default: the volume below
    endpoint: ""
    region: ""
    existingSecret: ""  # its key `credentials` holds AWS's credentials file; default: the role of the service account
  volume:
    existingClaim: ""
    storageClass: ""
    accessModes: [ReadWriteMany]
    size: 20Gi
  encryption:
    existingSecret: ""  # its key `key` holds the output of age-keygen

persistence:
  storageClass: ""
  accessModes: [ReadWriteOnce]
  size: 8Gi

service:
  type: ClusterIP
  ports:
    client: 2379
  annotations: {}

serviceAccount:
  annotations: {}

resources:
  requests: {cpu: 100m, memory: 256Mi}

pdb:
  create: true
  maxUnavailable: 1

podAntiAffinityPreset: soft  # hard: never two members on one node; "": no rule
affinity: {}  # replaces the preset
topologySpreadConstraints: []  # default: zones, where possible
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 2379
  runAsGroup: 2379
  fsGroup: 2379
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

networkPolicy:
  enabled: true  # only members reach the peer port
  allowExternal: true  # false: only pods with the label FULLNAME-client: "true" reach the client port
  extraIngress: []

metrics:
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}

extraArgs: []  # such as --auto-compaction-retention=1h
extraEnvVars: []
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
extraVolumes: []
extraVolumeMounts: []

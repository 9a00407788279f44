# README.md describes every value. templates/_values.tpl repeats the defaults that apply if a value is null or absent.

# For `condition:` in a chart that depends on this one.
enabled: true
global:
  imageRegistry: ""
  imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""
commonLabels: {}
commonAnnotations: {}

# Both repositories are required; `make dist` sets them in the packaged chart. Tags default to the chart's appVersion.
image:
  repository: ""
  tag: ""
  digest: ""
  pullPolicy: ""
nodeImage:
  repository: ""
  tag: ""
  digest: ""
mongodb:
  image:
    repository: docker.io/library/mongo
    # The default digest is part of the tag, so that it doesn't override another tag.
    tag: 8.0.32@sha256:4968f22d0c6c10ef29952f3e807f62872ba22b3312f25803564fbfc08255efc2
    digest: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

crds:
  install: true

# Read the section "Permissions" of README.md before you install the chart on a shared cluster.
watchNamespaces: []
allowCustomImages: true
rbac:
  create: true
userRoles:
  create: true
  aggregateToView: true
  aggregateToEdit: false
  leaseReaderGroups: ["system:authenticated"]
serviceAccount:
  create: true
  automount: true
  name: ""
  annotations: {}

# Admission policies that enforce spec.deletionProtection. null follows rbac.create.
deletionGuard:
  enabled: null

# A new RaftCluster takes these for the parts of its spec that it leaves out.
clusterDefaults:
  backup: {}
  # With `backup: {ifMissing: Fail}`, a new cluster that finds no backup waits instead of starting empty.
  bootstrap: {}
  ledger: {}
  storage: {}
  resources: {}
  monitoring: {}
installationName: ""
maxConcurrentRollouts: 0

# The operator's own pods.
replicas: 2
replicaCount: null
disruptionBudget: true
logLevel: info
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
livenessProbe:
  httpGet: {path: /livez, port: probes}
  periodSeconds: 10
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: probes}
  periodSeconds: 2
extraArgs: []
extraEnv: []
volumes: []
volumeMounts: []

# Scraping, alerts and a dashboard, for the Prometheus Operator and Grafana.
monitoring:
  enabled: false
  labels: {}
  prometheusNamespace: monitoring
  manualURL: ""
  rules:
    enabled: true
    skip: []
  dashboard:
    enabled: true
    namespace: ""
    labels: {grafana_dashboard: "1"}
    annotations: {}

metrics:
  onProbePort: null
  tlsSecretName: ""
  serviceAnnotations: {}
  podMonitor:
    enabled: false
    labels: {}
    tlsSecretName: ""
    serverName: ""

example:
  enabled: false
  name: example
  replicas: 3
  mongodb: false

# README.md describes every value.

# Raftery's images are not published, so both repositories are required. Tags default to the chart's appVersion.
image:
  repository: ""
  tag: ""
  digest: ""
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
userRoles:
  create: true
  aggregateToView: true
  aggregateToEdit: false
serviceAccount:
  name: ""
  annotations: {}

# The operator's own pods.
replicas: 2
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

metrics:
  tlsSecretName: ""
  serviceAnnotations: {}

example:
  enabled: false
  name: example
  replicas: 3

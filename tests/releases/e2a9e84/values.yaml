# Image of the operator.
image: registry.example/raftery-operator:0.1.0
# Image of the node, for RaftClusters that name none.
nodeImage: registry.example/raftery-node:0.1.0
imagePullPolicy: IfNotPresent
imagePullSecrets: []

mongodb:
  # Image of managed MongoDBs (spec.ledger.mongodb.managed).
  image: docker.io/library/mongo:8.0

# Replicas of the operator; one acts, the others stand by.
replicas: 1

# Namespaces that the operator works in. Empty: all, with a ClusterRole.
watchNamespaces: []

# error, warn, info, debug, trace, or levels by module.
logLevel: info

resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi}

nodeSelector: {}
tolerations: []
affinity: {}
podAnnotations: {}
podLabels: {}

serviceAccount:
  # Default: the release's name.
  name: ""
  annotations: {}

# A first RaftCluster in the release's namespace.
example:
  enabled: false
  name: example
  replicas: 3

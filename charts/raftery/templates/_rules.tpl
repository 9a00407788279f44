{{/* Permissions of the operator in the namespaces that it watches. */}}
{{- define "raftery.rules" -}}
- apiGroups: [raftery.dev]
  resources: [raftclusters, raftusers]
  verbs: [get, list, watch]
- apiGroups: [raftery.dev]
  resources: [raftclusters/status, raftusers/status]
  verbs: [update]
- apiGroups: [raftery.dev]
  # Needed for owner references with blockOwnerDeletion, if the API server checks permissions for them.
  resources: [raftclusters/finalizers]
  verbs: [update]
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [apps]
  # Only for RaftClusters with a backup.
  resources: [deployments]
  verbs: [get, create, patch, delete]
- apiGroups: [""]
  # Without a quorum, a label on the pods keeps the client Service away from members without data.
  # Pods are only created in dry runs, which show that a pod that is about to stop can be recreated.
  resources: [pods]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [services, configmaps]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  # The Secret of a user is deleted with that user.
  resources: [secrets]
  verbs: [get, create, update, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [monitoring.coreos.com]
  # Only for RaftClusters with monitoring. The CRD need not exist.
  resources: [podmonitors]
  verbs: [get, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  # Only a pod's events say why its volume can't be mounted.
  resources: [events]
  verbs: [list]
- apiGroups: [""]
  # Default requests give way to a LimitRange of the namespace.
  resources: [limitranges]
  verbs: [list]
- apiGroups: [""]
  # Volumes only grow as far as leaves room for a replacement.
  resources: [resourcequotas]
  verbs: [list]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end -}}

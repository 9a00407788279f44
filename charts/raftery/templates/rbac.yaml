{{- include "raftery.completeValues" . -}}
{{- if .Values.rbac.create }}
{{- $name := include "raftery.name" . -}}
{{- $subject := dict "kind" "ServiceAccount" "name" (include "raftery.serviceAccount" .) "namespace" .Release.Namespace }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}
  {{- include "raftery.metadata" (dict "root" .) | nindent 2 }}
rules:
# Before it replaces a member, the operator checks whether the Kubernetes node with its volume is lost. It also follows
# the zones and taints of all nodes, to keep the voters apart and to notice drains.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, watch]
# The labels of a namespace decide whether a RaftCluster admits its RaftUsers.
- apiGroups: [""]
  resources: [namespaces]
  verbs: [list, watch]
# A storage class without a provisioner can only provide the volumes that exist.
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get, list]
# A cluster with storage.maxSize reports early if its volumes can't grow. The list shows the default class.
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [get, list]
# The Lease of another installation shows whether that installation still runs.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get]
{{- if not .Values.watchNamespaces }}
{{ include "raftery.rules" . }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}
  {{- include "raftery.metadata" (dict "root" .) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .Release.Namespace }}-{{ $name }}}
subjects: [{{ toJson $subject }}]
---
# Leader election between the replicas of the operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace | quote }}
  {{- include "raftery.metadata" (dict "root" .) | nindent 2 }}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace | quote }}
  {{- include "raftery.metadata" (dict "root" .) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-lease}
subjects: [{{ toJson $subject }}]
{{- range include "raftery.watchNamespaces" . | splitList "," | compact }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name | quote }}
  namespace: {{ . | quote }}
  {{- include "raftery.metadata" (dict "root" $) | nindent 2 }}
rules:
{{ include "raftery.rules" $ }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name | quote }}
  namespace: {{ . | quote }}
  {{- include "raftery.metadata" (dict "root" $) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name | quote }}}
subjects: [{{ toJson $subject }}]
{{- end }}
{{- end }}

{{- include "raftery.completeValues" . -}}
{{- if and .Values.rbac.create .Values.userRoles.create }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ .Release.Name }}-raftclusters-view
  {{- include "raftery.metadata" (dict "root" . "labels" (dict "rbac.authorization.k8s.io/aggregate-to-view" .Values.userRoles.aggregateToView)) | nindent 2 }}
rules:
- apiGroups: [raftery.dev]
  resources: [raftclusters, raftclusters/status, raftclusters/scale, raftusers]
  verbs: [get, list, watch]
---
# Without write access to the status, because the operator relies on its notes there.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ .Release.Name }}-raftclusters-edit
  {{- include "raftery.metadata" (dict "root" . "labels" (dict "rbac.authorization.k8s.io/aggregate-to-edit" .Values.userRoles.aggregateToEdit)) | nindent 2 }}
rules:
- apiGroups: [raftery.dev]
  resources: [raftclusters]
  verbs: [get, list, watch, create, update, patch, delete, deletecollection]
- apiGroups: [raftery.dev]
  resources: [raftclusters/scale]
  verbs: [get, update, patch]
- apiGroups: [raftery.dev]
  resources: [raftclusters/status]
  verbs: [get]
---
# A RaftUser gets nothing unless the owner of a RaftCluster admits its namespace, so every team may write one.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ .Release.Name }}-raftusers-edit
  {{- include "raftery.metadata" (dict "root" . "labels" (dict "rbac.authorization.k8s.io/aggregate-to-edit" true)) | nindent 2 }}
rules:
- apiGroups: [raftery.dev]
  resources: [raftusers]
  verbs: [get, list, watch, create, update, patch, delete, deletecollection]
{{- with .Values.userRoles.leaseReaderGroups }}
{{- $name := printf "%s-lease-reader" (include "raftery.name" $) }}
---
# `kubectl raftery status` reads the Lease to tell whether the operator runs. The roles above can't allow that: they
# are usually bound in other namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  {{- include "raftery.metadata" (dict "root" $) | nindent 2 }}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "raftery.leaseName" $ }}]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  {{- include "raftery.metadata" (dict "root" $) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
{{- range . }}
- {apiGroup: rbac.authorization.k8s.io, kind: Group, name: {{ include "raftery.text" . | quote }}}
{{- end }}
{{- end }}
{{- end }}

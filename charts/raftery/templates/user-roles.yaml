{{- if .Values.userRoles.create }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ .Release.Name }}-raftclusters-view
  labels:
    {{- include "raftery.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: {{ .Values.userRoles.aggregateToView | quote }}
rules:
- apiGroups: [raftery.dev]
  resources: [raftclusters, raftclusters/status, raftclusters/scale]
  verbs: [get, list, watch]
---
# Without write access to the status, because the operator relies on its notes there.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ .Release.Name }}-raftclusters-edit
  labels:
    {{- include "raftery.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: {{ .Values.userRoles.aggregateToEdit | quote }}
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
{{- end }}

{{- /* A hook, because Helm can't create a CRD and an object of its kind in one step. */ -}}
{{- if .Values.example.enabled }}
{{- $api := "raftery.dev/v1alpha1" }}
{{- if not (and (.Capabilities.APIVersions.Has $api) (lookup $api "RaftCluster" .Release.Namespace .Values.example.name)) }}
apiVersion: {{ $api }}
kind: RaftCluster
metadata:
  name: {{ .Values.example.name }}
  namespace: {{ .Release.Namespace }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    # The default policy would delete an existing RaftCluster of this name.
    helm.sh/hook-delete-policy: hook-failed
spec:
  replicas: {{ .Values.example.replicas }}
{{- end }}
{{- end }}

{{- /* Helm never upgrades the files in a chart's directory crds/, so the CRD is a template. */ -}}
{{- if .Values.crds.install }}
{{- $crd := .Files.Get "files/raftclusters.raftery.dev.yaml" | fromYaml }}
apiVersion: {{ $crd.apiVersion }}
kind: {{ $crd.kind }}
metadata:
  name: {{ $crd.metadata.name }}
  labels: {{- include "raftery.labels" . | nindent 4 }}
  annotations:
    # Deleting the CRD would delete every RaftCluster.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec: {{- toYaml $crd.spec | nindent 2 }}
{{- end }}

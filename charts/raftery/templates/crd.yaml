{{- /* Helm never upgrades the files in a chart's directory crds/, so the CRDs are templates. */ -}}
{{- include "raftery.completeValues" . -}}
{{- if .Values.crds.install }}
{{- /* Deleting a CRD would delete all its objects. Helm, Argo CD and Flux each have a way to keep it. */}}
{{- $argo := "argocd.argoproj.io/sync-options" }}
{{- $options := list "Prune=false,Delete=false" (get (.Values.commonAnnotations | default dict) $argo) | compact | join "," }}
{{- $keep := dict "helm.sh/resource-policy" "keep" $argo $options "kustomize.toolkit.fluxcd.io/prune" "disabled" }}
{{- range list "raftclusters" "raftusers" }}
{{- $crd := printf "files/%s.raftery.dev.yaml" . | $.Files.Get | fromYaml }}
---
apiVersion: {{ $crd.apiVersion }}
kind: {{ $crd.kind }}
metadata:
  name: {{ $crd.metadata.name }}
  {{- include "raftery.metadata" (dict "root" $ "annotations" $keep) | nindent 2 }}
spec: {{- toYaml $crd.spec | nindent 2 }}
{{- end }}
{{- end }}

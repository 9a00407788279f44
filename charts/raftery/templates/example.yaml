{{- /*
The example is a hook, because Helm can't create a CRD and an object of its kind in one step.

An example that an earlier chart created as an ordinary object stays one, because Helm deletes an object that leaves
the manifest. Helm validates the object against the installed CRD, so it gets no newer fields unless a value asks for them.
*/ -}}
{{- include "raftery.completeValues" . -}}
{{- if .Values.example.enabled }}
{{- $api := "raftery.dev/v1alpha1" }}
{{- $existing := dict }}
{{- $isOrdinary := false }}
{{- if .Capabilities.APIVersions.Has $api }}
{{- $existing = lookup $api "RaftCluster" .Release.Namespace .Values.example.name }}
{{- $annotations := dig "metadata" "annotations" dict $existing }}
{{- $isOrdinary = and (eq (get $annotations "meta.helm.sh/release-name") .Release.Name) (not (hasKey $annotations "helm.sh/hook")) }}
{{- end }}
{{- if or $isOrdinary (not $existing) }}
apiVersion: {{ $api }}
kind: RaftCluster
metadata:
  name: {{ .Values.example.name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  {{- if $isOrdinary }}
  {{- include "raftery.metadata" (dict "root" .) | nindent 2 }}
  {{- else }}
  {{- with include "raftery.texts" (list .Values.commonLabels) }}
  labels: {{- . | nindent 4 }}
  {{- end }}
  {{- /* The default policy would delete an existing RaftCluster of this name. */}}
  {{- $hook := dict "helm.sh/hook" "post-install,post-upgrade" "helm.sh/hook-delete-policy" "hook-failed" }}
  annotations: {{- include "raftery.texts" (list .Values.commonAnnotations $hook) | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ .Values.example.replicas }}
  {{- if not $isOrdinary }}
  {{- $inherited := dict }}
  {{- range $key, $value := .Values.commonLabels }}
  {{- if not (regexMatch "^(app\\.kubernetes\\.io|raftery\\.dev)/" $key) }}{{ $_ := set $inherited $key $value }}{{ end }}
  {{- end }}
  {{- with include "raftery.texts" (list $inherited) }}
  inheritedMetadata:
    labels: {{- . | nindent 6 }}
  {{- end }}
  {{- with include "raftery.pullSecrets" . }}
  podTemplate:
    spec:
      imagePullSecrets: {{- trim . | nindent 6 }}
  {{- end }}
  {{- end }}
  {{- if .Values.example.mongodb }}
  ledger:
    mongodb: {managed: {}}
    whenFull: DropOldest
  {{- end }}
{{- end }}
{{- end }}

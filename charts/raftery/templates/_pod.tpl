{{/*
The operator's variables. Images are variables and not flags, so that Kustomize can replace them.

A fieldRef is replaced as a whole. Without its default apiVersion it differs from the stored one, and a server-side
apply by another manager reports a conflict.
*/}}
{{- define "raftery.env" -}}
{{- $node := dict "root" . "name" "nodeImage" "image" .Values.nodeImage "path" "raftery-node" "tag" .Chart.AppVersion -}}
{{- $mongodb := dict "root" . "name" "mongodb.image" "image" .Values.mongodb.image "path" "library/mongo" -}}
- name: POD_NAME
  valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.name}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}
- name: RAFTERY_NODE_IMAGE
  value: {{ include "raftery.image" $node | quote }}
- name: RAFTERY_MONGODB_IMAGE
  value: {{ include "raftery.image" $mongodb | quote }}
{{- with include "raftery.pullSecretNames" .Values.global.imagePullSecrets }}
- name: RAFTERY_IMAGE_PULL_SECRETS
  value: {{ . | quote }}
{{- end }}
{{- if .Values.metrics.onProbePort }}
- name: RAFTERY_METRICS_ON_PROBE_PORT
  value: "true"
{{- end }}
{{- if .Values.monitoring.enabled }}
- name: RAFTERY_POD_MONITORS
  value: "true"
{{- end }}
{{- with include "raftery.texts" (list .Values.monitoring.labels) }}
- name: RAFTERY_POD_MONITOR_LABELS
  value: {{ fromYaml . | toJson | quote }}
{{- end }}
{{- with include "raftery.text" .Values.monitoring.prometheusNamespace }}
- name: RAFTERY_PROMETHEUS_NAMESPACE
  value: {{ . | quote }}
{{- end }}
{{- with include "raftery.clusterDefaults" . }}
- name: RAFTERY_CLUSTER_DEFAULTS
  {{- /* Kubernetes would expand $(NAME), and turns $$ into $. */}}
  value: {{ replace "$" "$$" . | quote }}
{{- end }}
{{- with include "raftery.text" .Values.installationName }}
- name: RAFTERY_INSTALLATION_NAME
  value: {{ . | quote }}
{{- end }}
{{- with int .Values.maxConcurrentRollouts }}
- name: RAFTERY_MAX_CONCURRENT_ROLLOUTS
  value: {{ . | quote }}
{{- end }}
{{- range .Values.extraEnv }}
{{- if has .name (list "POD_NAME" "POD_NAMESPACE" "RAFTERY_NODE_IMAGE" "RAFTERY_MONGODB_IMAGE" "RAFTERY_IMAGE_PULL_SECRETS" "RAFTERY_METRICS_ON_PROBE_PORT" "RAFTERY_POD_MONITORS" "RAFTERY_POD_MONITOR_LABELS" "RAFTERY_PROMETHEUS_NAMESPACE" "RAFTERY_CLUSTER_DEFAULTS" "RAFTERY_INSTALLATION_NAME" "RAFTERY_MAX_CONCURRENT_ROLLOUTS") }}
{{- fail (printf "extraEnv must not contain %s, because the chart sets this environment variable" .name) }}
{{- end }}
{{- $variable := deepCopy . }}
{{- if hasKey . "value" }}{{ $_ := set $variable "value" (include "raftery.text" .value) }}{{ end }}
{{- with ($variable.valueFrom).fieldRef }}{{ $_ := set . "apiVersion" (.apiVersion | default "v1") }}{{ end }}
- {{ toYaml $variable | indent 2 | trim }}
{{- end }}
{{- end -}}

{{/* The name of port 8080. PodMonitors find the metrics by the name `http`. */}}
{{- define "raftery.probePort" -}}
{{- if .Values.metrics.onProbePort }}http{{ else }}probes{{ end -}}
{{- end -}}

{{/*
A probe as YAML, or nothing if it is turned off. Takes the context as `root`, and the `probe`. A probe has one handler,
so the user's replaces the default.
*/}}
{{- define "raftery.probe" -}}
{{- if dig "enabled" true .probe -}}
{{- $probe := omit (deepCopy .probe) "enabled" -}}
{{- if or $probe.exec $probe.tcpSocket $probe.grpc }}{{ $probe = omit $probe "httpGet" }}{{ end -}}
{{- with $probe.httpGet | default $probe.tcpSocket -}}
{{- if eq (toString .port) "probes" }}{{ $_ := set . "port" (include "raftery.probePort" $.root) }}{{ end -}}
{{- end -}}
{{- toYaml $probe -}}
{{- end -}}
{{- end -}}

{{/* The affinity as YAML, or nothing. It has no nulls, over which a server-side apply would conflict with Helm. */}}
{{- define "raftery.affinity" -}}
{{- $affinity := deepCopy .Values.affinity -}}
{{- if not (hasKey $affinity "podAntiAffinity") -}}
{{- $selector := dict "matchLabels" (include "raftery.selector" . | fromYaml) -}}
{{- $terms := list -}}
{{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" -}}
{{- $terms = append $terms (dict "weight" 100 "podAffinityTerm" (dict "topologyKey" . "labelSelector" $selector)) -}}
{{- end -}}
{{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" $terms) -}}
{{- end -}}
{{- include "raftery.dropNulls" $affinity -}}
{{- with $affinity }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/*
Completes .Values in place. Every template calls it first.

A value is absent if the user sets it to null, and `helm upgrade --reuse-values` omits all values that the installed
chart didn't have. These defaults then apply. They equal those of values.yaml. Resources and security contexts are not
among them, so that null removes them.
*/}}
{{- define "raftery.completeValues" -}}
{{- /* In `affinity`, a podAntiAffinity of null turns the default off. Other charts share `global`. */ -}}
{{- include "raftery.dropNulls" (omit .Values "affinity" "global") -}}
{{- include "raftery.refuseRemovedValues" . -}}
{{- include "raftery.fill" (list .Values (include "raftery.defaults" . | fromYaml)) -}}
{{- /* An installer that creates no ClusterRole may have no rights outside its namespace. */ -}}
{{- include "raftery.fill" (list .Values.deletionGuard (dict "enabled" .Values.rbac.create)) -}}
{{- if and .Values.monitoring.enabled (not .Values.metrics.tlsSecretName) -}}
{{- include "raftery.fill" (list .Values.metrics (dict "onProbePort" true)) -}}
{{- end -}}
{{- end -}}

{{/* The values of the first chart lack the security contexts, so reusing them would remove those from the pods. */}}
{{- define "raftery.refuseRemovedValues" -}}
{{- range $name, $image := dict "image" .Values.image "nodeImage" .Values.nodeImage "mongodb.image" (.Values.mongodb).image -}}
{{- if kindIs "string" $image -}}
{{- fail (printf "%s can no longer be a string: set %s.repository and %s.tag. Pass all your values again, with --reset-values instead of --reuse-values" $name $name $name) -}}
{{- end -}}
{{- end -}}
{{- if not (pick .Values "crds" "podSecurityContext" "securityContext") -}}
{{- fail "the values of the chart e2a9e84 can no longer be reused. Pass all your values again, with --reset-values instead of --reuse-values" -}}
{{- end -}}
{{- end -}}

{{- define "raftery.defaults" -}}
global: {}
image: {}
nodeImage: {}
mongodb:
  image:
    repository: docker.io/library/mongo
    tag: 8.0.32@sha256:4968f22d0c6c10ef29952f3e807f62872ba22b3312f25803564fbfc08255efc2
crds: {install: true}
allowCustomImages: true
rbac: {create: true}
userRoles: {create: true, aggregateToView: true, aggregateToEdit: false, leaseReaderGroups: ["system:authenticated"]}
serviceAccount: {create: true, automount: true}
deletionGuard: {}
clusterDefaults: {}
replicas: 2
disruptionBudget: true
logLevel: info
affinity: {}
livenessProbe: {httpGet: {path: /livez, port: probes}, periodSeconds: 10, failureThreshold: 6}
readinessProbe: {httpGet: {path: /readyz, port: probes}, periodSeconds: 2}
metrics: {podMonitor: {}}
monitoring:
  prometheusNamespace: monitoring
  rules: {enabled: true}
  dashboard: {enabled: true, labels: {grafana_dashboard: "1"}}
example: {name: example, replicas: 3}
{{- end -}}

{{/* Removes the nulls from a map and the maps in it. Helm leaves those for which values.yaml has no default. */}}
{{- define "raftery.dropNulls" -}}
{{- range $key, $value := . -}}
{{- if kindIs "invalid" $value -}}
{{- $_ := unset $ $key -}}
{{- else if kindIs "map" $value -}}
{{- include "raftery.dropNulls" $value -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes a list of a map and its defaults. `merge` would also replace false and empty lists. */}}
{{- define "raftery.fill" -}}
{{- $values := first . -}}
{{- range $key, $default := last . -}}
{{- $value := index $values $key -}}
{{- if kindIs "invalid" $value -}}
{{- $_ := set $values $key $default -}}
{{- else if kindIs "map" $default -}}
{{- include "raftery.fill" (list $value $default) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* A string, number or boolean as text. Helm reads numbers as floats, and `toString` would print 2.0261225e+07. */}}
{{- define "raftery.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else if not (kindIs "invalid" .) }}{{ toJson . }}{{ end -}}
{{- end -}}

{{/* Merges a list of maps into one map of strings, as YAML. Later maps win. Prints nothing if it is empty. */}}
{{- define "raftery.texts" -}}
{{- $texts := dict -}}
{{- range . -}}
{{- range $key, $value := . -}}
{{- $_ := set $texts $key (include "raftery.text" $value) -}}
{{- end -}}
{{- end -}}
{{- with $texts }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* The watched namespaces, separated by commas. */}}
{{- define "raftery.watchNamespaces" -}}
{{- range $i, $name := .Values.watchNamespaces }}{{ if $i }},{{ end }}{{ include "raftery.text" $name }}{{ end -}}
{{- end -}}

{{/*
clusterDefaults as JSON, or nothing if none is set. A mistake that gets past the chart keeps the operator from starting.
*/}}
{{- define "raftery.clusterDefaults" -}}
{{- $defaults := dict -}}
{{- range $name, $section := deepCopy .Values.clusterDefaults -}}
{{- if $section }}{{ $_ := set $defaults $name $section }}{{ end -}}
{{- end -}}
{{- with $defaults.backup -}}
{{- include "raftery.checkDefaultBackup" $ -}}
{{- range .env }}{{ $_ := set . "value" (include "raftery.text" .value) }}{{ end -}}
{{- end -}}
{{- if and $defaults.ledger (not (dig "ledger" "mongodb" "uriSecretRef" "name" "" $defaults)) -}}
{{- fail "clusterDefaults.ledger needs mongodb.uriSecretRef.name: the Secret with the connection string, in the namespace of each cluster" -}}
{{- end -}}
{{- $backup := $defaults.backup | default dict -}}
{{- range $parent := list $defaults.resources $defaults.monitoring $backup.resources $backup.podMetadata | compact -}}
{{- range $key, $map := pick $parent "requests" "limits" "labels" "annotations" -}}
{{- $_ := set $parent $key (include "raftery.texts" (list $map) | fromYaml) -}}
{{- end -}}
{{- end -}}
{{- with $defaults }}{{ toJson . }}{{ end -}}
{{- end -}}

{{- define "raftery.checkDefaultBackup" -}}
{{- $backup := .Values.clusterDefaults.backup -}}
{{- $url := $backup.url | default "" -}}
{{- $segments := splitList "/" $url -}}
{{- if not (and (has "{namespace}" $segments) (has "{name}" $segments)) -}}
{{- fail "clusterDefaults.backup.url must have the path segments {namespace} and {name}, so that no two clusters share a backup. Example: s3://BUCKET/{installation}/{namespace}/{name}" -}}
{{- end -}}
{{- range without (regexFindAll "[{][^{}]*[}]" $url -1) "{installation}" "{namespace}" "{name}" -}}
{{- fail (printf "clusterDefaults.backup.url has the unknown placeholder %s. Use {installation}, {namespace} and {name}" .) -}}
{{- end -}}
{{- if and (contains "{installation}" $url) (not (include "raftery.text" .Values.installationName)) -}}
{{- fail "clusterDefaults.backup.url has {installation}, so set installationName to a name that no other Kubernetes cluster uses with this bucket" -}}
{{- end -}}
{{- if eq (hasPrefix "file:" $url) (empty $backup.volumeClaimName) -}}
{{- fail "clusterDefaults.backup.volumeClaimName must be set for a file:// URL, and for no other" -}}
{{- end -}}
{{- end -}}

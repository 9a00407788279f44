{{/*
Translates the values of the first release, e2a9e84, in place. raftery.completeValues calls it before it fills in the
defaults. Later calls find nothing to translate.

Such values have an image as text, or they come from `--reuse-values` and lack keys that every later chart has.
*/}}
{{- define "raftery.translateFirstRelease" -}}
{{- $values := .Values -}}
{{- $mongodb := $values.mongodb | default dict -}}
{{- $hasText := or (kindIs "string" $values.image) (kindIs "string" $values.nodeImage) (kindIs "string" $mongodb.image) -}}
{{- $hasContexts := and (hasKey $values "podSecurityContext") (hasKey $values "securityContext") -}}
{{- if or $hasText (not (or $hasContexts (hasKey $values "disruptionBudget"))) -}}
{{- $_ := set $values "firstRelease" (dict "notes" list) -}}
{{- include "raftery.translateOwnImage" (dict "root" . "name" "image" "path" "raftery-operator") -}}
{{- include "raftery.translateOwnImage" (dict "root" . "name" "nodeImage" "path" "raftery-node") -}}
{{- if kindIs "string" $mongodb.image -}}
{{- $_ := set $mongodb "image" (include "raftery.splitImage" $mongodb.image | fromJson) -}}
{{- end -}}
{{- include "raftery.fill" (list $values (include "raftery.firstReleaseDefaults" . | fromYaml)) -}}
{{- end -}}
{{- end -}}

{{/* The first release always had these settings, and no values for them. The security contexts equal those of values.yaml. */}}
{{- define "raftery.firstReleaseDefaults" -}}
metrics: {onProbePort: {{ not (.Values.metrics).tlsSecretName }}}
{{- if not .Values.podSecurityContext }}
podSecurityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
{{- end }}
{{- if not .Values.securityContext }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}
{{- end -}}

{{/* Splits an image into `repository` and `suffix`, as JSON. The suffix is :TAG, @DIGEST, both or empty. */}}
{{- define "raftery.splitImage" -}}
{{- $suffix := regexFind "(:[^:/@]+)?(@.*)?$" . -}}
{{- dict "repository" (trimSuffix $suffix .) "suffix" $suffix | toJson -}}
{{- end -}}

{{/*
Translates the value `name` if it is text. `path` is the last part of its default repository.

The operator 0.1.0 doesn't know this chart's flags, and the operator takes nodeImage for its own version. So the tag
0.1.0 becomes the chart's version, and other images that are known to be of the first release are refused.
*/}}
{{- define "raftery.translateOwnImage" -}}
{{- $root := .root -}}
{{- $text := get $root.Values .name -}}
{{- if kindIs "string" $text -}}
{{- $image := include "raftery.splitImage" $text | fromJson -}}
{{- $help := printf "Name the image of %s: --set %s=%s:TAG" $root.Chart.AppVersion .name $image.repository -}}
{{- if eq $image.suffix ":0.1.0" -}}
{{- $image = omit $image "suffix" -}}
{{- $packaged := (get (include "raftery.defaults" $root | fromYaml) .name).repository -}}
{{- if and $packaged (eq $image.repository (print "registry.example/" .path)) -}}
{{- $_ := set $image "repository" $packaged -}}
{{- end -}}
{{- $used := include "raftery.image" (dict "root" $root "name" .name "image" $image "tag" $root.Chart.AppVersion) -}}
{{- $note := printf "%s is %s, which doesn't work with this chart. The chart uses %s instead." .name $text $used -}}
{{- $_ := set $root.Values.firstRelease "notes" (append $root.Values.firstRelease.notes $note) -}}
{{- else if hasPrefix ":0.1.0@" $image.suffix -}}
{{- fail (printf "%s is pinned to a digest of 0.1.0, which doesn't work with this chart. %s@DIGEST" .name $help) -}}
{{- else if has $text (include "raftery.firstReleaseImages" $root | splitList " ") -}}
{{- fail (printf "%s is still %s, as in the installed chart 0.1.0. %s. If you have pushed the new image under the old tag, set %s.repository and %s.tag instead" .name $text $help .name .name) -}}
{{- end -}}
{{- $_ := set $root.Values .name $image -}}
{{- end -}}
{{- end -}}

{{/* The images of the operator and the members, separated by spaces, if the installed chart is 0.1.0. */}}
{{- define "raftery.firstReleaseImages" -}}
{{- $installed := lookup "apps/v1" "Deployment" .Release.Namespace (include "raftery.leaseName" .) -}}
{{- if eq (dig "metadata" "labels" "app.kubernetes.io/version" "" $installed) "0.1.0" -}}
{{- range $installed.spec.template.spec.containers -}}
{{- .image }} {{ range .args }}{{ if hasPrefix "--node-image=" . }}{{ trimPrefix "--node-image=" . }} {{ end }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
The reference of an image. Takes the context as `root`, the name of the value as `name`, its content as `image`, and
as defaults the `tag` and the `path` within global.imageRegistry.
*/}}
{{- define "raftery.image" -}}
{{- $repository := .image.repository -}}
{{- with (.root.Values.global).imageRegistry -}}
{{- /* As for container runtimes, the first part is a host if it is localhost, or has a dot or a port. */ -}}
{{- $path := regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" ($repository | default $.path) "" -}}
{{- $registry := printf "%s/" (trimSuffix "/" .) -}}
{{- if not (hasPrefix $registry ($repository | default "")) -}}
{{- $repository = print $registry $path -}}
{{- end -}}
{{- end -}}
{{- $tag := include "raftery.text" .image.tag -}}
{{- /* YAML has turned 1.10 into 1.1, or rounded a long number. */ -}}
{{- if and (kindIs "float64" .image.tag) (not (regexMatch "^[0-9]{1,15}$" $tag)) -}}
{{- fail (printf "%s.tag was read as the number %s, which may differ from what you wrote. Put the tag in quotes" .name $tag) -}}
{{- end -}}
{{- $tag = $tag | default .tag | required (printf "%s.tag is not set" .name) -}}
{{- if .image.digest -}}
{{- $tag = printf "%s@%s" (splitList "@" $tag | first) .image.digest -}}
{{- end -}}
{{- $help := printf "%s.repository is not set. Push the image to your registry, then add: --set %s.repository=REGISTRY/NAME" .name .name -}}
{{- required $help $repository }}:{{ $tag -}}
{{- end -}}

{{/* The names in a list of pull secrets, without repeats, separated by commas. An entry is NAME or {name: NAME}. */}}
{{- define "raftery.pullSecretNames" -}}
{{- $names := list -}}
{{- range . -}}
{{- if kindIs "map" . }}{{ $names = append $names (include "raftery.text" .name) }}{{ else }}{{ $names = append $names . }}{{ end -}}
{{- end -}}
{{- $names | compact | uniq | join "," -}}
{{- end -}}

{{/* The pull secrets of a pod in the namespace of the release, as YAML. Prints nothing if there are none. */}}
{{- define "raftery.pullSecrets" -}}
{{- $all := concat (.Values.global.imagePullSecrets | default list) (.Values.imagePullSecrets | default list) -}}
{{- range include "raftery.pullSecretNames" $all | splitList "," | compact }}
- name: {{ . | quote }}
{{- end -}}
{{- end -}}

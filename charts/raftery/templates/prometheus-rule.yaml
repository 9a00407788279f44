{{- include "raftery.completeValues" . -}}
{{- $monitoring := .Values.monitoring -}}
{{- if and $monitoring.enabled $monitoring.rules.enabled }}
{{- $groups := list }}
{{- $skipped := $monitoring.rules.skip | default list }}
{{- $unknown := $skipped }}
{{- range $file := list "alerts" "operator-alerts" }}
{{- range (printf "files/monitoring/%s.yaml" $file | $.Files.Get | fromYaml).groups }}
{{- $rules := list }}
{{- range $rule := .rules }}
{{- $unknown = without $unknown $rule.alert }}
{{- with $monitoring.manualURL }}
{{- $_ := set $rule.annotations "runbook_url" (printf "%s/%s" (trimSuffix "/" .) $rule.annotations.runbook_url) }}
{{- end }}
{{- if not (has $rule.alert $skipped) }}{{ $rules = append $rules $rule }}{{ end }}
{{- end }}
{{- if $rules }}{{ $groups = append $groups (dict "name" .name "rules" $rules) }}{{ end }}
{{- end }}
{{- end }}
{{- with $unknown }}{{ fail (printf "monitoring.rules.skip: there is no alert %s" (join ", " .)) }}{{ end }}
{{- if .Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule" }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "raftery.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  {{- include "raftery.metadata" (dict "root" . "labels" $monitoring.labels) | nindent 2 }}
spec:
  groups: {{- toYaml $groups | nindent 2 }}
{{- end }}
{{- end }}

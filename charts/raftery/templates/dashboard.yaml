{{- include "raftery.completeValues" . -}}
{{- $dashboard := .Values.monitoring.dashboard -}}
{{- if and .Values.monitoring.enabled $dashboard.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "raftery.name" . }}-dashboard
  namespace: {{ include "raftery.text" $dashboard.namespace | default .Release.Namespace | quote }}
  {{- include "raftery.metadata" (dict "root" . "labels" $dashboard.labels "annotations" $dashboard.annotations) | nindent 2 }}
data:
  raftery.json: |
    {{- .Files.Get "files/monitoring/dashboard.json" | trim | nindent 4 }}
{{- end }}

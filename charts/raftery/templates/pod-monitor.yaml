{{- include "raftery.completeValues" . -}}
{{- $monitor := .Values.metrics.podMonitor -}}
{{- $monitoring := .Values.monitoring -}}
{{- $server := .Values.metrics.tlsSecretName -}}
{{- if and $monitoring.enabled (not $server) (not .Values.metrics.onProbePort) }}
{{- fail "monitoring.enabled needs metrics.tlsSecretName or metrics.onProbePort: without them, metrics can't be reached from outside the pod" }}
{{- else if and $monitor.enabled (not $monitoring.enabled) (not $server) }}
{{- fail "metrics.podMonitor.enabled needs metrics.tlsSecretName: without it, metrics can't be reached from outside the pod" }}
{{- end }}
{{- if or $monitor.enabled (and $monitoring.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor")) }}
{{- $labels := include "raftery.texts" (list $monitoring.labels $monitor.labels) | fromYaml }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "raftery.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  {{- include "raftery.metadata" (dict "root" . "labels" $labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "raftery.selector" . | nindent 6 }}
  podMetricsEndpoints:
  {{- if $server }}
  {{- $secret := $monitor.tlsSecretName | default $server | quote }}
  - port: metrics
    scheme: https
    tlsConfig:
      # Prometheus connects to the addresses of the pods, which no certificate names.
      serverName: {{ $monitor.serverName | default (printf "%s.%s.svc" (include "raftery.metricsService" .) .Release.Namespace) | quote }}
      ca: {secret: {name: {{ $secret }}, key: ca.crt}}
      cert: {secret: {name: {{ $secret }}, key: tls.crt}}
      keySecret: {name: {{ $secret }}, key: tls.key}
  {{- else }}
  - port: {{ include "raftery.probePort" . }}
  {{- end }}
    {{- if $monitoring.enabled }}
    # The default job has the names of the namespace and the release. With "etcd" in them, etcd's rules would match it.
    relabelings:
    - {action: replace, targetLabel: job, replacement: raftery-operator}
    {{- end }}
{{- end }}

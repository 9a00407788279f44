{{- if .Values.metrics.tlsSecretName }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "raftery.name" . | trunc 55 | trimSuffix "-" }}-metrics
  namespace: {{ .Release.Namespace }}
  labels: {{- include "raftery.labels" . | nindent 4 }}
  {{- with .Values.metrics.serviceAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  # Headless, because each replica has its own metrics.
  clusterIP: None
  selector: {{- include "raftery.selector" . | nindent 4 }}
  ports:
  - {name: metrics, port: 8443, targetPort: metrics, appProtocol: https}
{{- end }}

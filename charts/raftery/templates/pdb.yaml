{{- if and .Values.disruptionBudget (gt (int .Values.replicas) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "raftery.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "raftery.labels" . | nindent 4 }}
spec:
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "raftery.selector" . | nindent 6 }}
{{- end }}

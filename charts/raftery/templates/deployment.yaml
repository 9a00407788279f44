{{- include "raftery.completeValues" . -}}
{{- $image := dict "root" . "name" "image" "image" .Values.image "path" "raftery-operator" "tag" .Chart.AppVersion -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "raftery.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  {{- include "raftery.metadata" (dict "root" .) | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount | default .Values.replicas }}
  selector:
    matchLabels: {{- include "raftery.selector" . | nindent 6 }}
  template:
    metadata:
      {{- include "raftery.metadata" (dict "root" . "labels" .Values.podLabels "annotations" .Values.podAnnotations) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "raftery.serviceAccount" . | quote }}
      # The operator needs its token, whatever the service account says.
      automountServiceAccountToken: true
      # Enough time to finish running reconciliations and release the Lease.
      terminationGracePeriodSeconds: 30
      {{- with include "raftery.pullSecrets" . }}
      imagePullSecrets: {{- trim . | nindent 6 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.podSecurityContext }}
      securityContext: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - name: operator
        image: {{ include "raftery.image" $image | quote }}
        imagePullPolicy: {{ coalesce .Values.image.pullPolicy .Values.imagePullPolicy "IfNotPresent" }}
        args:
        - --allow-custom-images={{ .Values.allowCustomImages }}
        - --lease-name={{ include "raftery.leaseName" . }}
        - {{ printf "--log=%s" .Values.logLevel | quote }}
        {{- with include "raftery.watchNamespaces" . }}
        - --watch-namespaces={{ . }}
        {{- end }}
        {{- if .Values.metrics.tlsSecretName }}
        - --metrics-address=0.0.0.0:8443
        - --metrics-tls-dir=/etc/raftery/metrics
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ include "raftery.text" . | quote }}
        {{- end }}
        env: {{- include "raftery.env" . | nindent 8 }}
        ports:
        - {name: {{ include "raftery.probePort" . }}, containerPort: 8080, protocol: TCP}
        {{- if .Values.metrics.tlsSecretName }}
        - {name: metrics, containerPort: 8443, protocol: TCP}
        {{- end }}
        {{- with include "raftery.probe" (dict "root" . "probe" .Values.livenessProbe) }}
        livenessProbe: {{- . | nindent 10 }}
        {{- end }}
        {{- with include "raftery.probe" (dict "root" . "probe" .Values.readinessProbe) }}
        readinessProbe: {{- . | nindent 10 }}
        {{- end }}
        {{- with .Values.resources }}
        resources: {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- with .Values.securityContext }}
        securityContext: {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- if or .Values.metrics.tlsSecretName .Values.volumeMounts }}
        volumeMounts:
        {{- if .Values.metrics.tlsSecretName }}
        - {name: metrics-tls, mountPath: /etc/raftery/metrics, readOnly: true}
        {{- end }}
        {{- with .Values.volumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- end }}
      {{- if or .Values.metrics.tlsSecretName .Values.volumes }}
      volumes:
      {{- with .Values.metrics.tlsSecretName }}
      - name: metrics-tls
        secret: {secretName: {{ . | quote }}}
      {{- end }}
      {{- with .Values.volumes }}{{ toYaml . | nindent 6 }}{{ end }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "raftery.texts" (list .Values.nodeSelector) }}
      nodeSelector: {{- . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
      {{- range . }}
      {{- $toleration := deepCopy . }}
      {{- if hasKey . "value" }}{{ $_ := set $toleration "value" (include "raftery.text" .value) }}{{ end }}
      - {{ toYaml $toleration | indent 8 | trim }}
      {{- end }}
      {{- end }}
      {{- with include "raftery.affinity" . }}
      affinity: {{- . | nindent 8 }}
      {{- end }}

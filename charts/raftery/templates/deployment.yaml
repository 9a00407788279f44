apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "raftery.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "raftery.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "raftery.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "raftery.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "raftery.serviceAccount" . }}
      # Enough time to finish running reconciliations and release the Lease.
      terminationGracePeriodSeconds: 30
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      containers:
      - name: operator
        image: {{ include "raftery.image" (dict "name" "image" "image" .Values.image "defaultTag" .Chart.AppVersion) | quote }}
        imagePullPolicy: {{ .Values.imagePullPolicy }}
        args:
        - --node-image={{ include "raftery.image" (dict "name" "nodeImage" "image" .Values.nodeImage "defaultTag" .Chart.AppVersion) }}
        - --node-repository={{ .Values.nodeImage.repository }}
        - --mongodb-image={{ include "raftery.image" (dict "name" "mongodb.image" "image" .Values.mongodb.image) }}
        - --allow-custom-images={{ .Values.allowCustomImages }}
        - --lease-name={{ include "raftery.name" . }}
        - --log={{ .Values.logLevel }}
        {{- with .Values.watchNamespaces }}
        - --watch-namespaces={{ join "," . }}
        {{- end }}
        {{- if .Values.metrics.tlsSecretName }}
        - --metrics-address=0.0.0.0:8443
        - --metrics-tls-dir=/etc/raftery/metrics
        {{- end }}
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        ports:
        - {name: probes, containerPort: 8080}
        {{- if .Values.metrics.tlsSecretName }}
        - {name: metrics, containerPort: 8443}
        volumeMounts:
        - {name: metrics-tls, mountPath: /etc/raftery/metrics, readOnly: true}
        {{- end }}
        livenessProbe:
          httpGet: {path: /livez, port: probes}
          periodSeconds: 10
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readyz, port: probes}
          periodSeconds: 2
        resources: {{- toYaml .Values.resources | nindent 10 }}
        securityContext: {{- toYaml .Values.securityContext | nindent 10 }}
      {{- with .Values.metrics.tlsSecretName }}
      volumes:
      - name: metrics-tls
        secret: {secretName: {{ . | quote }}}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not (hasKey .Values.affinity "podAntiAffinity") }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
          - weight: 100
            podAffinityTerm:
              topologyKey: {{ . }}
              labelSelector:
                matchLabels: {{- include "raftery.selector" $ | nindent 18 }}
          {{- end }}
        {{- end }}

# A Prometheus that selects the PodMonitors and rules of all namespaces by the label of docs/guides/monitor.md.
apiVersion: v1
kind: Namespace
metadata: {name: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus, namespace: monitoring}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects:
- {kind: ServiceAccount, name: prometheus, namespace: monitoring}
---
apiVersion: monitoring.coreos.com/v1
kind: Prometheus
metadata: {name: main, namespace: monitoring}
spec:
  image: localhost/raftery-prometheus:dev
  # As in hack/tools/conda.sh.
  version: v2.34.0
  serviceAccountName: prometheus
  scrapeInterval: 5s
  evaluationInterval: 10s
  podMonitorNamespaceSelector: {}
  podMonitorSelector: {matchLabels: {release: prometheus}}
  ruleNamespaceSelector: {}
  ruleSelector: {matchLabels: {release: prometheus}}

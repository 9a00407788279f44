# For applications whose charts take only an endpoint: http://plain-client.NAMESPACE.svc:2379.
# Everybody who reaches that port can read and change all data, so without spec.auth the NetworkPolicy is the only
# protection. It needs a network plugin that enforces policies. The members still use TLS among themselves.
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: plain
spec:
  replicas: 3
  clientAccess: Plaintext
  # http://POD:2381/metrics
  plainMetrics: true
  network:
    clients:
    - podSelector:
        matchLabels: {app.kubernetes.io/name: apisix}
    monitoring:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}

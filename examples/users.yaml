# Two applications share a cluster, and neither can change the other's keys. Each mounts its own Secret, shared-user-shop
# or shared-user-reports. The Secret shared-client keeps all rights.
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: shared
spec:
  replicas: 3
  auth:
    users:
    - name: shop
      read: [/shop/]
      write: [/shop/]
    - name: reports
      read: [/reports/, /shop/orders/]
      write: [/reports/]

# Three members with the defaults: 8Gi each, the ledger in the members themselves.
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: minimal
spec:
  replicas: 3

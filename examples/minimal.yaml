# Three members with the default settings: a volume of 8Gi each, and no export of the ledger.
# The operator issues all certificates. Clients find theirs in the Secret minimal-client.
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: minimal
spec:
  replicas: 3

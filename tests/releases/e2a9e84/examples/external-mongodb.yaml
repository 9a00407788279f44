# The ledger goes to a MongoDB of yours:
#   kubectl create secret generic ledger-mongodb --from-literal=uri='mongodb://user:password@host:27017/raftery'
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: audited
spec:
  replicas: 3
  ledger:
    mongodb:
      uriSecretRef:
        name: ledger-mongodb
        key: uri

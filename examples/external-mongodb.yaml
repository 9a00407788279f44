# Exports the ledger to an existing MongoDB, always over TLS. First create a Secret with its connection string and CA:
#   kubectl create secret generic ledger-mongodb --from-file=ca.crt \
#     --from-literal=uri='mongodb://user:password@host:27017/raftery'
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
      # Leave this out if a public CA has signed the certificate of MongoDB.
      caSecretRef:
        name: ledger-mongodb
        key: ca.crt

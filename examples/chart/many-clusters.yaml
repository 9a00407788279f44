# Values for the operator's chart. Each new RaftCluster is backed up, restores its backup after a disaster, and exports
# its ledger to a shared MongoDB. The service account and the Secret must exist in the namespace of each cluster.
# See docs/guides/many-clusters.md.
installationName: frankfurt
clusterDefaults:
  backup:
    url: s3://example-backups/{installation}/{namespace}/{name}
    serviceAccountName: backup
  ledger:
    mongodb:
      uriSecretRef: {name: ledger-mongodb}
    retention: 30d

apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: standard
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
# Volumes are directories on one node. See ../provisioner.
provisioner: raftery.dev/devcluster
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true

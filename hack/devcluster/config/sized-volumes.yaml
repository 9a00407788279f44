apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: sized
# Volumes are file systems in the memory of one node. See ../provisioner/sized.go.
provisioner: raftery.dev/devcluster-sized
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true

# Five members, one on each machine and spread over zones, with room reserved.
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: production
spec:
  replicas: 5
  storage:
    size: 32Gi
    whenDeleted: Retain
  pod:
    resources:
      requests: {cpu: "1", memory: 2Gi}
      limits: {memory: 2Gi}
    affinity:
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: raftery
              app.kubernetes.io/instance: production
              app.kubernetes.io/component: node
    topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          app.kubernetes.io/name: raftery
          app.kubernetes.io/instance: production
          app.kubernetes.io/component: node

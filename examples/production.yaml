# Five members with reserved CPU and memory, spread over Kubernetes nodes and zones. Use at least five nodes. With
# fewer, members share a node, and the condition MembersSpread says whether losing one node would cost the quorum.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: raftery-member-first
value: 1000000
# Members need the operator to start, so they must not evict it. To let them evict applications, remove this line,
# and give the operator the same class with the chart's priorityClassName.
preemptionPolicy: Never
description: Members of a RaftCluster are scheduled before the applications that depend on them.
---
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: production
spec:
  version: "0.13.0"
  replicas: 5
  # Set it to false before you delete the cluster or its namespace.
  deletionProtection: true
  # A member that is not ready holds up no drain. Its volume stays.
  unhealthyPodEvictionPolicy: AlwaysAllow
  healing:
    # Only members whose volumes are bound to the node move, as with local disks.
    leaveCordonedNodes: true
  storage:
    size: 32Gi
    # The volumes grow if they get tight, as after you raise the quota. Remove it if your storage class can't expand them.
    maxSize: 128Gi
    # The rest of the volume is for the Raft log, a received snapshot and space that is not yet reclaimed.
    quota: 8Gi
    whenDeleted: Retain
  options:
    # Watches can resume from a revision of the last hour.
    autoCompaction: 1h
    # If that hour would fill the quota, the cluster keeps less history instead of rejecting writes.
    autoCompactionAtQuota: true
    # An upgrade can be rolled back for three days.
    upgradeDelay: 3d
  # After a disaster, this same manifest restores the backup.
  backup:
    url: s3://example-backups/production
    env:
    - {name: AWS_REGION, value: eu-central-1}
    # Create both Secrets first, and keep a copy of the key outside Kubernetes. See docs/guides/backup-in-kubernetes.md.
    credentialsSecretRef: {name: production-s3}
    keySecretRef: {name: production-backup-key}
  inheritedMetadata:
    labels: {team: shop}
  resources:
    requests: {cpu: "1", memory: 4Gi}
    # A member fits its buffers to the limit, and the cluster rejects new keys before they fill it.
    # See docs/guides/install.md#choose-a-memory-limit.
    limits: {memory: 4Gi}
  auth:
    users:
    - {name: shop, read: [/shop/], write: [/shop/]}
  # A PodMonitor for the Prometheus Operator. The chart's monitoring.enabled adds alerts and a dashboard.
  monitoring: {enabled: true}
  network:
    # Both also need a certificate, from the Secrets production-user-shop and production-monitoring.
    clients:
    - podSelector:
        matchLabels: {app.kubernetes.io/part-of: shop}
    monitoring:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
  podTemplate:
    spec:
      priorityClassName: raftery-member-first
      affinity:
        podAntiAffinity:
          # Not required, because a replacement joins before the old member leaves and would need a sixth node.
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {raftery.dev/cluster: production, raftery.dev/component: node}
      topologySpreadConstraints:
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels: {raftery.dev/cluster: production, raftery.dev/component: node}

# Prometheus rules for Raftery's operator and the conditions of its RaftClusters: 1 is True, 0 is False, -1 is Unknown.
# Each runbook_url is relative to Raftery's repository.
groups:
- name: raftery-operator
  rules:
  - alert: RafteryOperatorDown
    expr: absent(raftery_operator_leading == 1)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: No replica of the Raftery operator is active.
      description: >-
        The operator is down, or Prometheus cannot scrape it. Clusters keep serving, but without an operator no member is
        replaced, no certificate is renewed, and no alert on a condition fires.
      runbook_url: docs/guides/runbooks.md#rafteryoperatordown
  - alert: RafteryStalled
    expr: >-
      max by (raftcluster_namespace, raftcluster) (
        raftery_operator_cluster_condition{condition="Stalled"} == 1
      )
    for: 5m
    labels: {severity: warning, namespace: "{{ $labels.raftcluster_namespace }}"}
    annotations:
      summary: The operator needs manual intervention.
      description: >-
        The operator cannot continue by itself. The status names the cause and the next command.
        Run `kubectl raftery status {{ $labels.raftcluster }} -n {{ $labels.raftcluster_namespace }}`.
      runbook_url: docs/guides/runbooks.md#rafterystalled
  - alert: RafteryNotWritable
    expr: >-
      max by (raftcluster_namespace, raftcluster) (
        raftery_operator_cluster_condition{condition="Writable", reason!~"Stopped|Bootstrapping|WaitingForImport|Importing|Restoring"} == 0
        or raftery_operator_cluster_condition{condition="Writable", reason="Restoring"} == 0
        and on (raftcluster_namespace, raftcluster) raftery_operator_cluster_condition{condition="Stalled"} == 1
      )
    for: 2m
    labels: {severity: critical, namespace: "{{ $labels.raftcluster_namespace }}"}
    annotations:
      summary: Clients cannot write.
      description: >-
        The cluster has no leader, no space, members with different data, or a restore that cannot continue.
        Run `kubectl raftery status {{ $labels.raftcluster }} -n {{ $labels.raftcluster_namespace }}`.
      runbook_url: docs/guides/runbooks.md#rafterynotwritable
  - alert: RafteryStorageCannotGrow
    expr: >-
      max by (raftcluster_namespace, raftcluster) (
        raftery_operator_cluster_condition{condition="StorageFits", reason=~"CannotGrow|GrowthStuck|ResourceQuotaReached|QuotaPending|MaxSizeReached"} == 0
      )
    for: 15m
    labels: {severity: warning, namespace: "{{ $labels.raftcluster_namespace }}"}
    annotations:
      summary: The volumes or the quota of a cluster cannot grow.
      description: >-
        The volumes have reached storage.maxSize or a ResourceQuota, their storage does not expand them, or a larger quota is not rolled out.
        Run `kubectl raftery status {{ $labels.raftcluster }} -n {{ $labels.raftcluster_namespace }}`.
      runbook_url: docs/guides/runbooks.md#rafterystoragecannotgrow
  - alert: RafteryBackupNotCurrent
    expr: >-
      max by (raftcluster_namespace, raftcluster) (
        raftery_operator_cluster_condition{condition="BackupCurrent", reason!~"Stopped|Stopping|Paused|Restoring"} < 1
      )
    for: 15m
    labels: {severity: warning, namespace: "{{ $labels.raftcluster_namespace }}"}
    annotations:
      summary: A backup is not current.
      description: >-
        The backup is not running, is failing or lagging, or may lack the last writes of a stopped cluster.
        Run `kubectl raftery status {{ $labels.raftcluster }} -n {{ $labels.raftcluster_namespace }}`.
      runbook_url: docs/guides/runbooks.md#rafterybackupnotcurrent
  - alert: RafteryLedgerNotExported
    expr: >-
      max by (raftcluster_namespace, raftcluster) (
        raftery_operator_cluster_condition{condition="LedgerExported", reason!~"ExportFailing|Stopped"} == 0
      )
    for: 30m
    labels: {severity: warning, namespace: "{{ $labels.raftcluster_namespace }}"}
    annotations:
      summary: The export of the ledger cannot start.
      description: >-
        MongoDB is not running, or the members lack its Secret. Clients are not affected.
        Run `kubectl raftery status {{ $labels.raftcluster }} -n {{ $labels.raftcluster_namespace }}`.
      runbook_url: docs/guides/runbooks.md#rafteryledgernotexported
  - alert: RafteryNotMonitored
    expr: >-
      max by (raftcluster_namespace, raftcluster) (
        raftery_operator_cluster_condition{condition="MonitoringReady"} == 0
      )
    for: 15m
    labels: {severity: warning, namespace: "{{ $labels.raftcluster_namespace }}"}
    annotations:
      summary: The members of a cluster are not scraped.
      description: >-
        The operator cannot write a PodMonitor for the members, so their alerts cannot fire.
        Run `kubectl raftery status {{ $labels.raftcluster }} -n {{ $labels.raftcluster_namespace }}`.
      runbook_url: docs/guides/runbooks.md#rafterynotmonitored

# Prometheus rules for Raftery's members and backups. Each target needs the label `raftcluster` with the name of its
# cluster. The job of members must contain "etcd", and that of backups must be "raftery-backup".
# See docs/guides/monitor.md#without-the-prometheus-operator. Each runbook_url is relative to Raftery's repository.
groups:
- name: raftery-members
  rules:
  - alert: RafteryMemberDown
    # A pod without an address is no target. Then a member has as many peers as the cluster has targets, or more.
    expr: >-
      up{raftcluster!="", job=~".*etcd.*"} == 0
      or label_replace(
        max by (namespace, raftcluster) (count without (Remote) (etcd_network_active_peers{raftcluster!=""}))
        >= count by (namespace, raftcluster) (up{job=~".*etcd.*"}),
        "instance", "(no target)", "", ""
      )
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Prometheus cannot scrape a member.
      description: Member {{ $labels.instance }} of {{ $labels.raftcluster }} is down, or Prometheus cannot reach it.
      runbook_url: docs/guides/runbooks.md#rafterymemberdown
  - alert: RafteryNoLeader
    # The term is 0 until a new cluster is founded.
    expr: >-
      max by (namespace, raftcluster) (etcd_server_has_leader{raftcluster!=""}) == 0
      and max by (namespace, raftcluster) (raftery_term) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A cluster has no leader.
      description: No member of {{ $labels.raftcluster }} has a leader, so clients cannot write. Do not delete any volume.
      runbook_url: docs/guides/runbooks.md#rafterynoleader
  - alert: RafteryMemberBehind
    expr: raftery_caught_up == 0 unless raftery_member_quarantined == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A member lags behind the leader.
      description: Member {{ $labels.instance }} of {{ $labels.raftcluster }} is missing committed entries, and does not serve clients.
      runbook_url: docs/guides/runbooks.md#rafterymemberbehind
  - alert: RafteryMemberCannotVote
    expr: raftery_member_rolled_back == 1 unless raftery_member_quarantined == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A restored member has not regained its vote.
      description: >-
        The data of member {{ $labels.instance }} of {{ $labels.raftcluster }} was restored from an older copy. It does not
        vote until all other voters have responded, so the cluster tolerates one failure less.
      runbook_url: docs/guides/runbooks.md#rafterymembercannotvote
  - alert: RafteryMemberQuarantined
    expr: raftery_member_quarantined == 1
    labels: {severity: critical}
    annotations:
      summary: The history of a member has diverged from the cluster's.
      description: >-
        Member {{ $labels.instance }} of {{ $labels.raftcluster }} serves no keys and does not vote. It may hold the only
        copy of acknowledged writes, so save its data before you replace it.
      runbook_url: docs/guides/runbooks.md#rafterymemberquarantined
  - alert: RafteryWritesMissing
    expr: raftery_member_missing_writes == 1
    labels: {severity: critical}
    annotations:
      summary: Acknowledged writes are missing after a restore of volumes.
      description: >-
        Member {{ $labels.instance }} of {{ $labels.raftcluster }} can prove that the cluster lacks acknowledged writes.
        Keep all volumes, because one of them may still have these writes.
      runbook_url: docs/guides/runbooks.md#rafterywritesmissing
  - alert: RafteryStoreDamaged
    expr: raftery_store_lost_values > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A member has lost values because its store is damaged.
      description: >-
        Member {{ $labels.instance }} of {{ $labels.raftcluster }} cannot read some of its values, and no peer
        has supplied them. Its log says why.
      runbook_url: docs/guides/runbooks.md#rafterystoredamaged
  - alert: RafteryDataCorrupt
    expr: max by (namespace, raftcluster) (raftery_alarm{alarm="CORRUPT"}) == 1
    labels: {severity: critical}
    annotations:
      summary: Members have different data.
      description: The CORRUPT alarm is active in {{ $labels.raftcluster }}, which refuses writes.
      runbook_url: docs/guides/runbooks.md#rafterydatacorrupt

- name: raftery-scores
  rules:
  - alert: RafteryMemberSlow
    # With the median, a few good windows don't restart the wait. A distant member gets no penalties, but may have
    # a low score from a restart.
    expr: >-
      quantile_over_time(0.5, raftery_fast_score[5m]) >= 80
      and raftery_score <= -50
      and ignoring (kind) increase(raftery_verdicts_total{kind="penalty"}[3m]) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A member is much slower than the others.
      description: >-
        Member {{ $labels.instance }} of {{ $labels.raftcluster }} has a Slowness of {{ $value | humanize }}.
        {{ with index $labels "pod" }}For the measurements, run
        `kubectl raftery ledger why {{ $labels.raftcluster }} {{ . }} -n {{ $labels.namespace }}`.{{ end }}
      runbook_url: docs/guides/runbooks.md#rafterymemberslow
  - alert: RafteryMemberShedding
    # A member that is behind has an alert of its own.
    expr: raftery_shedding_delay_seconds and raftery_shedding_clients == 1 and raftery_caught_up == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: A slow member is directing its clients to other members.
      description: >-
        Clients wait {{ $value | humanizeDuration }} at member {{ $labels.instance }} of {{ $labels.raftcluster }},
        far longer than at the others.
      runbook_url: docs/guides/runbooks.md#rafterymembershedding
  - alert: RafteryScoreLow
    expr: raftery_score <= -500
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A member keeps being penalised.
      description: >-
        Member {{ $labels.instance }} of {{ $labels.raftcluster }} has a Score of {{ $value | humanize }}:
        it has often been slow or unreachable, or has restarted often.
      runbook_url: docs/guides/runbooks.md#rafteryscorelow

- name: raftery-space
  rules:
  - alert: RafteryQuotaNearlyFull
    # With compaction at the quota, history fills 90 % of a healthy cluster. Live data above 80 % can stop writes.
    expr: >-
      max by (namespace, raftcluster) (raftery_store_live_bytes / etcd_server_quota_backend_bytes) > 0.75
      or max by (namespace, raftcluster) (etcd_mvcc_db_total_size_in_bytes{raftcluster!=""} / etcd_server_quota_backend_bytes) > 0.95
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The database size is close to the quota.
      description: The data of {{ $labels.raftcluster }} uses {{ $value | humanizePercentage }} of the quota.
      runbook_url: docs/guides/runbooks.md#rafteryquotanearlyfull
  - alert: RafteryPrefixQuotaNearlyFull
    expr: >-
      max by (namespace, raftcluster, rule) (raftery_prefix_quota_fill_ratio) >= 0.8 < 1
      unless on (namespace, raftcluster, rule) increase(raftery_prefix_quota_refusals_total[5m]) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A key prefix is close to its quota.
      description: A prefix in {{ $labels.raftcluster }} uses {{ $value | humanizePercentage }} of the quota {{ $labels.rule }}.
      runbook_url: docs/guides/runbooks.md#rafteryprefixquotanearlyfull
  - alert: RafteryPrefixQuotaFull
    # Members reject the key that would exceed the size, so a full prefix usually stays below 100 %.
    expr: >-
      max by (namespace, raftcluster, rule) (raftery_prefix_quota_fill_ratio) >= 1
      or sum by (namespace, raftcluster, rule) (increase(raftery_prefix_quota_refusals_total[5m])) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A key prefix has reached its quota.
      description: The quota {{ $labels.rule }} rejects writes to a prefix in {{ $labels.raftcluster }}. Other prefixes are not affected.
      runbook_url: docs/guides/runbooks.md#rafteryprefixquotafull
  - alert: RafteryVolumeNearlyFull
    # A member whose disk is full releases its reserve, so more than 5 % of a small volume can be free.
    expr: >-
      raftery_volume_free_bytes / raftery_volume_size_bytes < 0.05
      or (
        raftery_volume_free_bytes / raftery_volume_size_bytes
        and ignoring (alarm) raftery_alarm{alarm="NOSPACE"} == 1
        unless on (namespace, raftcluster) ALERTS{alertname="RafteryNoSpace"}
      )
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The volume of a member is nearly full.
      description: >-
        Member {{ $labels.instance }} of {{ $labels.raftcluster }} has {{ $value | humanizePercentage }} of its volume left.
      runbook_url: docs/guides/runbooks.md#rafteryvolumenearlyfull
  - alert: RafteryNoSpace
    # A follower also has the alarm if only its own disk is full. The leader has it when the cluster rejects writes.
    expr: >-
      max by (namespace, raftcluster) (raftery_alarm{alarm="NOSPACE"} and ignoring (alarm) etcd_server_is_leader == 1) == 1
      or min by (namespace, raftcluster) (raftery_alarm{alarm="NOSPACE"}) == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A cluster is out of space.
      description: The NOSPACE alarm is active in {{ $labels.raftcluster }}, which accepts only deletes and compactions.
      runbook_url: docs/guides/runbooks.md#rafterynospace
  - alert: RafteryMemoryNearlyFull
    # The maximum is 0 without a memory limit.
    expr: >-
      (
        max by (namespace, raftcluster) (raftery_stored_memory_live_bytes / (raftery_stored_memory_max_bytes > 0)) > 0.75
        or max by (namespace, raftcluster) (raftery_stored_memory_bytes / (raftery_stored_memory_max_bytes > 0)) > 0.9
      )
      unless on (namespace, raftcluster) raftery_stored_memory_full == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The keys are close to the memory limit.
      description: The keys of {{ $labels.raftcluster }} use {{ $value | humanizePercentage }} of the memory that they may use.
      runbook_url: docs/guides/runbooks.md#rafterymemorynearlyfull
  - alert: RafteryMemoryFull
    # Between two compactions, a cluster may be full only for moments.
    expr: max by (namespace, raftcluster) (max_over_time(raftery_stored_memory_full[5m])) == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A cluster has no memory for new keys.
      description: The keys of {{ $labels.raftcluster }} have reached a member's memory limit, so new keys and leases are rejected.
      runbook_url: docs/guides/runbooks.md#rafterymemoryfull
  - alert: RafteryClientsRefused
    expr: >-
      sum by (namespace, raftcluster, instance) (increase(raftery_pool_refused_total{pool=~"connections|streams|watchers"}[5m])) > 0
      or sum by (namespace, raftcluster, instance) (increase(raftery_pool_dropped_total{pool="connections"}[5m])) > 0
      or sum by (namespace, raftcluster, instance) (increase(raftery_connections_refused_total{port="client"}[5m])) > 0
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: A member has no room for more clients.
      description: "{{ $labels.instance }} rejects connections, streams or watchers, usually for lack of memory."
      runbook_url: docs/guides/runbooks.md#rafteryclientsrefused

- name: raftery-certificates
  rules:
  - alert: RafteryCertificateExpiring
    # The operator and cert-manager renew a certificate when a third of its lifetime is left.
    expr: >-
      min without (port) (
        raftery_tls_certificate_days_left
        and raftery_tls_certificate_days_left / raftery_tls_certificate_lifetime_days < 0.2
      )
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A certificate was not renewed in time.
      description: >-
        A certificate of member {{ $labels.instance }} of {{ $labels.raftcluster }} has {{ $value | printf "%.1f" }} days left.
      runbook_url: docs/guides/runbooks.md#rafterycertificateexpiring
  - alert: RafteryCertificateUnusable
    expr: max without (port) (raftery_tls_reload_failing) == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A member cannot load its TLS files.
      description: >-
        Member {{ $labels.instance }} of {{ $labels.raftcluster }} still uses the previously loaded files, and would fail to start if it were restarted.
      runbook_url: docs/guides/runbooks.md#rafterycertificateunusable

- name: raftery-ledger
  rules:
  - alert: RafteryUpgradeNotFinalized
    expr: max by (namespace, raftcluster) (raftery_upgrade_trial_seconds) > 7 * 86400
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: An upgrade has been on trial for a week.
      description: >-
        {{ $labels.raftcluster }} keeps the cluster version of the previous release, so the new features are off.
        Finalize the upgrade, or roll it back.
      runbook_url: docs/guides/runbooks.md#rafteryupgradenotfinalized
  - alert: RafteryLedgerExportFailing
    expr: max by (namespace, raftcluster) (raftery_ledger_export_failing) == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The export of the ledger to MongoDB is failing.
      description: MongoDB receives no verdicts from {{ $labels.raftcluster }}. Clients are not affected.
      runbook_url: docs/guides/runbooks.md#rafteryledgerexportfailing
  - alert: RafteryLedgerBacklog
    # Members keep 43,200 batches.
    expr: min by (namespace, raftcluster) (raftery_ledger_pending and raftery_ledger_export_configured == 1) > 21600
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Verdicts will be dropped before they are exported.
      description: '{{ $value | printf "%.0f" }} batches of {{ $labels.raftcluster }} are waiting for MongoDB. Members keep at most 43200.'
      runbook_url: docs/guides/runbooks.md#rafteryledgerbacklog
  - alert: RafteryLedgerLost
    # The gauge never falls, so the alert ends an hour after the last loss.
    expr: >-
      max by (namespace, raftcluster) (raftery_ledger_lost)
      - max by (namespace, raftcluster) (max_over_time(raftery_ledger_lost[1h] offset 1h)) > 0
    labels: {severity: warning}
    annotations:
      summary: Verdicts were dropped before they were exported.
      description: '{{ $value | printf "%.0f" }} batches of {{ $labels.raftcluster }} were lost in the last hour.'
      runbook_url: docs/guides/runbooks.md#rafteryledgerlost

- name: raftery-backup
  rules:
  - alert: RafteryBackupDown
    expr: up{raftcluster!="", job="raftery-backup"} == 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Prometheus cannot scrape a backup.
      description: The backup of {{ $labels.raftcluster }} is not running, or Prometheus cannot reach it.
      runbook_url: docs/guides/runbooks.md#rafterybackupdown
  - alert: RafteryBackupFailing
    expr: max by (namespace, raftcluster) (raftery_backup_errors) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: A backup reports errors.
      description: The backup of {{ $labels.raftcluster }} is failing or has found a problem. See its log and its /status endpoint for the cause.
      runbook_url: docs/guides/runbooks.md#rafterybackupfailing
  - alert: RafteryBackupForked
    expr: max by (namespace, raftcluster) (raftery_backup_forks) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A backup has writes that its cluster lacks.
      description: >-
        {{ $labels.raftcluster }} has returned to older data, or has started empty.
        Restore the backup history that has the missing writes, or choose the current history.
      runbook_url: docs/guides/runbooks.md#rafterybackupforked
  - alert: RafteryBackupBehind
    # A backup may store its changes only once an hour.
    expr: time() - max by (namespace, raftcluster) (raftery_backup_recovery_point_timestamp_seconds) > 300
    for: 1h
    labels: {severity: critical}
    annotations:
      summary: Recent writes cannot be restored.
      description: The backup of {{ $labels.raftcluster }} is more than an hour behind the cluster.
      runbook_url: docs/guides/runbooks.md#rafterybackupbehind
  - alert: RafteryBackupUnverified
    expr: time() - max by (namespace, raftcluster) (raftery_backup_verified_timestamp_seconds) > 2 * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: A backup is not verified.
      description: No test restore has verified the backup of {{ $labels.raftcluster }} in the last two days.
      runbook_url: docs/guides/runbooks.md#rafterybackupunverified

#!/usr/bin/env python3
"""Tests the alerts with `promtool test rules`: each fires for its fault, and none for a healthy cluster or a rollout.

Each case changes some series of the cluster shop/demo. A healthy cluster of the same name in another namespace and a
broken etcd are always present. A series is a number or a function of the minute, which returns None for no sample.
"""

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FILES = sorted((ROOT / "charts/raftery/files/monitoring").glob("*.yaml"))
RULES = {text.split()[0]: text for path in FILES for text in path.read_text().split("- alert: ")[1:]}
MEMBERS = "demo-0", "demo-1", "demo-2"
PENALTIES = 'raftery_verdicts_total kind="penalty"'
PREFIX_FILL = 'raftery_prefix_quota_fill_ratio rule="tenants"'
PREFIX_REFUSALS = 'raftery_prefix_quota_refusals_total rule="tenants"'

# The alerts of releases up to 0.10.0 link to these sections. tests/manual/links.py checks that they exist.
#   docs/guides/backup.md#choose-after-a-fork
#   docs/guides/backup.md#monitor-the-backup
#   docs/guides/backup.md#verification
#   docs/guides/certificates.md#renewal
#   docs/guides/mongodb.md#verify-the-export
#   docs/guides/monitor.md#a-target-is-down
#   docs/guides/monitor.md#the-condition-monitoringready
#   docs/guides/troubleshoot.md#a-member-cannot-keep-up
#   docs/guides/troubleshoot.md#different-data
#   docs/guides/troubleshoot.md#mongodb-gets-no-verdicts
#   docs/guides/troubleshoot.md#no-leader
#   docs/guides/troubleshoot.md#no-space
#   docs/guides/troubleshoot.md#the-backup-is-not-current
#   docs/guides/troubleshoot.md#the-cluster-is-slow
#   docs/guides/troubleshoot.md#the-operator-needs-you
#   docs/guides/troubleshoot.md#the-status-is-stale
#   docs/guides/troubleshoot.md#tls-fails
#   docs/healing.md#slow-members

REFUSALS = [
    'raftery_pool_refused_total pool="streams"',
    'raftery_pool_dropped_total pool="connections"',
    'raftery_connections_refused_total port="client"',
]
MEMBER = {
    **dict.fromkeys(REFUSALS, 7),
    "up": 1,
    "etcd_server_has_leader": 1,
    "etcd_server_is_leader": 0,
    'etcd_network_active_peers Remote="a"': 1,
    'etcd_network_active_peers Remote="b"': 1,
    "raftery_term": 4,
    "raftery_caught_up": 1,
    "raftery_member_quarantined": 0,
    "raftery_member_rolled_back": 0,
    "raftery_member_missing_writes": 0,
    "raftery_store_lost_values": 0,
    'raftery_alarm alarm="NOSPACE"': 0,
    'raftery_alarm alarm="CORRUPT"': 0,
    "raftery_fast_score": 1,
    "raftery_score": 900,
    PENALTIES: 180,
    "raftery_shedding_clients": 0,
    "raftery_shedding_delay_seconds": 0,
    "etcd_server_quota_backend_bytes": 1000,
    "raftery_store_live_bytes": 300,
    PREFIX_FILL: 0.79,
    PREFIX_REFUSALS: 3,
    "raftery_stored_memory_bytes": 710,
    "raftery_stored_memory_live_bytes": 300,
    "raftery_stored_memory_max_bytes": 1000,
    "raftery_stored_memory_full": 0,
    # The leader compacts at 90 % of the quota.
    "etcd_mvcc_db_total_size_in_bytes": lambda minute: min(600 + 20 * (minute % 30), 900),
    "raftery_volume_size_bytes": 4000,
    "raftery_volume_free_bytes": 1000,
    'raftery_tls_certificate_days_left port="client"': 30,
    'raftery_tls_certificate_lifetime_days port="client"': 90,
    'raftery_tls_certificate_days_left port="peer"': 0.4,
    'raftery_tls_certificate_lifetime_days port="peer"': 1,
    'raftery_tls_reload_failing port="client"': 0,
    "raftery_ledger_export_configured": 1,
    "raftery_ledger_export_failing": 0,
    "raftery_ledger_pending": 2,
    "raftery_ledger_lost": 0,
    "raftery_upgrade_trial_seconds": 6 * 86400,
}
BACKUP = {
    "up": 1,
    "raftery_backup_errors": 0,
    "raftery_backup_forks": 0,
    "raftery_backup_recovery_point_timestamp_seconds": lambda minute: 60 * minute - 10,
    "raftery_backup_verified_timestamp_seconds": -86400,
}
CONDITIONS = {
    "Stalled NotStalled": 0,
    "Writable Writable": 1,
    "BackupCurrent Current": 1,
    "LedgerExported Exported": 1,
    "MonitoringReady PodMonitorWritten": 1,
}
LEADER = {"etcd_server_is_leader": 1}
HEALTHY = dict.fromkeys(MEMBERS, MEMBER) | {
    "demo-0": MEMBER | LEADER, "backup": BACKUP, "conditions": CONDITIONS, "operator": {"a": 1, "b": 0},
}
NO_SPACE = {'raftery_alarm alarm="NOSPACE"': 1}
# A member whose disk is full releases its reserve, which is about a tenth of a small volume.
DISK_FULL = NO_SPACE | {"raftery_volume_free_bytes": 380}
QUARANTINED = {"raftery_member_quarantined": 1, "raftery_caught_up": 0, "etcd_server_has_leader": 0, "raftery_shedding_clients": 1}
ETCD = {"up": 0, "etcd_server_has_leader": 0, "etcd_mvcc_db_total_size_in_bytes": 99, "etcd_server_quota_backend_bytes": 100}


def everywhere(changes):
    return dict.fromkeys(MEMBERS, changes)


def conditions(*new):
    """Replaces conditions. Each is its type, its reason and its value."""
    old = {name: None for name in CONDITIONS if name.split()[0] in {type_ for type_, _, _ in new}}
    return {"conditions": old | {f"{type_} {reason}": value for type_, reason, value in new}}


def during(first, last, value, otherwise=None):
    return lambda minute: value if first <= minute <= last else otherwise


def restart(at):
    """A member is away for three minutes, and returns with penalties and without what it knew."""
    def series(name, values):
        def value(minute):
            if at <= minute < at + 3:
                return 0 if name == "up" else None
            returned = minute - at - 3
            return values[returned] if 0 <= returned < len(values) else value_at(MEMBER[name], minute)
        return value
    after = {
        "etcd_server_has_leader": [0],
        "raftery_caught_up": [0, 0],
        "raftery_fast_score": [100, 100, 40],
        "raftery_score": [-900, -800, -700, -600, -500, -400, -300, -200, -100],
        PENALTIES: [0],
        "raftery_shedding_clients": [1, 1],
        "raftery_ledger_pending": [43200],
    }
    return {name: series(name, after.get(name, [])) for name in MEMBER}


# The alert, the minute by which it fires, and the fault. No other alert may fire.
FAULTS = [
    ("RafteryMemberDown", 11, {"demo-1": dict.fromkeys(MEMBER) | {"up": 0}}),
    ("RafteryMemberDown", 11, {"demo-1": dict.fromkeys(MEMBER)}),
    ("RafteryNoLeader", 2, everywhere({"etcd_server_has_leader": 0})),
    ("RafteryMemberBehind", 16, {"demo-1": {"raftery_caught_up": 0, "etcd_server_has_leader": 0, "raftery_shedding_clients": 1}}),
    ("RafteryMemberBehind", 16, {"demo-1": {"raftery_caught_up": 0, "raftery_member_quarantined": None}}),
    ("RafteryMemberCannotVote", 6, {"demo-1": {"raftery_member_rolled_back": 1}}),
    ("RafteryMemberQuarantined", 0, {"demo-1": QUARANTINED}),
    ("RafteryMemberQuarantined", 20, {"demo-1": QUARANTINED}),
    ("RafteryWritesMissing", 0, {"demo-1": {"raftery_member_missing_writes": 1}}),
    ("RafteryStoreDamaged", 6, {"demo-1": {"raftery_store_lost_values": 2}}),
    ("RafteryDataCorrupt", 1, everywhere({'raftery_alarm alarm="CORRUPT"': 1})),
    ("RafteryMemberSlow", 6, {"demo-1": {
        "raftery_fast_score": lambda minute: 30 if minute % 4 == 3 else 100, "raftery_score": -50, PENALTIES: lambda minute: 20 * minute,
    }}),
    ("RafteryMemberShedding", 11, {"demo-1": {"raftery_shedding_clients": 1, "raftery_shedding_delay_seconds": 0.3}}),
    ("RafteryScoreLow", 16, {"demo-1": {"raftery_score": -500}}),
    ("RafteryQuotaNearlyFull", 11, everywhere({"raftery_store_live_bytes": 760})),
    ("RafteryQuotaNearlyFull", 11, everywhere({"etcd_mvcc_db_total_size_in_bytes": 960})),
    ("RafteryPrefixQuotaNearlyFull", 6, everywhere({PREFIX_FILL: 0.8})),
    ("RafteryPrefixQuotaFull", 10, everywhere({PREFIX_FILL: 1})),
    ("RafteryPrefixQuotaFull", 10, everywhere({PREFIX_FILL: 0.97})
     | {"demo-1": {PREFIX_FILL: 0.97, PREFIX_REFUSALS: lambda minute: minute}}),
    ("RafteryVolumeNearlyFull", 6, {"demo-1": {"raftery_volume_free_bytes": 190}}),
    ("RafteryVolumeNearlyFull", 6, {"demo-1": DISK_FULL}),
    ("RafteryVolumeNearlyFull", 6, {"demo-1": NO_SPACE | {"raftery_volume_free_bytes": 0}}),
    ("RafteryNoSpace", 10, everywhere(NO_SPACE)),
    ("RafteryNoSpace", 2, everywhere(NO_SPACE) | {"demo-0": dict.fromkeys(MEMBER) | {"up": 0}}),
    ("RafteryNoSpace", 2, {"demo-0": DISK_FULL}),
    ("RafteryMemoryNearlyFull", 6, everywhere({"raftery_stored_memory_live_bytes": 760, "raftery_stored_memory_bytes": 760})),
    ("RafteryMemoryNearlyFull", 6, everywhere({"raftery_stored_memory_bytes": 910})),
    ("RafteryMemoryFull", 10, everywhere({"raftery_stored_memory_bytes": 1000, "raftery_stored_memory_full": 1})),
    ("RafteryMemoryFull", 10, {"demo-1": {"raftery_stored_memory_full": lambda minute: int(minute % 4 == 0)}}),
    *(("RafteryClientsRefused", 6, {"demo-1": {counter: lambda minute: minute}}) for counter in REFUSALS),
    ("RafteryCertificateExpiring", 16, {"demo-1": {'raftery_tls_certificate_days_left port="client"': 17}}),
    ("RafteryCertificateExpiring", 16, {"demo-1": {'raftery_tls_certificate_days_left port="peer"': -1}}),
    ("RafteryCertificateUnusable", 16, {"demo-1": {'raftery_tls_reload_failing port="client"': 1}}),
    ("RafteryUpgradeNotFinalized", 16, everywhere({"raftery_upgrade_trial_seconds": 7 * 86400 + 1})),
    ("RafteryLedgerExportFailing", 16, {"demo-0": {"raftery_ledger_export_failing": 1}}
     | conditions(("LedgerExported", "ExportFailing", 0))),
    ("RafteryLedgerBacklog", 16, everywhere({"raftery_ledger_pending": lambda minute: 21601 + 60 * minute})),
    ("RafteryLedgerLost", 66, everywhere({"raftery_ledger_lost": during(0, 64, 5, 65)})),
    ("RafteryBackupDown", 11, {"backup": dict.fromkeys(BACKUP) | {"up": 0}}),
    ("RafteryBackupFailing", 11, {"backup": {"raftery_backup_errors": 2}}),
    ("RafteryBackupForked", 2, {"backup": {"raftery_backup_forks": 1, "raftery_backup_errors": 1}}),
    ("RafteryBackupBehind", 67, {"backup": {"raftery_backup_recovery_point_timestamp_seconds": 0}}),
    ("RafteryBackupUnverified", 62, {"backup": {"raftery_backup_verified_timestamp_seconds": -2 * 86400}}),
    ("RafteryOperatorDown", 6, {"operator": {"a": 0}}),
    ("RafteryOperatorDown", 6, {"operator": {"a": None, "b": None}}),
    ("RafteryStalled", 6, conditions(("Stalled", "PodFailing", during(0, 2, 1)), ("Stalled", "RolloutFailed", during(3, 9, 1)))),
    ("RafteryNotWritable", 3, conditions(("Writable", "DiskFull", 0))),
    ("RafteryNotWritable", 3, conditions(("Writable", "NoLeader", 0))),
    ("RafteryNotWritable", 3, conditions(("Writable", "Restoring", 0), ("Stalled", "RestoreHeld", 1))),
    ("RafteryStorageCannotGrow", 16, conditions(("StorageFits", "CannotGrow", 0))),
    ("RafteryStorageCannotGrow", 16, conditions(("StorageFits", "ResourceQuotaReached", 0))),
    ("RafteryStorageCannotGrow", 16, conditions(("StorageFits", "MaxSizeReached", 0))),
    ("RafteryBackupNotCurrent", 16, conditions(("BackupCurrent", "SecretMissing", 0))),
    ("RafteryBackupNotCurrent", 16, conditions(("BackupCurrent", "NoContact", -1))),
    ("RafteryBackupNotCurrent", 16, conditions(("Writable", "Stopped", 0), ("BackupCurrent", "Incomplete", 0))),
    ("RafteryBackupNotCurrent", 16, conditions(("Writable", "Stopped", 0), ("BackupCurrent", "Unconfirmed", 0))),
    ("RafteryLedgerNotExported", 31, conditions(("LedgerExported", "MongodbFailing", 0))),
    ("RafteryPoorSpread", 31, conditions(("MembersSpread", "SharedNode", 0))),
    ("RafteryPoorSpread", 31, conditions(("ZonesSpread", "SharedZone", 0))),
    ("RafteryNotMonitored", 16, conditions(("MonitoringReady", "CertificateMissing", 0))),
]

# What happens, for how many minutes, and the changes. No alert may fire.
HARMLESS = [
    ("a healthy cluster", 70, {}),
    ("a rollout of members, backup and operator", 40, {name: restart(5 + 5 * n) for n, name in enumerate(MEMBERS)} | {
        "backup": {"up": during(20, 22, 0, 1), "raftery_backup_errors": during(8, 9, 1, 0)},
        "operator": {"a": during(0, 1, 1), "b": during(0, 3, 0, 1)},
    } | conditions(
        ("Writable", "Writable", during(15, 15, None, 1)),
        ("Writable", "NoLeader", during(15, 15, 0)),
        ("BackupCurrent", "Current", during(20, 23, None, 1)),
        ("BackupCurrent", "Starting", during(20, 23, -1)),
    )),
    ("a distant member with rare penalties", 20, {"demo-1": {"raftery_fast_score": 100, PENALTIES: lambda minute: minute}}),
    ("a distant member that restarts", 30, {"demo-1": restart(10) | {"raftery_fast_score": during(10, 12, None, 100)}}),
    ("an election", 10, everywhere({"etcd_server_has_leader": during(5, 5, 0, 1)})),
    ("a founding", 10, everywhere({"etcd_server_has_leader": 0, "raftery_term": 0, "raftery_caught_up": 0})
     | conditions(("Writable", "Bootstrapping", 0), ("MonitoringReady", "CertificateMissing", 0))),
    ("a restore", 20, conditions(("Writable", "Importing", 0), ("BackupCurrent", "Restoring", -1))),
    ("a restore in place", 20, conditions(("Writable", "Restoring", 0), ("BackupCurrent", "Restoring", -1))),
    ("the quota of an old cluster", 20, conditions(("StorageFits", "QuotaTooLarge", 0))),
    ("a stopped cluster", 35, everywhere(dict.fromkeys(MEMBER)) | {"backup": dict.fromkeys(BACKUP)}
     | conditions(("Writable", "Stopped", 0), ("BackupCurrent", "Stopped", -1), ("LedgerExported", "Stopped", -1))),
    ("no memory limit", 10, everywhere({"raftery_stored_memory_max_bytes": 0})),
    ("no MongoDB", 20, everywhere({"raftery_ledger_export_configured": 0, "raftery_ledger_pending": 43200})),
    ("an old loss, and a restart", 70, everywhere({"raftery_ledger_lost": during(5, 6, 0, 60)})),
    ("a backup once an hour", 130,
     {"backup": {"raftery_backup_recovery_point_timestamp_seconds": lambda minute: 3600 * (minute // 60) - 10}}),
]


def value_at(series, minute):
    return series(minute) if callable(series) else series


def samples(series, minutes):
    values = [value_at(series, minute) for minute in range(minutes + 1)]
    return " ".join("stale" if value is None else str(value) for value in values)


def selector(namespace, target, name):
    if target == "operator":
        return f'raftery_operator_leading{{namespace="operators", instance="{name}"}}'
    if target == "conditions":
        type_, reason = name.split()
        labels = f'raftcluster_namespace="{namespace}", raftcluster="demo", condition="{type_}", reason="{reason}"'
        return f'raftery_operator_cluster_condition{{namespace="operators", {labels}}}'
    job = "raftery-backup" if target == "backup" else f"etcd/{namespace}/demo"
    metric, _, own = name.partition(" ")
    return f'{metric}{{job="{job}", namespace="{namespace}", raftcluster="demo", instance="{target}", {own}}}'


def case(title, minutes, changes, expectations):
    series = {f'{name}{{job="kube-etcd"}}': value for name, value in ETCD.items()}
    for namespace, changed in ("other", {}), ("shop", changes):
        for target, healthy in HEALTHY.items():
            for name, value in (healthy | changed.get(target, {})).items():
                series[selector(namespace, target, name)] = value
    return {
        "name": title,
        "interval": "1m",
        "input_series": [{"series": name, "values": samples(value, minutes)} for name, value in series.items()],
        "promql_expr_test": [
            {"expr": query, "eval_time": f"{minutes}m", "exp_samples": [{"labels": each, "value": 1} for each in labels]}
            for query, labels in expectations
        ],
    }


EVER_FIRED = 'max by (alertname, namespace, raftcluster) (max_over_time(ALERTS{alertstate="firing"}[1d]))'


def fault(alert, minutes, changes):
    cluster = "" if alert == "RafteryOperatorDown" else ', namespace="shop", raftcluster="demo"'
    quoted = "".join(f', {label}!=""' for label in set(re.findall(r"\$labels\.(\w+)", RULES[alert])))
    return case(alert, minutes, changes, [
        (EVER_FIRED, [f'{{alertname="{alert}"{cluster}}}']),
        # It fires once, with a severity and with each label that its texts quote.
        (f'count(ALERTS{{alertstate="firing", severity=~"warning|critical"{quoted}}})', ["{}"]),
    ])


def members_up():
    """The panel counts a member that is down, and one that is no target."""
    panels = json.loads((FILES[0].parent / "dashboard.json").read_text())["panels"]
    query = next(panel for panel in panels if panel["title"] == "Members up")["targets"][0]["expr"]
    query = query.replace("$namespace", "shop").replace("$raftcluster", "demo")
    gone = dict.fromkeys(MEMBER)
    shares = [("1", {}), ("2 / 3", {"demo-1": gone}), ("2 / 3", {"demo-1": gone | {"up": 0}}), ("0", everywhere(gone | {"up": 0}))]
    return [case("Members up", 1, changes, [(f"({query}) == bool {share}", ["{}"])]) for share, changes in shares]


def check_manual():
    """Each alert links to a complete runbook under its own name, which states its severity and its delay."""
    page = (ROOT / "docs/guides/runbooks.md").read_text()
    runbooks = dict(re.findall(r"^### (Raftery\w+)\n(.*?)(?=^##|\Z)", page, re.MULTILINE | re.DOTALL))
    assert runbooks.keys() == RULES.keys(), f"an alert or its runbook is missing: {runbooks.keys() ^ RULES.keys()}"
    for alert, text in RULES.items():
        assert f"runbook_url: docs/guides/runbooks.md#{alert.lower()}\n" in text, f"{alert} does not link to its runbook"
        severity = re.search(r"severity: (\w+)", text)[1]
        delay = re.search(r"^ +for: (\d+)(\w+)$", text, re.MULTILINE)
        when = f"after {delay[1]} {'min' if delay[2] == 'm' else delay[2]}" if delay else "at once"
        assert f"**Symptom** ({severity} {when})." in runbooks[alert], f"the runbook of {alert} must say: {severity} {when}"
        parts = re.findall(r"^\*\*(Symptom|Check|Fix|Verify)\b", runbooks[alert], re.MULTILINE)
        assert parts == ["Symptom", "Check", "Fix", "Verify"], f"the runbook of {alert} has the parts {parts}"


def main():
    untested = RULES.keys() - {alert for alert, _, _ in FAULTS}
    assert not untested, f"FAULTS has no case for {untested}"
    check_manual()
    tests = [fault(*each) for each in FAULTS] + [case(*each, [(EVER_FIRED, [])]) for each in HARMLESS] + members_up()
    promtool = subprocess.check_output([ROOT / "hack/tools/promtool.sh"], text=True).strip()
    subprocess.run([promtool, "check", "rules", *FILES], check=True)
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        json.dump({"rule_files": [str(path) for path in FILES], "evaluation_interval": "1m", "tests": tests}, file)
        file.flush()
        if subprocess.run([promtool, "test", "rules", file.name], check=False).returncode:
            sys.exit(1)
    print(f"{len(RULES)} alerts fire for {len(FAULTS)} faults, and not in {len(HARMLESS)} harmless cases")


if __name__ == "__main__":
    main()

//! One table with each alert about members or backups, and each fault of the playground on one member and on all.

use std::collections::BTreeSet;

use jiff::Timestamp;
use raftery_proto::insight::{
    Alarm, Certificate, Export, Failures, MissingWrites, Process, Progress, Sample, Standing,
    StoredMemory, Verdict,
};
use raftery_proto::quotas::{PrefixUsage, Rule, RuleUsage};
use serde_json::{Value, json};

use super::overview_test::sightings;
use super::*;
use crate::backup;

const ALERTS: &str = include_str!("../../../charts/raftery/files/monitoring/alerts.yaml");
const RUNBOOKS: &str = include_str!("../../../docs/guides/runbooks.md");
const DAY_MS: u64 = 86_400_000;
/// 1971-01-01.
const NOW_MS: u64 = 365 * DAY_MS;

/// The fault to inject. A function edits the view of each member; m1 is the leader.
enum Fault {
    Members(fn(&mut MemberResponse)),
    /// These members are killed or frozen.
    Down(&'static [u64]),
    /// These fields of the backup's status change. Null means that it doesn't respond.
    Backup(Value),
    /// A tenant has these bytes and keys. Its limits are 1,000 and 50.
    Tenant(u64, u64),
}
use Fault::{Backup, Down, Members, Tenant};

/// A busy cluster on cloud block storage, whose history fills the quota as far as compaction allows.
fn make_healthy(view: &mut MemberResponse) {
    (view.quota_bytes, view.total_bytes, view.live_bytes) = (1_000, 900, 300);
    (view.volume_bytes, view.volume_free_bytes) = (8 << 30, 4 << 30);
    (view.revision, view.last_term, view.last_index) = (77, 2, 10 * view.id);
    view.recent = Some(Sample {
        span_ms: 30_000,
        requests: 9_000,
        failed_requests: 2,
        p99_micros: 50_000,
        syncs: 3_000,
        sync_mean_micros: 4_000,
        sync_p99_micros: 32_000,
        throttled_ms: 300,
        timer_delay_micros: 1_500,
        ..Sample::default()
    });
    view.process = Some(Process {
        anonymous_bytes: Some(300 << 20),
        memory_limit_bytes: Some(512 << 20),
        connections: 100,
        connections_max: Some(1_000),
        ..Process::default()
    });
    view.certificates = vec![Certificate {
        port: "client".to_owned(),
        not_before_unix_ms: 0,
        not_after_unix_ms: NOW_MS * 3 / 2,
        ..Certificate::default()
    }];
    view.export = Some(Export::default());
    for peer in &mut view.members {
        peer.peer_urls = vec![format!("http://{}:2380", peer.name)];
        peer.round_trip_micros = Some(4_000);
        peer.standing = standing(100, 1, 1, "acknowledged_in_time");
    }
}

fn standing(slow: i32, fast: i32, points: i32, reason: &str) -> Option<Standing> {
    let last_verdict = Some(Verdict {
        points,
        reason: reason.to_owned(),
        ..Verdict::default()
    });
    Some(Standing {
        slow,
        fast,
        last_verdict,
    })
}

fn recent(view: &mut MemberResponse) -> &mut Sample {
    view.recent.as_mut().unwrap()
}

fn process(view: &mut MemberResponse) -> &mut Process {
    view.process.as_mut().unwrap()
}

fn on_m2(view: &mut MemberResponse, fault: fn(&mut MemberResponse)) {
    if view.id == 2 {
        fault(view);
    }
}

fn slow_disk(view: &mut MemberResponse) {
    let recent = recent(view);
    (
        recent.syncs,
        recent.sync_mean_micros,
        recent.sync_p99_micros,
    ) = (3, 150_000, 256_000);
}

fn slow_cpu(view: &mut MemberResponse) {
    recent(view).timer_delay_micros = 60_000;
    slow_network(view);
}

fn slow_network(view: &mut MemberResponse) {
    view.members
        .iter_mut()
        .for_each(|it| it.round_trip_micros = Some(102_000));
}

fn fill_memory(view: &mut MemberResponse, mib: u64) {
    view.stored_memory = Some(StoredMemory {
        bytes: mib << 20,
        live_bytes: 150 << 20,
        bytes_max: 180 << 20,
        limit_bytes: 256 << 20,
        is_full: mib >= 180,
        is_nearly_full: true,
    });
}

fn full_disk(view: &mut MemberResponse) {
    (view.volume_free_bytes, view.alarms) = (0, vec!["NOSPACE".to_owned()]);
}

fn quarantine(view: &mut MemberResponse) {
    (view.leader, view.has_quorum, view.is_serving) = (0, false, false);
    (view.quarantined, view.last_term) = ("a proof".to_owned(), 9);
}

/// m1 and m3 were restored from snapshots, and m2 is intact.
fn restore_majority(view: &mut MemberResponse) {
    (view.leader, view.has_quorum, view.is_rolled_back) = (0, false, view.id != 2);
    view.last_index = if view.id == 2 { 20 } else { 10 };
}

fn tenants(bytes: u64, keys: u64) -> Quota {
    let prefix = "/`beta\x1b/".into();
    Quota::from(RuleUsage {
        rule: Some(Rule {
            name: "tenants".to_owned(),
            prefix: "/".into(),
            each: true,
            bytes_max: Some(1_000),
            keys_max: Some(50),
        }),
        prefixes: vec![PrefixUsage {
            prefix,
            bytes,
            keys,
        }],
        prefix_count: 3,
        ..RuleUsage::default()
    })
}

fn diagnose(fault: &Fault) -> Overview {
    let down = if let Down(ids) = fault { *ids } else { &[] };
    let mut seen = sightings(&Status::unavailable("connection refused"), 1, |view| {
        make_healthy(view);
        if let Members(edit) = fault {
            edit(view);
        }
        view.has_quorum &= down.len() < 2;
        for peer in view.members.iter_mut().filter(|it| down.contains(&it.id)) {
            (peer.round_trip_micros, peer.progress) = (None, Some(Progress::default()));
        }
        !down.contains(&view.id)
    });
    let mut status = json!({
        "lagSeconds": 1, "current": true, "errors": [], "fork": null,
        "recoverableFrom": "1970-12-01T00:00:00Z", "verifiedAt": "1970-12-31T00:00:00Z",
    });
    match fault {
        Backup(Value::Object(fields)) => status.as_object_mut().unwrap().extend(fields.clone()),
        Backup(_) => status = Value::Null,
        Tenant(bytes, keys) => seen.quotas = vec![tenants(*bytes, *keys)],
        Members(_) | Down(_) => {}
    }
    let status = serde_json::from_value(status).map_err(|_| "connection refused".to_owned());
    let now = Timestamp::from_millisecond(NOW_MS as i64).unwrap();
    seen.supervision.backup = Some(backup::judge_backup("http://backup", status, now));
    seen.now_unix_ms = NOW_MS;
    seen.overview()
}

/// The fault, the runbook, and texts of the finding: its title, its evidence, and its command.
#[rustfmt::skip]
fn table() -> Vec<(Fault, &'static str, [&'static str; 3])> {
    const WHY: &str = "`raftery ledger why m2 --endpoint m1`";
    const REPORT: &str = "`raftery report --endpoint m1`";
    const CONSOLE: &str = "`raftery console --endpoint m1`";
    const USAGE: &str = "`raftery usage --endpoint m1`";
    const WATCH: &str = "`raftery status --watch --endpoint m1`";
    const CURL: &str = "`curl http://backup/status`";
    vec![
        // The playground's faults.
        (Members(|it| on_m2(it, slow_disk)), "Slow disks", ["Slow disk on m2", "150 ms on average", REPORT]),
        (Members(slow_disk), "Slow disks", ["Slow disk on all members", "On m3, an fsync takes 150 ms", REPORT]),
        (Members(|it| { slow_network(it); it.members[0].standing = standing(9, 90, 0, "slow_links"); }),
            "RafteryMemberSlow", ["m1: slow leader", "102.0 ms", "`raftery ledger why m1 --endpoint m1`"]),
        (Members(slow_network), "High request latency", ["High network latency", "102 ms", CONSOLE]),
        (Members(|it| on_m2(it, slow_cpu)), "CPU throttling", ["CPU starvation on m2", "60 ms", CONSOLE]),
        (Members(slow_cpu), "CPU throttling", ["CPU starvation on all members", "60 ms", CONSOLE]),
        (Down(&[2]), "RafteryMemberDown", ["m2: unreachable", "http://m2:2380", WHY]),
        (Down(&[1, 3]), "RafteryNoLeader",
            ["The quorum is lost", "best survivor is m2 (term 2, index 20)", "`raftery snapshot save 00000000-77.db --member m2`"]),
        (Down(&[1, 2, 3]), "RafteryMemberDown", ["m1: unreachable", "connection refused", "`raftery ledger why m1 --endpoint m1`"]),
        // The alerts about members.
        (Members(|it| it.has_quorum = false), "RafteryNoLeader", ["No leader is elected", "3 of 3 voters", WATCH]),
        (Members(|it| (it.has_quorum, it.lost_values) = (false, 1)), "RafteryNoLeader", ["depends on a damaged member", "64 MiB", WATCH]),
        (Members(|it| on_m2(it, |it| it.is_serving = false)), "RafteryMemberBehind", ["m2: catching up", "caught up", WHY]),
        (Members(|it| on_m2(it, quarantine)),
            "RafteryMemberQuarantined", ["m2: quarantined", "a proof", "`raftery snapshot save 00000000-77.db --member m2`"]),
        (Members(restore_majority),
            "RafteryNoLeader", ["The quorum is lost", "Restored members (m1, m3) vote again", "start m2 with `--force-new-cluster"]),
        (Members(|it| on_m2(it, |it| it.lost_values = 2)), "RafteryStoreDamaged", ["Damaged store on m2", "values: 2", WATCH]),
        (Members(|it| (it.has_quorum, it.is_waiting_copy, it.awaited_members) = (false, it.id == 1, vec![3, 9])),
            "RafteryNoLeader", ["A copied volume waits", "until m3 and member 0000000000000009 can be reached", "`raftery accept-loss --endpoint 'm1,m2,m3'`"]),
        (Members(|it| (it.has_quorum, it.missing_writes) = (false, Some(MissingWrites { holder: 2, index: 43, is_overwritten: false }))),
            "RafteryWritesMissing", ["writes are missing", "m1 can prove that m2 had stored the committed log entry 43", "--force-new-cluster"]),
        (Members(|it| on_m2(it, |it| it.missing_writes = Some(MissingWrites { holder: 3, index: 43, is_overwritten: true }))),
            "RafteryWritesMissing", ["writes were lost", "m2 can prove that m3 had", "`raftery accept-loss --endpoint 'm1,m2,m3'`"]),
        (Members(|it| it.is_rolled_back = it.id == 2), "RafteryMemberCannotVote", ["m2: rolled back", "older copy", "all other voters"]),
        (Members(|it| {
            it.alarms = vec!["CORRUPT".to_owned()];
            it.all_alarms = vec![Alarm { kind: "CORRUPT".to_owned(), member: 2 }];
        }), "RafteryDataCorrupt", ["inconsistent", "data of m2", "`raftery snapshot save 00000000-77.db --member m2`"]),
        (Members(|it| it.members[1].standing = standing(-60, 90, -8, "slow_disk")), "RafteryMemberSlow", ["m2: penalised", "slow disk", WHY]),
        (Members(|it| it.members[1].shedding = Some(Shedding { delay_micros: 90_000, ..Shedding::default() })),
            "RafteryMemberShedding", ["m2: sheds clients", "90 ms", WHY]),
        (Members(|it| it.members[1].standing = standing(-500, 1, 1, "")), "RafteryScoreLow", ["m2: low score", "-500", WHY]),
        (Members(|it| it.live_bytes = 760), "RafteryQuotaNearlyFull", ["90 % of the quota", "Current keys take 760B", USAGE]),
        (Members(|it| it.total_bytes = 960), "RafteryQuotaNearlyFull", ["96 % of the quota", "frees 660B", "`raftery compact 77 --endpoint m1`"]),
        (Members(|it| it.alarms = vec!["NOSPACE".to_owned()]), "RafteryNoSpace", ["90 % of the quota", "frees 600B", "`raftery compact 77 --endpoint m1`"]),
        (Tenant(800, 4), "RafteryPrefixQuotaNearlyFull", ["tenants is 80 % full", "800B of 1000B", USAGE]),
        (Tenant(999, 9), "RafteryPrefixQuotaFull", ["tenants is 99 % full", "999B of 1000B", USAGE]),
        (Tenant(100, 41), "RafteryPrefixQuotaNearlyFull", ["tenants is 82 % full", "41 of 50 keys", USAGE]),
        (Tenant(100, 50), "RafteryPrefixQuotaFull", ["tenants is 100 % full", "New keys are rejected", USAGE]),
        (Members(|it| fill_memory(it, 160)), "RafteryMemoryNearlyFull", ["close to the memory limit", "rejected at 180Mi", USAGE]),
        (Members(|it| fill_memory(it, 180)), "RafteryMemoryFull", ["reached the memory limit", "up to 30Mi", "`raftery compact 77 --endpoint m1`"]),
        (Members(|it| { fill_memory(it, 160); it.stored_memory.as_mut().unwrap().is_full = true; }), "RafteryMemoryFull", ["process has nearly reached", "keys would fit", "restart the member"]),
        (Members(|it| { fill_memory(it, 204); it.is_open = false; }), "RafteryMemoryFull", ["reached the memory limit", "204Mi of 256Mi", "run it again"]),
        (Members(|it| on_m2(it, |it| it.volume_free_bytes = 400 << 20)), "RafteryVolumeNearlyFull", ["Low disk space on m2", "400Mi of 8Gi", USAGE]),
        (Members(|it| on_m2(it, full_disk)), "RafteryVolumeNearlyFull", ["Disk full on m2", "0B of 8Gi", USAGE]),
        (Members(|it| { full_disk(it); (it.quota_bytes, it.total_bytes, it.live_bytes) = (1 << 30, 14 << 20, 0); }),
            "RafteryVolumeNearlyFull", ["Old revisions", "frees 14Mi", "`raftery compact 77 --endpoint m1`"]),
        (Members(|it| it.certificates[0].not_after_unix_ms = NOW_MS + DAY_MS), "RafteryCertificateExpiring",
            ["Expiring certificate on all members", "client port expires at 1971-01-02T00:00:00Z", WATCH]),
        (Members(|it| it.certificates[0].not_after_unix_ms = NOW_MS), "RafteryCertificateExpiring", ["Expired certificate", "expired at 1971", WATCH]),
        (Members(|it| on_m2(it, |it| it.certificates[0].reload_error = "no key".to_owned())),
            "RafteryCertificateUnusable", ["Invalid TLS files on m2", "no key", WATCH]),
        (Members(|it| it.export.as_mut().unwrap().error = "no server".to_owned()), "RafteryLedgerExportFailing", ["MongoDB fails", "no server", WATCH]),
        (Members(|it| it.export.as_mut().unwrap().pending = 21_601), "RafteryLedgerBacklog", ["MongoDB lags", "21601", WATCH]),
        (Members(|it| it.export.as_mut().unwrap().lost = 7), "RafteryLedgerLost", ["MongoDB lacks", "7 batches", REPORT]),
        (Members(|it| it.versions.get_or_insert_default().trial_seconds = 8 * 86_400), "RafteryUpgradeNotFinalized",
            ["not finalized", "for 8 days", "`raftery upgrade --finalize --endpoint m1`"]),
        // The alerts about backups.
        (Backup(Value::Null), "RafteryBackupDown", ["Backup: unreachable", "connection refused", CURL]),
        (Backup(json!({"errors": ["access denied"]})), "RafteryBackupFailing", ["Backup: failing", "access denied", CURL]),
        (Backup(json!({"errors": ["two histories"], "fork": {}})), "RafteryBackupForked", ["Backup: forked", "two histories", CURL]),
        (Backup(json!({"lagSeconds": 4_000, "current": false})), "RafteryBackupBehind", ["Backup: not current", "4000 s", CURL]),
        (Backup(json!({"verifiedAt": "1970-12-29T00:00:00Z"})), "RafteryBackupUnverified", ["Backup: not verified", "1970-12-29", CURL]),
        (Backup(json!({"verifiedAt": null})), "RafteryBackupUnverified", ["Backup: not verified", "1970-12-01", CURL]),
        // Limits for which only etcd or Kubernetes has alerts.
        (Members(|it| process(it).pending_sync_micros = 9_000_000), "Slow disks", ["Slow disk on all members", "for 9 s", REPORT]),
        (Members(|it| recent(it).sync_p99_micros = 512_000), "Slow disks", ["Slow disk on all members", "p99 <512 ms", REPORT]),
        (Members(|it| recent(it).throttled_ms = 15_000), "CPU throttling", ["CPU starvation", "50 %", CONSOLE]),
        (Members(|it| recent(it).p99_micros = u32::MAX), "High request latency", ["High request latency on all members", ">8 s", CONSOLE]),
        (Members(|it| {
            recent(it).failed_requests = 900;
            it.recent_failures = vec![Failures { error: "too many requests".to_owned(), ..Failures::default() }];
        }), "Failed requests", ["Failed requests on all members", "(10 %) failed in the last 30 s, mostly with \"too many", REPORT]),
        (Members(|it| process(it).anonymous_bytes = Some(500 << 20)), "Low memory", ["Low memory", "500Mi of its limit of 512Mi", CONSOLE]),
        (Members(|it| recent(it).memory_refusals = 400), "Low memory", ["Low memory", "400 requests", CONSOLE]),
        (Members(|it| recent(it).connection_refusals = 9), "RafteryClientsRefused", ["Clients are rejected", "connections is 9", CONSOLE]),
        (Members(|it| process(it).connections = 750), "Too many connections", ["Too many connections", "750 of at most 1000", CONSOLE]),
    ]
}

#[test]
fn each_fault_is_named_with_evidence_and_a_command() {
    for (fault, runbook, [title, evidence, command]) in table() {
        let overview = diagnose(&fault);
        let mut findings = overview.findings.iter();
        let found = findings.find(|it| it.title.contains(title) && it.runbook == Some(runbook));
        let found = found.unwrap_or_else(|| panic!("no {title:?} in {:#?}", overview.findings));
        let said = format!("{}. {}", found.title, found.text);
        assert!(said.contains(evidence) && said.contains(command), "{said}");
        // The loss is permanent, so it can't be a problem that someone resolves.
        assert_eq!(
            overview.has_problem(),
            runbook != "RafteryLedgerLost",
            "{said}"
        );
        for runbook in
            (overview.findings.iter().chain([&overview.writes])).filter_map(|it| it.runbook)
        {
            assert!(
                RUNBOOKS.contains(&format!("\n### {runbook}\n")),
                "{runbook}"
            );
        }
    }
}

#[test]
fn the_writes_of_a_running_member_are_not_given_up() {
    let sightings = sightings(&Status::unavailable(""), 1, |it| {
        (it.has_quorum, it.is_waiting_copy, it.awaited_members) = (false, it.id == 1, vec![3]);
        true
    });
    let text = sightings.withheld_votes().unwrap().text;
    assert!(
        text.contains("m3 can be reached") && !text.contains("accept-loss"),
        "{text}"
    );
    assert_eq!(sightings.members_with_a_loss_to_accept(), []);
}

#[test]
fn a_warning_of_the_export_is_shown() {
    let overview = diagnose(&Members(|it| {
        it.export.as_mut().unwrap().warning = "documents expire late".to_owned();
    }));
    assert!(
        overview
            .findings
            .iter()
            .any(|it| it.text == "documents expire late.")
    );
}

#[test]
fn the_table_has_each_alert() {
    let alerts = ALERTS
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "));
    let runbooks = table().into_iter().map(|(_, runbook, _)| runbook);
    let runbooks = BTreeSet::from_iter(runbooks.filter(|it| it.starts_with("Raftery")));
    assert_eq!(BTreeSet::from_iter(alerts), runbooks);
}

#[test]
fn a_healthy_cluster_has_no_warning() {
    let harmless: [fn(&mut MemberResponse); 7] = [
        |_| {},
        // A workstation's disk, which has far more room than the quota.
        |it| (it.volume_bytes, it.volume_free_bytes) = (250 << 30, 20 << 30),
        // One slow fsync of an idle member.
        |it| {
            (
                recent(it).syncs,
                recent(it).sync_mean_micros,
                recent(it).sync_p99_micros,
            ) = (3, 70_000, 256_000);
        },
        // One slow list of an idle cluster.
        |it| {
            (
                recent(it).requests,
                recent(it).failed_requests,
                recent(it).p99_micros,
            ) = (99, 0, 1_000_000);
        },
        // A burst that briefly waits for memory.
        |it| (recent(it).memory_refusals, recent(it).failed_requests) = (50, 0),
        // Members in three regions.
        |it| {
            it.members
                .iter_mut()
                .for_each(|it| it.round_trip_micros = Some(70_000));
        },
        // Members that report no figures.
        |it| (it.recent, it.certificates) = (None, Vec::new()),
    ];
    for edit in harmless {
        let overview = diagnose(&Members(edit));
        assert!(!overview.has_problem(), "{:#?}", overview.findings);
        assert!(
            overview
                .members
                .iter()
                .all(|it| it.state.title == "Healthy")
        );
    }
}

#[test]
fn only_a_prefix_above_its_size_gets_a_higher_one() {
    let command = "`raftery quota set tenants --size 3Ki --endpoint m1`";
    let findings = |bytes| format!("{:?}", diagnose(&Tenant(bytes, 7)).findings);
    assert!(findings(2_049).contains(command), "{}", findings(2_049));
    assert!(!findings(1_000).contains("quota set"));
}

#[test]
fn a_limit_of_zero_is_shown_as_blocked() {
    let quota = Quota {
        keys_max: Some(0),
        ..tenants(0, 0)
    };
    assert!(Quota::table(&[quota], 1).contains("blocked"));
}

#[test]
fn a_full_prefix_is_no_fault_of_the_cluster() {
    assert!(!diagnose(&Tenant(799, 39)).has_problem());
    let overview = diagnose(&Tenant(1_010, 7));
    assert_eq!(overview.writes.level, Level::Good);
    assert!(
        overview
            .members
            .iter()
            .all(|it| it.state.title == "Healthy")
    );
    assert!(!format!("{:?}", overview.findings).contains("beta"));
    assert_eq!(
        Quota::table(&overview.quotas, 3),
        r"QUOTA    PREFIX       SIZE            KEYS     FILL
tenants  /`beta\x1b/  1010B of 1000B  7 of 50  101%
tenants  (2 more)"
    );
}

#[test]
fn the_state_of_a_member_names_the_cause() {
    let corrupt = |it: &mut MemberResponse| {
        it.all_alarms = vec![Alarm {
            kind: "CORRUPT".to_owned(),
            member: 2,
        }];
    };
    let slow_because_full = |it: &mut MemberResponse| {
        it.members[1].standing = standing(-60, 90, -8, "slow_disk");
        on_m2(it, full_disk);
    };
    for (fault, expected) in [
        (Members(slow_disk), ["Slow disk"; 3]),
        (Members(slow_cpu), ["CPU starvation"; 3]),
        (Members(corrupt), ["Healthy", "Corrupt", "Healthy"]),
        (
            Members(|it| on_m2(it, quarantine)),
            ["Healthy", "Quarantined", "Healthy"],
        ),
        (
            Members(restore_majority),
            ["Rolled back", "No quorum", "Rolled back"],
        ),
        (
            Members(slow_because_full),
            ["Healthy", "Disk full", "Healthy"],
        ),
    ] {
        let states = diagnose(&fault)
            .members
            .into_iter()
            .map(|it| it.state.title);
        assert_eq!(Vec::from_iter(states), expected);
    }
}

#[test]
fn writes_need_a_majority_of_working_disks() {
    let hang = |it: &mut MemberResponse| process(it).pending_sync_micros = 9_000_000;
    for fault in [full_disk, hang] {
        for (first_faulty, expected) in [(3, Level::Good), (2, Level::Bad)] {
            let seen = sightings(&Status::unavailable(""), 1, |view| {
                make_healthy(view);
                if view.id >= first_faulty {
                    fault(view);
                }
                true
            });
            assert_eq!(seen.overview().writes.level, expected);
        }
    }
}

#[test]
fn the_best_survivor_has_the_highest_term_before_the_highest_index() {
    for (last_of_m1, expected) in [((3, 5), Some("m1")), ((2, 5), Some("m2")), ((0, 0), None)] {
        let seen = sightings(&Status::unavailable(""), 1, |view| {
            make_healthy(view);
            view.has_quorum = false;
            view.members.extend([4, 5].map(|id| Peer {
                id,
                ..Peer::default()
            }));
            if view.id == 1 {
                (view.last_term, view.last_index) = last_of_m1;
            }
            view.id != 3
        });
        assert_eq!(seen.overview().best_survivor.as_deref(), expected);
    }
}

#[test]
fn a_quarantined_member_is_never_the_best_survivor() {
    for (responding, expected) in [(&[2, 3][..], Some("m3")), (&[2], None)] {
        let seen = sightings(&Status::unavailable(""), 1, |view| {
            make_healthy(view);
            view.has_quorum = false;
            on_m2(view, quarantine);
            responding.contains(&view.id)
        });
        let overview = seen.overview();
        assert_eq!(overview.best_survivor.as_deref(), expected);
        let text = &overview.findings[0].text;
        assert!(text.contains("not counting m2"), "{text}");
    }
}

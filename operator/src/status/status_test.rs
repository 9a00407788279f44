//! Tests the status of simulated clusters.

use std::time::Duration;

use raftery_plan::certificates::{self, Report, State};
use raftery_plan::{Alarm, ClusterId, ClusterView, Identity, Observed};
use raftery_walks::{Flaw, Model};
use serde_json::json;

use super::{
    BackupInputs, StatusInputs, UsersInputs, compute_status, is_worth_writing, members_spread,
};
use crate::api::{DesiredCluster, MemberPhase, MemberRole, RaftClusterStatus};
use crate::events;
use crate::observe::{ObservedMongodb, Snapshot};

fn status_after(
    previous: &RaftClusterStatus,
    model: &Model,
    observed: Observed,
) -> RaftClusterStatus {
    let ledger = json!({"mongodb": {"uriSecretRef": {"name": "s"}}});
    let desired = DesiredCluster::example(json!({"ledger": ledger})).unwrap();
    status_for(desired, previous, model, observed)
}

pub(super) fn status_for(
    mut desired: DesiredCluster,
    previous: &RaftClusterStatus,
    model: &Model,
    observed: Observed,
) -> RaftClusterStatus {
    desired.goal = model.spec.clone();
    let plan = model.plan_for(&observed);
    let snapshot = Snapshot {
        observed,
        ..Snapshot::default()
    };
    let mongodb = ObservedMongodb {
        has_secret: true,
        has_uri: true,
        ..ObservedMongodb::default()
    };
    let inputs = StatusInputs {
        desired: &desired,
        snapshot: &snapshot,
        view: &ClusterView::new(
            &model.spec,
            &snapshot.observed,
            plan.notes.clone(),
            model.now,
        ),
        plan: &plan,
        certificates: &certificates::Plan {
            steps: Vec::new(),
            report: Report {
                state: State::Valid,
                summary: String::new(),
                advice: None,
                idle_for: Duration::MAX,
            },
        },
        users: &UsersInputs::default(),
        is_template_refused: false,
        problems: Vec::new(),
        mongodb: Some(&mongodb),
        mongodb_plan: &Default::default(),
        mongodb_problem: None,
        mongodb_held: None,
        is_mongodb_refused: false,
        backup: &BackupInputs::default(),
        backup_problem: None,
        monitoring: None,
        rollout: previous.rollout.as_ref(),
    };
    compute_status(&inputs, previous.operator.clone(), previous, model.now)
}

fn status_of(model: &Model) -> RaftClusterStatus {
    status_after(&RaftClusterStatus::default(), model, model.observe())
}

/// Returns the status of a healthy cluster in which one node reports something else.
fn status_with(ordinal: u32, change: impl FnOnce(&mut Identity)) -> RaftClusterStatus {
    let model = Model::founded(3);
    let mut observed = model.observe();
    let node = observed.ordinals.get_mut(&ordinal).unwrap().node.as_mut();
    change(node.unwrap().identity.as_mut().unwrap());
    status_after(&RaftClusterStatus::default(), &model, observed)
}

fn reason<'a>(status: &'a RaftClusterStatus, type_: &str) -> (&'a str, &'a str) {
    let condition = status.condition(type_).unwrap();
    (&condition.status, &condition.reason)
}

#[test]
fn a_complete_cluster_is_ready() {
    let status = status_of(&Model::founded(3));
    assert_eq!(reason(&status, "Ready"), ("True", "AllMembersReady"));
    assert_eq!(reason(&status, "Reconciling"), ("False", "Steady"));
    assert_eq!(reason(&status, "Stalled"), ("False", "NotStalled"));
    assert_eq!(reason(&status, "QuorumHealthy").0, "True");
    assert_eq!((status.replicas, status.ready_replicas), (3, 3));
    assert_eq!(status.leader.as_deref(), Some("demo-0"));
    assert_eq!(status.members[0].role, MemberRole::Leader);
}

#[test]
fn a_cluster_with_outdated_pods_is_not_ready() {
    let mut model = Model::founded(3);
    model.set_template("t2");
    assert_eq!(reason(&status_of(&model), "Ready"), ("False", "RollingOut"));
}

#[test]
fn a_status_that_was_read_back_needs_no_write() {
    let mut model = Model::founded(3);
    let text = serde_json::to_string(&status_of(&model)).unwrap();
    let read: RaftClusterStatus = serde_json::from_str(&text).unwrap();
    assert_eq!(read.notes(), model.plan().notes);
    assert!(read.operator.unknown.is_empty());
    model.pass(60);
    assert_eq!(status_after(&read, &model, model.observe()), read);
}

#[test]
fn a_candidate_with_a_higher_term_restarts_no_timer() {
    let (calm, disturbed) = (status_with(2, |_| {}), status_with(2, |own| own.term += 5));
    assert_eq!(
        (disturbed.term, disturbed.notes()),
        (calm.term, calm.notes())
    );
}

#[test]
fn a_silent_member_is_shown_with_its_problem() {
    let mut model = Model::founded(3);
    model.freeze(1);
    model.run(15);
    let status = status_of(&model);
    assert_eq!(reason(&status, "Ready"), ("False", "PodNotReady"));
    assert_eq!(status.members[1].phase, MemberPhase::Unreachable);
    assert!(status.members[1].problem.is_some() && status.members[2].problem.is_none());
}

#[test]
fn a_lost_quorum_stalls_and_keeps_the_last_scores() {
    let before = status_with(0, |own| {
        own.members.iter_mut().for_each(|member| member.score = 17);
    });
    let mut model = Model::founded(3);
    model.freeze(1);
    model.freeze(2);
    model.run(60);
    let status = status_after(&before, &model, model.observe());
    assert_eq!(reason(&status, "Ready"), ("False", "QuorumLost"));
    assert_eq!(reason(&status, "QuorumHealthy"), ("False", "NoLeader"));
    assert!(
        status
            .condition("Stalled")
            .unwrap()
            .message
            .contains("`kubectl")
    );
    assert_eq!((status.leader, status.members[1].score), (None, Some(17)));
}

#[test]
fn a_quarantine_is_reported_at_once() {
    let mut model = Model::founded(3);
    let before = status_of(&model);
    model.set_flaw(1, Some(Flaw::Diverged));
    let status = status_after(&before, &model, model.observe());
    assert_eq!(reason(&status, "Stalled"), ("True", "Quarantined"));
    assert_eq!(reason(&status, "Ready"), ("False", "Quarantined"));
    assert_eq!(reason(&status, "Writable").0, "True");
    let quarantined = status.members.iter().map(|it| it.quarantined.is_some());
    assert_eq!(Vec::from_iter(quarantined), [false, true, false]);
    let reasons = events::of_status(&before, &status)
        .into_iter()
        .map(|it| it.reason);
    assert_eq!(
        Vec::from_iter(reasons),
        ["Quarantined", "MemberQuarantined"]
    );

    let stored: RaftClusterStatus = serde_json::from_value(json!(status)).unwrap();
    assert_eq!(stored.notes().quarantined, status.notes().quarantined);
    assert!(events::of_status(&stored, &status).is_empty());
}

#[test]
fn nodes_of_two_clusters_set_the_condition_stalled() {
    let status = status_with(1, |own| own.cluster_id = ClusterId(9));
    assert_eq!(reason(&status, "Stalled"), ("True", "ClusterConflict"));
}

#[test]
fn the_condition_ledger_exported_follows_the_leader() {
    for (mongodb, error, lost, expected) in [
        (false, "", 0, ("False", "NotConfigured")),
        (true, "no route", 0, ("False", "ExportFailing")),
        (true, "", 3, ("True", "Exported")),
    ] {
        let status = status_with(0, |own| {
            own.ledger.mongodb = mongodb;
            own.ledger.error = error.to_owned();
            own.ledger.lost = lost;
        });
        assert_eq!(reason(&status, "LedgerExported"), expected);
        assert_eq!(status.ledger_windows_lost, (lost > 0).then_some(3));
        assert_eq!(reason(&status, "Ready").0, "True");
    }
}

#[test]
fn nothing_counts_as_exported_before_mongodb_runs() {
    let desired = DesiredCluster::example(json!({"ledger": {"mongodb": {"managed": {}}}})).unwrap();
    let model = Model::founded(3);
    let mut observed = model.observe();
    let leader = observed.ordinals.get_mut(&0).unwrap().node.as_mut();
    leader.unwrap().identity.as_mut().unwrap().ledger.mongodb = true;
    let status = status_for(desired, &RaftClusterStatus::default(), &model, observed);
    assert_eq!(reason(&status, "LedgerExported"), ("Unknown", "Starting"));
}

#[test]
fn members_are_spread_if_any_node_may_fail() {
    let mut members = status_of(&Model::founded(5)).members;
    for (nodes, expected) in [
        ("abc", Some(true)),
        ("aab", Some(false)),
        ("aabc", Some(false)),
        ("aabbc", Some(true)),
        ("aa", None),
    ] {
        for (member, node) in members.iter_mut().zip(nodes.chars()) {
            member.node_name = Some(node.into());
        }
        let voters: Vec<_> = members.iter().take(nodes.len()).collect();
        assert_eq!(
            members_spread::condition(&voters, &Model::new(3).spec).is_true,
            expected,
            "{nodes}"
        );
    }
}

#[test]
fn a_shared_zone_is_reported_once_a_third_zone_exists() {
    let mut model = Model::new(3);
    model.machines.truncate(2);
    model.topology.get_or_insert_default().zones = 3;
    model.run(200);
    let before = status_of(&model);
    assert!(before.condition("ZonesSpread").is_none());
    model.add_machines(1);
    let shared = status_of(&model);
    let [event] = &events::of_status(&before, &shared)[..] else {
        panic!("not one event");
    };
    assert_eq!(event.reason, "SharedZone");
    assert!(
        event
            .note
            .as_ref()
            .unwrap()
            .contains("`kubectl raftery replace demo-2 -n default`")
    );
    model.spec.replace = model.member_at(2);
    model.run(200);
    assert_eq!(reason(&status_of(&model), "ZonesSpread").0, "True");
}

#[test]
fn a_member_that_is_down_ends_the_spread_of_three_but_not_of_five() {
    let mut members = status_of(&Model::founded(5)).members;
    for (member, node) in members.iter_mut().zip("abcde".chars()) {
        member.node_name = Some(node.into());
    }
    members[0].ready = false;
    let is_spread = |size| {
        let voters: Vec<_> = members.iter().take(size).collect();
        members_spread::condition(&voters, &Model::new(3).spec).is_true
    };
    assert_eq!([is_spread(3), is_spread(5)], [Some(false), Some(true)]);
}

#[test]
fn refused_writes_reach_conditions_events_and_advice() {
    let healthy = status_of(&Model::founded(3));
    assert_eq!(reason(&healthy, "Writable"), ("True", "Writable"));
    let mut models = [(); 4].map(|()| Model::founded(3));
    models[0].raft.alarm = Some(Alarm::NoSpace(None));
    models[1].set_full(0, true);
    models[2].raft.alarm = Some(Alarm::Corrupt(models[2].member_at(1)));
    models[3].storage.memory_pressure = Some(raftery_plan::MemoryPressure {
        limit_bytes: 1 << 30,
        is_full: true,
    });
    for (model, (cause, command)) in models.iter().zip([
        ("QuotaExceeded", "spec.storage.quota"),
        ("DiskFull", "spec.storage.size"),
        ("Corrupt", "kubectl raftery replace demo-1"),
        ("MemoryFull", "spec.resources.limits.memory"),
    ]) {
        let status = status_after(&healthy, model, model.observe());
        assert_eq!(reason(&status, "Writable"), ("False", cause));
        assert_eq!(reason(&status, "Ready"), ("False", cause));
        assert_eq!(reason(&status, "Stalled"), ("True", cause));
        assert_ne!(status.plan.as_deref(), Some("up to date"));
        assert!(status.advice.as_ref().unwrap().contains(command));
        assert!(is_worth_writing(&healthy, &status, Duration::ZERO));
        let event = &events::of_status(&healthy, &status)[0];
        assert!(event.reason == cause && event.note.as_ref().unwrap().contains(command));
        let events = events::of_status(&status, &healthy);
        assert!(events.iter().any(|event| event.reason == "Writable"));
    }
}

#[test]
fn memory_pressure_is_reported_before_writes_are_refused() {
    let mut model = Model::founded(3);
    model.storage.memory_pressure = Some(raftery_plan::MemoryPressure {
        limit_bytes: 1 << 30,
        is_full: false,
    });
    let status = status_of(&model);
    assert_eq!(reason(&status, "Writable").0, "True");
    assert_eq!(
        reason(&status, "StorageFits"),
        ("False", "MemoryNearlyFull")
    );
}

#[test]
fn one_full_follower_is_reported_but_refuses_no_writes() {
    let mut model = Model::founded(3);
    model.set_full(1, true);
    let status = status_of(&model);
    assert_eq!(reason(&status, "Writable").0, "True");
    assert_eq!(reason(&status, "StorageFits"), ("False", "DiskFull"));
    assert_eq!(status.alarms[0].member.as_deref(), Some("demo-1"));
}

#[test]
fn a_shared_disk_with_room_for_a_whole_volume_is_not_nearly_full() {
    const GIB: u64 = 1 << 30;
    for (free_bytes, total_bytes, is_nearly_full) in [
        (GIB / 50, GIB, true),
        (GIB / 2, GIB, false),
        (GIB / 2, 4_000 * GIB, true),
        (100 * GIB, 4_000 * GIB, false),
    ] {
        let disk = raftery_plan::Disk {
            free_bytes,
            total_bytes,
            is_full: false,
        };
        let status = status_with(1, |own| own.space.as_mut().unwrap().disk = Some(disk));
        let warns = reason(&status, "StorageFits") == ("False", "NearlyFull");
        assert_eq!(warns, is_nearly_full, "{disk:?}");
    }
}

#[test]
fn a_compaction_for_the_quota_is_reported_once() {
    let compacted = status_with(1, |own| own.space.as_mut().unwrap().compacted_for_quota = 9);
    let model = Model::founded(3);
    let events = events::of_status(&status_of(&model), &compacted);
    assert_eq!((events.len(), &*events[0].reason), (1, "HistoryCompacted"));
    assert_eq!(status_after(&compacted, &model, model.observe()), compacted);
}

#[test]
fn a_stopped_cluster_is_neither_ready_nor_stalled() {
    let mut model = Model::founded(3);
    model.edit(|spec| spec.replicas = 0);
    model.run(600);
    let status = status_of(&model);
    assert_eq!(reason(&status, "Ready"), ("False", "Stopped"));
    assert_eq!(reason(&status, "Writable"), ("False", "Stopped"));
    assert_eq!(reason(&status, "Stalled").0, "False");
    assert_eq!((status.replicas, status.members.len()), (0, 3));
    assert_eq!(status.members[0].phase, MemberPhase::Stopped);
}

#[test]
fn a_finished_rollback_reads_as_finished() {
    let mut model = Model::founded(3);
    model.set_template("crash");
    model.run(300);
    let status = status_of(&model);
    assert_eq!(reason(&status, "Ready"), ("False", "RolloutFailed"));
    let message = &status.condition("Ready").unwrap().message;
    assert!(message.contains("was rolled back"), "{message}");
    assert_eq!(reason(&status, "Reconciling").0, "False");
}

#[test]
fn scores_are_written_rarely_and_notes_at_once() {
    let before = status_of(&Model::founded(3));
    assert!(!is_worth_writing(&before, &before, Duration::MAX));
    let mut after = before.clone();
    after.members[0].score = Some(17);
    assert!(!is_worth_writing(&before, &after, Duration::from_secs(29)));
    assert!(is_worth_writing(&before, &after, Duration::from_secs(30)));
    let mut notes = after.notes();
    notes.proven_template = None;
    after.set_notes(notes);
    assert!(is_worth_writing(&before, &after, Duration::ZERO));
}

#[test]
fn a_restore_is_reconciling_while_it_keeps_clients_out() {
    let mut model = Model::founded(3);
    model.ask_for_restore("id=1");
    for _ in 0..200 {
        model.turn();
        let status = status_of(&model);
        if reason(&status, "Ready").1 == "Restoring" {
            assert_eq!(reason(&status, "Reconciling").0, "True");
        }
    }
    assert_eq!(model.restores.replaced.len(), 1);
}

#[test]
fn an_import_shows_its_progress_and_never_stalls() {
    let mut model = Model::new(3);
    model.spec.awaits_import = true;
    for (why, phase, done) in [
        ("WaitingForImport", "Waiting", 0),
        ("Importing", "Running", 500),
    ] {
        model.run(1000);
        let status = status_of(&model);
        assert_eq!(reason(&status, "Ready"), ("False", why));
        assert_eq!(reason(&status, "Writable"), ("False", why));
        assert_eq!(reason(&status, "LedgerExported"), ("Unknown", why));
        assert_eq!(reason(&status, "Stalled").0, "False");
        let import = json!(status.import);
        assert_eq!(
            (&import["phase"], &import["doneBytes"]),
            (&json!(phase), &json!(done))
        );
        assert!(
            status
                .advice
                .unwrap()
                .contains("kubectl raftery import demo")
        );
        model.import_half();
    }
    let status = status_of(&model);
    assert_eq!(reason(&status, "Ready").0, "True");
    assert_eq!(json!(status.import)["phase"], "Finished");
}

#[test]
fn survivors_are_listed_until_the_lineage_changes() {
    let mut model = Model::founded(3);
    assert_eq!(status_of(&model).recovery, None);
    model.freeze(0);
    model.empty_disk(1);
    model.run(40);
    let lost = status_of(&model);
    let recovery = lost.recovery.unwrap();
    assert_eq!(recovery.best, model.member_at(2).unwrap().to_string());
    assert_eq!(recovery.survivors[0].pod, "demo-2");
    assert_eq!(recovery.silent, ["demo-0"]);
    assert_eq!(lost.lineage, Some(recovery.lineage));
    model.ask_for_recovery(2);
    model.run(15);
    let status = status_of(&model);
    assert_eq!(reason(&status, "Writable").0, "True");
    assert!(status.recovery.is_none() && status.handled.recover.is_some());
    assert!(status.lineage.is_some() && status.lineage != lost.lineage);
}

#[test]
fn a_queued_cluster_names_the_holders_and_never_stalls() {
    let mut model = Model::founded(3);
    model.set_template("t2");
    model.spec.may_start_rollout = false;
    model.notes = status_of(&model).notes();
    model.pass(7200);
    let rollout = json!({"phase": "Waiting", "waitingFor": ["shop/a", "shop/b"]});
    let previous = serde_json::from_value(json!({"rollout": rollout})).unwrap();
    let status = status_after(&previous, &model, model.observe());
    assert_eq!(reason(&status, "Ready"), ("False", "RolloutQueued"));
    assert_eq!(reason(&status, "Stalled").0, "False");
    assert!(status.plan.unwrap().ends_with("shop/a, shop/b"));
    assert!(status.advice.unwrap().contains("raftery.dev/skip-queue="));
}

#[test]
fn the_planner_spells_reasons_as_their_readers_do() {
    use raftery_plan::Obstacle;
    use raftery_status::names::reasons::{QUORUM_LOST, ROLLOUT_FAILED, ROTATING_CA};
    assert_eq!(Obstacle::QuorumLost.name(), QUORUM_LOST);
    assert_eq!(Obstacle::RolloutFailed.name(), ROLLOUT_FAILED);
    assert_eq!(format!("{:?}", State::RotatingCA), ROTATING_CA);
}

#[test]
fn members_and_alarms_of_newer_operators_are_not_written_back() {
    let known = json!({"id": "a", "ordinal": 0, "phase": "Joining", "ready": false});
    let with = |field: &str, value: serde_json::Value| {
        let mut member = known.clone();
        member[field] = value;
        member
    };
    let members = [
        with("phase", json!("Newer")),
        with("role", json!("Newer")),
        with("shedding", json!({"reason": "Newer", "message": ""})),
        known.clone(),
    ];
    let stored = json!({"members": members, "alarms": [{"type": "NEWER"}, {"type": "NOSPACE"}]});
    let status: RaftClusterStatus = serde_json::from_value(stored).unwrap();
    assert_eq!(json!(status.members), json!([known]));
    assert_eq!(json!(status.alarms), json!([{"type": "NOSPACE"}]));
}

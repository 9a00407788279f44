use std::time::Duration;

use raftery_plan::restore::Phase;
use raftery_plan::{Notes, Obstacle, Step};
use raftery_walks::{Flaw, GIB, Model, Power};

use crate::{assert_stalled, assert_steady, disks, run_until, steps};

#[track_caller]
fn run_to(model: &mut Model, phase: Phase) {
    for _ in 0..600 {
        model.turn();
        if model.restore_phase() == Some(phase) {
            return;
        }
    }
    panic!("no {phase:?}: {} {:?}", model.plan(), model.notes.restore);
}

#[track_caller]
fn assert_serves(model: &mut Model, restores: usize) {
    model.run(200);
    assert_steady(model);
    let before = model.restores.acknowledged;
    model.pass(1);
    assert!(model.restores.acknowledged > before && !model.is_restoring());
    assert_eq!(model.restores.replaced.len(), restores);
}

#[test]
fn an_annotation_left_in_git_restores_once() {
    for replicas in [1, 2, 3, 5] {
        let mut model = Model::founded(replicas);
        let first = model.ask_for_restore("revision=5");
        assert_serves(&mut model, 1);
        let undo = model.notes.restore.clone().unwrap().undo.unwrap();
        model.ask_for_restore(&format!("revision={}", undo.revision));
        assert_serves(&mut model, 2);
        model.annotate_restore(&first);
        assert_serves(&mut model, 2);
        model.notes = Notes::default();
        assert_serves(&mut model, 2);
    }
}

#[test]
fn a_restore_survives_a_lost_status_at_each_step() {
    let mut model = Model::founded(3);
    model.ask_for_restore("revision=5");
    run_to(&mut model, Phase::Fencing);
    model.spec.restore = None;
    while model.restore_phase() != Some(Phase::Done) {
        let mut forgetful = model.clone();
        forgetful.notes = Notes::default();
        assert_serves(&mut forgetful, 1);
        assert_eq!(model.turn().stalled, None);
    }
}

#[test]
fn only_a_restored_cluster_begins_at_the_old_cluster_version() {
    let first_version = |model: &mut Model| match run_until(model, "AssignIdentity").step {
        Some(Step::AssignIdentity {
            creates_cluster: true,
            cluster_version,
            ..
        }) => cluster_version,
        step => panic!("{step:?}"),
    };
    assert_eq!(first_version(&mut Model::new(3)), None);
    for loses_status in [false, true] {
        let mut model = Model::founded(3);
        model.ask_for_restore("revision=5");
        run_to(&mut model, Phase::Restoring);
        if loses_status {
            model.notes = Notes::default();
        }
        assert_eq!(first_version(&mut model), Some(10));
    }
}

/// Returns for how many seconds clients cannot write until the restore is done.
fn lockout(model: &mut Model) -> i64 {
    let (began, writes) = (model.now, model.restores.acknowledged);
    run_to(model, Phase::Done);
    model.now.duration_since(began).as_secs() - (model.restores.acknowledged - writes)
}

#[test]
fn no_pod_reads_all_data_behind_the_fence() {
    let mut model = Model::founded(3);
    model.restores.time_for_data = Duration::from_secs(100);
    model.ask_for_restore("id=1");
    assert!(lockout(&mut model) < 100);
}

#[test]
fn a_lost_pod_or_status_keeps_the_lockout_short() {
    let mut proven = Model::founded(3);
    proven.restores.time_for_data = Duration::from_secs(100);
    proven.ask_for_restore("id=1,dry-run");
    run_to(&mut proven, Phase::Proven);
    let confirmed = |mut model: Model| {
        model.ask_for_restore("id=1");
        model
    };
    for phase in [Phase::Fencing, Phase::Storing] {
        let mut model = confirmed(proven.clone());
        run_to(&mut model, phase);
        model.restart_backup_pod();
        model.notes = Notes::default();
        assert!(lockout(&mut model) < 60, "{phase:?}");
    }
    proven.restart_backup_pod();
    proven.pass(1);
    let mut model = confirmed(proven);
    run_to(&mut model, Phase::Proving);
    assert!(lockout(&mut model) < 60);
}

#[test]
fn the_newest_receipt_is_noted_only_with_a_phase() {
    let mut model = Model::founded(3);
    model.ask_for_restore("id=1,dry-run");
    run_to(&mut model, Phase::Proven);
    let note = model.notes.restore.clone();
    model.run(50);
    assert_eq!(model.notes.restore, note);
    model.ask_for_restore("id=1");
    run_to(&mut model, Phase::Storing);
    let (note, last) = (model.notes.restore.unwrap(), model.restores.acknowledged);
    assert!(
        note.receipt_for_pod()
            .unwrap()
            .ends_with(&format!("compared {last}"))
    );
}

#[test]
fn only_a_lasting_error_skips_the_early_comparison() {
    for (seconds, warnings) in [(20, 0), (40, 1)] {
        let mut model = Model::founded(3);
        model.restores.is_read_only = true;
        model.ask_for_restore("dry-run");
        model.run(seconds);
        model.restores.is_read_only = false;
        run_to(&mut model, Phase::Proven);
        let proof = model.notes.restore.unwrap().proof.unwrap();
        assert_eq!(proof.warnings.len(), warnings);
    }
}

#[test]
fn the_new_cluster_awaits_only_members_that_were_running() {
    for (fails_in, is_awaited) in [(Phase::Proving, false), (Phase::Replacing, true)] {
        let mut model = Model::founded(3);
        model.machines.truncate(3);
        model.ask_for_restore("id=1");
        run_to(&mut model, fails_in);
        model.set_power(2, Power::Down);
        run_to(&mut model, Phase::Restoring);
        assert_eq!(lockout(&mut model) > 25, is_awaited);
    }
}

#[test]
fn a_dry_run_or_a_refusal_touches_nothing() {
    for (options, phase) in [("dry-run", Phase::Proven), ("discard", Phase::Refused)] {
        let mut model = Model::founded(3);
        model.restores.is_damaged = phase == Phase::Refused;
        model.ask_for_restore(options);
        assert_eq!(steps(&mut model, 300), "");
        assert_eq!(model.restore_phase(), Some(phase));
    }
}

#[test]
fn a_quarantine_refuses_a_restore_until_a_person_decides() {
    for phase in [None, Some(Phase::Fencing), Some(Phase::Storing)] {
        let mut model = Model::founded(3);
        let before = disks(&model);
        model.ask_for_restore("id=1");
        phase.inspect(|phase| run_to(&mut model, *phase));
        model.set_flaw(2, Some(Flaw::Diverged));
        run_to(&mut model, Phase::Refused);
        let refusal = model.notes.restore.as_ref().unwrap().summary();
        for words in ["demo-2 is quarantined", "replace demo-2", "--discard"] {
            assert!(refusal.contains(words), "{refusal}");
        }
        model.run(200);
        assert_stalled(&model, Obstacle::Quarantined, "demo-2", "replace demo-2");
        assert_eq!(disks(&model), before);

        let mut replaced = model.clone();
        replaced.spec.replace = Some(replaced.notes.quarantined[0].id);
        replaced.run(200);
        replaced.ask_for_restore("id=2");
        assert_serves(&mut replaced, 1);

        model.ask_for_restore("id=2,discard");
        run_to(&mut model, Phase::Done);
    }
}

#[test]
fn a_cancellation_works_until_the_volumes_go() {
    for phase in [
        Phase::Proving,
        Phase::Fencing,
        Phase::Storing,
        Phase::Replacing,
    ] {
        let mut model = Model::founded(3);
        let (before, key) = (disks(&model), model.ask_for_restore("id=1"));
        run_to(&mut model, phase);
        model.annotate_restore(&format!("{key},cancel"));
        model.turn();
        model.annotate_restore(&key);
        assert_serves(&mut model, usize::from(phase == Phase::Replacing));
        assert_eq!(disks(&model) == before, phase != Phase::Replacing);
    }
}

#[test]
fn unverified_data_stays_until_a_person_gives_it_up() {
    let faults: [fn(&mut Model); 3] = [
        |model| model.restores.is_read_only = true,
        |model| (0..2).for_each(|machine| model.set_power(machine, Power::Down)),
        |model| (0..3).for_each(|ordinal| model.empty_disk(ordinal)),
    ];
    for fault in faults {
        let mut model = Model::founded(3);
        fault(&mut model);
        let (before, key) = (disks(&model), model.ask_for_restore("id=1"));
        model.run(900);
        assert_stalled(
            &model,
            Obstacle::RestoreHeld,
            "old data is kept",
            ",discard",
        );
        assert_eq!(disks(&model), before);
        model.annotate_restore(&format!("{key},discard"));
        assert_serves(&mut model, 1);
    }
}

#[test]
fn a_change_that_awaits_its_slot_refuses_a_restore() {
    let mut model = Model::founded(3);
    model.spec.may_start_rollout = false;
    model.set_template("crash");
    model.ask_for_restore("id=1");
    assert_eq!(steps(&mut model, 100), "");
    assert_eq!(model.restore_phase(), Some(Phase::Refused));
}

#[test]
fn a_restore_waits_for_the_result_of_a_rollout() {
    for (replicas, template, phase) in [
        (3, "v2", Phase::Done),
        (3, "crash", Phase::Refused),
        (1, "v2", Phase::Done),
        (1, "too-large", Phase::Refused),
        (2, "no-image", Phase::Refused),
    ] {
        let mut model = Model::founded(replicas);
        let before = disks(&model);
        model.set_template(template);
        model.ask_for_restore("id=1");
        run_to(&mut model, phase);
        assert_eq!(disks(&model) == before, phase == Phase::Refused);
    }
}

#[test]
fn restored_members_get_the_grown_size() {
    let mut model = Model::founded(3);
    model.set_max_size(100 * GIB);
    assert!(model.put(2 * GIB));
    model.run(400);
    model.storage.is_fixed = true;
    model.ask_for_restore("id=1");
    assert_serves(&mut model, 1);
    assert!(model.put(5 * GIB));
}

fn claims(model: &Model) -> Vec<String> {
    disks(model).into_iter().map(|(_, uid)| uid).collect()
}

fn retire_class(model: &mut Model) {
    model.scarcity.retired_classes.insert("standard".to_owned());
}

#[track_caller]
fn assert_refused_at_once(mut model: Model, cause: &str) {
    for options in ["id=1,dry-run", "id=2", "id=3,discard"] {
        model.ask_for_restore(options);
        assert_eq!(steps(&mut model, 10), "");
        let note = model.notes.restore.as_ref().unwrap();
        assert_eq!(note.phase, Phase::Refused);
        assert!(note.summary().contains(cause), "{}", note.summary());
    }
}

#[test]
fn only_members_that_are_down_need_new_volumes() {
    let fill_quota: fn(&mut Model) = |model| model.scarcity.claims = Some(1);
    for (shortage, cause) in [
        (fill_quota, "ResourceQuota team"),
        (retire_class, "class standard does not exist"),
        (|it| it.scarcity.pool = Some(Vec::new()), "no provisioner"),
    ] {
        let mut model = Model::founded(3);
        shortage(&mut model);
        let (before, mut down) = (claims(&model), model.clone());
        model.ask_for_restore("id=1");
        assert_serves(&mut model, 1);
        assert_eq!((claims(&model), model.notes.reset), (before, None));
        (0..3).for_each(|ordinal| down.freeze(ordinal));
        down.run(60);
        assert_refused_at_once(down, cause);
    }
}

#[test]
fn pods_that_could_not_return_refuse_a_restore() {
    let mut model = Model::founded(3);
    model.scarcity.pods = Some(1);
    assert_refused_at_once(model, "room for 1 of 2 new pods");
    let mut model = Model::founded(3);
    (model.machines[0].cordoned, model.machines[2].cordoned) = (true, true);
    assert_refused_at_once(model, "demo-2 cannot restart");
    let mut model = Model::founded(3);
    model.topology.get_or_insert_default();
    (model.machines[0].is_tainted, model.machines[2].is_tainted) = (true, true);
    assert_refused_at_once(model, "labels or taints");
    let mut model = Model::founded(3);
    model.admission.refusal = Some("a LimitRange".to_owned());
    assert_refused_at_once(model, "a LimitRange");
}

#[test]
fn a_member_that_does_not_return_refuses_the_restore() {
    let lose_pod: fn(&mut Model) = |model| model.scarcity.pods = Some(2);
    for hinder in [lose_pod, |model| model.machines[2].cordoned = true] {
        let mut model = Model::founded(3);
        model.ask_for_restore("id=1");
        run_to(&mut model, Phase::Fencing);
        run_until(&mut model, "DeletePod");
        model.turn();
        hinder(&mut model);
        let (began, writes) = (model.now, model.restores.acknowledged);
        run_to(&mut model, Phase::Refused);
        let seconds = model.now.duration_since(began).as_secs();
        assert_eq!(model.restores.acknowledged - writes, seconds);
        let summary = model.notes.restore.as_ref().unwrap().summary();
        assert!(summary.contains("demo-2 did not return"), "{summary}");
        (model.scarcity.pods, model.machines[2].cordoned) = (None, false);
        assert_serves(&mut model, 0);
    }
}

#[test]
fn a_restore_warns_of_each_check_that_it_lacks() {
    for (replicas, has_dry_run, warnings) in
        [(3, true, 0), (2, true, 1), (3, false, 1), (1, false, 2)]
    {
        let mut model = Model::founded(replicas);
        model.admission.unavailable = (!has_dry_run).then(|| "no permission".to_owned());
        for (options, phase) in [("id=1,dry-run", Phase::Proven), ("id=1", Phase::Done)] {
            model.ask_for_restore(options);
            run_to(&mut model, phase);
            let proof = model.notes.restore.clone().unwrap().proof.unwrap();
            assert_eq!(proof.warnings.len(), warnings, "{proof:?}");
        }
    }
}

#[test]
fn an_exceeded_pod_quota_does_not_cost_the_backup_pod() {
    let mut model = Model::founded(3);
    model.scarcity.pods = Some(2);
    model.ask_for_restore("id=1");
    model.turn();
    assert_eq!(model.restore_phase(), Some(Phase::Refused));
}

#[test]
fn a_shortage_behind_the_fence_admits_clients_again() {
    let mut model = Model::founded(3);
    model.ask_for_restore("id=1");
    run_to(&mut model, Phase::Storing);
    model.scarcity.pods = Some(1);
    run_to(&mut model, Phase::Refused);
    model.scarcity.pods = None;
    assert_serves(&mut model, 0);
}

#[test]
fn an_absent_member_joins_the_restored_cluster_later() {
    for absent in [0, 2] {
        let mut model = Model::founded(3);
        model.machines.truncate(3);
        model.set_power(absent, Power::Down);
        let before = claims(&model);
        for options in ["id=1", "id=2"] {
            model.ask_for_restore(options);
            run_to(&mut model, Phase::Done);
            model.run(20);
            assert_eq!(model.endpoints().len(), 2);
        }
        assert!((0..3).any(|at| model.has_old_data(at)));
        model.notes = Notes::default();
        model.run(5);
        model.set_power(absent, Power::Up);
        assert_serves(&mut model, 2);
        assert_eq!(claims(&model), before);
    }
}

#[test]
fn an_absent_member_keeps_a_volume_that_has_no_successor() {
    let mut model = Model::founded(3);
    retire_class(&mut model);
    model.set_power(2, Power::Down);
    model.ask_for_restore("id=1");
    assert!(!model.run(900).contains(&"DeleteClaim"));
    model.scarcity.retired_classes.clear();
    assert_serves(&mut model, 1);
}

#[test]
fn a_pod_that_a_quota_refuses_holds_no_restore() {
    let mut model = Model::founded(2);
    model.scarcity.claims = Some(2);
    model.edit(|spec| spec.replicas = 3);
    model.ask_for_restore("id=1");
    run_to(&mut model, Phase::Done);
}

#[test]
fn damaged_and_quarantined_members_are_restored() {
    for flaw in [Flaw::Damaged, Flaw::Diverged, Flaw::Unmountable] {
        for count in 1..=3 {
            let mut model = Model::founded(3);
            model.spec.node_lost_after = model.spec.unresponsive_after;
            (0..count).for_each(|ordinal| model.set_flaw(ordinal, Some(flaw)));
            model.ask_for_restore("discard");
            run_to(&mut model, Phase::Done);
            assert_serves(&mut model, 1);
        }
    }
}

#[test]
fn a_stop_during_the_import_promises_no_data() {
    let mut model = Model::founded(3);
    model.ask_for_restore("id=1");
    run_until(&mut model, "MarkFounded");
    model.edit(|spec| spec.replicas = 0);
    model.run(30);
    assert!(
        model
            .plan()
            .summary
            .contains("only the backup has the data")
    );
    model.edit(|spec| spec.replicas = 3);
    assert_serves(&mut model, 1);
}

#[test]
fn only_a_restored_cluster_opens_with_a_majority() {
    for (restores, machines, opens) in [(true, 2, true), (true, 1, false), (false, 2, false)] {
        let mut model = Model::new(3);
        model.machines.truncate(machines);
        (model.spec.awaits_import, model.spec.restores_backup) = (true, restores);
        assert_eq!(model.run(100).contains(&"AwaitImport"), opens);
        model.add_machines(2);
        model.run(100);
        assert_steady(&model);
    }
}

#[test]
fn a_volume_with_data_precedes_the_backup() {
    let mut model = Model::founded(3);
    model.set_power(0, Power::Down);
    for ordinal in 1..3 {
        model.delete_claim(ordinal);
        model.delete_pod(ordinal);
    }
    model.pass(5);
    (model.notes, model.statefulset) = (Notes::default(), None);
    (model.spec.awaits_import, model.spec.restores_backup) = (true, true);
    assert_eq!(steps(&mut model, 200), "");
    model.claims.get_mut(&0).unwrap().object.member = None;
    assert_eq!(steps(&mut model, 200), "");
}

use std::time::Duration;

use raftery_plan::{MachineState, Obstacle, PlanState, Role};
use raftery_walks::{Flaw, Model, Power};

use crate::{JOIN, assert_stalled, assert_steady, disks, identity, plan_with, run_until, steps};

type Fault = fn(&mut Model, u32);

/// Faults that another disk cures, and how many seconds the operator must wait first.
const LASTING_FAULTS: [(Fault, u32); 9] = [
    (Model::empty_disk, 0),
    (Model::delete_claim, 0),
    (|model, at| model.set_flaw(at, Some(Flaw::RolledBack)), 30),
    (|model, at| model.set_flaw(at, Some(Flaw::Damaged)), 20),
    (Model::freeze, 30),
    (|model, at| model.set_flaw(at, Some(Flaw::Hangs)), 30),
    (|model, at| model.set_power(at as usize, Power::Deleted), 30),
    (|model, at| model.set_power(at as usize, Power::Down), 600),
    (|model, at| model.set_flaw(at, Some(Flaw::Unmountable)), 600),
];

#[test]
fn each_lasting_fault_is_healed_after_its_delay() {
    for (index, (fault, delay)) in LASTING_FAULTS.into_iter().enumerate() {
        let mut model = Model::founded(3);
        let before = disks(&model);
        fault(&mut model, 0);
        assert_eq!(steps(&mut model, delay), "", "fault {index}");
        model.run(70);
        assert_steady(&model);
        assert_ne!(disks(&model)[0].0, before[0].0, "fault {index}");
        assert_eq!(disks(&model)[1..], before[1..]);
    }
}

#[test]
fn any_two_faults_among_five_members_are_healed() {
    let founded = Model::founded(5);
    for (first, _) in LASTING_FAULTS {
        for (second, _) in LASTING_FAULTS {
            let mut model = founded.clone();
            model.spec.replacements_per_hour_max = 2;
            first(&mut model, 0);
            second(&mut model, 3);
            for _ in 0..750 {
                model.turn();
                assert!(model.raft.leader.is_some());
            }
            assert_steady(&model);
        }
    }
}

#[test]
fn a_restored_member_gets_time_to_regain_its_vote() {
    // Whether another voter is unreachable, after how many seconds the vote returns, and the result.
    for (is_other_down, seconds, is_replaced) in
        [(false, 25, false), (false, 45, true), (true, 25, true)]
    {
        let mut model = Model::founded(5);
        let before = disks(&model);
        model.set_frozen(3, is_other_down);
        model.set_flaw(1, Some(Flaw::RolledBack));
        let taken = steps(&mut model, seconds);
        if is_replaced {
            assert!(taken.starts_with("StartReplacement Remove"), "{taken}");
        } else {
            assert_eq!(taken, "");
            model.set_flaw(1, None);
            assert_eq!(steps(&mut model, 60), "");
            assert_steady(&model);
            assert_eq!(disks(&model), before);
        }
    }
}

#[test]
fn the_disk_of_a_silent_member_is_wiped_last() {
    let mut model = Model::founded(3);
    model.freeze(1);
    run_until(&mut model, "DeleteClaim");
    assert_eq!(model.voters().filter(|id| model.is_live(*id)).count(), 3);
}

#[test]
fn a_member_that_recovers_in_time_stays() {
    for step in ["AddLearner", "AssignIdentity", "Swap"] {
        let mut model = Model::founded(3);
        let before = disks(&model);
        model.freeze(1);
        run_until(&mut model, step);
        model.set_frozen(1, false);
        model.run(30);
        assert_steady(&model);
        assert_eq!(
            (disks(&model), model.notes.replacements),
            (before, Vec::new())
        );
    }
}

#[test]
fn a_long_outage_and_a_slow_start_cost_nothing() {
    let mut model = Model::founded(3);
    model.start_time = Duration::from_secs(150);
    model.pull_time = Duration::from_secs(400);
    for outage in [40, 500] {
        model.set_power(1, Power::Down);
        assert_eq!(steps(&mut model, outage), "");
        model.set_power(1, Power::Up);
        assert_eq!(steps(&mut model, 600), "");
        assert_steady(&model);
    }
}

#[test]
fn a_failure_of_the_template_costs_no_disk() {
    let mut model = Model::founded(3);
    model.set_flaw(1, Some(Flaw::Damaged));
    (0..100).for_each(|_| model.pass(1));
    for (code, reason) in [(2, "Error"), (14, "Error"), (137, "OOMKilled")] {
        for _ in 0..100 {
            let plan = plan_with(&model, |observed| {
                let pod = observed.ordinals.get_mut(&1).unwrap().pod.as_mut();
                let exit = pod.unwrap().last_exit.as_mut().unwrap();
                (exit.code, exit.reason) = (code, reason.to_owned());
            });
            assert!(
                plan.step.is_none() && plan.summary.contains(reason),
                "{plan}"
            );
            model.notes = plan.notes;
            model.pass(1);
        }
    }
}

#[test]
fn a_hanging_learner_does_not_hold_up_healing() {
    let mut model = Model::founded(5);
    model.edit(|spec| spec.replicas = 6);
    run_until(&mut model, "Promote");
    model.drain(5);
    model.pass(2);
    model.empty_disk(1);
    model.run(60);
    assert!(model.is_live(model.member_at(1).unwrap()));
    assert_steady(&model);
}

#[test]
fn the_hourly_limit_delays_a_replacement() {
    let mut model = Model::founded(3);
    model.spec.replacements_per_hour_max = 1;
    model.empty_disk(1);
    model.run(30);
    model.empty_disk(2);
    assert_eq!(steps(&mut model, 3500), "");
    assert_stalled(
        &model,
        Obstacle::ReplacementLimit,
        "its disk was lost",
        "raftery replace demo-2",
    );
    assert_eq!(
        steps(&mut model, 100),
        format!("StartReplacement Remove {JOIN}")
    );
}

#[test]
fn the_only_member_is_copied_before_its_claim_goes() {
    let mut model = Model::founded(1);
    let cluster = model.raft.cluster_id;
    model.delete_claim(0);
    model.set_template("t2");
    model.run(100);
    assert_steady(&model);
    assert_eq!(model.raft.cluster_id, cluster);
}

#[test]
fn each_wait_ends_with_a_cause_and_a_command() {
    let cases: [(Fault, _, _, _); 6] = [
        (
            |model, _| model.set_power(1, Power::Down),
            Obstacle::NodeLost,
            "node n1",
            "raftery replace demo-1",
        ),
        (
            |model, at| assert!(model.drain(at)),
            Obstacle::PodUnschedulable,
            "cordoned",
            "uncordon n1",
        ),
        (
            |model, at| model.set_flaw(at, Some(Flaw::Unmountable)),
            Obstacle::VolumeUnavailable,
            "FailedMount",
            "describe pod demo-1",
        ),
        (
            |model, _| (1..3).for_each(|at| model.freeze(at)),
            Obstacle::QuorumLost,
            "demo-2 does not respond",
            "logs demo-1",
        ),
        (
            |model, _| model.refuses_operator = true,
            Obstacle::OperatorRefused,
            "TLS with the operator",
            "Clients are not affected",
        ),
        (
            |model, _| model.is_operator_cut_off = true,
            Obstacle::MembersUnreachable,
            "cannot connect",
            "networkpolicies",
        ),
    ];
    for (fault, obstacle, cause, command) in cases {
        let mut model = Model::founded(3);
        fault(&mut model, 1);
        model.run(10);
        assert_eq!(model.plan().stalled, None);
        assert_eq!(steps(&mut model, 200), "");
        assert_stalled(&model, obstacle, cause, command);
        assert_eq!(
            model.plan().state == PlanState::QuorumLost,
            obstacle == Obstacle::QuorumLost
        );
    }
}

#[test]
fn a_voter_unknown_to_the_leader_keeps_its_volume() {
    let mut model = Model::founded(5);
    model.raft.unlisted = model.member_at(4);
    assert_eq!(steps(&mut model, 100), "");
    model.freeze(4);
    assert_eq!(steps(&mut model, 100), "");
}

#[test]
fn one_lying_node_gets_no_disk_deleted() {
    let model = Model::founded(3);
    for (liar, victims) in [(0, &[1][..]), (0, &[1, 2]), (2, &[1]), (2, &[0, 1])] {
        let plan = plan_with(&model, |observed| {
            let own = identity(observed, liar);
            (own.role, own.term) = (Role::Leader, own.term + u64::from(liar));
            own.removed = victims
                .iter()
                .filter_map(|ordinal| model.member_at(*ordinal))
                .collect();
            own.members
                .retain(|member| !own.removed.contains(&member.id));
        });
        // A second leader with a majority of its own looks like a split, in which the operator changes nothing.
        let replicas = (liar != 2 || victims.len() == 1).then_some(3);
        let workload = plan.workload.map(|it| it.replicas);
        assert_eq!(
            (plan.step, workload),
            (None, replicas),
            "{liar} {victims:?}"
        );
    }
}

#[test]
fn old_restarts_make_no_crash_loop() {
    let mut model = Model::founded(3);
    model.pods.get_mut(&1).unwrap().object.restarts = 9;
    model.turn();
    model.set_flaw(1, Some(Flaw::Damaged));
    assert_eq!(steps(&mut model, 15), "");
}

#[test]
fn an_election_during_a_wait_raises_no_alarm() {
    let mut model = Model::founded(3);
    model.drain(1);
    model.run(50);
    let plan = plan_with(&model, |observed| {
        identity(observed, 0).role = Role::Candidate;
    });
    assert_eq!((plan.state, plan.stalled), (PlanState::QuorumLost, None));
}

#[test]
fn a_member_that_outlives_its_kubelet_is_replaced() {
    let model = Model::founded(3);
    let plan = plan_with(&model, |observed| {
        let machine = observed.ordinals.get_mut(&1).unwrap().machine.as_mut();
        machine.unwrap().state = MachineState::NotReady(model.now - model.spec.node_lost_after);
    });
    assert!(plan.summary.contains("start replacing demo-1"), "{plan}");
}

#[test]
fn a_member_cut_off_by_certificates_keeps_its_disk() {
    for refuses_operator in [false, true] {
        let mut model = Model::founded(3);
        let report = model.observe().ordinals[&1].node.clone();
        // The leader no longer hears it, but the operator sees that it runs.
        model.freeze(1);
        for _ in 0..100 {
            model.pass(60);
            let plan = plan_with(&model, |observed| {
                let seen = observed.ordinals.get_mut(&1).unwrap();
                seen.node = report.clone().filter(|_| !refuses_operator);
                seen.refuses_operator = refuses_operator;
            });
            assert_eq!((plan.state, plan.step), (PlanState::Waiting, None));
            model.notes = plan.notes;
        }
    }
}

#[test]
fn a_refusal_does_not_hide_a_lost_machine() {
    for (is_heard, is_deleted) in [(true, false), (false, false), (false, true)] {
        let mut model = Model::founded(3);
        let state = if is_deleted {
            MachineState::Lost
        } else {
            MachineState::NotReady(model.now)
        };
        if !is_heard {
            model.freeze(1);
        }
        let replaced_at = (0..1000).position(|_| {
            model.pass(10);
            let plan = plan_with(&model, |observed| {
                let seen = observed.ordinals.get_mut(&1).unwrap();
                (seen.node, seen.refuses_operator) = (None, true);
                seen.machine.as_mut().unwrap().state = state;
            });
            model.notes = plan.notes;
            plan.summary.contains("start replacing demo-1")
        });
        assert!(replaced_at > Some(0), "{is_heard}, {state:?}");
    }
}

use std::time::Duration;

use raftery_plan::restore::Phase;
use raftery_plan::{Observed, Obstacle, Plan, Role};
use raftery_walks::Model;

use crate::{identity, plan_with};

/// Lets the nodes at these ordinals follow the first of them, and know only the members below `known`.
fn form_side(observed: &mut Observed, side: &[u32], known: u32, term: u64) {
    let ids = Vec::from_iter((0..known).map(|at| identity(observed, at).member_id));
    let on_side = Vec::from_iter(side.iter().map(|at| identity(observed, *at).member_id));
    for at in side {
        let own = identity(observed, *at);
        own.role = if *at == side[0] {
            Role::Leader
        } else {
            Role::Follower
        };
        (own.term, own.leader) = (term, Some(on_side[0]));
        own.members.retain(|it| ids.contains(&it.id));
        for member in &mut own.members {
            member.active = on_side.contains(&member.id);
        }
    }
}

/// Returns the plans of an hour in which the observation stays the same.
fn plans(model: &Model, change: impl Fn(&mut Observed)) -> Vec<Plan> {
    let mut model = model.clone();
    Vec::from_iter((0..120).map(|_| {
        let plan = plan_with(&model, &change);
        model.notes = plan.notes.clone();
        model.now += Duration::from_secs(30);
        plan
    }))
}

#[test]
fn a_split_cluster_keeps_all_members_and_volumes() {
    // The size, the restored side, the size at the time of its copies, and the side that has kept its volumes.
    let splits: [(u32, &[u32], u32, &[u32]); 3] = [
        (3, &[0], 1, &[1, 2]),
        (5, &[0, 1], 3, &[2, 3, 4]),
        (4, &[0, 1], 3, &[2, 3]),
    ];
    for (size, restored, size_before, current) in splits {
        let model = Model::founded(size);
        for term in [8, 9, 10] {
            let split = |observed: &mut Observed| {
                form_side(observed, restored, size_before, term);
                form_side(observed, current, size, 9);
            };
            for plan in plans(&model, split) {
                let case = format!("{size} members, term {term}: {plan}");
                assert_eq!((&plan.step, &plan.workload), (&None, &None), "{case}");
                assert_eq!(plan.stalled, Some(Obstacle::ClusterConflict), "{case}");
                let advice = plan.advice.unwrap();
                let commands = Vec::from_iter(advice.split('`').skip(1).step_by(2));
                assert_eq!(commands.len(), 2, "{advice}");
                assert!(
                    commands.iter().all(|it| it.contains("snapshot save")),
                    "{advice}"
                );
            }
        }
    }
}

#[test]
fn a_deposed_leader_is_no_split() {
    let plan = plan_with(&Model::founded(3), |observed| {
        form_side(observed, &[0], 3, 8);
        form_side(observed, &[1, 2], 3, 9);
    });
    assert!(plan.workload.is_some() && plan.stalled.is_none(), "{plan}");
}

#[test]
fn a_split_cluster_is_not_restored_in_place() {
    let mut model = Model::founded(3);
    model.ask_for_restore("revision=5");
    let plan = plan_with(&model, |observed| {
        form_side(observed, &[0], 1, 9);
        form_side(observed, &[1, 2], 3, 9);
    });
    let note = plan.notes.restore.unwrap();
    assert_eq!(note.phase, Phase::Refused);
    assert!(note.cause.unwrap().contains("has split"));
}

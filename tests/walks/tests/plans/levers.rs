use raftery_plan::{Obstacle, PlanState, Step, TransferRequest};
use raftery_walks::Model;

use crate::{assert_stalled, assert_steady, steps};

#[test]
fn a_requested_replacement_happens_once_despite_the_limit() {
    for size in [1, 2, 3, 9] {
        let mut model = Model::founded(size);
        model.spec.replacements_per_hour_max = 0;
        model.spec.replace = model.member_at(0);
        for _ in 0..100 {
            model.turn();
            assert!(model.voters().filter(|id| model.is_live(*id)).count() >= size as usize);
        }
        assert_steady(&model);
        assert_eq!(model.notes.handled.replace, model.spec.replace);
    }
}

#[test]
fn without_room_a_user_can_give_up_a_disk() {
    let mut model = Model::founded(3);
    model.machines.truncate(3);
    model.freeze(1);
    assert_eq!(steps(&mut model, 200), "StartReplacement");
    assert_stalled(
        &model,
        Obstacle::PodUnschedulable,
        "demo-3",
        "raftery replace demo-1",
    );
    model.spec.replace = model.member_at(1);
    model.run(60);
    assert_steady(&model);
}

#[test]
fn a_transfer_happens_now_or_never() {
    let mut model = Model::founded(3);
    let to = model.member_at(2).unwrap();
    let request = |value: &str| {
        Some(TransferRequest {
            to,
            value: value.to_owned(),
        })
    };
    model.spec.transfer = request("first");
    assert!(matches!(
        model.plan().step,
        Some(Step::Transfer {
            is_requested: true,
            ..
        })
    ));
    assert_eq!(steps(&mut model, 5), "Transfer");
    assert_eq!(model.leader_ordinal(), Some(2));
    model.freeze(2);
    model.spec.transfer = request("second");
    assert_eq!(steps(&mut model, 5), "DeclineTransfer");
    model.set_frozen(2, false);
    assert_eq!(steps(&mut model, 30), "");
}

#[test]
fn a_paused_cluster_shows_what_would_happen() {
    let mut model = Model::founded(3);
    model.edit(|spec| spec.paused = true);
    model.empty_disk(1);
    assert_eq!(steps(&mut model, 100), "");
    let plan = model.plan();
    assert_eq!((plan.state, plan.stalled), (PlanState::Paused, None));
    assert!(plan.summary.contains("start replacing demo-1"), "{plan}");
}

use raftery_plan::{Domain, Obstacle};
use raftery_walks::{Model, Topology, printed};

use crate::spread::cluster;
use crate::{assert_stalled, assert_steady};

const ACCEPT: &str = "annotate --overwrite raftcluster demo raftery.dev/accept-reduced-spread=2";

fn run_spread(model: &mut Model, domain: Domain, seconds: u32) {
    for _ in 0..seconds {
        let plan = model.turn();
        assert!(model.survives(domain), "{plan}");
    }
}

/// The pool has the machines from number 3 on.
fn moving_to_pool_of(machines: usize) -> Model {
    let mut model = cluster(3, 3, Topology::default());
    model.add_machines(machines);
    model.set_template("pool-3");
    model
}

#[test]
fn a_small_pool_gets_the_voters_only_on_request() {
    for machines in [1, 2] {
        let mut model = moving_to_pool_of(machines);
        run_spread(&mut model, Domain::Node, 900);
        assert_stalled(
            &model,
            Obstacle::PodUnschedulable,
            "would share a node",
            ACCEPT,
        );
        model.spec.accepts_reduced_spread = true;
        model.run(900);
        assert!(model.plan().is_rolled_out, "{}", model.plan());
    }
}

#[test]
fn a_move_continues_when_its_pool_grows() {
    let mut model = moving_to_pool_of(1);
    run_spread(&mut model, Domain::Node, 300);
    model.add_machines(2);
    run_spread(&mut model, Domain::Node, 2000);
    assert_steady(&model);
    assert!(model.plan().is_rolled_out);
}

#[test]
fn a_cluster_that_was_never_spread_moves_to_one_node() {
    let mut model = cluster(3, 1, Topology::default());
    model.add_machines(1);
    model.set_template("pool-1");
    model.run(900);
    assert_steady(&model);
    assert!(model.plan().is_rolled_out);
}

#[test]
fn a_waiting_move_does_not_delay_healing() {
    let mut model = moving_to_pool_of(1);
    model.run(600);
    let ordinal = (0..3).rfind(|it| model.member_at(*it).is_some()).unwrap();
    let lost = model.member_at(ordinal).unwrap();
    model.empty_disk(ordinal);
    model.run(60);
    assert!(
        model.voters().count() == 3 && model.voters().all(|it| it != lost),
        "{}",
        model.plan()
    );
}

#[test]
fn a_new_storage_class_keeps_the_spread_at_all_times() {
    for (zones, domain) in [(0, Domain::Node), (3, Domain::Zone)] {
        let mut model = cluster(
            3,
            3,
            Topology {
                zones,
                ..Topology::default()
            },
        );
        model.set_class("fast");
        run_spread(&mut model, domain, 900);
        assert_steady(&model);
        assert!(
            model
                .claims
                .values()
                .all(|it| it.object.class.as_deref() == Some("fast"))
        );
    }
}

#[test]
fn no_advice_discards_a_disk_whose_successor_cannot_start() {
    let changes: [fn(&mut Model); 2] = [
        |model| model.set_class("standart"),
        |model| {
            model.add_machines(1);
            model.scarcity.pool = Some(Vec::new());
            model.set_template("pool-3");
        },
    ];
    for change in changes {
        let mut model = cluster(3, 3, Topology::default());
        change(&mut model);
        model.run(300);
        let plan = model.plan();
        assert_eq!(plan.stalled, Some(Obstacle::PodUnschedulable), "{plan}");
        for ordinal in 0..3 {
            assert_eq!(
                printed(&plan, &format!("delete pvc/data-demo-{ordinal}")),
                None
            );
        }
    }
}

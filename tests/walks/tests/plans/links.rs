use raftery_plan::Obstacle;
use raftery_walks::Model;

use crate::{JOIN, assert_stalled, assert_steady, disks, run_until, steps};

#[test]
fn the_leader_stays_while_its_followers_are_cut_off() {
    for link in [(1, 2), (2, 1)] {
        let mut model = Model::founded(3);
        let before = disks(&model);
        model.cut_links = vec![link];
        assert_eq!(steps(&mut model, 600), "");
        assert_steady(&model);
        model.set_template("t2");
        assert_eq!(steps(&mut model, 1_000), "EvictPod");
        assert_stalled(
            &model,
            Obstacle::NoProgress,
            "demo-1 and demo-2 cannot reach each other, so no voter would reach a majority without demo-0",
            "kubectl raftery status demo",
        );
        model.cut_links.clear();
        assert_eq!(steps(&mut model, 100), "Transfer EvictPod");
        assert!(model.plan().is_rolled_out);
        assert_eq!(disks(&model), before);
    }
}

#[test]
fn five_voters_get_a_leader_whose_links_all_work() {
    let mut model = Model::founded(5);
    model.cut_links = vec![(1, 2), (3, 1)];
    model.set_template("t2");
    let transfer = run_until(&mut model, "Transfer").step.unwrap();
    assert_eq!(transfer.ordinal(), Some(4));
    model.run(100);
    assert!(model.plan().is_rolled_out);
}

#[test]
fn a_cut_link_delays_no_replacement_of_a_dead_member() {
    let mut model = Model::founded(3);
    model.cut_links = vec![(1, 2), (2, 1)];
    model.empty_disk(2);
    let expected = format!("StartReplacement Remove {JOIN}");
    assert_eq!(steps(&mut model, 30), expected);
}

use raftery_plan::{ClusterView, Obstacle, largest_quota, volume_for};
use raftery_walks::{Driver, GIB, Model, Scarcity};

use crate::growth::{fill, growing, grown, sizes, warning};
use crate::{assert_stalled, assert_steady, run_until, steps};

fn lose_volume(model: &mut Model, ordinal: u32) {
    model.delete_claim(ordinal);
    model.delete_pod(ordinal);
    model.run(900);
}

/// A cluster with a fixed quota, whose claims have just been raised to 16Gi.
fn expanding(driver: Driver) -> Model {
    let mut model = Model::new(3);
    (model.storage.quota_bytes, model.storage.driver) = (12 * GIB, driver);
    model.set_max_size(100 * GIB);
    model.spec.growth.as_mut().unwrap().raises_quota = false;
    model.run(200);
    assert!(model.put(2 * GIB));
    model
}

#[test]
fn the_smallest_volume_for_some_data_holds_it() {
    for data in [21 << 20, 640 << 20, GIB + 1, 900 * GIB] {
        let volume = volume_for(data);
        assert!(largest_quota(volume) >= data && largest_quota(volume - (1 << 20)) < data);
    }
}

#[test]
fn each_shortage_names_its_cause() {
    let room = |limit: fn(&mut Scarcity)| {
        let mut model = Model::founded(3);
        limit(&mut model.scarcity);
        let observed = model.observe();
        let view = ClusterView::new(&model.spec, &observed, model.notes.clone(), model.now);
        let room = view.room_for_claims(&[0, 1], 2, 8 * GIB);
        assert_eq!(room.is_ok(), model.could_provide(&[0, 1], 2, 8 * GIB));
        room.map_or_else(|it| it.cause, raftery_plan::format_bytes)
    };
    assert_eq!(room(|it| it.storage_bytes = Some(26 * GIB)), "9Gi");
    assert_eq!(
        room(|it| it.pool = Some(vec![20 * GIB, GIB, 9 * GIB])),
        "9Gi"
    );
    assert!(room(|it| it.storage_bytes = Some(23 * GIB)).contains("leaves 15Gi"));
    assert!(room(|it| it.claims = Some(2)).contains("1 of 2 new PVCs"));
    assert!(room(|it| it.pods = Some(2)).contains("1 of 2 new pods"));
    assert!(room(|it| it.pool = Some(vec![8 * GIB])).contains("no provisioner"));
    assert!(room(|it| it.retired_classes = ["standard".into()].into()).contains("not exist"));
}

#[test]
fn growth_leaves_room_for_a_replacement() {
    for (quota_gib, size) in [(39, 8), (44, 11)] {
        let mut model = growing(100);
        model.scarcity.storage_bytes = Some(quota_gib * GIB);
        fill(&mut model, 3);
        model.spec.replace = model.member_at(1);
        model.run(600);
        assert_steady(&model);
        assert_eq!(sizes(&model), [size; 3]);
        assert_eq!(warning(&model), Some("ResourceQuotaReached"));
        model.scarcity.storage_bytes = Some(100 * GIB);
        model.run(300);
        assert_eq!((sizes(&model), warning(&model)), (vec![2 * size; 3], None));
    }
}

#[test]
fn a_refused_claim_is_smaller_until_there_is_room() {
    let mut model = grown();
    model.scarcity.storage_bytes = Some(42 * GIB);
    lose_volume(&mut model, 2);
    assert_steady(&model);
    assert_eq!(sizes(&model), [16, 16, 10]);
    assert_eq!(warning(&model), Some("ResourceQuotaReached"));
    model.scarcity.storage_bytes = None;
    model.run(100);
    assert_eq!(sizes(&model), [16; 3]);
}

#[test]
fn no_claim_is_too_small_for_the_data() {
    let mut model = grown();
    model.scarcity.storage_bytes = Some(38 * GIB);
    lose_volume(&mut model, 2);
    assert_stalled(
        &model,
        Obstacle::PodFailing,
        "exceeded quota",
        "edit resourcequota team",
    );
}

#[test]
fn a_healthy_cluster_waits_for_the_full_size() {
    for scales in [false, true] {
        let mut model = Model::founded(3);
        model.scarcity.storage_bytes = Some(31 * GIB);
        model.spec.replace = model.member_at(1).filter(|_| !scales);
        model.edit(|spec| spec.replicas += u32::from(scales));
        model.run(600);
        assert_eq!(sizes(&model), [8; 3]);
        assert_stalled(&model, Obstacle::PodFailing, "demo-3", "leaves 7Gi");
    }
}

#[test]
fn pods_restart_once_if_an_expansion_needs_it() {
    for (driver, restarts, size) in [
        (Driver::Online, 0, 16),
        (Driver::AtStart, 3, 16),
        (Driver::NeverFinishes, 3, 8),
    ] {
        let mut model = expanding(driver);
        assert!(!model.run(300).contains(&"EvictPod"));
        let steps = model.run(2000);
        assert_eq!(
            steps.iter().filter(|it| **it == "EvictPod").count(),
            restarts
        );
        assert_eq!(sizes(&model), [size; 3]);
        assert_eq!(warning(&model), (size == 8).then_some("GrowthStuck"));
    }
}

#[test]
fn no_expansion_restarts_a_pod_that_could_not_return() {
    let hindrances: [fn(&mut Model); 2] = [
        |it| it.scarcity.pods = Some(2),
        |it| it.machines.iter_mut().for_each(|it| it.cordoned = true),
    ];
    for hinder in hindrances {
        let mut model = expanding(Driver::AtStart);
        run_until(&mut model, "EvictPod");
        hinder(&mut model);
        assert_eq!(steps(&mut model, 600), "");
        assert_eq!(warning(&model), Some("GrowthStuck"));
    }
}

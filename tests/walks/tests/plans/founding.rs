use raftery_plan::{Blocker, ClusterId, MemberId, Notes, Obstacle};
use raftery_walks::Model;

use crate::{JOIN, assert_stalled, assert_steady, disks, steps};

#[test]
fn a_cluster_opens_once_all_members_vote() {
    let mut model = Model::new(2);
    let expected =
        "AssignIdentity AddLearner MarkClaim AssignIdentity MarkClaim Promote MarkFounded Open";
    assert_eq!(steps(&mut model, 30), expected);
    assert_steady(&model);
}

#[test]
fn a_founding_without_room_can_be_shrunk() {
    let mut model = Model::new(5);
    model.machines.truncate(3);
    assert_eq!(steps(&mut model, 100), "");
    assert_stalled(
        &model,
        Obstacle::PodUnschedulable,
        "demo-3",
        "spec.replicas",
    );
    let mut applied_again = model.clone();
    (applied_again.notes, applied_again.statefulset) = (Notes::default(), None);
    for mut model in [model, applied_again] {
        model.edit(|spec| spec.replicas = 3);
        model.run(60);
        assert_steady(&model);
    }
}

#[test]
fn a_founding_with_a_wrong_image_can_be_corrected() {
    let mut model = Model::new(3);
    model.set_template("no-image");
    model.run(40);
    assert_stalled(
        &model,
        Obstacle::PodFailing,
        "ImagePullBackOff",
        "spec.image",
    );
    model.set_template("t2");
    model.run(60);
    assert_steady(&model);
}

#[test]
fn a_failed_founding_starts_again_once_all_respond() {
    let mut model = Model::new(3);
    while model.voters().count() < 2 {
        model.turn();
    }
    let first = model.notes.cluster_id;
    model.empty_disk(0);
    model.freeze(2);
    assert_eq!(steps(&mut model, 100), "");
    model.set_frozen(2, false);
    model.run(100);
    assert_steady(&model);
    assert_ne!(model.notes.cluster_id, first);
}

#[test]
fn a_lost_status_is_rebuilt_without_any_step() {
    let mut model = Model::founded(3);
    let (notes, before) = (std::mem::take(&mut model.notes), disks(&model));
    assert_eq!(steps(&mut model, 5), "");
    assert!(model.notes.founded);
    assert_eq!(
        (model.notes.cluster_id, &model.notes.members),
        (notes.cluster_id, &notes.members)
    );
    assert_eq!(disks(&model), before);
}

#[test]
fn an_emptied_founder_rejoins_even_without_a_status() {
    let mut model = Model::founded(3);
    model.notes = Notes::default();
    model.empty_disk(0);
    assert_eq!(
        steps(&mut model, 30),
        format!("StartReplacement Remove {JOIN}")
    );
    assert_steady(&model);
}

#[test]
fn emptied_volumes_never_become_a_new_cluster() {
    let mut model = Model::founded(3);
    (0..3).for_each(|ordinal| model.empty_disk(ordinal));
    assert_eq!(steps(&mut model, 100), "");
    assert_stalled(
        &model,
        Obstacle::QuorumLost,
        "demo-2 has an empty disk",
        "Do not delete",
    );
    model.notes = Notes::default();
    assert_eq!(steps(&mut model, 100), "");
    assert_stalled(
        &model,
        Obstacle::ClusterConflict,
        "data-demo-0",
        "Restore the volumes",
    );
}

#[test]
fn a_volume_of_another_cluster_stops_the_operator() {
    let mut model = Model::founded(3);
    model.claims.get_mut(&1).unwrap().identity = Some((ClusterId(0xbad), MemberId(1)));
    assert_eq!(steps(&mut model, 100), "");
    assert_stalled(
        &model,
        Obstacle::ClusterConflict,
        "demo-1 belongs to cluster bad",
        "describe pvc",
    );
}

#[test]
fn a_taken_name_stops_all_writes() {
    let mut model = Model::new(3);
    model.blocker = Some(Blocker::NameTaken("Secret demo-admin".to_owned()));
    model.run(5);
    assert!(model.statefulset.is_none());
    assert_stalled(&model, Obstacle::NameTaken, "Secret demo-admin", "kubectl");
}

use std::collections::BTreeSet;
use std::time::Duration;

use raftery_plan::{Disk, Grown, Notes};
use raftery_walks::{GIB, Model};

use crate::{assert_steady, identity, plan_with, steps};

pub(crate) fn growing(max_gib: u64) -> Model {
    let mut model = Model::founded(3);
    model.set_max_size(max_gib * GIB);
    model
}

/// A cluster whose volumes have grown from 8Gi to 16Gi.
pub(crate) fn grown() -> Model {
    let mut model = growing(100);
    fill(&mut model, 3);
    model.run(300);
    assert_eq!(sizes(&model), [16; 3]);
    model
}

/// Writes 4 MiB a second. Returns the sizes that the volumes had meanwhile.
#[track_caller]
pub(crate) fn fill(model: &mut Model, gib: u64) -> Vec<u64> {
    let mut seen = BTreeSet::new();
    while model.storage.live_bytes < gib * GIB {
        assert!(model.put(4 << 20), "{:?}", model.storage);
        model.turn();
        seen.extend(sizes(model));
    }
    seen.into_iter().collect()
}

pub(crate) fn sizes(model: &Model) -> Vec<u64> {
    let claims = model.claims.values();
    claims
        .map(|it| it.object.size.capacity_bytes.unwrap() / GIB)
        .collect()
}

pub(crate) fn warning(model: &Model) -> Option<&'static str> {
    let (reason, message) = model.growth_warning()?;
    assert!(message.contains("`kubectl "), "{message}");
    Some(reason)
}

#[test]
fn no_put_fails_while_data_triples_the_first_size() {
    let mut model = growing(150);
    assert_eq!(fill(&mut model, 24), [8, 16, 32, 64, 150]);
    assert_steady(&model);
    assert_eq!(warning(&model), None);
}

#[test]
fn a_fixed_quota_lets_volumes_grow_without_restarts() {
    let mut model = Model::new(3);
    model.storage.quota_bytes = 12 * GIB;
    model.set_max_size(100 * GIB);
    model.spec.growth.as_mut().unwrap().raises_quota = false;
    model.run(200);
    let pods = |model: &Model| Vec::from_iter(model.pods.values().map(|it| it.object.created));
    let before = pods(&model);
    assert_eq!(fill(&mut model, 12), [8, 16, 32]);
    assert_eq!(pods(&model), before);
}

#[test]
fn neither_a_maximum_nor_history_changes_anything() {
    let mut model = growing(100);
    model.storage.has_history = true;
    assert_eq!(steps(&mut model, 600), "");
    assert_eq!(model.notes.grown, Grown::default());
}

#[test]
fn files_count_unless_the_disk_is_shared() {
    for (total_gib, requested) in [(8, Some(16 * GIB)), (500, None)] {
        let plan = plan_with(&growing(100), |observed| {
            identity(observed, 2).space.as_mut().unwrap().disk = Some(Disk {
                free_bytes: 2 * GIB,
                total_bytes: total_gib * GIB,
                is_full: false,
            });
        });
        assert_eq!(plan.notes.grown.requested_bytes, requested);
    }
}

#[test]
fn newcomers_get_the_grown_size_in_any_class() {
    let mut model = grown();
    model.storage.is_fixed = true;
    model.set_class("fast");
    model.edit(|spec| spec.replicas = 5);
    model.run(900);
    assert_steady(&model);
    assert_eq!(sizes(&model), [16; 5]);
}

#[test]
fn lost_notes_shrink_and_restart_nothing() {
    let mut model = grown();
    model.notes = Notes::default();
    model.notes = model.plan().notes;
    assert_eq!(steps(&mut model, 300), "");
    assert_eq!(model.notes.grown.reached_bytes, Some(16 * GIB));
}

#[test]
fn a_class_that_cannot_grow_is_reported_at_once() {
    let mut model = growing(100);
    model.storage.is_fixed = true;
    model.turn();
    assert_eq!(warning(&model), Some("CannotGrow"));
    assert_eq!(fill(&mut model, 3), [8]);
    model.storage.is_fixed = false;
    model.run(100);
    assert_eq!((sizes(&model), warning(&model)), (vec![16; 3], None));
}

#[test]
fn a_hanging_expansion_is_reported_and_raises_no_quota() {
    let mut model = growing(100);
    model.storage.expansion_time = Duration::from_secs(9000);
    fill(&mut model, 3);
    model.run(600);
    assert_eq!(warning(&model), Some("GrowthStuck"));
    let grown = model.notes.grown;
    assert_eq!(
        (grown.requested_bytes, grown.reached_bytes),
        (Some(16 * GIB), None)
    );
    assert_eq!(grown.quota_bytes, Some(3520 << 20));
}

#[test]
fn the_maximum_is_reported_while_room_is_left() {
    let mut model = growing(16);
    fill(&mut model, 3);
    assert_eq!(warning(&model), None);
    fill(&mut model, 4);
    assert_eq!(warning(&model), Some("MaxSizeReached"));
    assert_eq!(fill(&mut model, 7), [16]);
}

#[test]
fn a_quota_behind_a_failed_rollout_is_reported() {
    let mut model = growing(100);
    model.set_template("crash");
    fill(&mut model, 2);
    assert_eq!(warning(&model), Some("QuotaPending"));
}

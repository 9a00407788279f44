use raftery_plan::{Alarm, ClusterView, MemoryPressure, Obstacle, Refusal};
use raftery_walks::Model;

use crate::{assert_stalled, assert_steady, steps};

fn with_view<T>(model: &Model, read: impl FnOnce(&ClusterView<'_>) -> T) -> T {
    let (observed, notes) = (model.observe(), model.notes.clone());
    read(&ClusterView::new(&model.spec, &observed, notes, model.now))
}

fn refusal(model: &Model) -> Option<Refusal> {
    with_view(model, |view| view.refusal())
}

#[test]
fn a_cluster_at_its_quota_says_so_and_can_roll_out_a_higher_one() {
    let mut model = Model::founded(3);
    assert_eq!(refusal(&model), None);
    model.raft.alarm = Some(Alarm::NoSpace(None));
    let refusal = refusal(&model).unwrap();
    assert_eq!(refusal.obstacle, Obstacle::QuotaExceeded);
    assert!(refusal.summary.contains("2Gi") && refusal.advice.contains("spec.storage.quota"));
    model.set_template("t2");
    model.run(200);
    assert_steady(&model);
}

#[test]
fn full_memory_changes_nothing_until_a_higher_limit_rolls_out() {
    let mut model = Model::founded(3);
    model.set_max_size(1 << 40);
    model.run(200);
    let grown = model.notes.grown.quota_bytes;
    model.storage.memory_pressure = Some(MemoryPressure {
        limit_bytes: 256 << 20,
        is_full: true,
    });
    let refusal = refusal(&model).unwrap();
    assert_eq!(refusal.obstacle, Obstacle::MemoryFull);
    assert!(refusal.summary.contains("256Mi"));
    assert_eq!(steps(&mut model, 3600), "");
    assert_eq!(model.notes.grown.quota_bytes, grown);
    model.set_template("t2");
    model.run(200);
    assert_steady(&model);
}

#[test]
fn full_disks_are_named_and_never_replaced() {
    for (full, refuses) in [(&[1][..], false), (&[0], true), (&[1, 2], true)] {
        let mut model = Model::founded(3);
        full.iter().for_each(|full| model.set_full(*full, true));
        assert_eq!(steps(&mut model, 3600), "");
        let name = format!("demo-{}", full[0]);
        let names: Vec<_> = full.iter().map(|full| format!("demo-{full}")).collect();
        let cause = format!("the volume of {} is full", names.join(", "));
        let summary = refusal(&model).map(|refusal| refusal.summary);
        assert_eq!(summary.is_some(), refuses);
        assert!(
            summary.iter().all(|text| text.ends_with(&cause)),
            "{summary:?}"
        );
        if !refuses {
            assert_stalled(&model, Obstacle::DiskFull, &name, "spec.storage.size");
        }
    }
}

#[test]
fn a_corrupt_member_can_be_replaced_although_no_pod_is_ready() {
    let mut model = Model::founded(3);
    let corrupt = model.member_at(1);
    model.raft.alarm = Some(Alarm::Corrupt(corrupt));
    model.pass(1);
    let advice = refusal(&model).unwrap().advice;
    assert!(advice.contains("raftery replace demo-1"), "{advice}");
    let readable = with_view(&model, |view| [0, 1].map(|n| view.has_readable_data(n)));
    assert_eq!(readable, [true, false]);
    model.spec.replace = corrupt;
    model.run(200);
    let advice = refusal(&model).unwrap().advice;
    assert!(advice.starts_with("Run `etcdctl alarm disarm`"), "{advice}");
    model.raft.alarm = None;
    model.pass(1);
    assert_steady(&model);
}

#[test]
fn only_members_with_data_serve_reads_without_a_quorum() {
    let mut model = Model::founded(3);
    model.empty_disk(1);
    model.empty_disk(2);
    let readable = with_view(&model, |view| [0, 1, 2].map(|n| view.has_readable_data(n)));
    assert_eq!(readable, [true, false, false]);
}

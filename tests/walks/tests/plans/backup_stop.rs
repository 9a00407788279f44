//! The members of the model always report revision 7.

use raftery_plan::ClusterView;
use raftery_plan::backup_stop::{Backup, Doubt, Outcome, Stop};
use raftery_walks::Model;

const fn current(revision: i64) -> Backup {
    Backup {
        revision: Some(revision),
        is_current: true,
        can_flush: true,
    }
}

const fn failing(revision: i64) -> Backup {
    Backup {
        is_current: false,
        ..current(revision)
    }
}

/// Stops a cluster whose backup is `before` until the second `at`, and then `after`. Returns for how
/// many seconds the members were kept, the outcome, and whether the backup's pod stays.
fn stop(mut model: Model, before: Backup, at: u32, after: Backup) -> (u32, Option<Outcome>, bool) {
    model.edit(|spec| spec.replicas = 0);
    let (mut note, mut kept) = (None, 0);
    for second in 0..200 {
        let observed = model.observe();
        let view = ClusterView::new(&model.spec, &observed, model.notes.clone(), model.now);
        note = Stop::next(note, &view, if second < at { before } else { after });
        model.spec.stop_awaits_backup = note.is_some_and(|it| it.keeps_members());
        kept += u32::from(model.spec.stop_awaits_backup);
        model.turn();
    }
    assert_eq!(model.pods.is_empty(), !model.spec.paused);
    let outcome = note.and_then(|it| it.outcome(after.revision));
    (kept, outcome, note.is_some_and(|it| it.keeps_pod(after)))
}

#[test]
fn a_stop_records_whether_the_backup_is_complete() {
    use Outcome::{Complete, Incomplete, Unconfirmed};
    let (model, absent) = (Model::founded(3), Backup::default());
    for (before, at, after, kept, outcome, stays) in [
        // Each pod reports errors once the members are gone.
        (current(7), 1, failing(7), 0, Complete, false),
        (current(5), 4, current(7), 4, Complete, false),
        (failing(5), 20, current(7), 20, Complete, false),
        (current(5), 100, failing(7), 30, Complete, false),
        (failing(5), 0, failing(5), 30, Incomplete, true),
        (absent, 0, absent, 30, Incomplete, false),
        (
            failing(9),
            0,
            failing(9),
            30,
            Unconfirmed(Doubt::NotCurrent),
            false,
        ),
        (
            current(7),
            2,
            failing(8),
            0,
            Unconfirmed(Doubt::LateWrites),
            false,
        ),
    ] {
        let found = stop(model.clone(), before, at, after);
        assert_eq!(found, (kept, Some(outcome), stays), "{before:?} {after:?}");
    }
}

#[test]
fn a_stop_without_a_quorum_confirms_nothing() {
    let mut model = Model::founded(3);
    (0..2).for_each(|ordinal| model.freeze(ordinal));
    let outcome = Some(Outcome::Unconfirmed(Doubt::NoLeader));
    assert_eq!(stop(model, current(7), 0, current(7)), (30, outcome, false));
}

#[test]
fn a_paused_or_earlier_stop_has_no_outcome() {
    let (mut paused, mut stopped) = (Model::founded(3), Model::founded(3));
    paused.spec.paused = true;
    stopped.edit(|spec| spec.replicas = 0);
    stopped.run(60);
    for model in [paused, stopped] {
        assert_eq!(stop(model, current(5), 0, current(5)), (0, None, false));
    }
}

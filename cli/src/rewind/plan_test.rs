use std::fs;
use std::path::Path;

use raftery_proto::mvccpb::KeyValue;

use super::draft::Draft;
use super::format::{Record, encode};
use super::key_state::Side;
use super::plan::Plan;

/// An exact rewind of three keys, followed by the start of its undo. This file must never change.
const SAMPLE: &[u8] = include_bytes!("../../tests/rewind-1.plan");

fn open(path: &Path, bytes: &[u8]) -> anyhow::Result<Plan> {
    // A child process that another test has just forked can hold the lock on the old file.
    fs::remove_file(path)?;
    fs::write(path, bytes)?;
    Plan::open(path, Side::Preview)
}

#[test]
fn a_plan_of_version_1_can_be_undone() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let plan = open(file.path(), SAMPLE).unwrap();
    let writes = plan.pending().into_iter().map(|at| {
        let (entry, [_, value]) = (&plan.entries[at], plan.values(at).unwrap());
        (&entry.key[..], entry.state.expected_mod_revision(), value)
    });
    let expected = [
        (&b"/app/\xff"[..], 9, None),
        (b"/app/changed", 8, Some("new".into())),
        (b"/app/new", 0, Some("".into())),
    ];
    assert_eq!(Vec::from_iter(writes), expected);
    assert_eq!(plan.unanswered(), plan.pending()[..1]);
    assert_eq!(
        (plan.summary.past_revision, plan.summary.preview_revision),
        (3, 6)
    );
    assert_eq!(plan.summary.patterns, ["/other/*"]);
    assert!(plan.is_undo_started);
}

#[test]
fn a_torn_end_loses_only_progress() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for zeros in [0, 100] {
        let mut has_summary = false;
        for length in 0..SAMPLE.len() {
            match open(file.path(), &[&SAMPLE[..length], &vec![0; zeros]].concat()) {
                Ok(mut plan) => {
                    has_summary = true;
                    plan.set_sent_after(2, Some(99)).unwrap();
                    drop(plan);
                    let bytes = fs::read(file.path()).unwrap();
                    let plan = open(file.path(), &bytes).unwrap();
                    assert_eq!(plan.entries[2].state.sent_after, Some(99));
                }
                Err(error) => assert!(!has_summary, "{length}: {error:#}"),
            }
        }
        assert!(has_summary);
    }
}

#[test]
fn damage_and_later_versions_are_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let last = encode(&Record::UndoStarted).unwrap();
    for at in 0..SAMPLE.len() {
        let mut bytes = [SAMPLE, &last].concat();
        bytes[at] ^= 0x10;
        assert!(open(file.path(), &bytes).is_err(), "{at}");
        assert_eq!(fs::read(file.path()).unwrap(), bytes);
    }
    let error = open(file.path(), b"raftery rewind plan 2\n").err().unwrap();
    assert!(format!("{error:#}").contains("format 2"), "{error:#}");
}

#[test]
fn a_file_that_appears_during_the_preview_is_kept() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("plan");
    let mut draft = Draft::create(&path, false).unwrap();
    draft.add_past(&KeyValue::default()).unwrap();
    let (plan, unsaved) = draft.finish().unwrap();
    fs::write(&path, "other").unwrap();
    assert!(unsaved.save(&plan, &path).is_err());
    assert_eq!(fs::read(&path).unwrap(), b"other");
    assert_eq!(directory.path().read_dir().unwrap().count(), 1);
}

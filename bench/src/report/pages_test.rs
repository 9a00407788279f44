use std::path::PathBuf;

use super::*;
use crate::cluster::System;
use crate::nodes::result::tests::sample;
use crate::readings::{PutRateTimeline, Reading, Unit};

const GENERATED: [&str; 3] = ["benchmarks.md", "faults.md", "../../README.md"];

fn published() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference")
}

/// Copies the inputs of the pages into `root`, and returns the directory of the pages.
fn inputs(root: &Path, record: &Record) -> PathBuf {
    fs::create_dir_all(root.join("bench/pages")).unwrap();
    for file in ["README.md", REASONS_FILE] {
        fs::copy(published().join("../..").join(file), root.join(file)).unwrap();
    }
    let pages = root.join("docs/reference");
    results::write(record, &pages.join(RECORD_FILE)).unwrap();
    pages
}

fn read(pages: &Path) -> [String; 3] {
    GENERATED.map(|name| fs::read_to_string(pages.join(name)).unwrap())
}

/// Returns a record in which all figures are ties, except that Raftery restarts more slowly.
fn made_up() -> Record {
    let mut record = crate::record::tests::complete();
    for trial in &mut record.trials {
        let id = trial.id;
        let is_slow = (id.case, id.column) == (Case::Restart, Column::Raftery);
        let value = f64::from(id.round) * if is_slow { 300.0 } else { 100.0 };
        let names = HIGHLIGHTS
            .iter()
            .filter(|it| it.0 == id.case)
            .map(|it| it.1.to_owned());
        trial.readings.extend(names.map(|name| Reading {
            name,
            value,
            unit: Unit::Millis,
        }));
        trial.readings.push(Reading {
            name: format!("of {}", id.case.name()),
            value: 1.0,
            unit: Unit::Count,
        });
        trial.timeline = Some(PutRateTimeline {
            width: 1.0,
            rates: vec![value],
            ..PutRateTimeline::default()
        });
    }
    record
}

#[test]
fn the_published_pages_follow_from_the_stored_run() {
    let (file, pages) = (published().join(RECORD_FILE), read(&published()));
    assert_eq!(pages[0].contains(RECORD_FILE), file.exists());
    if file.exists() {
        let (root, record) = (
            tempfile::tempdir().unwrap(),
            results::read::<Record>(&file).unwrap(),
        );
        assert!(!record.sizes.is_quick, "a rehearsal was published");
        let copy = inputs(root.path(), &record);
        fs::copy(file, copy.join(RECORD_FILE)).unwrap();
        for result in stored::read(&published()).unwrap() {
            stored::add(&copy, &result).unwrap();
        }
        rewrite(&copy).unwrap();
        assert!(pages == read(&copy), "run hack/bench.sh report");
    }
}

#[test]
fn the_pages_show_every_case_and_only_this_run() {
    let root = tempfile::tempdir().unwrap();
    let pages = inputs(root.path(), &made_up());
    fs::write(pages.join("benchmarks/old.json"), "").unwrap();
    rewrite(&pages).unwrap();
    let [benchmarks, faults, readme] = read(&pages);
    let both = benchmarks + &faults;
    for case in Case::PUBLISHED {
        assert!(both.contains(&format!("of {} |", case.name())), "{case:?}");
    }
    for plot in both.split(['(', ')']).filter(|it| it.ends_with(".svg")) {
        assert!(pages.join(plot).exists(), "{plot}");
    }
    assert!(!pages.join("benchmarks/old.json").exists());
    assert!(
        readme.contains("killed | 200 ms | 200 ms | 1.00x | 200 ms |")
            && readme.contains("## Limits"),
        "{readme}"
    );
}

#[test]
fn a_reason_can_be_added_after_the_run() {
    let root = tempfile::tempdir().unwrap();
    let pages = inputs(root.path(), &made_up());
    let known = r#"[{"case": "restart", "figures": ["Re"], "against": "etcd", "topic": "restarts", "reason": "It waits."}]"#;
    for (reasons, reason, topic) in [
        ("[]", "The cause is not known yet.", "the case `restart`"),
        (known, "It waits.", "restarts"),
    ] {
        fs::write(root.path().join(REASONS_FILE), reasons).unwrap();
        rewrite(&pages).unwrap();
        let [page, _, readme] = read(&pages);
        assert!(
            page.contains(&format!(
                "---|\n| `restart` | Restart | 600 ms | 200 ms | {reason} |\n\n"
            )),
            "{page}"
        );
        assert!(
            readme.contains(&format!("better figures for {topic}.")),
            "{readme}"
        );
    }
}

#[test]
fn an_incomplete_run_writes_nothing() {
    let (root, mut record) = (tempfile::tempdir().unwrap(), made_up());
    record.trials.pop();
    let pages = inputs(root.path(), &record);
    assert!(
        rewrite(&pages)
            .unwrap_err()
            .to_string()
            .contains("lacks trials")
    );
    assert!(!pages.join("benchmarks.md").exists());
}

#[test]
fn runs_by_node_count_reach_tables_losses_and_readme() {
    let root = tempfile::tempdir().unwrap();
    let pages = inputs(root.path(), &made_up());
    let mut ours = sample(System::Raftery, 1000);
    ours.usage.member_disk_bytes = 1e9;
    for result in [
        ours,
        sample(System::Raftery, 8000),
        sample(System::Etcd, 1000),
    ] {
        stored::add(&pages, &result).unwrap();
    }
    rewrite(&pages).unwrap();
    let [page, _, readme] = read(&pages);
    assert!(
        page.contains("| `nodes` | Disk, 1,000 nodes (12 min) | 1.00 GB | 0.20 GB |"),
        "{page}"
    );
    assert!(page.contains("extrapolated from 8,000") && !page.contains(NOT_MEASURED));
    assert!(
        readme.contains("sustained for 12 min | 8,000 | 1,000 | 8.00x |"),
        "{readme}"
    );
    assert!(pages.join(stored::FILE).exists());
}

#[test]
fn a_sentence_that_its_table_contradicts_writes_nothing() {
    let (root, mut record) = (tempfile::tempdir().unwrap(), made_up());
    for trial in &mut record.trials {
        if (trial.id.case, trial.id.column) == (Case::Paced, Column::Limit) {
            trial.readings[0].value *= 10.0;
        }
    }
    let pages = inputs(root.path(), &record);
    let error = rewrite(&pages).unwrap_err().to_string();
    assert!(error.contains("unavoidable work"), "{error}");
    assert!(!pages.join("benchmarks.md").exists());
}

#[test]
fn every_checked_sentence_is_still_in_the_sources() {
    let sources = [
        include_str!("../../pages/benchmarks.md.in"),
        include_str!("../../pages/reasons.json"),
    ]
    .concat();
    for (words, _) in claims::CLAIMS {
        assert!(sources.contains(words), "{words}");
    }
}

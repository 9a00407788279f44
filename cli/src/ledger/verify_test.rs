use std::sync::Arc;

use mongodb::bson::doc;
use raftery_behaviour::{MemberId, Observation, Reason, Rules, Scoring, Verdict, Window};
use raftery_ledger::LedgerBatch;

use super::*;

const LINEAGE: &str = "00000000000000aa";

fn rows(count: u64) -> Vec<LedgerRow> {
    let mut chain = ChainHash::default();
    let row = |window| {
        let batch = LedgerBatch {
            rules: Rules::HIGHEST,
            term: 1,
            window: Window(window),
            at_unix_ms: 1_000 * window,
            window_ms: 1_000,
            scoring: (window == 0).then(Scoring::default),
            verdicts: vec![Verdict {
                member: MemberId(1),
                points: 1,
                reason: Reason::Led,
            }],
            intervals: vec![Observation::blank(MemberId(1))],
        };
        let index = 10 + window;
        chain = chain.after(index, &batch);
        LedgerRow {
            index,
            chain,
            batch: Arc::new(batch),
        }
    };
    (0..count).map(row).collect()
}

fn stored(rows: &[LedgerRow]) -> Vec<Document> {
    rows.iter()
        .flat_map(|row| documents(LINEAGE, row).rewards)
        .collect()
}

fn place(index: u64) -> Place {
    Place {
        collection: REWARDS_COLLECTION,
        index,
        ordinal: 0,
    }
}

fn compare(
    rows: &[LedgerRow],
    found: &[Document],
    exported_index: u64,
    before_unix_ms: u64,
) -> Comparison {
    let expected = ExpectedDocuments {
        lineage: LINEAGE,
        collection: REWARDS_COLLECTION,
        rows,
        exported_index,
        expiry: Expiry {
            before_unix_ms,
            before_index: 0,
        },
    };
    expected.compare(found)
}

#[test]
fn exported_documents_must_exist_and_later_ones_may() {
    let rows = rows(5);
    let all = compare(&rows, &stored(&rows), 12, 0);
    assert_eq!((all.matching, all.differences.len()), (5, 0));
    let none = compare(&rows, &[], 12, 0);
    let missing = |index| Difference::Missing(place(index));
    assert_eq!(none.differences, [missing(10), missing(11), missing(12)]);
    let json = serde_json::to_string(&missing(10)).unwrap();
    assert_eq!(
        json,
        r#"{"what":"missing","collection":"rewards","index":10,"ordinal":0}"#
    );
}

#[test]
fn expired_documents_are_counted_but_are_no_difference() {
    let rows = rows(5);
    let compared = compare(&rows, &stored(&rows[2..]), 14, 2_000);
    assert_eq!((compared.matching, compared.expired), (3, 2));
    assert_eq!(compared.differences, []);
}

#[test]
fn changed_documents_and_foreign_ones_are_distinguished() {
    let rows = rows(3);
    let mut found = stored(&rows);
    found[0].insert("points", 1_000);
    found[1] = documents(
        LINEAGE,
        &LedgerRow {
            chain: ChainHash::default(),
            ..rows[1].clone()
        },
    )
    .rewards
    .remove(0);
    found.push(doc! { "_id": { "lineage": LINEAGE, "index": 11_i64, "ordinal": 7_i64 } });
    let differences = compare(&rows, &found, 12, 0).differences;
    let changed = |index, has_valid_hash| Difference::Changed {
        place: place(index),
        has_valid_hash,
    };
    assert_eq!(differences[..2], [changed(10, false), changed(11, true)]);
    let foreign = differences[2].to_string();
    assert!(
        foreign.contains("foreign in rewards") && foreign.contains("7"),
        "{foreign}"
    );
    assert_eq!(differences.len(), 3);
}

#[test]
fn a_document_of_schema_2_matches_unless_it_was_edited() {
    let rows = rows(3);
    let mut found = stored(&rows);
    found[0] = as_schema_2(&found[0]);
    found[1].insert("schema", 2);
    let compared = compare(&rows, &found, 12, 0);
    assert_eq!(compared.matching, 2);
    let changed = serde_json::json!([{
        "what": "changed", "collection": "rewards", "index": 11, "ordinal": 0,
        "has_valid_hash": false,
    }]);
    assert_eq!(serde_json::to_value(compared.differences).unwrap(), changed);
}

#[test]
fn a_changed_batch_breaks_the_chain_only_there() {
    let mut rows = rows(4);
    assert_eq!(check_chain(&mut Some(ChainHash::default()), &rows), []);
    let mut batch = rows[2].batch.as_ref().clone();
    batch.verdicts[0].points = 1_000;
    rows[2].batch = Arc::new(batch);
    assert_eq!(
        check_chain(&mut Some(ChainHash::default()), &rows),
        [Difference::BrokenChain { index: 12 }]
    );
    // The changed batch is missing altogether.
    rows.remove(2);
    assert_eq!(
        check_chain(&mut None, &rows),
        [Difference::BrokenChain { index: 13 }]
    );
    assert_eq!(check_chain(&mut None, &rows[1..2]), []);
}

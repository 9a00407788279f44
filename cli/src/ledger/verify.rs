//! `raftery ledger verify`: compares a node's ledger with MongoDB.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use mongodb::bson::{Bson, Document};
use raftery_console::Mongodb;
use raftery_export::{
    Archive, COLLECTIONS, Expiry, INTERVALS_COLLECTION, REWARDS_COLLECTION, as_schema_2, documents,
    has_valid_hash,
};
use raftery_ledger::{ChainHash, Gap, LedgerRow};
use serde::Serialize;

use crate::args::Output;
use crate::node::{LedgerReader, Node};
use crate::output;

/// The result of `raftery ledger verify`, as it is printed.
#[derive(Debug, Default, Serialize)]
struct Verification {
    lineage: String,
    /// The number of retained batches.
    batches: u64,
    /// Raft index of the first retained batch.
    first_index: u64,
    /// Raft index of the last retained batch.
    last_index: u64,
    /// Raft index of the last exported batch. MongoDB must have the documents of all batches up to
    /// it.
    exported_index: u64,
    /// The number of documents that match their batch.
    documents: u64,
    /// The number of documents that are missing because they have expired or were dropped for space.
    expired: u64,
    /// Batches that the cluster dropped before it exported them. `verify` shows them, but doesn't
    /// count them as differences.
    gaps: Vec<Gap>,
    differences: Vec<Difference>,
}

/// A contradiction within the ledger, or between ledger and MongoDB.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, derive_more::Display)]
#[serde(tag = "what", rename_all = "snake_case")]
enum Difference {
    /// The hash of a batch does not match the batch and the hash before it.
    #[display(
        "broken chain: the hash of the batch at index {index} does not match the batch before it"
    )]
    BrokenChain { index: u64 },
    /// MongoDB lacks a document of an exported batch.
    #[display("missing in {_0}")]
    Missing(Place),
    /// A document differs from the one that its batch produces.
    #[display("changed in {place} ({})", match has_valid_hash {
        true => "its own hash is valid, so it was written for a different batch",
        false => "its own hash is invalid, so it was edited after the export",
    })]
    Changed {
        #[serde(flatten)]
        place: Place,
        has_valid_hash: bool,
    },
    /// MongoDB has a document of this cluster that belongs to no batch.
    #[display("foreign in {collection}: document {id} belongs to no batch")]
    Foreign {
        collection: &'static str,
        id: String,
    },
}

/// The collection of a document, and its position in the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, derive_more::Display)]
#[display("{collection}: index {index}, ordinal {ordinal}")]
struct Place {
    collection: &'static str,
    index: u64,
    ordinal: u64,
}

pub(super) async fn run(node: &Node, output: Output, mongodb: &Mongodb) -> Result<bool> {
    let page = node.newest_batches(0).await?;
    let archive =
        Archive::connect_from_file(&mongodb.uri_file, &mongodb.tls, &page.lineage).await?;
    let mut result = Verification {
        lineage: page.lineage,
        // Read the export cursor only once: batches that are exported from now on may or may not be
        // in MongoDB yet.
        exported_index: page.exported_index,
        ..Verification::default()
    };
    let mut chain = None;
    let mut reader = LedgerReader::new(node, 0);
    while let Some((page, rows)) = reader.next_page().await? {
        let (Some(first), Some(last)) = (rows.first(), rows.last()) else {
            break;
        };
        if result.batches == 0 {
            result.first_index = first.index;
            chain = page.chain_before;
        }
        result.batches += rows.len() as u64;
        result.differences.extend(check_chain(&mut chain, &rows));
        // Starts right after the previous page, to find foreign documents between the batches as
        // well.
        let from_index = if result.last_index == 0 {
            first.index
        } else {
            result.last_index + 1
        };
        for collection in COLLECTIONS {
            let mut found = archive
                .documents(collection, from_index, last.index)
                .await?;
            // A recovered cluster retains batches that its earlier lineage has stored.
            let stored: BTreeSet<_> = found.iter().map(document_position).collect();
            let inherited = archive.inherited(collection, &rows).await?.into_iter();
            found.extend(inherited.filter(|it| !stored.contains(&document_position(it))));
            let expected = ExpectedDocuments {
                lineage: &result.lineage,
                collection,
                rows: &rows,
                exported_index: result.exported_index,
                expiry: archive.expiry(collection).await?,
            };
            let compared = expected.compare(&found);
            result.documents += compared.matching;
            result.expired += compared.expired;
            result.differences.extend(compared.differences);
        }
        result.last_index = last.index;
        result.gaps = page.gaps;
    }
    let is_consistent = result.differences.is_empty();
    output::print(output, &result, format_verification)?;
    Ok(is_consistent)
}

/// Returns the rows whose hash does not match the row before. `chain` is the hash before the first
/// row; if it is `None`, the first row is not checked. Afterwards `chain` is the hash of the last
/// row.
fn check_chain(chain: &mut Option<ChainHash>, rows: &[LedgerRow]) -> Vec<Difference> {
    let mut broken = Vec::new();
    for row in rows {
        let matches = chain.is_none_or(|chain| chain.after(row.index, &row.batch) == row.chain);
        if !matches {
            broken.push(Difference::BrokenChain { index: row.index });
        }
        *chain = Some(row.chain);
    }
    broken
}

/// The documents that a MongoDB collection should contain.
struct ExpectedDocuments<'a> {
    lineage: &'a str,
    collection: &'static str,
    rows: &'a [LedgerRow],
    exported_index: u64,
    expiry: Expiry,
}

#[derive(Debug, Default, PartialEq)]
struct Comparison {
    matching: u64,
    expired: u64,
    differences: Vec<Difference>,
}

impl ExpectedDocuments<'_> {
    fn compare(&self, found: &[Document]) -> Comparison {
        let collection = self.collection;
        let place = |(index, ordinal)| Place {
            collection,
            index,
            ordinal,
        };
        let mut compared = Comparison::default();
        let mut missing = self.documents();
        for document in found {
            let position = document_position(document);
            match position.and_then(|position| Some((position, missing.remove(&position)?))) {
                Some((_, (_, expected)))
                    if expected == *document || as_schema_2(&expected) == *document =>
                {
                    compared.matching += 1;
                }
                Some((position, _)) => compared.differences.push(Difference::Changed {
                    place: place(position),
                    has_valid_hash: has_valid_hash(document),
                }),
                None => {
                    let id = document
                        .get("_id")
                        .map(ToString::to_string)
                        .unwrap_or_default();
                    compared
                        .differences
                        .push(Difference::Foreign { collection, id });
                }
            }
        }
        for ((index, ordinal), (at_unix_ms, _)) in missing {
            if self.expiry.covers(index, at_unix_ms) {
                compared.expired += 1;
            } else if index <= self.exported_index {
                let place = place((index, ordinal));
                compared.differences.push(Difference::Missing(place));
            }
        }
        compared
    }

    /// Returns the expected documents with the time of their batch, by index and ordinal.
    fn documents(&self) -> BTreeMap<(u64, u64), (u64, Document)> {
        let mut all = BTreeMap::new();
        for row in self.rows {
            let made = documents(self.lineage, row);
            let made = match self.collection {
                REWARDS_COLLECTION => made.rewards,
                INTERVALS_COLLECTION => made.intervals,
                _ => made.scorings,
            };
            for (ordinal, document) in (0..).zip(made) {
                all.insert((row.index, ordinal), (row.batch.at_unix_ms, document));
            }
        }
        all
    }
}

/// Returns index and ordinal of a document, or `None` if its `_id` does not have the format of
/// ledger documents.
fn document_position(document: &Document) -> Option<(u64, u64)> {
    let id = document
        .get_document("_id")
        .ok()
        .filter(|id| id.len() == 3)?;
    let number = |name: &str| match id.get(name)? {
        Bson::Int64(number) => u64::try_from(*number).ok(),
        Bson::Int32(number) => u64::try_from(*number).ok(),
        _ => None,
    };
    Some((number("index")?, number("ordinal")?))
}

fn format_verification(result: &Verification) -> String {
    let mut lines = vec![format!(
        "lineage {}: {} batches (index {} to {}), exported up to {}; {} documents match, {} expired",
        result.lineage,
        result.batches,
        result.first_index,
        result.last_index,
        result.exported_index,
        result.documents,
        result.expired,
    )];
    for gap in &result.gaps {
        lines.push(format!(
            "gap: {} batches from index {} to {} were dropped before they were exported",
            gap.batches, gap.first_index, gap.last_index
        ));
    }
    lines.extend(result.differences.iter().map(ToString::to_string));
    lines.push(format!("{} differences", result.differences.len()));
    lines.join("\n")
}

#[cfg(test)]
#[path = "verify_test.rs"]
mod verify_test;

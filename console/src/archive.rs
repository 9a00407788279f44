//! Reads verdicts from MongoDB that the members no longer have.

use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Context, Result};
use mongodb::bson::deserialize_from_document;
use raftery_behaviour::Scoring;
use raftery_export::{
    Archive, BriefVerdict, Header, INTERVALS_COLLECTION, Interval, MongodbTls, REWARDS_COLLECTION,
    Reward,
};
use raftery_proto::insight::{Verdict, Window};
use serde::de::DeserializeOwned;

use crate::evidence::Batch;
use crate::timeline::Timeline;

/// One query reads the verdicts of so much time.
const QUERY_MS: u64 = 20 * 60_000;
/// Scores build up from the verdicts of so many half-lives before a range, but of at most two hours.
const HALF_LIVES_BEFORE: u64 = 6;
const BEFORE_MS_MAX: u64 = 2 * 3_600_000;
const ROUTINE: [&str; 3] = ["acknowledged_in_time", "led", "not_measured"];

/// The files that lead to a MongoDB.
pub struct Mongodb {
    /// It contains the connection string.
    pub uri_file: PathBuf,
    /// Certificates.
    pub tls: MongodbTls,
}

impl Mongodb {
    /// Checks that the server responds, and lets the user read verdicts.
    ///
    /// # Errors
    /// If it does not, or if the files are wrong. No error contains the connection string.
    pub async fn check(&self) -> Result<()> {
        let archive = self.connect(0).await?;
        archive.documents(REWARDS_COLLECTION, 0, 0).await?;
        Ok(())
    }

    /// Only reads the files. The first query contacts a server.
    pub(crate) async fn connect(&self, lineage: u64) -> Result<Archive> {
        Ok(
            Archive::connect_from_file(&self.uri_file, &self.tls, &format!("{lineage:016x}"))
                .await?,
        )
    }
}

pub(crate) async fn timeline(
    archive: &Archive,
    range: Range<u64>,
    scoring: Scoring,
) -> Result<Timeline> {
    let from = range
        .start
        .saturating_sub((HALF_LIVES_BEFORE * scoring.half_life_ms).min(BEFORE_MS_MAX));
    let (mut timeline, mut leader) = (None, (0, 0));
    for start in (from..range.end).step_by(QUERY_MS as usize) {
        let end = (start + QUERY_MS).min(range.end);
        let mut verdicts = archive.verdicts_between(start..end).await?;
        verdicts.sort_unstable_by_key(|verdict| (verdict.id.index, verdict.id.ordinal));
        for batch in verdicts.chunk_by(|a, b| a.id.index == b.id.index) {
            let mut window = window(batch)?;
            if leader.0 != window.term {
                let intervals =
                    documents::<Interval>(archive, INTERVALS_COLLECTION, window.index).await?;
                let found = intervals
                    .into_iter()
                    .find(|(_, _, interval)| interval.is_leader);
                leader = (window.term, found.map_or(0, |(member, ..)| member));
            }
            window.leader = leader.1;
            // Older verdicts may have expired, but a first term shows that a cluster is new.
            let lacks_beginning = window.term > 2 || window.at_unix_ms < from + QUERY_MS;
            timeline
                .get_or_insert_with(|| Timeline::new(scoring, lacks_beginning))
                .push(window);
        }
    }
    Ok(timeline.unwrap_or_else(|| Timeline::new(scoring, true)))
}

/// Returns `None` if MongoDB has no batch with this index.
pub(crate) async fn batch(archive: &Archive, index: u64) -> Result<Option<Batch>> {
    let rewards = documents::<Reward>(archive, REWARDS_COLLECTION, index).await?;
    let intervals = documents::<Interval>(archive, INTERVALS_COLLECTION, index).await?;
    Ok(rewards
        .first()
        .map(|(_, header, _)| header.at.timestamp_millis())
        .map(|at_ms| Batch {
            at_ms: at_ms.cast_unsigned(),
            rewards: rewards
                .into_iter()
                .map(|(member, _, reward)| (member, reward))
                .collect(),
            intervals: intervals
                .into_iter()
                .map(|(member, _, interval)| (member, interval))
                .collect(),
        }))
}

/// Returns the documents of one batch with their members.
async fn documents<T: DeserializeOwned>(
    archive: &Archive,
    collection: &str,
    index: u64,
) -> Result<Vec<(u64, Header, T)>> {
    let decode = |document: mongodb::bson::Document| {
        let header: Header = deserialize_from_document(document.clone())?;
        let member = member_id(header.member.as_deref().unwrap_or_default())?;
        anyhow::Ok((member, header, deserialize_from_document(document)?))
    };
    let found = archive
        .documents(collection, index, index)
        .await?
        .into_iter();
    found.map(decode).collect::<Result<_>>().with_context(|| {
        format!("a document at index {index} of {collection} is not a valid ledger document")
    })
}

fn window(batch: &[BriefVerdict]) -> Result<Window> {
    let verdict = |stored: &BriefVerdict| {
        anyhow::Ok(Verdict {
            member: member_id(&stored.member)?,
            points: stored.points,
            reason: if ROUTINE.contains(&&*stored.reason) {
                String::new()
            } else {
                stored.reason.clone()
            },
        })
    };
    Ok(Window {
        index: batch[0].id.index.cast_unsigned(),
        at_unix_ms: batch[0].at.timestamp_millis().cast_unsigned(),
        window_ms: batch[0].window_ms.cast_unsigned(),
        term: batch[0].term.cast_unsigned(),
        verdicts: batch.iter().map(verdict).collect::<Result<_>>()?,
        ..Window::default()
    })
}

fn member_id(text: &str) -> Result<u64> {
    u64::from_str_radix(text, 16)
        .with_context(|| format!("MongoDB has a verdict on {text:?}, which is not a member ID"))
}

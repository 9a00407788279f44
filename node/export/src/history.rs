//! Converts stored verdicts back to batches, for the history that the members no longer retain.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use mongodb::bson::{Bson, Document, deserialize_from_bson, deserialize_from_document, doc};
use mongodb::error::Error as DriverError;
use raftery_behaviour::{MemberId, Rules, Scoring, Verdict, Window};
use raftery_ledger::{LedgerBatch, LedgerRow};

use crate::archive::{Archive, index_and_ordinal};
use crate::document::{Header, REWARDS_COLLECTION, Reward, SCORINGS_COLLECTION, date, int64};
use crate::error::ExportError;

/// The fields that have another name in a document than in a batch.
const RENAMED: [(&str, &str); 7] = [
    ("sync_p95_us", "sync_micros"),
    ("append_p95_us", "append_micros"),
    ("median_us", "median_micros"),
    ("fast_us", "fast_micros"),
    ("led_in_term", "term"),
    ("judging_window_ms", "window_ms"),
    ("floor_us", "floor_micros"),
];

impl Archive {
    /// Returns the newest `max` batches before a Raft index that ended within `unix_ms`, oldest
    /// first. Unless `members` is empty, only verdicts on these members count. The batches have no
    /// intervals. The first one has the scoring settings that applied to it.
    ///
    /// # Errors
    /// If MongoDB does not respond, returns an error, or has a document that this version can't read.
    pub async fn history(
        &self,
        members: &[MemberId],
        unix_ms: Range<u64>,
        before_index: u64,
        max: usize,
    ) -> Result<Vec<LedgerRow>, ExportError> {
        let filter = self.history_filter(members, unix_ms, before_index).await?;
        let target = self.collection(REWARDS_COLLECTION);
        let mut cursor = self
            .run(target.find(filter).sort(doc! { "at": -1 }))
            .await?;
        let mut batches: BTreeMap<i64, BTreeMap<i64, (Header, Verdict)>> = BTreeMap::new();
        while self.run(cursor.advance()).await? {
            let decoded = cursor.deserialize_current().and_then(decode_verdict);
            let (header, verdict) = decoded.map_err(|error| self.convert_error(error))?;
            if batches.len() >= max && !batches.contains_key(&header.id.index) {
                break;
            }
            let batch = batches.entry(header.id.index).or_default();
            batch.insert(header.id.ordinal, (header, verdict));
        }
        let scorings = self.documents(SCORINGS_COLLECTION, 0, before_index).await?;
        let mut scorings = scorings.into_iter().peekable();
        let row = |(index, batch): (i64, BTreeMap<_, _>)| {
            let applies = |scoring: &Document| index_and_ordinal(scoring).0 <= Some(index);
            let scoring = std::iter::from_fn(|| scorings.next_if(applies)).last();
            let (headers, verdicts): (Vec<Header>, _) = batch.into_values().unzip();
            Some(decode_row(headers.first()?, verdicts, scoring))
        };
        let rows: Result<_, _> = batches.into_iter().filter_map(row).collect();
        rows.map_err(|error| self.convert_error(error))
    }

    async fn history_filter(
        &self,
        members: &[MemberId],
        unix_ms: Range<u64>,
        before_index: u64,
    ) -> Result<Document, ExportError> {
        let mut at = doc! { "$gte": date(unix_ms.start), "$lt": date(unix_ms.end) };
        let mut filter = doc! {
            "_id.lineage": self.lineage(),
            "_id.index": { "$lt": int64(before_index) },
        };
        if !members.is_empty() {
            let ids: Vec<String> = members.iter().map(MemberId::to_string).collect();
            filter.insert("member", doc! { "$in": ids });
        }
        // The search goes back in time, and must not read all that came after a member had left.
        let mut times = Vec::new();
        for member in members {
            times.extend(self.verdict_times(*member).await?);
        }
        if let (Some(first), Some(last)) = (times.iter().min(), times.iter().max()) {
            at.insert("$gte", *first.max(&date(unix_ms.start)));
            at.insert("$lte", *last);
        }
        filter.insert("at", at);
        Ok(filter)
    }
}

fn decode_verdict(document: Document) -> Result<(Header, Verdict), DriverError> {
    let header: Header = deserialize_from_document(document.clone())?;
    let reward: Reward = deserialize_from_document(document)?;
    let reason = if reward.details.is_empty() {
        Bson::String(reward.reason)
    } else {
        doc! { reward.reason: with_batch_names(reward.details) }.into()
    };
    let verdict = Verdict {
        member: deserialize_from_bson(header.member.clone().into())?,
        points: reward.points,
        reason: deserialize_from_bson(reason)?,
    };
    Ok((header, verdict))
}

fn decode_row(
    header: &Header,
    verdicts: Vec<Verdict>,
    scoring: Option<Document>,
) -> Result<LedgerRow, DriverError> {
    let scoring = scoring.map(|it| deserialize_from_document::<Scoring>(with_batch_names(it)));
    let batch = LedgerBatch {
        // All stored versions of the rules give the same scores.
        rules: Rules::HIGHEST,
        term: header.term.cast_unsigned(),
        window: Window(header.window.cast_unsigned()),
        at_unix_ms: header.at.timestamp_millis().cast_unsigned(),
        window_ms: header.window_ms.cast_unsigned(),
        scoring: scoring.transpose()?,
        verdicts,
        intervals: Vec::new(),
    };
    Ok(LedgerRow {
        index: header.id.index.cast_unsigned(),
        chain: deserialize_from_bson(header.chain.as_str().into())?,
        batch: Arc::new(batch),
    })
}

fn with_batch_names(mut fields: Document) -> Document {
    for (stored, name) in RENAMED {
        if let Some(value) = fields.remove(stored) {
            fields.insert(name, value);
        }
    }
    fields
}

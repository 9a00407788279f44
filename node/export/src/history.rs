//! Reads the verdicts that the members no longer retain, without reading those of other lineages.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use mongodb::bson::{
    Bson, DateTime, Document, deserialize_from_bson, deserialize_from_document, doc,
};
use mongodb::error::Error as DriverError;
use mongodb::options::{FindOptions, Hint};
use raftery_behaviour::{MemberId, Reason, Rules, Scoring, Verdict, Window};
use raftery_ledger::{LedgerBatch, LedgerRow};
use serde::Deserialize;

use crate::archive::{Archive, index_and_ordinal, read_all};
use crate::document::{Header, Id, REWARDS_COLLECTION, Reward, SCORINGS_COLLECTION, date, int64};
use crate::error::ExportError;
use crate::indexes::history_keys;

/// MongoDB merges the verdicts of at most so many members by their time. It would sort those of more.
const MERGED_MEMBERS_MAX: usize = 200;
/// By default, a cursor would read 16 MiB ahead.
const READ_AHEAD_DOCUMENTS: u32 = 1_000;

/// The fields that have another name in a document than in a batch.
const RENAMED: [(&str, &str); 8] = [
    ("sync_p95_us", "sync_micros"),
    ("append_p95_us", "append_micros"),
    ("median_us", "median_micros"),
    ("fast_us", "fast_micros"),
    ("delay_us", "delay_micros"),
    ("led_in_term", "term"),
    ("judging_window_ms", "window_ms"),
    ("floor_us", "floor_micros"),
];

/// The fields of a stored verdict from which scores follow.
#[derive(Debug, Clone, Deserialize)]
#[expect(
    missing_docs,
    reason = "the fields are documented in docs/reference/ledger.md"
)]
pub struct BriefVerdict {
    #[serde(rename = "_id")]
    pub id: Id,
    pub term: i64,
    pub at: DateTime,
    pub window_ms: i64,
    pub member: String,
    pub points: i32,
    pub reason: String,
}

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
        let (mut filter, options) = self.verdict_query(members, unix_ms).await?;
        filter.insert("_id.index", doc! { "$lt": int64(before_index) });
        let target = self.collection(REWARDS_COLLECTION);
        let find = target.find(filter).with_options(options);
        let find = find.sort(doc! { "at": -1 });
        let mut cursor = self.run(find.batch_size(READ_AHEAD_DOCUMENTS)).await?;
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

    /// Returns the verdicts whose windows ended within `unix_ms`, in no order.
    ///
    /// # Errors
    /// If MongoDB does not respond or returns an error.
    pub async fn verdicts_between(
        &self,
        unix_ms: Range<u64>,
    ) -> Result<Vec<BriefVerdict>, ExportError> {
        let (filter, options) = self.verdict_query(&[], unix_ms).await?;
        let target = self.collection(REWARDS_COLLECTION).clone_with_type();
        let find = target.find(filter).with_options(options).projection(
            doc! { "term": 1, "at": 1, "window_ms": 1, "member": 1, "points": 1, "reason": 1 },
        );
        self.run(async { read_all(find.await?).await }).await
    }

    /// Returns the times of the first and the last stored verdict on a member. Returns none without
    /// the index, because the search would read the whole collection.
    pub(crate) async fn verdict_times(&self, id: MemberId) -> Result<Vec<DateTime>, ExportError> {
        let mut times = Vec::new();
        for order in [1, -1] {
            let found = self.first_verdict(id.to_string().into(), order).await?;
            times.extend(found.and_then(|it| it.get_datetime("at").ok().copied()));
        }
        Ok(times)
    }

    /// Returns a query for the verdicts on `members`, or on all if there are none. It names each
    /// member, so that the index leads straight to the time. Without the index, it is only slower.
    async fn verdict_query(
        &self,
        members: &[MemberId],
        unix_ms: Range<u64>,
    ) -> Result<(Document, FindOptions), ExportError> {
        let mut judged: Vec<String> = Vec::new();
        while judged.len() <= MERGED_MEMBERS_MAX {
            let after = doc! { "$gt": judged.last().map_or("", String::as_str) };
            let next = self.first_verdict(after.into(), 1).await?;
            let Some(Ok(member)) = next.as_ref().map(|it| it.get_str("member")) else {
                break;
            };
            judged.push(member.to_owned());
        }
        let at = doc! { "$gte": date(unix_ms.start), "$lt": date(unix_ms.end) };
        let mut filter = doc! { "_id.lineage": self.lineage(), "at": at };
        if !members.is_empty() {
            let ids = Vec::from_iter(members.iter().map(MemberId::to_string));
            filter.insert("member", doc! { "$in": ids });
        } else if (1..=MERGED_MEMBERS_MAX).contains(&judged.len()) {
            filter.insert("member", doc! { "$in": &judged });
        }
        let is_indexed = !judged.is_empty() && filter.contains_key("member");
        let hint = is_indexed.then(|| Hint::Keys(history_keys()));
        Ok((filter, FindOptions::builder().hint(hint).build()))
    }

    /// Returns the first verdict in the index, or with `order` -1 the last, whose `member` meets a condition.
    async fn first_verdict(
        &self,
        member: Bson,
        order: i32,
    ) -> Result<Option<Document>, ExportError> {
        let target = self.collection(REWARDS_COLLECTION);
        let find = target.find_one(doc! { "_id.lineage": self.lineage(), "member": member });
        let find = find.sort(doc! { "member": order, "at": order });
        let found = self.run_hinted(find.hint(Hint::Keys(history_keys())));
        Ok(found.await?.flatten())
    }
}

impl Reward {
    /// Returns the reason with its figures.
    ///
    /// # Errors
    /// If this release does not know the reason, or a figure is missing.
    pub fn decode_reason(&self) -> Result<Reason, DriverError> {
        Ok(deserialize_from_bson(match self.details.is_empty() {
            true => Bson::String(self.reason.clone()),
            false => doc! { &self.reason: with_batch_names(self.details.clone()) }.into(),
        })?)
    }
}

fn decode_verdict(document: Document) -> Result<(Header, Verdict), DriverError> {
    let header: Header = deserialize_from_document(document.clone())?;
    let reward: Reward = deserialize_from_document(document)?;
    let verdict = Verdict {
        member: deserialize_from_bson(header.member.clone().into())?,
        points: reward.points,
        reason: reward.decode_reason()?,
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

//! Converts batches into MongoDB documents. A document depends on its batch and nothing else, so
//! that every attempt to export a batch, by any leader, produces the same bytes.
//!
//! The documents of all collections have these fields:
//!
//! | field | type | meaning |
//! |---|---|---|
//! | `_id` | `{lineage: string, index: int64, ordinal: int64}` | the unbroken history, Raft index of the batch, position in the batch |
//! | `schema` | int32 | version of the document format |
//! | `term`, `window` | int64 | term and window of the batch |
//! | `at` | date | the leader's wall clock at the end of the window |
//! | `window_ms` | int64 | length of the window |
//! | `member` | string | hexadecimal member ID (not in `scorings`) |
//! | `chain` | string | hexadecimal SHA-256 over this batch and all before it |
//! | `hash` | string | hexadecimal SHA-256 over the document's BSON without this field, which comes last |
//!
//! `rewards` adds `kind` (`reward`, `penalty` or `neutral`), `points`, `reason` and `details`;
//! `intervals` adds the measurements, with the unit in each name; `scorings` adds the scoring
//! settings that apply from that batch on.

use mongodb::bson::{DateTime, Document, doc, serialize_to_document};
use raftery_behaviour::{
    MemberId, Observation, Percentiles, Reason, Report, Rules, Scoring, Verdict,
};
use raftery_ledger::LedgerRow;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Name of the collection of verdicts.
pub const REWARDS_COLLECTION: &str = "rewards";
/// Name of the collection of measurements.
pub const INTERVALS_COLLECTION: &str = "intervals";
/// Name of the collection of scoring settings.
pub const SCORINGS_COLLECTION: &str = "scorings";
/// Names of the collections whose documents are made from batches.
pub const COLLECTIONS: [&str; 3] = [
    REWARDS_COLLECTION,
    INTERVALS_COLLECTION,
    SCORINGS_COLLECTION,
];
/// Version of the document format. The next one is 3, because release e2a9e84 has used 2.
pub const SCHEMA_VERSION: i32 = 1;
/// The number that release e2a9e84 gave to the same format.
const E2A9E84_SCHEMA: i32 = 2;
/// Only release e2a9e84 made batches with these rules. Their documents get its `schema`, so that a
/// restored document and a row of `raftery ledger export` have the hash of the original.
const E2A9E84_RULES: Rules = Rules(2);
const ENCODES: &str = "strings, numbers and dates always encode";

/// The fields that every document starts with.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Header {
    /// The document's key (`_id`).
    #[serde(rename = "_id")]
    pub id: Id,
    /// Version of the document format, see [`SCHEMA_VERSION`].
    pub schema: i32,
    /// Term in which the window was judged.
    pub term: i64,
    /// Number of the window within the term.
    pub window: i64,
    /// The leader's wall clock at the end of the window.
    pub at: DateTime,
    /// Length of the window, in milliseconds.
    pub window_ms: i64,
    /// Hexadecimal hash over this batch and all before it, see [`raftery_ledger::ChainHash`].
    pub chain: String,
    /// Hexadecimal member ID; absent in `scorings`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
}

/// The `_id` of a document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Id {
    /// Hexadecimal ID of the unbroken history that the batch belongs to.
    pub lineage: String,
    /// Raft index of the batch.
    pub index: i64,
    /// Position among the batch's documents in the same collection, from 0.
    pub ordinal: i64,
}

/// The fields that follow the [`Header`] in a document of [`REWARDS_COLLECTION`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[allow(
    missing_docs,
    reason = "the fields are documented in docs/reference/ledger.md"
)]
pub struct Reward {
    pub kind: String,
    pub points: i32,
    pub reason: String,
    pub details: Document,
}

/// The fields that follow the [`Header`] in a document of [`INTERVALS_COLLECTION`]. A value that
/// wasn't measured is `None`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(
    missing_docs,
    reason = "the fields are documented in docs/reference/ledger.md"
)]
pub struct Interval {
    pub is_leader: bool,
    pub heartbeats_sent: i64,
    pub heartbeats_acknowledged: i64,
    pub heartbeats_missed: i64,
    pub round_trip_p50_us: Option<i64>,
    pub round_trip_p95_us: Option<i64>,
    pub round_trip_max_us: Option<i64>,
    pub append_p50_us: Option<i64>,
    pub append_p95_us: Option<i64>,
    pub append_max_us: Option<i64>,
    pub last_heard_ms: Option<i64>,
    pub lag_ms: i64,
    pub lag_entries: i64,
    pub has_report: bool,
    pub sync_p50_us: Option<i64>,
    pub sync_p95_us: Option<i64>,
    pub sync_max_us: Option<i64>,
    pub oldest_write_us: i64,
    pub lateness_p50_us: Option<i64>,
    pub lateness_p95_us: Option<i64>,
    pub lateness_max_us: Option<i64>,
    pub commit_p50_us: Option<i64>,
    pub commit_p95_us: Option<i64>,
    pub commit_max_us: Option<i64>,
    pub heartbeat_interval_ms: i64,
    pub election_timeout_ms: i64,
}

/// The documents of one batch.
#[derive(Debug, Clone, PartialEq)]
pub struct Documents {
    /// Documents for the collection [`REWARDS_COLLECTION`], one for each verdict.
    pub rewards: Vec<Document>,
    /// Documents for the collection [`INTERVALS_COLLECTION`], one for each member.
    pub intervals: Vec<Document>,
    /// Documents for the collection [`SCORINGS_COLLECTION`]: one if the batch contains scoring
    /// settings, or none.
    pub scorings: Vec<Document>,
}

/// Converts a batch into documents. `lineage` is the hexadecimal ID of the history that it belongs
/// to.
#[must_use]
pub fn documents(lineage: &str, row: &LedgerRow) -> Documents {
    let schema = match row.batch.rules {
        E2A9E84_RULES => E2A9E84_SCHEMA,
        _ => SCHEMA_VERSION,
    };
    let header = |ordinal: usize, member: Option<MemberId>| Header {
        id: Id {
            lineage: lineage.to_owned(),
            index: int64(row.index),
            ordinal: ordinal as i64,
        },
        schema,
        term: int64(row.batch.term),
        window: int64(row.batch.window.0),
        at: date(row.batch.at_unix_ms),
        window_ms: int64(row.batch.window_ms),
        chain: row.chain.to_string(),
        member: member.map(|member| member.to_string()),
    };
    let reward = |(ordinal, verdict): (usize, &Verdict)| {
        hashed_document(
            &header(ordinal, Some(verdict.member)),
            &Reward::from(verdict),
        )
    };
    let interval = |(ordinal, observation): (usize, &Observation)| {
        hashed_document(
            &header(ordinal, Some(observation.member)),
            &Interval::from(observation),
        )
    };
    let scoring = |scoring: &Scoring| hashed_document(&header(0, None), &scoring_fields(scoring));
    Documents {
        rewards: row.batch.verdicts.iter().enumerate().map(reward).collect(),
        intervals: row
            .batch
            .intervals
            .iter()
            .enumerate()
            .map(interval)
            .collect(),
        scorings: row.batch.scoring.iter().map(scoring).collect(),
    }
}

impl From<&Verdict> for Reward {
    fn from(verdict: &Verdict) -> Self {
        Self {
            kind: verdict.kind().name().to_owned(),
            points: verdict.points,
            reason: verdict.reason.name().to_owned(),
            details: reason_details(&verdict.reason),
        }
    }
}

fn reason_details(reason: &Reason) -> Document {
    match reason {
        Reason::AcknowledgedInTime { acknowledged } => {
            doc! { "acknowledged": i64::from(*acknowledged) }
        }
        Reason::HeartbeatsMissed {
            missed,
            acknowledged,
        } => doc! {
            "missed": i64::from(*missed),
            "acknowledged": i64::from(*acknowledged),
        },
        Reason::Unreachable { last_heard_ms } | Reason::CertificateRefused { last_heard_ms } => {
            doc! { "last_heard_ms": last_heard_ms.map(int64) }
        }
        Reason::SlowDisk {
            sync_micros,
            median_micros,
        } => doc! {
            "sync_p95_us": int64(*sync_micros),
            "median_us": int64(*median_micros),
        },
        Reason::SlowAcknowledgements {
            append_micros,
            median_micros,
        } => doc! {
            "append_p95_us": int64(*append_micros),
            "median_us": int64(*median_micros),
        },
        Reason::SlowLinks {
            slow,
            links,
            fast_micros,
        } => doc! {
            "slow": i64::from(*slow),
            "links": i64::from(*links),
            "fast_us": int64(*fast_micros),
        },
        Reason::FarBehind { lag_ms, limit_ms } => doc! {
            "lag_ms": int64(*lag_ms),
            "limit_ms": int64(*limit_ms),
        },
        Reason::Campaigned { times }
        | Reason::Restarted { times }
        | Reason::SnapshotNeeded { times }
        | Reason::Repaired { times }
        | Reason::DiskFull { times } => doc! { "times": i64::from(*times) },
        Reason::JudgedByFollowers {
            windows,
            slow,
            term,
        } => doc! {
            "windows": i64::from(*windows),
            "slow": i64::from(*slow),
            "led_in_term": int64(*term),
        },
        Reason::ValuesRepaired { values } => doc! { "values": i64::from(*values) },
        Reason::PlannedStop { absent_ms } => doc! { "absent_ms": int64(*absent_ms) },
        Reason::CrashLoop {
            restarts,
            within_ms,
        } => doc! {
            "restarts": i64::from(*restarts),
            "within_ms": int64(*within_ms),
        },
        Reason::PacketLoss { lossy, links } => doc! {
            "lossy": i64::from(*lossy),
            "links": i64::from(*links),
        },
        Reason::CpuStarved {
            delay_micros,
            median_micros,
        } => doc! {
            "delay_us": int64(*delay_micros),
            "median_us": int64(*median_micros),
        },
        Reason::Paused { paused_ms } => doc! { "paused_ms": int64(*paused_ms) },
        Reason::DiskStalled { stalled_ms } => doc! { "stalled_ms": int64(*stalled_ms) },
        Reason::LinkDown { peer } | Reason::LinkLossy { peer } => doc! { "peer": peer.to_string() },
        Reason::WrongClock { offset_ms } => doc! { "offset_ms": offset_ms },
        Reason::Led
        | Reason::NotMeasured
        | Reason::CaughtUp
        | Reason::TookOver
        | Reason::PlannedRestart
        | Reason::PeerPortBlocked => Document::new(),
    }
}

impl From<&Observation> for Interval {
    fn from(observation: &Observation) -> Self {
        let no_report = Report::default();
        let report = observation.report.as_ref().unwrap_or(&no_report);
        let [round_trip_p50_us, round_trip_p95_us, round_trip_max_us] =
            percentiles_micros(observation.round_trips);
        let [append_p50_us, append_p95_us, append_max_us] = percentiles_micros(observation.appends);
        let [sync_p50_us, sync_p95_us, sync_max_us] = percentiles_micros(report.syncs);
        let [lateness_p50_us, lateness_p95_us, lateness_max_us] =
            percentiles_micros(report.lateness);
        let [commit_p50_us, commit_p95_us, commit_max_us] = percentiles_micros(report.commits);
        Self {
            is_leader: observation.is_leader,
            heartbeats_sent: i64::from(observation.heartbeats_sent),
            heartbeats_acknowledged: i64::from(observation.heartbeats_acknowledged),
            heartbeats_missed: i64::from(observation.heartbeats_missed),
            round_trip_p50_us,
            round_trip_p95_us,
            round_trip_max_us,
            append_p50_us,
            append_p95_us,
            append_max_us,
            last_heard_ms: observation.last_heard_ms.map(int64),
            lag_ms: int64(observation.lag_ms),
            lag_entries: int64(observation.lag_entries),
            has_report: observation.report.is_some(),
            sync_p50_us,
            sync_p95_us,
            sync_max_us,
            oldest_write_us: int64(report.oldest_write_micros),
            lateness_p50_us,
            lateness_p95_us,
            lateness_max_us,
            commit_p50_us,
            commit_p95_us,
            commit_max_us,
            heartbeat_interval_ms: int64(report.heartbeat_interval_ms),
            election_timeout_ms: int64(report.election_timeout_ms),
        }
    }
}

/// Returns the median, the 95th percentile and the maximum in microseconds.
fn percentiles_micros(times: Option<Percentiles>) -> [Option<i64>; 3] {
    let Some(times) = times else {
        return [None; 3];
    };
    [times.p50_micros, times.p95_micros, times.max_micros].map(|micros| Some(int64(micros)))
}

fn scoring_fields(scoring: &Scoring) -> Document {
    let points = &scoring.points;
    doc! {
        "judging_window_ms": int64(scoring.window_ms),
        "slow_ratio": i64::from(scoring.slow_ratio),
        "floor_us": int64(scoring.floor_micros),
        "half_life_ms": int64(scoring.half_life_ms),
        "recovery_ms": int64(scoring.recovery_ms),
        "points": {
            "healthy": points.healthy,
            "caught_up": points.caught_up,
            "took_over": points.took_over,
            "missed": points.missed,
            "unreachable": points.unreachable,
            "slow": points.slow,
            "very_slow": points.very_slow,
            "far_behind": points.far_behind,
            "campaigned": points.campaigned,
            "restarted": points.restarted,
            "snapshot": points.snapshot,
            "repaired": points.repaired,
            "full": points.full,
            "judged": points.judged,
        },
    }
}

/// Builds a document from the header and the fields of its collection, and appends its hash.
fn hashed_document(header: &Header, fields: &impl Serialize) -> Document {
    let mut document = serialize_to_document(header).expect(ENCODES);
    document.extend(serialize_to_document(fields).expect(ENCODES));
    with_hash(document)
}

/// Returns a result of [`documents`] as release e2a9e84 stored it. Readers must accept this form
/// for any batch: that release also made batches with rules 1, which look like those of later ones.
#[must_use]
pub fn as_schema_2(document: &Document) -> Document {
    let mut document = document.clone();
    document.remove("hash");
    document.insert("schema", E2A9E84_SCHEMA);
    with_hash(document)
}

/// Returns a stored document as another lineage would store it. An invalid hash stays invalid.
pub(crate) fn in_lineage(mut document: Document, lineage: &str) -> Document {
    let is_valid = has_valid_hash(&document);
    if let Ok(id) = document.get_document_mut("_id") {
        id.insert("lineage", lineage);
    }
    if !is_valid {
        return document;
    }
    document.remove("hash");
    with_hash(document)
}

fn with_hash(mut document: Document) -> Document {
    let hash = hash_document(&document).expect(ENCODES);
    document.insert("hash", hash);
    document
}

fn hash_document(document: &Document) -> Result<String, mongodb::bson::error::Error> {
    Ok(hex::encode(Sha256::digest(document.to_vec()?)))
}

/// Returns true if the field `hash` matches the rest of the document. If it does not, the document
/// was edited after the export.
#[must_use]
pub fn has_valid_hash(document: &Document) -> bool {
    let mut hashed = document.clone();
    let stored = hashed.remove("hash");
    hash_document(&hashed).is_ok_and(|hash| stored == Some(hash.into()))
}

/// Converts a number to BSON's only 64-bit integer type, which is signed. Larger numbers become the
/// maximum. Only the reading of a broken clock can be that large, and the exact date is worthless
/// then.
pub(crate) fn int64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

pub(crate) fn date(unix_ms: u64) -> DateTime {
    DateTime::from_millis(int64(unix_ms))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raftery_behaviour::{Rules, Window};
    use raftery_ledger::{ChainHash, LedgerBatch};

    use super::*;

    fn row() -> LedgerRow {
        let missed = Reason::HeartbeatsMissed {
            missed: 2,
            acknowledged: 8,
        };
        let in_time = Reason::AcknowledgedInTime { acknowledged: 10 };
        let times = Percentiles {
            p50_micros: 300,
            p95_micros: 900,
            max_micros: 950,
        };
        let observation = Observation {
            heartbeats_sent: 10,
            heartbeats_acknowledged: 8,
            heartbeats_missed: 2,
            round_trips: Some(times),
            lag_entries: 5,
            report: Some(Report {
                syncs: Some(times),
                heartbeat_interval_ms: 30,
                election_timeout_ms: 150,
                ..Report::default()
            }),
            ..Observation::blank(MemberId(0xabc))
        };
        let batch = LedgerBatch {
            rules: Rules::HIGHEST,
            term: 3,
            window: Window(7),
            at_unix_ms: 1_700_000_000_000,
            window_ms: 1000,
            scoring: Some(Scoring::default()),
            verdicts: vec![
                Verdict {
                    member: MemberId(0xabc),
                    points: -4,
                    reason: missed,
                },
                Verdict {
                    member: MemberId(u64::MAX),
                    points: 1,
                    reason: in_time,
                },
            ],
            intervals: vec![observation],
        };
        LedgerRow {
            index: 42,
            chain: ChainHash::default(),
            batch: Arc::new(batch),
        }
    }

    const NO_CHAIN: &str = "0000000000000000000000000000000000000000000000000000000000000000";

    fn without_hash(document: &Document) -> Document {
        let mut document = document.clone();
        document.remove("hash");
        document
    }

    #[test]
    fn a_verdict_becomes_a_document_in_rewards() {
        let rewards = documents("00ff", &row()).rewards;
        assert_eq!(
            without_hash(&rewards[0]),
            doc! {
                "_id": { "lineage": "00ff", "index": 42_i64, "ordinal": 0_i64 },
                "schema": 1,
                "term": 3_i64,
                "window": 7_i64,
                "at": DateTime::from_millis(1_700_000_000_000),
                "window_ms": 1000_i64,
                "chain": NO_CHAIN,
                "member": "0000000000000abc",
                "kind": "penalty",
                "points": -4,
                "reason": "heartbeats_missed",
                "details": { "missed": 2_i64, "acknowledged": 8_i64 },
            }
        );
        assert_eq!(rewards[1].get_str("kind").unwrap(), "reward");
        assert_eq!(rewards[1].get_str("member").unwrap(), "ffffffffffffffff");
        let id = rewards[1].get_document("_id").unwrap();
        assert_eq!(id.get_i64("ordinal").unwrap(), 1);
    }

    #[test]
    fn an_observation_becomes_a_document_in_intervals() {
        let intervals = documents("00ff", &row()).intervals;
        assert_eq!(
            without_hash(&intervals[0]),
            doc! {
                "_id": { "lineage": "00ff", "index": 42_i64, "ordinal": 0_i64 },
                "schema": 1,
                "term": 3_i64,
                "window": 7_i64,
                "at": DateTime::from_millis(1_700_000_000_000),
                "window_ms": 1000_i64,
                "chain": NO_CHAIN,
                "member": "0000000000000abc",
                "is_leader": false,
                "heartbeats_sent": 10_i64,
                "heartbeats_acknowledged": 8_i64,
                "heartbeats_missed": 2_i64,
                "round_trip_p50_us": 300_i64,
                "round_trip_p95_us": 900_i64,
                "round_trip_max_us": 950_i64,
                "append_p50_us": mongodb::bson::Bson::Null,
                "append_p95_us": mongodb::bson::Bson::Null,
                "append_max_us": mongodb::bson::Bson::Null,
                "last_heard_ms": mongodb::bson::Bson::Null,
                "lag_ms": 0_i64,
                "lag_entries": 5_i64,
                "has_report": true,
                "sync_p50_us": 300_i64,
                "sync_p95_us": 900_i64,
                "sync_max_us": 950_i64,
                "oldest_write_us": 0_i64,
                "lateness_p50_us": mongodb::bson::Bson::Null,
                "lateness_p95_us": mongodb::bson::Bson::Null,
                "lateness_max_us": mongodb::bson::Bson::Null,
                "commit_p50_us": mongodb::bson::Bson::Null,
                "commit_p95_us": mongodb::bson::Bson::Null,
                "commit_max_us": mongodb::bson::Bson::Null,
                "heartbeat_interval_ms": 30_i64,
                "election_timeout_ms": 150_i64,
            }
        );
    }

    #[test]
    fn scoring_settings_become_a_document_in_scorings() {
        let scorings = documents("00ff", &row()).scorings;
        assert_eq!(scorings.len(), 1);
        assert_eq!(scorings[0].get_i64("judging_window_ms").unwrap(), 1_000);
        let points = scorings[0].get_document("points").unwrap();
        assert_eq!(points.get_i32("very_slow").unwrap(), 8);
    }

    #[test]
    fn a_batch_with_rules_2_becomes_documents_of_schema_2() {
        let mut old = row();
        Arc::make_mut(&mut old.batch).rules = Rules(2);
        let [old, new] = [old, row()].map(|row| documents("00ff", &row).rewards.remove(0));
        assert_eq!(old.get_i32("schema").unwrap(), 2);
        assert_eq!(as_schema_2(&new), old);
        assert!(has_valid_hash(&old));
    }

    #[test]
    fn the_hash_covers_all_other_fields_and_is_reproducible() {
        let first = documents("00ff", &row());
        assert_eq!(first, documents("00ff", &row()));
        let bytes = without_hash(&first.rewards[0]).to_vec().unwrap();
        let hash = hex::encode(Sha256::digest(bytes));
        assert_eq!(first.rewards[0].get_str("hash").unwrap(), hash);
        let last_field = first.rewards[0].keys().last();
        assert_eq!(last_field.map(String::as_str), Some("hash"));
        let other_lineage = documents("00fe", &row());
        assert_ne!(
            other_lineage.rewards[0].get("hash"),
            first.rewards[0].get("hash")
        );
    }
}

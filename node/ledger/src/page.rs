//! The JSON format of `GET /ledger`. It is readable for people and scripts. It is also lossless: a
//! client can convert it back to batches and compute their hashes.

use std::sync::Arc;

use raftery_behaviour::{MemberId, Observation, Reason, Rules, Scoring, Verdict, Window};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::batch::{ChainHash, LedgerBatch, LedgerRow};
use crate::state::{Gap, MemberStanding};

/// Consecutive batches of the ledger, with the state of the whole ledger.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LedgerPage {
    /// Hexadecimal ID of the unbroken history that the batches belong to.
    pub lineage: String,
    /// Raft index of the oldest retained batch; 0 if there is none.
    pub oldest_index: u64,
    /// Raft index of the newest batch; 0 if there is none.
    pub last_index: u64,
    /// Raft index of the last batch that was exported to MongoDB; 0 if there is none.
    pub exported_index: u64,
    /// The hash over all batches before the first row; null if there are no rows.
    pub chain_before: Option<ChainHash>,
    /// Batches that were dropped before they were exported.
    pub gaps: Vec<Gap>,
    /// The current scoring settings.
    pub scoring: Scoring,
    /// All members, in the order of their IDs.
    pub members: Vec<MemberJson>,
    /// The batches, oldest first.
    pub rows: Vec<RowJson>,
}

/// A member with its scores.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MemberJson {
    /// The member's ID.
    pub id: MemberId,
    /// The member's name; empty until the node has joined.
    pub name: String,
    /// Scores and last verdict; null until the member is judged.
    pub standing: Option<StandingJson>,
}

/// A member's scores and the last verdict on it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StandingJson {
    /// Fast score: 1 if the member is not slow at the moment, up to 100 if it is.
    pub fast: i32,
    /// Slow score: the sum of all points, with older ones counting less. -1000 to 1000.
    pub slow: i32,
    /// The most severe verdict of the last window in which the member was judged.
    pub last_verdict: VerdictJson,
    /// The term in which the last verdict was given.
    pub term: u64,
    /// The number of the window that the last verdict is about.
    pub window: Window,
}

/// A batch with its Raft index and hash.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RowJson {
    /// The Raft index of the entry that carried the batch.
    pub index: u64,
    /// The hash over this batch and all before it.
    pub chain: ChainHash,
    /// Version of the rules that turn the verdicts into scores.
    pub rules: Rules,
    /// The term of the leader that proposed the batch.
    pub term: u64,
    /// Number of the window within the term.
    pub window: Window,
    /// The leader's wall clock at the end of the window, in milliseconds since 1970.
    pub at_unix_ms: u64,
    /// Length of the window, in milliseconds.
    pub window_ms: u64,
    /// The scoring settings from this batch on; null if they did not change.
    pub scoring: Option<Scoring>,
    /// Rewards and penalties.
    pub verdicts: Vec<VerdictJson>,
    /// The measurements, one element for each member.
    pub intervals: Vec<Observation>,
}

/// A reward or penalty.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct VerdictJson {
    /// The judged member.
    pub member: MemberId,
    /// `reward`, `penalty` or `neutral`.
    pub kind: String,
    /// Points that were added to the member's score.
    pub points: i32,
    /// Name of the reason.
    pub reason: String,
    /// The measurements behind the verdict; null if the reason has none.
    #[serde(default)]
    pub details: Value,
}

/// A verdict has a reason, or details, that this version does not know.
#[derive(Debug, thiserror::Error)]
#[error(
    "unknown verdict `{reason}` in the batch at index {index}; if the node is newer than this binary, upgrade this \
     binary"
)]
pub struct PageError {
    index: u64,
    reason: String,
    #[source]
    source: serde_json::Error,
}

impl From<&LedgerRow> for RowJson {
    fn from(row: &LedgerRow) -> Self {
        let batch = &row.batch;
        Self {
            index: row.index,
            chain: row.chain,
            rules: batch.rules,
            term: batch.term,
            window: batch.window,
            at_unix_ms: batch.at_unix_ms,
            window_ms: batch.window_ms,
            scoring: batch.scoring,
            verdicts: batch.verdicts.iter().map(VerdictJson::from).collect(),
            intervals: batch.intervals.clone(),
        }
    }
}

impl RowJson {
    /// Converts back to the batch.
    ///
    /// # Errors
    /// If this version does not know the reason of a verdict, because the node is newer.
    pub fn row(&self) -> Result<LedgerRow, PageError> {
        let verdict = |page: &VerdictJson| {
            page.verdict().map_err(|source| PageError {
                index: self.index,
                reason: page.reason.clone(),
                source,
            })
        };
        let batch = LedgerBatch {
            rules: self.rules,
            term: self.term,
            window: self.window,
            at_unix_ms: self.at_unix_ms,
            window_ms: self.window_ms,
            scoring: self.scoring,
            verdicts: self
                .verdicts
                .iter()
                .map(verdict)
                .collect::<Result<_, _>>()?,
            intervals: self.intervals.clone(),
        };
        Ok(LedgerRow {
            index: self.index,
            chain: self.chain,
            batch: Arc::new(batch),
        })
    }
}

impl From<&MemberStanding> for StandingJson {
    fn from(standing: &MemberStanding) -> Self {
        Self {
            fast: standing.score.fast(),
            slow: standing.score.slow(),
            last_verdict: VerdictJson::from(&standing.last_verdict),
            term: standing.term,
            window: standing.window,
        }
    }
}

impl From<&Verdict> for VerdictJson {
    fn from(verdict: &Verdict) -> Self {
        let reason =
            serde_json::to_value(&verdict.reason).expect("names and numbers always encode");
        let details = match reason {
            Value::Object(mut fields) => fields.remove(verdict.reason.name()),
            _ => None,
        };
        Self {
            member: verdict.member,
            kind: verdict.kind().name().to_owned(),
            points: verdict.points,
            reason: verdict.reason.name().to_owned(),
            details: details.unwrap_or(Value::Null),
        }
    }
}

impl VerdictJson {
    /// Converts back to the verdict.
    ///
    /// # Errors
    /// If this version does not know its reason.
    pub fn verdict(&self) -> Result<Verdict, serde_json::Error> {
        let reason = if self.details.is_null() {
            Value::String(self.reason.clone())
        } else {
            Value::from_iter([(self.reason.clone(), self.details.clone())])
        };
        let reason: Reason = serde_json::from_value(reason)?;
        Ok(Verdict {
            member: self.member,
            points: self.points,
            reason,
        })
    }
}

#[cfg(test)]
mod tests {
    use raftery_behaviour::{Events, Percentiles, Report};

    use super::*;

    /// Returns all reasons. The `match` fails to compile when a new one is missing.
    fn reasons() -> Vec<Reason> {
        let all = vec![
            Reason::AcknowledgedInTime { acknowledged: 10 },
            Reason::Led,
            Reason::HeartbeatsMissed {
                missed: 1,
                acknowledged: 9,
            },
            Reason::Unreachable {
                last_heard_ms: None,
            },
            Reason::Unreachable {
                last_heard_ms: Some(u64::MAX),
            },
            Reason::NotMeasured,
            Reason::SlowDisk {
                sync_micros: 9,
                median_micros: 1,
            },
            Reason::SlowAcknowledgements {
                append_micros: 9,
                median_micros: 1,
            },
            Reason::SlowLinks {
                slow: 1,
                links: 2,
                fast_micros: 3,
            },
            Reason::FarBehind {
                lag_ms: 5,
                limit_ms: 4,
            },
            Reason::CaughtUp,
            Reason::TookOver,
            Reason::Campaigned { times: 1 },
            Reason::Restarted { times: 1 },
            Reason::SnapshotNeeded { times: 1 },
            Reason::Repaired { times: 1 },
            Reason::DiskFull { times: 1 },
            Reason::JudgedByFollowers {
                windows: 3,
                slow: 2,
                term: 1,
            },
            Reason::ValuesRepaired { values: 1 },
            Reason::PlannedStop { absent_ms: 900 },
            Reason::PlannedRestart,
            Reason::CrashLoop {
                restarts: 3,
                within_ms: 9,
            },
            Reason::PacketLoss { lossy: 2, links: 2 },
            Reason::CpuStarved {
                delay_micros: 9,
                median_micros: 1,
            },
            Reason::Paused { paused_ms: 700 },
            Reason::DiskStalled { stalled_ms: 500 },
            Reason::CertificateRefused {
                last_heard_ms: None,
            },
            Reason::PeerPortBlocked,
            Reason::LinkDown { peer: MemberId(2) },
            Reason::LinkLossy { peer: MemberId(2) },
            Reason::WrongClock { offset_ms: -9 },
        ];
        for reason in &all {
            match reason {
                Reason::AcknowledgedInTime { .. }
                | Reason::Led
                | Reason::HeartbeatsMissed { .. }
                | Reason::Unreachable { .. }
                | Reason::NotMeasured
                | Reason::SlowDisk { .. }
                | Reason::SlowAcknowledgements { .. }
                | Reason::SlowLinks { .. }
                | Reason::FarBehind { .. }
                | Reason::CaughtUp
                | Reason::TookOver
                | Reason::Campaigned { .. }
                | Reason::Restarted { .. }
                | Reason::SnapshotNeeded { .. }
                | Reason::Repaired { .. }
                | Reason::DiskFull { .. }
                | Reason::JudgedByFollowers { .. }
                | Reason::ValuesRepaired { .. }
                | Reason::PlannedStop { .. }
                | Reason::PlannedRestart
                | Reason::CrashLoop { .. }
                | Reason::PacketLoss { .. }
                | Reason::CpuStarved { .. }
                | Reason::Paused { .. }
                | Reason::DiskStalled { .. }
                | Reason::CertificateRefused { .. }
                | Reason::PeerPortBlocked
                | Reason::LinkDown { .. }
                | Reason::LinkLossy { .. }
                | Reason::WrongClock { .. } => {}
            }
        }
        all
    }

    fn row() -> LedgerRow {
        let times = Percentiles {
            p50_micros: 1,
            p95_micros: 2,
            max_micros: u64::MAX,
        };
        let report = Report {
            syncs: Some(times),
            ..Report::default()
        };
        let events = Events {
            restarts: 1,
            ..Events::default()
        };
        let verdict = |reason| Verdict {
            member: MemberId(u64::MAX),
            points: -7,
            reason,
        };
        let batch = LedgerBatch {
            rules: Rules::HIGHEST,
            term: u64::MAX,
            window: Window(7),
            at_unix_ms: 1,
            window_ms: 1_000,
            scoring: Some(Scoring::default()),
            verdicts: reasons().into_iter().map(verdict).collect(),
            intervals: vec![
                Observation::of_leader(MemberId(0xab), events, report),
                Observation {
                    last_heard_ms: Some(3),
                    round_trips: Some(times),
                    ..Observation::blank(MemberId(1))
                },
            ],
        };
        LedgerRow {
            index: 9,
            chain: ChainHash::default().after(9, &batch),
            batch: Arc::new(batch),
        }
    }

    #[test]
    fn a_batch_survives_json_with_the_same_hash() {
        let row = row();
        let json = serde_json::to_string(&RowJson::from(&row)).unwrap();
        let read: RowJson = serde_json::from_str(&json).unwrap();
        let read = read.row().unwrap();
        assert_eq!(read, row);
        assert_eq!(
            ChainHash::default().after(read.index, &read.batch),
            row.chain
        );
    }

    #[test]
    fn a_verdict_is_readable_in_json() {
        let json = serde_json::to_value(RowJson::from(&row())).unwrap();
        assert_eq!(
            json["verdicts"][6],
            serde_json::json!({
                "member": "ffffffffffffffff", "kind": "penalty", "points": -7, "reason": "slow_disk",
                "details": { "sync_micros": 9, "median_micros": 1 },
            })
        );
        assert_eq!(json["verdicts"][1]["details"], Value::Null);
        assert_eq!(json["chain"].as_str().unwrap().len(), 64);
    }

    #[test]
    fn an_unknown_reason_of_a_newer_node_is_an_error() {
        let mut page = RowJson::from(&row());
        page.verdicts[0].reason = "too_loud".to_owned();
        let error = page.row().unwrap_err().to_string();
        assert!(
            error.contains("too_loud") && error.contains("index 9"),
            "{error}"
        );
    }
}

//! The log entry that the leader proposes for each window, and the hash chain over all of them.

use std::sync::Arc;

use raftery_behaviour::{Observation, Rules, Scoring, Verdict, Window};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::{Digest, Sha256};

/// What the leader measured and decided in one window. Encoded with postcard in the Raft log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerBatch {
    /// Version of the rules that turn the verdicts into scores.
    pub rules: Rules,
    /// The term of the leader that proposed the batch.
    pub term: u64,
    /// Number of the window within the term.
    pub window: Window,
    /// The leader's wall clock at the end of the window, in milliseconds since 1970. No score
    /// depends on it.
    pub at_unix_ms: u64,
    /// Length of the window, in milliseconds.
    pub window_ms: u64,
    /// The scoring settings from this batch on; `None` if they did not change. The first batch of
    /// each term always contains them.
    pub scoring: Option<Scoring>,
    /// Rewards and penalties of all members including the leader, in the order of `intervals`. A
    /// verdict on the previous leader comes last.
    pub verdicts: Vec<Verdict>,
    /// The measurements, one element for each member.
    pub intervals: Vec<Observation>,
}

impl LedgerBatch {
    /// Encodes the batch as it is stored in the Raft log.
    pub(crate) fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("numbers and lists always encode")
    }
}

/// A SHA-256 hash over a batch and all batches before it. Two members with the same hash at the
/// same index have the same history up to there. Printed as 64 hexadecimal digits, also in JSON.
#[derive(Clone, Copy, PartialEq, Eq, Default, derive_more::Display, derive_more::Debug)]
#[debug("{self}")]
#[display("{}", hex::encode(_0))]
pub struct ChainHash([u8; 32]);

impl ChainHash {
    /// Returns the hash that includes one more batch: SHA-256 over this hash, the batch's Raft
    /// index (little-endian) and the batch as it is encoded in the Raft log.
    #[must_use]
    pub fn after(self, index: u64, batch: &LedgerBatch) -> Self {
        self.after_encoded(index, &batch.encode())
    }

    /// Like [`ChainHash::after`], for a batch that is already encoded.
    pub(crate) fn after_encoded(self, index: u64, batch: &[u8]) -> Self {
        let hash = Sha256::new()
            .chain_update(self.0)
            .chain_update(index.to_le_bytes())
            .chain_update(batch)
            .finalize();
        Self(hash.into())
    }
}

impl Serialize for ChainHash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for ChainHash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return <[u8; 32]>::deserialize(deserializer).map(Self);
        }
        let mut hash = [0; 32];
        let digits = String::deserialize(deserializer)?;
        hex::decode_to_slice(&digits, &mut hash).map_err(de::Error::custom)?;
        Ok(Self(hash))
    }
}

/// A batch with its Raft index and hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerRow {
    /// The Raft index of the entry that carried the batch.
    pub index: u64,
    /// The hash over this batch and all before it. It proves that neither this batch was changed
    /// nor one between it and the previous row removed.
    pub chain: ChainHash,
    /// The batch. Shared, so that cloning a row is cheap.
    pub batch: Arc<LedgerBatch>,
}

#[cfg(test)]
mod tests {
    use raftery_behaviour::{MemberId, Percentiles, Reason, Report};

    use super::*;

    #[test]
    fn a_batch_of_five_busy_members_is_smaller_than_a_kibibyte() {
        let times = Some(Percentiles {
            p50_micros: 30_000,
            p95_micros: 900_000,
            max_micros: 3_000_000,
        });
        let member = |number: u64| MemberId(u64::MAX - number);
        let interval = |number| Observation {
            heartbeats_sent: 34,
            heartbeats_acknowledged: 34,
            round_trips: times,
            round_trip_min_micros: Some(30_000),
            appends: times,
            lag_ms: 2_000,
            lag_entries: 100_000,
            last_heard_ms: Some(30),
            report: Some(Report {
                syncs: times,
                oldest_write_micros: 900_000,
                lateness: times,
                commits: times,
                heartbeat_interval_ms: 100,
                election_timeout_ms: 1_000,
                ..Report::default()
            }),
            ..Observation::blank(member(number))
        };
        let verdict = |number| Verdict {
            member: member(number),
            points: -8,
            reason: Reason::SlowDisk {
                sync_micros: 900_000,
                median_micros: 9_000,
            },
        };
        let batch = LedgerBatch {
            rules: Rules::HIGHEST,
            term: 100_000,
            window: Window(1_000_000),
            at_unix_ms: 1_800_000_000_000,
            window_ms: 1_000,
            scoring: None,
            verdicts: (0..5).map(verdict).collect(),
            intervals: (0..5).map(interval).collect(),
        };
        let bytes = postcard::to_vec(&batch).unwrap().len();
        assert!(bytes <= 1_024, "{bytes} bytes");
    }
}

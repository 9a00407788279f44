//! No lease expires before its time to live has passed since a client asked for the last renewal. A renewal counts if
//! it is in the log, or if its client was told that it has succeeded. This is checked by the simulator's time, while
//! the clocks of members drift and stand still.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_raft::{Instant, LogId};

use super::{Invariant, Observation};
use crate::clients::{Operation, WriteId};
use crate::model::Model;

/// Clocks may run apart by one hundredth.
const DRIFT_FRACTION: u32 = 100;
/// The lease clock counts whole milliseconds, and a client's request takes time to arrive.
const PRECISION: Duration = Duration::from_millis(3);

#[derive(Debug)]
pub(super) struct NoEarlyExpiry {
    model: Model,
    last: LogId,
    /// When clients asked for their writes.
    asked: BTreeMap<WriteId, Instant>,
    /// The time to live of each lease, and when its last renewal was asked for.
    renewed: BTreeMap<i64, (Duration, Instant)>,
    /// When each expired lease has expired.
    expired: BTreeMap<i64, Instant>,
}

impl Default for NoEarlyExpiry {
    fn default() -> Self {
        Self {
            model: Model::new(),
            last: LogId::default(),
            asked: BTreeMap::new(),
            renewed: BTreeMap::new(),
            expired: BTreeMap::new(),
        }
    }
}

impl Invariant for NoEarlyExpiry {
    fn name(&self) -> &'static str {
        "no lease expires early"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::WriteAsked { write } => {
                self.asked.insert(write.id, write.asked_at);
            }
            Observation::RenewalPromised { lease, asked_at } => {
                self.prolong(*lease, *asked_at);
                self.check(*lease)?;
            }
            Observation::Applied { entries, at, .. } => {
                for entry in *entries {
                    if entry.id <= self.last {
                        continue;
                    }
                    self.last = entry.id;
                    self.model.apply(entry);
                    self.record_renewal(entry.id);
                    for lease in self.model.expired() {
                        self.expired.insert(*lease, *at);
                        self.check(*lease)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl NoEarlyExpiry {
    /// Remembers when the client asked for the renewal in this entry.
    fn record_renewal(&mut self, id: LogId) {
        let Some((write, true)) = self.model.effect(id.index) else {
            return;
        };
        let Some(asked) = self.asked.get(&write.id).copied() else {
            return;
        };
        match write.operation {
            Operation::Grant { ttl_s } => {
                let ttl = Duration::from_secs(ttl_s);
                self.renewed.insert(write.id.lease(), (ttl, asked));
            }
            Operation::Renew(lease) => self.prolong(lease, asked),
            _ => {}
        }
    }

    fn prolong(&mut self, lease: i64, asked: Instant) {
        if let Some((_, renewed)) = self.renewed.get_mut(&lease) {
            *renewed = asked.max(*renewed);
        }
    }

    fn check(&self, lease: i64) -> Result<(), String> {
        let Some(expired) = self.expired.get(&lease) else {
            return Ok(());
        };
        let (ttl, renewed) = self.renewed[&lease];
        if expired.since(renewed) + ttl / DRIFT_FRACTION + PRECISION < ttl {
            return Err(format!(
                "lease {lease} has expired at {expired:?}, but was renewed at {renewed:?}"
            ));
        }
        Ok(())
    }
}

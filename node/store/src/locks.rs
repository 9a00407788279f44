//! Finds locks and elections. etcd's clients and services claim one with the key `NAME/LEASE`, which has that lease.
//! The claim that was created first wins.

use std::collections::HashMap;

use raftery_fs::Fs;

use crate::key::Key;
use crate::key_range::KeyRange;
use crate::store::Store;

/// A scan ends early after so many keys with leases. Kubernetes may have millions of events with leases.
const VISITS_MAX: usize = 1_000_000;
/// It also ends early when the names of the locks take so much memory.
const NAME_BYTES_MAX: usize = 4 << 20;
const CONTEST_OVERHEAD_BYTES: usize = 100;
/// A contest lists so many of its waiting claims.
const WAITERS_MAX: usize = 10;

/// A claim to a lock, or a candidacy in an election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The revision at which it was made.
    pub create_revision: i64,
    /// The lease of its key.
    pub lease: i64,
    key: Key,
}

/// A lock or an election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contest {
    /// The oldest claim.
    pub holder: Claim,
    /// The number of the other claims.
    pub waiting: u64,
    /// The oldest of these, in the order in which they will hold the lock.
    pub waiters: Vec<Claim>,
}

/// Visits the keys that have leases in several steps, so that writes can proceed between them.
#[derive(Debug)]
pub struct LockScan {
    ranges: Vec<KeyRange>,
    next_lease: i64,
    visits: usize,
    name_bytes: usize,
    contests: HashMap<Vec<u8>, Contest>,
}

impl Claim {
    /// Returns its key.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.key
    }
}

impl LockScan {
    /// Only the claims within `ranges` count.
    #[must_use]
    pub fn new(ranges: Vec<KeyRange>) -> Self {
        Self {
            ranges,
            next_lease: i64::MIN,
            visits: 0,
            name_bytes: 0,
            contests: HashMap::new(),
        }
    }

    /// Visits about `visits_max` keys. At the end, returns the contests and whether all keys were visited. Those with
    /// the most waiting claims come first.
    pub fn step<F: Fs>(
        &mut self,
        store: &Store<F>,
        visits_max: usize,
    ) -> Option<(Vec<Contest>, bool)> {
        let pause_at = self.visits + visits_max;
        for (&lease, keys) in store.index.leases.starting_at(self.next_lease) {
            if self.visits >= pause_at {
                self.next_lease = lease;
                return None;
            }
            self.visits += 1;
            let sign = if lease < 0 { "-" } else { "" };
            let suffix = format!("/{sign}{:x}", lease.unsigned_abs());
            for key in keys {
                self.visits += 1;
                if self.visits > VISITS_MAX || self.name_bytes > NAME_BYTES_MAX {
                    return Some((self.take_sorted(), false));
                }
                if let Some(name) = key.strip_suffix(suffix.as_bytes())
                    && self.ranges.iter().any(|range| range.contains(key))
                    && let Some(history) = store.index.history(key)
                {
                    let claim = Claim {
                        create_revision: history.newest_attributes().create_revision,
                        lease,
                        key: key.clone(),
                    };
                    self.add(name, claim);
                }
            }
        }
        Some((self.take_sorted(), true))
    }

    fn add(&mut self, name: &[u8], mut claim: Claim) {
        let Some(contest) = self.contests.get_mut(name) else {
            self.name_bytes += name.len() + CONTEST_OVERHEAD_BYTES;
            let contest = Contest {
                holder: claim,
                waiting: 0,
                waiters: Vec::new(),
            };
            self.contests.insert(name.to_vec(), contest);
            return;
        };
        contest.waiting += 1;
        if claim.create_revision < contest.holder.create_revision {
            std::mem::swap(&mut contest.holder, &mut claim);
        }
        let waiters = &mut contest.waiters;
        if waiters.len() < WAITERS_MAX {
            self.name_bytes += size_of::<Claim>();
        }
        let place = waiters.partition_point(|it| it.create_revision < claim.create_revision);
        waiters.insert(place, claim);
        waiters.truncate(WAITERS_MAX);
    }

    fn take_sorted(&mut self) -> Vec<Contest> {
        let mut contests = Vec::from_iter(std::mem::take(&mut self.contests).into_values());
        contests
            .sort_unstable_by(|a, b| (b.waiting, a.holder.key()).cmp(&(a.waiting, b.holder.key())));
        contests
    }
}

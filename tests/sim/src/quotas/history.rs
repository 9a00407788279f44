//! The committed log, with a scan of all keys after each entry. The properties derive from these scans.

use std::collections::BTreeMap;

use bytes::Bytes;
use raftery_fs::MemFs;
use raftery_raft::{Entry, LogId, LogIndex, Payload, Term};
use raftery_state::command::{self, Command, NO_CLIENT, Outcome};
use raftery_state::{ApplyOptions, QuotaRule, QuotaRules, State};
use raftery_store::{KeyRange, LiveCount, RangeOp, WriteOp};

use crate::disk::open_state;

/// The violated property, and a description of the violation.
pub(super) type Broken = (&'static str, String);

/// The size of each key, or its growth.
#[derive(Clone, Debug, Default)]
pub(super) struct Sizes(BTreeMap<Bytes, LiveCount>);

/// A member's knowledge when it judged a write.
#[derive(Clone, Debug)]
pub(super) struct Judged {
    /// The member, and the number of its crashes.
    pub(super) process: (u64, u64),
    pub(super) applied: usize,
    /// The rules that it had counted completely.
    pub(super) rules: Vec<QuotaRule>,
    pub(super) growth: Sizes,
    /// This differs if the branches of a transaction write different sizes to one key.
    pub(super) least_growth: Sizes,
}

pub(super) struct Moment {
    pub(super) entry: Entry,
    pub(super) keys: Sizes,
    pub(super) rules: QuotaRules,
    judged: Option<Judged>,
}

pub(super) struct History {
    /// This state applies each entry at once, and never crashes.
    pub(super) leader: State<MemFs>,
    /// By log index.
    pub(super) moments: Vec<Moment>,
}

impl History {
    pub(super) fn new() -> Self {
        let start = Moment {
            entry: Entry {
                id: LogId::default(),
                payload: Payload::Blank,
            },
            keys: Sizes::default(),
            rules: QuotaRules::default(),
            judged: None,
        };
        Self {
            leader: open_state(&MemFs::new(0), 0).expect("the disk is sound"),
            moments: vec![start],
        }
    }

    pub(super) fn key_count(&self) -> u64 {
        self.leader.store.live_keys()
    }

    pub(super) fn commit(&mut self, command: &Command, judged: Option<Judged>) -> Outcome {
        let (term, index) = (Term(1), LogIndex(self.moments.len() as u64));
        let data = command::encode(NO_CLIENT, command).expect("commands always encode");
        let entry = Entry {
            id: LogId { term, index },
            payload: Payload::Data(data),
        };
        let outcome = apply(&mut self.leader, &entry);
        let all = RangeOp::new(KeyRange::From("/".into()));
        let pairs = self
            .leader
            .store
            .range(&all)
            .expect("the disk is sound")
            .kvs;
        let sizes = pairs
            .iter()
            .map(|kv| (kv.key.clone(), size(&kv.key, &kv.value)));
        self.moments.push(Moment {
            entry,
            keys: Sizes(sizes.collect()),
            rules: self.leader.cluster.quota_rules.clone(),
            judged,
        });
        outcome
    }

    /// Checks that the last write exceeds a limit only by growth that its member could not know: that of other members'
    /// writes in flight, and of puts whose keys have shrunk since they were judged. Returns true if it exceeds one.
    pub(super) fn check_overshoot(&self) -> Result<bool, Broken> {
        let Some(Moment {
            keys,
            judged: Some(write),
            ..
        }) = self.moments.last()
        else {
            return Ok(false);
        };
        let mut has_overshot = false;
        for rule in &write.rules {
            for (prefix, mut added) in write.growth.by_prefix(rule) {
                // The sum covers both branches, so only the growth of one key proves that a write was large.
                let keys_below = write.growth.0.iter().filter(|it| it.0.starts_with(&prefix));
                added.bytes = keys_below.map(|it| it.1.bytes).max().unwrap_or(0);
                let mut unknown = LiveCount::default();
                for pair in self.moments[write.applied..].windows(2) {
                    let mut grown = pair[1].keys.beyond(&pair[0].keys);
                    if let Some(own) = &pair[1].judged
                        && own.process == write.process
                        && own.rules.contains(rule)
                    {
                        grown = grown.beyond(&own.least_growth);
                    }
                    unknown += grown.below(&prefix);
                }
                let used = keys.below(&prefix);
                if exceeds(rule, beyond(used, unknown), added) {
                    let what =
                        format!("{prefix:?} has {used:?} with {unknown:?} in flight: {rule:?}");
                    return Err(("overshoot is bounded", what));
                }
                has_overshot |= exceeds(rule, used, added);
            }
        }
        Ok(has_overshot)
    }
}

impl Sizes {
    /// Returns the growth of each key if all branches of a write were executed, and none of its deletes. `choose` picks
    /// one of two sizes for the same key.
    pub(super) fn growth_by(&self, op: &WriteOp, choose: fn(u64, u64) -> u64) -> Self {
        let mut written = Self::default();
        op.for_each_put(|put| {
            if !put.ignore_value {
                let new = size(&put.key, &put.value);
                let chosen = written.0.entry(put.key.clone()).or_insert(new);
                chosen.bytes = choose(chosen.bytes, new.bytes);
            }
        });
        written.beyond(self)
    }

    /// Returns the sum for each prefix of a rule that has keys.
    pub(super) fn by_prefix(&self, rule: &QuotaRule) -> BTreeMap<Bytes, LiveCount> {
        let mut sums = BTreeMap::<_, LiveCount>::new();
        for (key, count) in self.0.iter().filter(|it| it.0.starts_with(&rule.prefix)) {
            let is_end = |end: &usize| !rule.each || key[rule.prefix.len()..*end].ends_with(b"/");
            if let Some(end) = (rule.prefix.len()..=key.len()).find(is_end) {
                *sums.entry(key.slice(..end)).or_default() += *count;
            }
        }
        sums
    }

    pub(super) fn below(&self, prefix: &[u8]) -> LiveCount {
        let mut sum = LiveCount::default();
        for (_, count) in self.0.iter().filter(|it| it.0.starts_with(prefix)) {
            sum += *count;
        }
        sum
    }

    fn beyond(&self, other: &Self) -> Self {
        let all = self.0.iter();
        let all = all.map(|(key, count)| (key.clone(), beyond(*count, other.get(key))));
        Self(all.filter(|it| it.1 != LiveCount::default()).collect())
    }

    fn get(&self, key: &[u8]) -> LiveCount {
        self.0.get(key).copied().unwrap_or_default()
    }
}

/// Returns true if a write that has `added` so much may not lead to `total`. The values of these runs are too small
/// to use up the room for updates of at most 1 KiB.
pub(super) fn exceeds(rule: &QuotaRule, total: LiveCount, added: LiveCount) -> bool {
    let percent = if added.keys > 0 { 100 } else { 110 };
    (added.keys > 0 && rule.keys_max.is_some_and(|max| total.keys > max))
        || ((added.keys > 0 || added.bytes > 1 << 10)
            && rule
                .bytes_max
                .is_some_and(|max| total.bytes * 100 > max * percent))
}

pub(super) fn apply(state: &mut State<MemFs>, entry: &Entry) -> Outcome {
    let options = ApplyOptions {
        is_awaited: false,
        may_take_long: true,
    };
    let outcome = state.apply(entry, options).expect("the disk is sound");
    state.store.flush().expect("the disk is sound");
    outcome.expect("the entry may take long")
}

fn size(key: &[u8], value: &[u8]) -> LiveCount {
    LiveCount {
        bytes: (key.len() + value.len() + 64) as u64,
        keys: 1,
    }
}

fn beyond(count: LiveCount, other: LiveCount) -> LiveCount {
    LiveCount {
        bytes: count.bytes.saturating_sub(other.bytes),
        keys: count.keys.saturating_sub(other.keys),
    }
}

//! Finds the fullest prefixes of each quota.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use bytes::Bytes;
use raftery_fs::Fs;
use raftery_store::{LiveCount, PrefixCounter};

use crate::prefix_rules::{QuotaRule, QuotaRules};
use crate::state::State;

/// The name of a child can be as long as a key.
const REPORTED_BYTES_MAX: usize = 2_048;

/// The use of one rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaUsage {
    /// The rule.
    pub rule: QuotaRule,
    /// Whether the figures may be too low, because the existing keys are still being counted.
    pub is_counting: bool,
    /// The fullest selected prefixes, fullest first. A rule without `each` has its prefix even if that is empty.
    /// Prefixes are cut after 2,048 bytes.
    pub prefixes: Vec<(Bytes, LiveCount)>,
    /// The number of all selected prefixes.
    pub prefix_count: u64,
}

/// Visits the counters in several steps, since a rule may have millions of children. Rules that are deleted meanwhile
/// are left out.
#[derive(Debug)]
pub struct QuotaScan {
    waiting: VecDeque<QuotaRule>,
    prefixes_max: usize,
    current: RuleScan,
    done: Vec<QuotaUsage>,
}

#[derive(Debug, Default)]
struct RuleScan {
    next_prefix: Vec<u8>,
    is_counting: bool,
    count: u64,
    fullest: BinaryHeap<(Reverse<Fill>, Bytes)>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Fill {
    /// The bits of positive numbers have the order of their values.
    ratio_bits: u64,
    bytes: u64,
    keys: u64,
}

impl QuotaScan {
    /// Prepares a scan that returns at most `prefixes_max` prefixes for each rule.
    #[must_use]
    pub fn new(rules: &QuotaRules, prefixes_max: usize) -> Self {
        Self {
            waiting: rules.to_vec().into(),
            prefixes_max,
            current: RuleScan::default(),
            done: Vec::new(),
        }
    }

    /// Visits at most `visits_max` prefixes. Returns the result, in the order of the rules, once all are visited.
    pub fn step<F: Fs>(
        &mut self,
        state: &State<F>,
        visits_max: usize,
        is_selected: impl Fn(&[u8]) -> bool,
    ) -> Option<Vec<QuotaUsage>> {
        let mut visits = 0;
        while let Some(rule) = self.waiting.front() {
            let mut scan = std::mem::take(&mut self.current);
            if let Some(counter) = counter_of(state, rule) {
                scan.is_counting |= counter.is_counting();
                for (prefix, used) in counter.starting_at(&scan.next_prefix) {
                    if visits == visits_max {
                        scan.next_prefix = prefix.to_vec();
                        self.current = scan;
                        return None;
                    }
                    visits += 1;
                    if is_selected(prefix) {
                        scan.add(prefix, Fill::of(rule, used), self.prefixes_max);
                    }
                }
                self.done.push(scan.finish(rule));
            }
            self.waiting.pop_front();
        }
        Some(std::mem::take(&mut self.done))
    }
}

impl RuleScan {
    fn add(&mut self, prefix: &[u8], fill: Fill, prefixes_max: usize) {
        self.count += 1;
        let fill = Reverse(fill);
        let prefix = &prefix[..prefix.len().min(REPORTED_BYTES_MAX)];
        if self.fullest.len() < prefixes_max {
            self.fullest.push((fill, Bytes::copy_from_slice(prefix)));
        } else if let Some(mut emptiest) = self.fullest.peek_mut()
            && fill < emptiest.0
        {
            *emptiest = (fill, Bytes::copy_from_slice(prefix));
        }
    }

    fn finish(self, rule: &QuotaRule) -> QuotaUsage {
        let fullest = self.fullest.into_sorted_vec().into_iter();
        let counted =
            |(Reverse(Fill { bytes, keys, .. }), prefix)| (prefix, LiveCount { bytes, keys });
        QuotaUsage {
            rule: rule.clone(),
            is_counting: self.is_counting,
            prefixes: fullest.map(counted).collect(),
            prefix_count: self.count,
        }
    }
}

impl Fill {
    fn of(rule: &QuotaRule, used: LiveCount) -> Self {
        Self {
            ratio_bits: rule.fill_ratio(used).to_bits(),
            bytes: used.bytes,
            keys: used.keys,
        }
    }
}

fn counter_of<'a, F: Fs>(state: &'a State<F>, rule: &QuotaRule) -> Option<&'a PrefixCounter> {
    let mut rules = state.cluster.quota_rules.iter();
    let at = rules.position(|it| it.counts_same_keys(rule))?;
    state.store.prefix_counters().get(at)
}

//! Converts the quotas that a node reports, and notices refused writes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raftery_plan::quotas::{Report, Rule, Usage};
use raftery_proto::quotas as wire;

/// The same period as in the alert `RafteryPrefixQuotaFull`.
const REFUSAL_REMEMBERED: Duration = Duration::from_mins(5);

/// Follows the members' counters of refused writes.
#[derive(Default)]
pub(crate) struct QuotaRefusals {
    /// By ordinal and rule.
    counts: BTreeMap<(u32, String), u64>,
    last_rise: BTreeMap<String, Instant>,
}

impl QuotaRefusals {
    /// Sets `is_refusing` in all reports for the rules whose counter has risen recently on any member.
    pub(crate) fn mark(&mut self, reports: &mut BTreeMap<u32, Report>) {
        let known = std::mem::take(&mut self.counts);
        self.last_rise
            .retain(|_, at| at.elapsed() < REFUSAL_REMEMBERED);
        for (ordinal, report) in &*reports {
            for usage in &report.rules {
                let key = (*ordinal, usage.rule.name.clone());
                if known.get(&key).is_some_and(|count| usage.refusals > *count) {
                    self.last_rise.insert(key.1.clone(), Instant::now());
                }
                self.counts.insert(key, usage.refusals);
            }
        }
        for usage in reports.values_mut().flat_map(|it| &mut it.rules) {
            usage.is_refusing = self.last_rise.contains_key(&usage.rule.name);
        }
    }
}

pub(super) fn from_wire(report: wire::Report) -> Report {
    Report {
        is_enabled: report.is_enabled,
        rules: report.rules.into_iter().map(usage).collect(),
    }
}

fn usage(usage: wire::RuleUsage) -> Usage {
    let rule = usage.rule.unwrap_or_default();
    Usage {
        rule: Rule {
            name: rule.name,
            prefix: rule.prefix.into(),
            each: rule.each,
            bytes_max: rule.bytes_max,
            keys_max: rule.keys_max,
        },
        bytes: usage.prefixes.iter().map(|it| it.bytes).max().unwrap_or(0),
        keys: usage.prefixes.iter().map(|it| it.keys).max().unwrap_or(0),
        prefix_count: usage.prefix_count,
        is_counting: usage.is_counting,
        refusals: usage.refusals,
        is_refusing: false,
    }
}

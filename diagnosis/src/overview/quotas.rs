//! Shows how full the quotas by prefix are. A full prefix concerns only its own writers, so it changes neither the
//! state of a member nor that of the cluster.

use raftery_proto::quotas::{PrefixUsage, RuleUsage};
use serde::Serialize;

use super::Sightings;
use super::vitals::size;
use crate::advice::Step;
use crate::finding::{Finding, Level};
use crate::text::{format_table, printable, short_key};

/// The limit of the alert RafteryPrefixQuotaNearlyFull.
const WARNING_PERCENT: u64 = 80;

/// One rule, with the prefixes that the user may read.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Quota {
    /// The name of the rule.
    pub name: String,
    /// The limit on the current keys and values of each prefix.
    pub bytes_max: Option<u64>,
    /// The limit on the number of keys of each prefix.
    pub keys_max: Option<u64>,
    /// The member is still counting the existing keys, so the figures may be too low.
    pub is_counting: bool,
    /// The fullest prefixes, in that order.
    pub fullest: Vec<QuotaFill>,
    /// The number of all prefixes.
    pub count: u64,
    /// The rule makes the members compact at their quota, although they have a retention and nobody has chosen that.
    #[serde(skip)]
    pub overrides_retention: bool,
}

/// The part of its quota that one prefix uses.
#[derive(Clone, Debug, Serialize)]
pub struct QuotaFill {
    /// As text.
    pub prefix: String,
    /// The size of its current keys and values.
    pub bytes: u64,
    /// The number of its keys.
    pub keys: u64,
    /// The higher share of the two limits, rounded down. Any key fills a limit of 0.
    pub percent: u64,
}

impl From<RuleUsage> for Quota {
    fn from(usage: RuleUsage) -> Self {
        let rule = usage.rule.unwrap_or_default();
        let percent = |used: u64, max: Option<u64>| {
            max.map_or(0, |max| {
                used.saturating_mul(100)
                    .checked_div(max)
                    .unwrap_or(100 * used.min(1))
            })
        };
        let fill = |it: &PrefixUsage| QuotaFill {
            prefix: short_key(&it.prefix),
            bytes: it.bytes,
            keys: it.keys,
            percent: percent(it.bytes, rule.bytes_max).max(percent(it.keys, rule.keys_max)),
        };
        Self {
            name: printable(&rule.name),
            bytes_max: rule.bytes_max,
            keys_max: rule.keys_max,
            is_counting: usage.is_counting,
            fullest: usage.prefixes.iter().map(fill).collect(),
            count: usage.prefix_count,
            overrides_retention: false,
        }
    }
}

impl Quota {
    /// Formats the fill of a prefix as `4%`, or as `blocked` if a limit is 0.
    #[must_use]
    pub fn format_fill(&self, fill: &QuotaFill) -> String {
        match [self.bytes_max, self.keys_max].contains(&Some(0)) {
            true => "blocked".to_owned(),
            false => format!("{}%", fill.percent),
        }
    }

    /// Returns a table for a terminal, with at most `rows_max` prefixes of each rule.
    #[must_use]
    pub fn table(quotas: &[Self], rows_max: usize) -> String {
        let rows = quotas.iter().flat_map(|quota| quota.rows(rows_max));
        format_table(&["QUOTA", "PREFIX", "SIZE", "KEYS", "FILL"], rows)
    }

    fn rows(&self, rows_max: usize) -> Vec<Vec<String>> {
        let counting = if self.is_counting {
            " (still counting)"
        } else {
            ""
        };
        let mut rows = Vec::from_iter(self.fullest.iter().take(rows_max).map(|fill| {
            let [bytes, keys] = self.amounts(fill);
            let percent = self.format_fill(fill) + counting;
            vec![self.name.clone(), fill.prefix.clone(), bytes, keys, percent]
        }));
        let rest = match self.count.saturating_sub(rows.len() as u64) {
            0 if !rows.is_empty() => return rows,
            0 if self.is_counting => "(still counting)".to_owned(),
            0 => "(no keys)".to_owned(),
            omitted => format!("({omitted} more)"),
        };
        rows.push(vec![self.name.clone(), rest]);
        rows
    }

    /// Returns the size and the number of keys, each with its limit.
    fn amounts(&self, fill: &QuotaFill) -> [String; 2] {
        let of = |used, max, show: fn(u64) -> String| match max {
            Some(max) => format!("{} of {}", show(used), show(max)),
            None => show(used),
        };
        [
            of(fill.bytes, self.bytes_max, size),
            of(fill.keys, self.keys_max, |it| it.to_string()),
        ]
    }
}

impl Sightings {
    /// The findings name rules and no prefixes, because a report contains no keys.
    pub(super) fn prefix_quotas(&self, writes: &Finding) -> impl Iterator<Item = Finding> {
        // During an outage, other findings name the cause.
        let error = self
            .quotas_error
            .as_ref()
            .filter(|_| writes.level == Level::Good);
        let unknown = error.map(|error| {
            Finding::new(
                Level::Plain,
                "The quotas by prefix are unknown",
                format!("{error}."),
            )
        });
        let full = self.quotas.iter().filter_map(|it| self.prefix_quota(it));
        full.chain(unknown).chain(self.overridden_retention())
    }

    fn overridden_retention(&self) -> Option<Finding> {
        self.quotas.iter().find(|it| it.overrides_retention)?;
        let setting = match self.invocation.raft_cluster {
            Some(_) => "spec.options.autoCompactionAtQuota",
            None => "--auto-compaction-at-quota on all members",
        };
        let text = format!(
            "Because of the quotas by prefix, the members compact when the history nearly fills the cluster's quota. \
             Set {setting}: true keeps it that way, and false keeps the retention and rejects all writes instead."
        );
        let title = "The history can become shorter than the retention";
        Some(Finding::new(Level::Warning, title, text))
    }

    fn prefix_quota(&self, quota: &Quota) -> Option<Finding> {
        let fill = quota.fullest.first()?;
        if fill.percent < WARNING_PERCENT {
            return None;
        }
        // Members reject the key that would exceed the size, so a full prefix usually stays below 100 %.
        let with_next_key = fill.bytes + fill.bytes / fill.keys.max(1);
        let (effect, runbook) = match fill.percent {
            100.. => ("New keys are rejected there", "RafteryPrefixQuotaFull"),
            _ if quota.bytes_max.is_some_and(|max| with_next_key > max) => (
                "Another key of average size would be rejected there",
                "RafteryPrefixQuotaFull",
            ),
            _ => (
                "A new key that exceeds the limit is rejected",
                "RafteryPrefixQuotaNearlyFull",
            ),
        };
        let subject = if quota.count > 1 {
            "fullest prefix"
        } else {
            "prefix"
        };
        let [bytes, keys] = quota.amounts(fill);
        let text = format!(
            "Its {subject} holds {bytes} in {keys} keys. {effect}, but other prefixes are not affected. Raise the limit, \
             or delete keys, which helps without a compaction. {} shows the prefixes.{}",
            self.command(Step::ShowUsage),
            self.room_for_deletes(quota).unwrap_or_default()
        );
        let title = format!("The quota {} is {} % full", quota.name, fill.percent);
        Some(Finding::new(Level::Warning, title, text).with_runbook(runbook))
    }

    /// Kubernetes enlarges an object before it deletes it, which a prefix above its size may refuse.
    fn room_for_deletes(&self, quota: &Quota) -> Option<String> {
        let (bytes, bytes_max) = (
            quota.fullest.iter().map(|it| it.bytes).max()?,
            quota.bytes_max?,
        );
        let size = format!("{}Ki", bytes.div_ceil(1 << 10));
        let how = if self.invocation.raft_cluster.is_some() {
            format!("to {size} in spec.quotas")
        } else {
            let address = self.views().find_map(|it| self.address(it.id))?;
            let command = (self.invocation).resize_quota_command(&quota.name, &size, address);
            format!("with {command}")
        };
        (bytes > bytes_max).then(|| {
            format!(" If Kubernetes cannot delete objects there, first raise the size {how}.")
        })
    }
}

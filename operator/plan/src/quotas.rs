//! Decides when to send the rules of `spec.quotas` to the leader, and how full each rule is.
//!
//! This plan is separate from the plan for the membership, so that neither waits for the other. Only the opening of a
//! new cluster waits for its rules.

use std::time::Duration;

use crate::step::Step;
use crate::view::ClusterView;

/// A new cluster opens without its rules after this time, because an outage is worse than a missing quota.
const OPENING_DELAY_MAX: Duration = Duration::from_secs(30);
const NEARLY_FULL_PERCENT: u64 = 80;
/// A level ends this far below its threshold, so that writes around the threshold do not change the status.
const HYSTERESIS_PERCENT: u64 = 5;

/// A limit on the keys below a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    /// Unique among the rules of a cluster.
    pub name: String,
    /// Never empty.
    pub prefix: Vec<u8>,
    /// The limits apply to each child of the prefix, up to the next slash.
    pub each: bool,
    /// The limit on the current keys with their values.
    pub bytes_max: Option<u64>,
    /// The limit on the number of current keys.
    pub keys_max: Option<u64>,
}

impl Rule {
    /// Returns whether all keys that count for `inner` also count for this rule.
    fn contains(&self, inner: &Self) -> bool {
        let rest = inner.prefix.strip_prefix(&*self.prefix);
        rest.is_some_and(|rest| !self.each || inner.each || rest.contains(&b'/'))
    }
}

/// A rule that is in force.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    /// The rule as the member has applied it.
    pub rule: Rule,
    /// The most bytes among the fullest prefixes of the rule.
    pub bytes: u64,
    /// The most keys among them.
    pub keys: u64,
    /// The number of prefixes to which the limits apply.
    pub prefix_count: u64,
    /// The figures may be too low, as after a restart.
    pub is_counting: bool,
    /// The writes that the member has refused since its start.
    pub refusals: u64,
    /// Any member has refused a write recently. New keys stop a prefix just below its size, so this shows it is full.
    pub is_refusing: bool,
}

/// How close the fullest prefix of a rule is to a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Below 80 %.
    Fits,
    /// It has reached 80 %, and has not fallen below 75 % since.
    NearlyFull,
    /// It has reached 100 % or refuses writes above 80 %, and has not fallen below 95 % since.
    Full,
}

impl Usage {
    /// Returns the level that follows `previous`. An empty prefix that a limit of 0 blocks needs no attention.
    pub fn level(&self, previous: Level) -> Level {
        let limits = [
            (self.bytes, self.rule.bytes_max),
            (self.keys, self.rule.keys_max),
        ];
        let reaches = |percent| {
            limits.into_iter().any(|(used, max)| {
                used > 0
                    && max.is_some_and(|max| {
                        u128::from(used) * 100 >= u128::from(max) * u128::from(percent)
                    })
            })
        };
        if self.is_refusing && reaches(NEARLY_FULL_PERCENT) {
            return Level::Full;
        }
        let holds = |&(level, percent): &(Level, u64)| {
            reaches(percent)
                || (previous >= level
                    && (self.is_counting || reaches(percent - HYSTERESIS_PERCENT)))
        };
        let levels = [(Level::Full, 100), (Level::NearlyFull, NEARLY_FULL_PERCENT)];
        levels
            .into_iter()
            .find(holds)
            .map_or(Level::Fits, |(level, _)| level)
    }
}

/// The rules that a member has applied.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The cluster version has quotas.
    pub is_enabled: bool,
    /// In the order of their names.
    pub rules: Vec<Usage>,
}

impl Report {
    /// Returns whether the sizes add up to more than 80 % of the cluster's quota. A rule with `each` counts once for
    /// each present child, and a rule inside another rule with a size adds nothing.
    pub fn overcommits(&self, quota_bytes: u64) -> bool {
        let sized = || self.rules.iter().filter(|it| it.rule.bytes_max.is_some());
        let outermost = sized().filter(|it| {
            !sized().any(|outer| outer.rule.contains(&it.rule) && outer.rule != it.rule)
        });
        let sizes = outermost
            .filter_map(|it| Some(it.rule.bytes_max?.saturating_mul(it.prefix_count.max(1))));
        let sum = sizes.fold(0, u64::saturating_add);
        quota_bytes > 0
            && u128::from(sum) * 100 > u128::from(quota_bytes) * u128::from(NEARLY_FULL_PERCENT)
    }
}

/// The next action for the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plan {
    /// The spec has no rules, and none are known to be in force.
    Unused,
    /// The rules of the spec are invalid, so those in force stay.
    Invalid,
    /// No leader reports the rules.
    NoLeader,
    /// The cluster version is still too low for quotas.
    AwaitVersion,
    /// The first rules would shorten the retention of a member, and nobody has chosen that.
    AwaitChoice,
    /// The rules differ from the spec, but the cluster is paused or blocked.
    ReadOnly,
    /// Replace all rules with those of the spec.
    Configure,
    /// The rules match the spec.
    Applied,
}

/// Plans the next request. `wanted` is in the order of the names, or `None` if the rules are invalid. `report` is the
/// leader's, and `main` is the plan for the membership. `is_compaction_undecided` tells that a member has or will get a
/// retention without a choice about compaction at the quota.
pub fn plan(
    view: &ClusterView<'_>,
    main: &crate::plan::Plan,
    wanted: Option<&[Rule]>,
    report: Option<&Report>,
    is_compaction_undecided: bool,
) -> Plan {
    let Some(wanted) = wanted else {
        return Plan::Invalid;
    };
    match report {
        _ if wanted.is_empty() && report.is_none_or(|it| it.rules.is_empty()) => Plan::Unused,
        _ if !view.knows_members() => Plan::NoLeader,
        None
        | Some(Report {
            is_enabled: false, ..
        }) => Plan::AwaitVersion,
        Some(report) if report.rules.iter().map(|it| &it.rule).eq(wanted) => Plan::Applied,
        Some(report) if report.rules.is_empty() && is_compaction_undecided => Plan::AwaitChoice,
        Some(_) if main.workload.is_none() => Plan::ReadOnly,
        Some(_) => Plan::Configure,
    }
}

impl Plan {
    /// Removes the step that opens a new or restored cluster from `main` while its rules are about to be set.
    pub fn delay_opening(self, view: &ClusterView<'_>, main: &mut crate::plan::Plan) {
        if matches!(self, Self::AwaitVersion | Self::Configure)
            && matches!(main.step, Some(Step::Open | Step::AwaitImport))
            && view.time_without_progress() < OPENING_DELAY_MAX
        {
            main.step = None;
            main.summary =
                "waiting for the rules of spec.quotas before clients are accepted".to_owned();
        }
    }
}

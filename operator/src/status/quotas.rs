//! `status.quotas`, and the conditions `QuotasApplied` and `QuotasFit`. They name only rules: figures change with every
//! write, and not everybody who may read the status may know the keys.

use raftery_plan::quotas::{Level, Plan};
use raftery_status::names::reasons::{PREFIX_FULL, PREFIX_NEARLY_FULL};

use super::cluster_version::awaiting_version;
use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use crate::api::{COMPACTION_CHOICE, QuotasStatus};

/// Without a leader, the last levels stay.
pub(super) fn levels(
    inputs: &StatusInputs<'_>,
    previous: Option<&QuotasStatus>,
) -> Option<QuotasStatus> {
    if inputs.view.leader.is_none() {
        return previous.cloned();
    }
    let rules = &inputs.snapshot.leaders_quotas(inputs.view)?.rules;
    let mut status = QuotasStatus::default();
    for usage in rules {
        let name = &usage.rule.name;
        match usage.level(previous.map_or(Level::Fits, |it| it.level(name))) {
            Level::Fits => {}
            Level::NearlyFull => status.nearly_full.push(name.clone()),
            Level::Full => status.full.push(name.clone()),
        }
    }
    (!rules.is_empty()).then_some(status)
}

pub(super) fn applied(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    let desired = inputs.desired;
    let edit = desired.goal.edit_command();
    let plan = (inputs.snapshot).plan_quotas(desired, inputs.view, inputs.plan);
    let pending = |message: &str| ConditionValue::no("Pending", message);
    let is_undecided = desired.spec.options.is_compaction_undecided();
    let choice = format!("{COMPACTION_CHOICE}. Edit the spec with {edit}.");
    Some(match plan {
        Plan::Unused => return None,
        Plan::Invalid => {
            let why = desired.quotas.as_ref().err()?;
            let message =
                format!("{why}. The previous rules stay in force. Correct the spec with {edit}.");
            ConditionValue::no("InvalidSpec", message)
        }
        Plan::NoLeader => no_leader(),
        Plan::AwaitVersion => pending(&awaiting_version(inputs)),
        Plan::AwaitChoice if is_undecided => {
            ConditionValue::no("InvalidSpec", format!("no rule is in force yet: {choice}"))
        }
        Plan::AwaitChoice => pending("waiting until all members have restarted with spec.options"),
        Plan::ReadOnly => pending("the rules do not change while the cluster is paused or blocked"),
        Plan::Configure => pending("sending the rules to the leader"),
        Plan::Applied => {
            let mut value = ConditionValue::yes("Applied", "the rules of spec.quotas are in force");
            if is_undecided {
                value.warn(&format!("they can shorten the retention: {choice}"));
            }
            value
        }
    })
}

pub(super) fn fit(inputs: &StatusInputs<'_>, levels: &QuotasStatus) -> ConditionValue {
    let goal = &inputs.desired.goal;
    let list = goal.kubectl(&format!("raftery quota list --cluster {}", goal.name));
    let edit = goal.edit_command();
    let warning = |reason, threshold, rules: &[String]| {
        let message = format!(
            "a prefix has reached {threshold} in these rules: {}. Find it with {list}, \
             then delete keys or raise the limit in spec.quotas with {edit}.",
            rules.join(", ")
        );
        ConditionValue::no(reason, message)
    };
    if inputs.view.leader.is_none() {
        no_leader()
    } else if !levels.full.is_empty() {
        warning(PREFIX_FULL, "its quota", &levels.full)
    } else if !levels.nearly_full.is_empty() {
        warning(PREFIX_NEARLY_FULL, "80 % of its quota", &levels.nearly_full)
    } else if let Some(message) = inputs.snapshot.quotas_overcommitment(inputs.view) {
        ConditionValue::yes("Overcommitted", message)
    } else {
        ConditionValue::yes("Fits", "all prefixes are below 80 % of their quotas")
    }
}

fn no_leader() -> ConditionValue {
    ConditionValue::unknown("NoLeader", "no leader reports the quotas")
}

//! Reads the keys of a plan again after its last write.

use anyhow::Result;
use raftery_proto::mvccpb::KeyValue;

use super::plan::{Entry, Plan};
use crate::past::Past;
use crate::progress::Progress;

/// How a key compares with the goal of its plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Reached,
    Missing,
    /// The plan has not written it, and it has another value or should not exist.
    Different,
    /// Another client has written it after the plan did.
    Changed,
}

/// Returns the outcome of each entry, as of one revision. In a dry run, a pending write counts as made.
pub(super) async fn run(past: &Past, plan: &Plan, progress: &Progress) -> Result<Vec<Outcome>> {
    let if_absent = |entry: &Entry| match entry.exists_on(plan.goal) {
        true => Outcome::Missing,
        false => Outcome::Reached,
    };
    let mut outcomes = Vec::from_iter(plan.entries.iter().map(if_absent));
    let wants = |key: &[u8]| plan.position(key).is_some();
    let compare = |pair: KeyValue| {
        if let Some(at) = plan.position(&pair.key) {
            outcomes[at] = match plan.goal_value(at)? == Some(pair.value) {
                true => Outcome::Reached,
                false if plan.entries[at].state.side == plan.goal => Outcome::Changed,
                false => Outcome::Different,
            };
        }
        anyhow::Ok(())
    };
    past.present_keys(&plan.selection()?, progress, wants, compare)
        .await?;
    for at in plan.pending() {
        outcomes[at] = Outcome::Reached;
    }
    Ok(outcomes)
}

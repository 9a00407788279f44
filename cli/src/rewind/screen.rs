//! Shows the difference, asks for confirmation, and reports the result.

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::Result;

use super::key_state::Side;
use super::plan::{Plan, Skip, common_prefix};
use super::verify::Outcome;
use crate::args::RewindArgs;
use crate::output::{count, escape_key, printable_lines};

/// For each action, so that many new keys cannot hide a delete.
const LISTED_KEYS_MAX: usize = 10;
const LISTED_PREFIXES_MAX: usize = 30;
const ACTIONS: [&str; 3] = ["create", "update", "delete"];

/// A closed pipe must not stop the work halfway, so errors are ignored.
pub(super) fn say(text: &str) {
    let _ = writeln!(io::stdout(), "{}", printable_lines(text));
}

/// Returns the number of keys for each action.
pub(super) fn preview(plan: &Plan, args: &RewindArgs) -> Result<[usize; 3]> {
    let summary = &plan.summary;
    let mut by_action: [Vec<&[u8]>; 3] = Default::default();
    for at in plan.pending() {
        let action = match plan.entries[at].sizes() {
            [None, _] => 0,
            [Some(_), Some(_)] => 1,
            [Some(_), None] => 2,
        };
        by_action[action].push(&plan.entries[at].key[..]);
        if by_action[action].len() > LISTED_KEYS_MAX && !args.dry_run {
            continue;
        }
        list(plan, ACTIONS[action], &[at]);
        if args.show_values {
            for (sign, value) in ['-', '+'].into_iter().zip(plan.values(at)?) {
                if let Some(value) = value {
                    say(&format!("  {sign} {}", escape_key(&value)));
                }
            }
        }
    }
    for (action, all) in ACTIONS.iter().zip(&by_action) {
        if all.len() > LISTED_KEYS_MAX && !args.dry_run {
            let prefixes = child_prefixes(all);
            say(&format!(
                "... and {} more to {action}; --dry-run lists all keys. In total, by prefix:",
                all.len() - LISTED_KEYS_MAX
            ));
            for (prefix, number) in prefixes.iter().take(LISTED_PREFIXES_MAX) {
                say(&format!("{number:>10} {}", escape_key(prefix)));
            }
            if prefixes.len() > LISTED_PREFIXES_MAX {
                say("           and other prefixes");
            }
        }
    }
    for (skip, key) in plan.skipped.iter().filter(|_| args.dry_run) {
        let reason = match skip {
            Skip::Leased => "has or had a lease",
            Skip::Changed => "changed",
            Skip::New => "new",
            Skip::DeletedLater => "deleted later",
        };
        say(&format!("{:<10} {} ({reason})", "skip", escape_key(key)));
    }
    let [create, update, delete] = by_action.map(|it| it.len());
    let title = match plan.goal {
        Side::Past => "Rewind",
        Side::Preview => "Undo of the rewind",
    };
    say(&format!(
        "{title} to revision {}: {create} to create, {update} to update, {delete} to delete.",
        summary.past_revision
    ));
    let skipped = plan
        .select(|it| it.is_too_large || it.state.is_conflict(plan.goal))
        .len();
    if skipped > 0 {
        say(&format!(
            "Skipping {} because of conflicts or size.",
            keys(skipped)
        ));
    }
    if plan.goal == Side::Past {
        describe_selection(plan);
    }
    if summary.has_kubernetes_objects {
        say(
            "These keys hold Kubernetes objects. Let any deletion finish, and stop kube-controller-manager and other\n\
             controllers until this command ends, or they will replace objects. The API server can keep running.\n\
             Volumes and other resources outside the store do not return.",
        );
    }
    Ok([create, update, delete])
}

/// Counts the keys below each child of their common prefix.
fn child_prefixes<'a>(all: &[&'a [u8]]) -> BTreeMap<&'a [u8], usize> {
    let shared = common_prefix(all).len();
    let mut counts = BTreeMap::new();
    for &key in all {
        let slashes = (0..key.len()).filter(|at| key[*at] == b'/');
        let end = slashes.clone().find(|at| *at >= shared).or(slashes.max());
        *counts
            .entry(&key[..end.map_or(0, |at| at + 1)])
            .or_default() += 1;
    }
    counts
}

fn describe_selection(plan: &Plan) {
    let summary = &plan.summary;
    if summary.leased_keys > 0 {
        say(&format!(
            "Skipping {} with a lease.",
            count(summary.leased_keys, "key")
        ));
    }
    if summary.changed_keys + summary.new_keys > 0 {
        say(&format!(
            "Keeping {} and {}. --exact resets changed keys and deletes new ones.",
            count(summary.changed_keys, "changed key"),
            count(summary.new_keys, "new key")
        ));
    }
    let later = plan
        .skipped
        .iter()
        .filter(|it| it.0 == Skip::DeletedLater)
        .count();
    if later > 0 {
        say(&format!(
            "Skipping {} deleted after --deleted-until.",
            keys(later)
        ));
    }
}

pub(super) fn question(counts: [usize; 3]) -> String {
    let actions = ACTIONS.iter().zip(counts).filter(|it| it.1 > 0);
    let actions =
        Vec::from_iter(actions.map(|(action, number)| format!("{action} {}", keys(number))));
    format!("Do you want to {}? [y/N] ", actions.join(" and "))
}

/// Lists the keys that cannot reach the goal.
pub(super) fn list_skipped(plan: &Plan) {
    let conflicts = plan.select(|it| it.state.is_conflict(plan.goal) && !it.is_too_large);
    list(plan, "conflict", &conflicts);
    if !conflicts.is_empty() {
        say(&format!(
            "Other clients have written {} since the preview. Their writes are kept.",
            keys(conflicts.len())
        ));
    }
    let large = plan.select(|it| it.is_too_large);
    list(plan, "too large", &large);
    if !large.is_empty() {
        say(&format!(
            "With its compare, the write or the undo of {} exceeds the request limit. Raise --max-request-bytes on all \
             members, and then continue the plan.",
            keys(large.len())
        ));
    }
}

/// Lists the keys that are not at the goal. Returns the last line, and the numbers of missing and different keys.
pub(super) fn result(plan: &Plan, outcomes: &[Outcome]) -> (String, usize, usize) {
    // An undo concerns only the keys that the plan has written.
    let all = plan
        .select(|it| plan.goal == Side::Past || it.state.revision > plan.summary.preview_revision);
    let [changed, missing, different] = [
        ("changed", Outcome::Changed),
        ("missing", Outcome::Missing),
        ("different", Outcome::Different),
    ]
    .map(|(label, outcome)| {
        let found = Vec::from_iter(all.iter().copied().filter(|at| outcomes[*at] == outcome));
        list(plan, label, &found);
        found.len()
    });
    let verb = match plan.goal {
        Side::Past => "Rewound",
        Side::Preview => "Reverted",
    };
    let since = match changed {
        0 => String::new(),
        _ => format!(" ({changed} changed since)"),
    };
    let rest = match missing + different {
        0 => String::new(),
        _ => format!(": {missing} missing, {different} different"),
    };
    let reached = all.len() - missing - different;
    let line = format!("{verb} {reached} of {}{since}{rest}.", keys(all.len()));
    (line, missing, different)
}

fn list(plan: &Plan, label: &str, positions: &[usize]) {
    for at in positions {
        say(&format!(
            "{label:<10} {}",
            escape_key(&plan.entries[*at].key)
        ));
    }
}

fn keys(number: usize) -> String {
    count(number as u64, "key")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prompt_names_each_action() {
        assert_eq!(
            question([0, 0, 12]),
            "Do you want to delete 12 keys? [y/N] "
        );
        assert_eq!(
            question([1, 0, 2]),
            "Do you want to create 1 key and delete 2 keys? [y/N] "
        );
    }

    #[test]
    fn keys_are_counted_by_child_prefix() {
        let all = ["/v/kv/a/1", "/v/kv/b", "/v/sys/token/1", "/v/x"].map(str::as_bytes);
        let expected = [("/v/", 1), ("/v/kv/", 2), ("/v/sys/", 1)];
        assert_eq!(
            child_prefixes(&all),
            BTreeMap::from(expected.map(|(prefix, keys)| (prefix.as_bytes(), keys)))
        );
    }
}

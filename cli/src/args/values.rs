//! Values that several commands take.

use std::convert::Infallible;

use clap::Args;

pub(super) use crate::output::Output;

/// Nodes accept no greater bump.
const REVISION_COUNT_MAX: u64 = 1 << 50;

// The format flags of the commands that also have `--json`. Only some of them can add `-o`.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct JsonArgs {
    /// The format of the result.
    #[arg(
        short = 'w',
        long,
        visible_alias = "write-out",
        value_enum,
        default_value = "table"
    )]
    format: Output,
    /// Print the result as JSON, like --format json.
    #[arg(long, conflicts_with = "format")]
    json: bool,
}

impl JsonArgs {
    pub(crate) fn output(self) -> Output {
        if self.json { Output::Json } else { self.format }
    }
}

/// Accepts a name with any of the prefixes that kubectl accepts for a RaftCluster.
pub(super) fn cluster_name(text: &str) -> Result<String, Infallible> {
    let groups = ["", "raftery.dev", "v1alpha1.raftery.dev"];
    Ok(strip_kind(
        text,
        &["raftcluster", "raftclusters", "raft"],
        &groups,
    ))
}

pub(super) fn pod_name(text: &str) -> Result<String, Infallible> {
    Ok(strip_kind(text, &["pod", "pods", "po"], &[""]))
}

/// The prefix of another kind stays, so that the name matches nothing.
fn strip_kind(text: &str, kinds: &[&str], groups: &[&str]) -> String {
    let named = text.split_once('/').filter(|(prefix, _)| {
        let prefix = prefix.to_lowercase();
        let (kind, group) = prefix.split_once('.').unwrap_or((&prefix, ""));
        kinds.contains(&kind) && groups.contains(&group)
    });
    named.map_or(text, |(_, name)| name).to_owned()
}

/// Accepts a whole number, also with separators or an exponent.
pub(super) fn revision_count(text: &str) -> Result<u64, &'static str> {
    let count = parse_count(text).filter(|count| *count <= REVISION_COUNT_MAX);
    count.ok_or("expected a whole number from 0 to 1e15, such as 1000000000, 1_000_000_000 or 1e9")
}

/// Accepts a revision in the same forms.
pub(super) fn revision(text: &str) -> Result<i64, &'static str> {
    let revision = parse_count(text.trim()).and_then(|count| i64::try_from(count).ok());
    revision
        .filter(|revision| *revision > 0)
        .ok_or("expected a revision, which is a whole number from 1 on")
}

fn parse_count(text: &str) -> Option<u64> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    // Elsewhere, a comma may be meant as a decimal point.
    whole
        .split(',')
        .skip(1)
        .all(|group| group.len() == 3)
        .then_some(())?;
    let digits: u64 = (whole.replace(['_', ','], "") + fraction).parse().ok()?;
    let zeros = exponent
        .parse::<u32>()
        .ok()?
        .checked_sub(fraction.len() as u32)?;
    digits.checked_mul(10_u64.checked_pow(zeros)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_read_as_people_type_them() {
        for text in [
            "1500000000",
            "1_500_000_000",
            "1,500,000,000",
            "1.5e9",
            "15E+8",
        ] {
            assert_eq!(revision_count(text), Ok(1_500_000_000), "{text}");
        }
        for text in [
            "", "-1", "1.5", "1.000", "1,5e9", "e9", "1e-3", "1G", "2e15", "1e99",
        ] {
            assert!(revision_count(text).is_err(), "{text}");
        }
    }
}

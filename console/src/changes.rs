//! The page Changes: the writes under a prefix in a range of revisions, and the commands that take them back.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::Result;
use raftery_client::{
    Change, ChangeKind, Period, RevisionTimes, Revisions, Selection, Summary, replay,
};
use raftery_diagnosis::{Sightings, Step};
use raftery_proto::Failure;
use serde::Serialize;
use tokio::time::timeout;
use tonic::Status;

use crate::members::Members;
use crate::text::short_key;

/// A replay transfers the values, so both its length and its time are limited.
const REVISIONS_MAX: i64 = 100_000;
const REPLAY_TIMEOUT: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(25);
const PERIODS_MAX: usize = 15;
const MASS_DELETES_MAX: usize = 50;
const BARS_MAX: i64 = 60;

/// Revisions are text, because JavaScript rounds large numbers.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Changes {
    /// The page covers the revisions after this one.
    after: String,
    until: String,
    /// The member still has earlier changes.
    has_earlier: bool,
    /// False if the replay has run out of time, so that the newest changes are missing.
    is_complete: bool,
    /// There may be more mass deletes than the periods mark.
    may_lack_marks: bool,
    bars: Vec<Bar>,
    /// The newest first.
    periods: Vec<PeriodRow>,
}

/// The changes of an equal share of the revisions.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Bar {
    first_revision: String,
    at_ms: Option<i64>,
    puts: u64,
    deletes: u64,
    begins_mass_delete: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct PeriodRow {
    first_revision: String,
    last_revision: String,
    at_ms: Option<i64>,
    /// The path that all changed keys share, as text.
    prefix: String,
    created: u64,
    updated: u64,
    deleted: u64,
    is_mass_delete: bool,
    /// Keys may have been written and then deleted within the period.
    has_lost_puts: bool,
    /// `None` if no key was deleted.
    command: Option<String>,
}

struct Chart {
    first_revision: i64,
    revisions_per_bar: i64,
    bars: Vec<Bar>,
}

/// Reads the `span` revisions that end with `until`, or with the newest one.
pub(crate) async fn changes(
    members: &Members,
    prefix: &[u8],
    span: i64,
    until: Option<i64>,
) -> Result<Changes> {
    let selection = Selection::of_prefix(prefix);
    let ask = async |channel| {
        let readable = Revisions::read(&channel, &selection).await?;
        let times = RevisionTimes::read(&channel).await?;
        let until = until
            .unwrap_or(i64::MAX)
            .min(readable.newest)
            .max(readable.oldest);
        let after = (until - span.clamp(1, REVISIONS_MAX)).max(readable.oldest);
        let mut chart = Chart::new(after + 1..=until, &times);
        let mut summary = Summary::new(PERIODS_MAX).with_mass_deletes(MASS_DELETES_MAX);
        let add = |mut change: Change| {
            change.unix_ms = times.time_of(change.revision);
            chart.add(&change);
            summary.add(&change);
        };
        let replayed = timeout(
            REPLAY_TIMEOUT,
            replay(&channel, &selection, after + 1..=until, add),
        )
        .await;
        let is_complete = replayed.ok().transpose()?.is_some();
        let (periods, sightings) = (summary.finish(), members.sightings());
        let marked = periods.iter().filter(|it| it.is_mass_delete);
        for period in marked.clone() {
            chart.bar(period.first_revision).begins_mass_delete = true;
        }
        let rows = periods.iter().rev().map(|it| row(it, prefix, &sightings));
        Ok(Changes {
            after: after.to_string(),
            until: until.to_string(),
            has_earlier: after > readable.oldest,
            is_complete,
            may_lack_marks: marked.count() == MASS_DELETES_MAX,
            bars: chart.bars,
            periods: rows.collect(),
        })
    };
    let advised = async |channel| ask(channel).await.map_err(with_advice);
    members.ask_any(CALL_TIMEOUT, advised).await
}

fn with_advice(status: Status) -> Status {
    if Failure::of(&status) != Failure::PermissionDenied {
        return status;
    }
    let advice = "Enter a prefix under which you may read all keys";
    Status::permission_denied(format!("{}. {advice}", status.message()))
}

fn row(period: &Period, listed: &[u8], sightings: &Sightings) -> PeriodRow {
    let shared = &period.common_prefix;
    let prefix = match shared.iter().rposition(|byte| *byte == b'/') {
        Some(slash) if slash >= listed.len() => &shared[..=slash],
        Some(_) | None => listed,
    };
    let in_backticks = sightings.command(Step::Rewind(prefix, period.rewind_revision()));
    PeriodRow {
        first_revision: period.first_revision.to_string(),
        last_revision: period.last_revision.to_string(),
        at_ms: period.from_unix_ms,
        prefix: short_key(prefix),
        created: period.created,
        updated: period.updated,
        deleted: period.deleted,
        is_mass_delete: period.is_mass_delete,
        has_lost_puts: match period.is_mass_delete {
            true => period.has_lost_puts,
            false => period.created + period.updated > 0,
        },
        command: (period.deleted > 0).then(|| {
            format!(
                "{} --deleted-until {}",
                in_backticks.trim_matches('`'),
                period.last_revision
            )
        }),
    }
}

impl Chart {
    fn new(revisions: RangeInclusive<i64>, times: &RevisionTimes) -> Self {
        let first_revision = *revisions.start();
        let revisions_per_bar = (revisions.end() - first_revision) / BARS_MAX + 1;
        let bar = |revision: i64| Bar {
            first_revision: revision.to_string(),
            at_ms: times.time_of(revision),
            ..Bar::default()
        };
        Self {
            first_revision,
            revisions_per_bar,
            bars: revisions
                .step_by(revisions_per_bar as usize)
                .map(bar)
                .collect(),
        }
    }

    fn add(&mut self, change: &Change) {
        let bar = self.bar(change.revision);
        match change.kind == ChangeKind::Deleted {
            true => bar.deletes += 1,
            false => bar.puts += 1,
        }
    }

    fn bar(&mut self, revision: i64) -> &mut Bar {
        &mut self.bars[((revision - self.first_revision) / self.revisions_per_bar) as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_never_selects_more_than_the_listed_prefix() {
        for (listed, shared, argument) in [
            ("", &b"/shop/a/0"[..], "--prefix=/shop/a/"),
            ("/shop/a", b"/shop/ab", "--match='/shop/a**'"),
            ("/long/prefix", b"/long/", "--match='/long/prefix**'"),
            ("", b"-x/", "--prefix=-x/"),
            ("", b"a", "--match='**'"),
            ("", b"$(a)`'\xff/b", r#"--prefix='$(a)`'"'\\xff/""#),
        ] {
            let period = Period {
                first_revision: 8,
                last_revision: 9,
                deleted: 1,
                common_prefix: shared.to_vec(),
                ..Period::default()
            };
            let command = row(&period, listed.as_bytes(), &Sightings::default()).command;
            let expected =
                format!("raftery rewind {argument} --revision 7 --endpoint '' --deleted-until 9");
            assert_eq!(command, Some(expected));
        }
    }

    #[test]
    fn the_last_revision_is_in_the_last_bar() {
        for count in [1, 60, 61, 120, 121, REVISIONS_MAX] {
            let mut chart = Chart::new(5..=4 + count, &RevisionTimes::default());
            chart.bar(4 + count).puts = 1;
            assert!(chart.bars.len() as i64 <= BARS_MAX);
            assert_eq!(chart.bars.last().unwrap().puts, 1);
        }
    }
}

//! The result of `raftery history`, as JSON and as a table.

use std::cmp::Reverse;
use std::collections::HashSet;

use jiff::Timestamp;
use raftery_backup::excerpt::Run;
use raftery_client::Period;
use serde::{Serialize, Serializer};

use crate::output::{count, escape_key, format_table};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    backup: Option<String>,
    since: Option<Timestamp>,
    sources: Vec<Span>,
    pub(super) periods: Vec<Row>,
}

/// Consecutive revisions that come from one source.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Span {
    pub(super) source: Source,
    pub(super) first_revision: i64,
    pub(super) last_revision: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Source {
    Backup,
    Cluster,
    Missing,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Row {
    first_revision: i64,
    pub(super) last_revision: i64,
    from: Option<Timestamp>,
    until: Option<Timestamp>,
    created: u64,
    updated: u64,
    deleted: u64,
    common_prefix: String,
    mass_delete: bool,
    lost_puts: bool,
    pub(super) rewind_revision: i64,
    rewind_command: String,
    /// The hashes of the keys that the command would bring back, if they were read.
    #[serde(serialize_with = "serialize_count")]
    pub(super) rewind_keys: Option<HashSet<u64>>,
}

#[allow(clippy::ref_option, reason = "serde passes a reference to the field")]
fn serialize_count<S: Serializer>(keys: &Option<HashSet<u64>>, to: S) -> Result<S::Ok, S::Error> {
    keys.as_ref().map(HashSet::len).serialize(to)
}

impl Span {
    /// Assigns a source to each revision after `after`. The cluster has the changes after `oldest`.
    pub(super) fn plan(after: i64, backup: &[Run], oldest: i64, newest: i64) -> Vec<Self> {
        // An empty cluster has revision 1.
        let mut first_revision = (after + 1)
            .max(2)
            .min(backup.first().map_or(i64::MAX, |run| run.first));
        let mut spans = Vec::new();
        for Run { first, last } in backup.iter().copied().chain([Run {
            first: newest + 1,
            last: newest,
        }]) {
            for (source, last_revision) in [
                (Source::Missing, oldest.min(first - 1)),
                (Source::Cluster, first - 1),
                (Source::Backup, last),
            ] {
                if first_revision <= last_revision {
                    spans.push(Self {
                        source,
                        first_revision,
                        last_revision,
                    });
                    first_revision = last_revision + 1;
                }
            }
        }
        spans
    }
}

impl Report {
    /// `rewind` is the command without its revision.
    pub(super) fn new(
        backup: Option<String>,
        since: Option<Timestamp>,
        sources: Vec<Span>,
        periods: &[Period],
        rewind: &str,
    ) -> Self {
        let time = |unix_ms: Option<i64>| Timestamp::from_millisecond(unix_ms?).ok();
        let row = |it: &Period| Row {
            first_revision: it.first_revision,
            last_revision: it.last_revision,
            from: time(it.from_unix_ms),
            until: time(it.until_unix_ms),
            created: it.created,
            updated: it.updated,
            deleted: it.deleted,
            common_prefix: escape_key(&it.common_prefix),
            mass_delete: it.is_mass_delete,
            lost_puts: it.is_mass_delete && it.has_lost_puts,
            rewind_revision: it.rewind_revision(),
            rewind_command: format!(
                "{rewind} --revision {} --deleted-until {}",
                it.rewind_revision(),
                it.last_revision
            ),
            rewind_keys: None,
        };
        Self {
            backup,
            since,
            sources,
            periods: periods.iter().map(row).collect(),
        }
    }

    /// Returns the positions of the rows whose command is printed, the largest delete first.
    pub(super) fn offers(&self) -> Vec<usize> {
        let rows = &self.periods;
        let only_deletes = |it: &Row| it.deleted > 0 && it.created + it.updated == 0;
        let newest = rows.iter().rposition(only_deletes);
        let is_burst = |it: &Row| {
            it.mass_delete
                || (it.deleted > 1 && (it.first_revision == it.last_revision || only_deletes(it)))
        };
        let is_offered = |at: &usize| is_burst(&rows[*at]) || Some(*at) == newest;
        let mut offers = Vec::from_iter((0..rows.len()).filter(is_offered));
        if offers.is_empty() {
            offers.extend(rows.iter().rposition(|it| it.deleted > 0));
        }
        offers.sort_by_key(|at| Reverse(rows[*at].deleted));
        offers
    }

    /// Returns the newest offer that may have deleted the keys of this row again. A rewind skips
    /// keys that exist, so the values of the first command would stay.
    fn later_delete(&self, at: usize, offers: &[usize]) -> Option<&Row> {
        let (rows, own) = (&self.periods, &self.periods[at].common_prefix);
        let overlaps =
            |it: &Row| it.common_prefix.starts_with(own) || own.starts_with(&it.common_prefix);
        let created = (at..rows.len()).find(|at| rows[*at].created > 0 && overlaps(&rows[*at]))?;
        let later = offers.iter().filter(|it| **it > at && **it >= created);
        later
            .filter(|it| overlaps(&rows[**it]) && rows[at].may_share_keys(&rows[**it]))
            .max()
            .map(|it| &rows[*it])
    }

    pub(super) fn table(&self) -> String {
        let headings = [
            "TIME",
            "REVISIONS",
            "CREATED",
            "UPDATED",
            "DELETED",
            "COMMON PREFIX",
            "",
        ];
        let mut parts = vec![match self.periods.is_empty() {
            true => "Found no changes of the selected keys.".to_owned(),
            false => format_table(&headings, self.periods.iter().map(Row::cells)),
        }];
        let since = self
            .since
            .map(|it| format!("The list begins at {it:.0}. Use --since to see earlier changes."));
        let mut notes = Vec::from_iter(since);
        notes.extend(self.sources.iter().map(|it| self.describe(it)));
        parts.push(notes.join("\n"));
        let offers = self.offers();
        for &at in &offers {
            let (row, later) = (&self.periods[at], self.later_delete(at, &offers));
            let order = later.map(|it| {
                format!(
                    "\nSome of them may have been deleted again by revision {}. If that was a mistake too, undo it first to get their newest values.",
                    it.last_revision
                )
            });
            parts.push(row.advice() + &order.unwrap_or_default());
        }
        if self.may_begin_within_delete() {
            parts.push("The first mass delete may have begun before this list. Its earlier keys need an earlier --revision.".to_owned());
        }
        parts.join("\n\n")
    }

    fn may_begin_within_delete(&self) -> bool {
        let is_gradual = |it: &Row| it.mass_delete && it.first_revision < it.last_revision;
        self.periods.first().is_some_and(is_gradual)
    }

    fn describe(&self, span: &Span) -> String {
        let source = match (span.source, &self.backup) {
            (Source::Backup, url) => format!(
                "read from the backup {}",
                url.as_deref().unwrap_or_default()
            ),
            (Source::Cluster, _) => "read from the cluster, which has no exact times".to_owned(),
            (Source::Missing, None) => {
                "compacted. If there is a backup, add --backup URL".to_owned()
            }
            (Source::Missing, Some(_)) => "not available, or skipped by a restore".to_owned(),
        };
        format!(
            "Revisions {} to {}: {source}.",
            span.first_revision, span.last_revision
        )
    }
}

impl Row {
    fn may_share_keys(&self, other: &Self) -> bool {
        match (&self.rewind_keys, &other.rewind_keys) {
            (Some(own), Some(others)) => !own.is_disjoint(others),
            (Some(keys), None) | (None, Some(keys)) => !keys.is_empty(),
            (None, None) => true,
        }
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.from.map_or("-".to_owned(), |it| format!("{it:.0}")),
            match self.first_revision == self.last_revision {
                true => self.first_revision.to_string(),
                false => format!("{}-{}", self.first_revision, self.last_revision),
            },
            self.created.to_string(),
            self.updated.to_string(),
            self.deleted.to_string(),
            self.common_prefix.clone(),
            if self.mass_delete {
                "<- mass delete"
            } else {
                ""
            }
            .to_owned(),
        ]
    }

    fn advice(&self) -> String {
        let (after, last) = (self.rewind_revision, self.last_revision);
        let keys = count(self.deleted, "key");
        let deletes = match self.first_revision {
            first if first == last => format!("{keys} deleted in revision {last}"),
            first => format!("{keys} deleted in revisions {first} to {last}"),
        };
        let skips = format!(
            "A rewind skips keys that had a lease, exist again, or did not exist at revision {after}."
        );
        let (share, skips) = match self.rewind_keys.as_ref().map(|it| it.len() as u64) {
            Some(0) => return format!("None of the {deletes} would return. {skips}"),
            Some(keys) if keys == self.deleted => ("the".to_owned(), String::new()),
            Some(keys) => (format!("{keys} of the"), format!("\n{skips}")),
            None => ("up to".to_owned(), format!("\n{skips}")),
        };
        let warning = match self.lost_puts {
            true => {
                "\nSome of these keys were written in between. Their last values need a later --revision."
            }
            false => "",
        };
        format!(
            "To bring back {share} {deletes}, run:\n  {}{skips}{warning}",
            self.rewind_command
        )
    }
}

#[cfg(test)]
mod tests {
    use super::Source::{Backup, Cluster, Missing};
    use super::*;

    /// Each row has its prefix, created keys and deleted keys, and two revisions.
    fn table_of(rows: &[(&'static str, u64, u64)]) -> String {
        let periods = rows
            .iter()
            .zip(1..)
            .map(|(&(prefix, created, deleted), n)| Period {
                first_revision: 10 * n - 1,
                last_revision: 10 * n,
                created,
                deleted,
                common_prefix: prefix.into(),
                ..Period::default()
            });
        Report::new(None, None, Vec::new(), &Vec::from_iter(periods), "rewind").table()
    }

    #[test]
    fn an_offer_of_older_values_names_the_later_delete() {
        for (created, deleted, warnings) in [("/t/", "/t/", 1), ("/u/", "/t/", 0), ("/", "/u/", 0)]
        {
            let table = table_of(&[("/t/", 0, 12), (created, 12, 0), (deleted, 0, 12)]);
            let found = table.matches("deleted again by revision 30").count();
            assert_eq!(found, warnings, "{table}");
        }
    }

    #[test]
    fn a_delete_among_writes_is_offered_if_no_other_is() {
        let table = table_of(&[("/n/", 1, 2)]);
        assert!(table.contains("--deleted-until 10"), "{table}");
    }

    #[test]
    fn a_burst_hides_no_gradual_or_newest_delete() {
        // Each row has its number of revisions, created keys and deleted keys.
        let rows = [(1, 0, 3), (1, 0, 1), (9, 5, 4), (5, 0, 5), (1, 0, 1)];
        let periods = rows.map(|(last_revision, created, deleted)| Period {
            first_revision: 1,
            last_revision,
            created,
            deleted,
            ..Period::default()
        });
        let report = Report::new(None, None, Vec::new(), &periods, "rewind");
        assert_eq!(report.offers(), [3, 0, 4]);
    }

    #[test]
    fn the_cluster_fills_the_gaps_of_the_backup() {
        let runs = [(5, 9), (20, 29)].map(|(first, last)| Run { first, last });
        let spans = Span::plan(0, &runs, 14, 30);
        assert_eq!(
            Vec::from_iter(
                spans
                    .iter()
                    .map(|it| (it.source, it.first_revision, it.last_revision))
            ),
            [
                (Missing, 2, 4),
                (Backup, 5, 9),
                (Missing, 10, 14),
                (Cluster, 15, 19),
                (Backup, 20, 29),
                (Cluster, 30, 30)
            ]
        );
        assert!(Span::plan(0, &[], 1, 1).is_empty());
    }
}

//! The result of `raftery history`, as JSON and as a table.

use jiff::Timestamp;
use raftery_backup::excerpt::Run;
use raftery_client::Period;
use serde::Serialize;

use crate::output::{count, escape_key, format_table};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    backup: Option<String>,
    since: Option<Timestamp>,
    sources: Vec<Span>,
    periods: Vec<Row>,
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
struct Row {
    first_revision: i64,
    last_revision: i64,
    from: Option<Timestamp>,
    until: Option<Timestamp>,
    created: u64,
    updated: u64,
    deleted: u64,
    common_prefix: String,
    mass_delete: bool,
    lost_puts: bool,
    rewind_revision: i64,
    rewind_command: String,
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
            rewind_command: format!("{rewind} --revision {}", it.rewind_revision()),
        };
        Self {
            backup,
            since,
            sources,
            periods: periods.iter().map(row).collect(),
        }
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
        parts.push(
            Vec::from_iter(
                since
                    .into_iter()
                    .chain(self.sources.iter().map(|it| self.describe(it))),
            )
            .join("\n"),
        );
        let mut deletes = Vec::from_iter(self.periods.iter().filter(|it| it.mass_delete));
        if deletes.is_empty() {
            deletes.extend(
                self.periods
                    .iter()
                    .rfind(|it| it.deleted > 0 && it.created + it.updated == 0),
            );
        }
        parts.extend(deletes.into_iter().map(Row::advice));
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
        let warning = match self.lost_puts {
            true => {
                "\nSome of these keys were written after that revision. Their last values need a later --revision."
            }
            false => "",
        };
        format!(
            "To bring back the {} deleted after revision {}, run:\n  {}{warning}",
            count(self.deleted, "key"),
            self.rewind_revision,
            self.rewind_command
        )
    }
}

#[cfg(test)]
mod tests {
    use super::Source::{Backup, Cluster, Missing};
    use super::*;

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

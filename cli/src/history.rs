//! `raftery history`: the changes of some keys. The backup comes first, because it has exact times, and the cluster
//! provides the revisions that the backup lacks.

mod result;

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use raftery_backup::excerpt::{Excerpt, Wanted};
use raftery_client::{Change, LONG_CALL_TIMEOUT, RevisionTimes, Selection, Summary, replay};

use self::result::{Report, Source, Span};
use crate::args::HistoryArgs;
use crate::output;
use crate::past::{PATIENCE, Past, explain};
use crate::progress::{Progress, Unit};

const BACKUP_SINCE_DEFAULT: Duration = Duration::from_hours(1);
/// Each count lists the selected keys three times.
const COUNTED_OFFERS_MAX: usize = 6;

struct Reader<'a> {
    past: &'a Past,
    selection: &'a Selection,
    progress: &'a Progress,
    times: RevisionTimes,
}

pub(crate) async fn run(args: &HistoryArgs) -> Result<()> {
    let selection = &args.keys.selection()?;
    let past = &Past::find(&args.subject, &args.source).await?;
    let report = Progress::during(async |progress| {
        progress.wait("Connecting");
        past.revisions(selection).await?;
        let read = async |channel| RevisionTimes::read(&channel).await;
        let times = match args.source.history {
            Some(_) => RevisionTimes::default(),
            None => {
                past.session
                    .read("read the times of the revisions", read)
                    .await?
            }
        };
        Reader {
            past,
            selection,
            progress,
            times,
        }
        .report(args)
        .await
    })
    .await?;
    output::print(args.output, &report, Report::table)
}

impl Reader<'_> {
    async fn report(&self, args: &HistoryArgs) -> Result<Report> {
        let since = args
            .since
            .unwrap_or_else(|| Timestamp::now() - BACKUP_SINCE_DEFAULT);
        let (url, mut excerpt) = self.excerpt(args, since).await?.unzip();
        let backup = excerpt
            .as_ref()
            .map(|it| it.conclusion.clone())
            .unwrap_or_default();
        let cluster = self.past.revisions(self.selection).await?;
        let (oldest, newest) = match args.source.history {
            Some(_) => (backup.head_revision, backup.head_revision),
            None => (cluster.oldest, cluster.newest),
        };
        let since = args
            .since
            .or(url.as_ref().map(|_| since))
            .filter(|_| args.from_revision.is_none());
        let sampled = since.and_then(|it| self.times.revision_at(it.as_millisecond()));
        let after = args
            .from_revision
            .map_or(backup.revision.max(sampled.unwrap_or(0)), |it| it - 1);
        ensure!(
            after <= newest,
            "revision {} does not exist yet; the newest is {newest}",
            after + 1
        );
        if args.since.is_some() && after == 0 {
            self.progress.note(
                "No times are known as far back as --since, so all available changes are shown.",
            );
        }
        let spans = Span::plan(after, &backup.runs, oldest, newest);
        let mut summary = Summary::new(args.rows.into());
        let mut stored = excerpt
            .as_mut()
            .map(Excerpt::changes)
            .transpose()?
            .into_iter()
            .flatten()
            .peekable();
        for span in &spans {
            let revisions = span.first_revision..=span.last_revision;
            match span.source {
                Source::Missing => {}
                Source::Cluster => summary = self.replay(&summary, revisions).await?,
                Source::Backup => {
                    let is_later = |it: &Change| it.revision > span.last_revision;
                    while let Some(change) = stored.next_if(|it| !it.as_ref().is_ok_and(is_later)) {
                        self.add(&mut summary, change?);
                    }
                }
            }
        }
        let rewind = self.past.command_for("rewind", self.selection);
        let since = since.filter(|_| after > 0);
        let mut report = Report::new(url, since, spans, &summary.finish(), &rewind);
        for at in report.offers().into_iter().take(COUNTED_OFFERS_MAX) {
            let row = &mut report.periods[at];
            // Counting in a backup would take as long as the rewind itself.
            if row.rewind_revision >= cluster.oldest && args.source.history.is_none() {
                let revisions = (row.rewind_revision, row.last_revision);
                let keys = self
                    .past
                    .deleted_keys(self.selection, revisions, self.progress);
                row.rewind_keys = Box::pin(keys).await.ok();
            }
        }
        if let Some(warning) = self.selection.neighbour_warning() {
            self.progress.note(&warning);
        }
        Ok(report)
    }

    /// A backup that the user has not asked for must not hide the cluster's own history.
    async fn excerpt(
        &self,
        args: &HistoryArgs,
        since: Timestamp,
    ) -> Result<Option<(String, Excerpt)>> {
        let wanted = args
            .from_revision
            .map_or(Wanted::ChangesSince(since), |it| {
                Wanted::ChangesAfter(it - 1)
            });
        let found = self
            .past
            .excerpt(self.selection, wanted, self.progress)
            .await;
        if args.source.backup.is_some() || args.source.history.is_some() {
            return found?
                .context("--history needs a backup; add --backup URL")
                .map(Some);
        }
        Ok(found.unwrap_or_else(|error| {
            let warning = format!("Warning: only the cluster's own history is shown: {error:#}");
            warning.lines().for_each(|line| self.progress.note(line));
            None
        }))
    }

    /// Each attempt begins with a copy of `before`, so that a change of the member counts nothing twice.
    async fn replay(&self, before: &Summary, revisions: RangeInclusive<i64>) -> Result<Summary> {
        const LABEL: &str = "Reading the cluster's history";
        let first = *revisions.start();
        let total = revisions.end().abs_diff(*revisions.start());
        let attempt = async |channel| {
            let mut summary = before.clone();
            let add = |change: Change| {
                self.progress
                    .report(LABEL, Unit::Steps, change.revision.abs_diff(first), total);
                self.add(&mut summary, change);
            };
            replay(&channel, self.selection, revisions.clone(), add).await?;
            Ok(summary)
        };
        self.progress.wait(LABEL);
        self.past
            .session
            .call(LONG_CALL_TIMEOUT, PATIENCE, attempt)
            .await
            .map_err(|it| explain(&it))
    }

    fn add(&self, summary: &mut Summary, mut change: Change) {
        self.selection.note(&change.key);
        change.unix_ms = change
            .unix_ms
            .or_else(|| self.times.time_of(change.revision));
        summary.add(&change);
    }
}

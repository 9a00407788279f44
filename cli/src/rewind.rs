//! `raftery rewind`: takes keys back to an earlier revision with ordinary writes.
//! See docs/adr/0065-a-rewind-is-a-client-with-a-plan.md.
//!
//! ```text
//! past and present keys ──> draft ──┐
//!                                   ├──> plan ──> checks ──> screen ──> writer <──> replay
//!                 --resume, --undo ─┘
//! ```

mod checks;
mod draft;
mod format;
mod key_state;
mod plan;
#[cfg(test)]
mod plan_test;
mod replay;
mod requests;
mod screen;
mod writer;

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use jiff::Timestamp;
use raftery_backup::catalog::Moment;
use raftery_client::signals;
use raftery_console::shell_quote;

use self::draft::{Draft, Unsaved};
use self::format::Record;
use self::key_state::Side;
use self::plan::Plan;
use self::screen::say;
use crate::args::RewindArgs;
use crate::past::Past;
use crate::progress::Progress;
use crate::subject;

struct Rewind<'a> {
    args: &'a RewindArgs,
    past: Past,
    path: PathBuf,
    /// The next steps if the command stops now.
    advice: Option<String>,
}

/// Returns false if keys were skipped because of conflicts or their size.
pub(crate) async fn run(args: &RewindArgs, program: &'static str) -> Result<bool> {
    subject::ensure_not_blank(&args.subject.node)?;
    let mut rewind = Rewind {
        args,
        path: plan_path(args)?,
        past: Past::find(&args.subject, &args.source, program).await?,
        advice: None,
    };
    let work = Progress::during(async |progress| {
        signals::cancelling(Box::pin(rewind.run(progress))).await
    });
    work.await.map_err(|error| match rewind.advice {
        Some(advice) => anyhow!("{error:#}\n{advice}"),
        None => error,
    })
}

impl Rewind<'_> {
    async fn run(&mut self, progress: &Progress) -> Result<bool> {
        let args = self.args;
        let (mut plan, unsaved) = match args.moment() {
            Some(moment) => {
                let (plan, unsaved) = Box::pin(self.draft(moment, progress)).await?;
                (plan, Some(unsaved))
            }
            None => (Box::pin(self.reopen(progress)).await?, None),
        };
        let checked = Box::pin(checks::run(&self.past.session, &mut plan, progress)).await;
        progress.finish();
        screen::preview(&plan, args)?;
        if plan.entries.is_empty() {
            say(
                "There is nothing to rewind. If you expected keys, check the selection and the revision with `raftery history`.",
            );
            return Ok(true);
        }
        let pending = plan.pending().len();
        if checked.is_ok() && pending > 0 && !args.dry_run && !args.yes {
            screen::confirm(pending).await?;
        }
        // The history may be gone by the time that a failed check passes, so the plan is saved in that case too.
        if let Some(unsaved) = unsaved.filter(|_| !args.dry_run || args.plan.is_some()) {
            unsaved.save(&plan, &self.path)?;
            say(&format!(
                "Saved the plan, which contains the values, as {}",
                self.path.display()
            ));
            self.advice = Some(format!(
                "No key was changed. {}",
                self.hint("apply the plan", "resume")
            ));
        }
        checked?;
        if args.dry_run {
            screen::list_skipped(&plan);
            say(self.advice.as_deref().unwrap_or("No key was changed."));
            return Ok(true);
        }
        self.write(&mut plan, progress).await
    }

    async fn draft(&self, moment: Moment, progress: &Progress) -> Result<(Plan, Unsaved)> {
        let (past, selection) = (&self.past, self.args.selection.selection()?);
        let mut draft = Draft::create(&self.path, self.args.exact)?;
        let cluster = past.revisions(&selection).await?;
        let then = past
            .keys_at(&selection, moment, progress, |it| draft.add_past(&it))
            .await?;
        if let Some(backup) = &then.backup {
            progress.note(&format!("Read revision {} from {backup}.", then.revision));
        }
        let now = past
            .keys_at(&selection, Moment::Latest, progress, |it| {
                draft.add_present(&it)
            })
            .await?;
        let summary = &mut draft.summary;
        (summary.cluster_id, summary.lineage) = (cluster.cluster_id, cluster.lineage);
        (summary.past_revision, summary.preview_revision) = (then.revision, now.revision);
        summary.prefixes = selection.prefixes().to_vec();
        summary.patterns = selection.patterns().map(str::to_owned).collect();
        progress.wait("Writing the plan");
        draft.finish()
    }

    async fn reopen(&self, progress: &Progress) -> Result<Plan> {
        let is_undo = self.args.undo.is_some();
        progress.wait("Reading the plan");
        let mut plan = Plan::open(&self.path, if is_undo { Side::Preview } else { Side::Past })?;
        ensure!(
            is_undo || !plan.is_undo_started,
            "an undo of this plan has started, so the rewind cannot be resumed; start a new one. {}",
            self.hint("continue the undo", "undo")
        );
        progress.wait("Reading the changes since the preview");
        // A wrong address fails here at once. Later requests wait for the cluster.
        let connected = self.past.session.connect(|_| {}).await;
        connected.map_err(|status| requests::explain("reach the cluster", &status))?;
        replay::catch_up(&self.past.session, &mut plan, progress).await?;
        Ok(plan)
    }

    async fn write(&mut self, plan: &mut Plan, progress: &Progress) -> Result<bool> {
        let undo = self.hint("undo the rewind", "undo");
        self.advice = Some(match plan.goal {
            Side::Past => format!("{}\n{undo}", self.hint("continue the rewind", "resume")),
            Side::Preview => {
                plan.append(&Record::UndoStarted)?;
                self.hint("continue the undo", "undo")
            }
        });
        Box::pin(writer::write_all(&self.past.session, plan, progress)).await?;
        progress.finish();
        let is_complete = screen::result(plan);
        if plan.goal == Side::Past {
            say(&undo);
        }
        Ok(is_complete)
    }

    fn hint(&self, purpose: &str, flag: &str) -> String {
        let path = shell_quote(&self.path.to_string_lossy());
        format!(
            "To {purpose}, run:\n  {} --{flag} {path}",
            self.past.command("rewind")
        )
    }
}

/// The path is absolute, so that the printed commands work in any directory.
fn plan_path(args: &RewindArgs) -> Result<PathBuf> {
    let time = Timestamp::now().strftime("%Y%m%d-%H%M%S");
    let name = format!("rewind-{time}-{}.plan", std::process::id());
    let path = match [&args.resume, &args.undo, &args.plan]
        .into_iter()
        .flatten()
        .next()
    {
        Some(path) => path.clone(),
        None if args.dry_run => std::env::temp_dir().join(name),
        None => name.into(),
    };
    std::path::absolute(path)
        .context("cannot find the current directory; name the plan by its absolute path")
}

//! `raftery rewind`: takes keys back to an earlier revision with ordinary writes.
//! See docs/adr/0065-a-rewind-is-a-client-with-a-plan.md.
//!
//! ```text
//! past and present keys ──> draft ──┐
//!                                   ├──> plan ──> checks ──> screen ──> kubernetes ──> writer <──> replay
//!                 --resume, --undo ─┘                                                     └──> verify
//! ```

mod checks;
mod draft;
mod format;
mod key_state;
mod kubernetes;
mod plan;
#[cfg(test)]
mod plan_test;
mod replay;
mod requests;
mod screen;
mod verify;
mod writer;

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail, ensure};
use jiff::Timestamp;
use raftery_backup::catalog::Moment;
use raftery_client::signals;
use raftery_config::shell_quote;
use raftery_proto::mvccpb::KeyValue;

use self::draft::{Draft, Unsaved};
use self::format::Record;
use self::key_state::Side;
use self::plan::Plan;
use self::screen::say;
use crate::args::RewindArgs;
use crate::output::refuse_neighbours;
use crate::past::Past;
use crate::progress::Progress;
use crate::{prompt, subject};

struct Rewind<'a> {
    args: &'a RewindArgs,
    past: Past,
    path: PathBuf,
    /// The next steps if the command stops now.
    advice: Option<String>,
}

/// Returns false if a key is missing at the end, or differs and could not be written.
pub(crate) async fn run(args: &RewindArgs) -> Result<bool> {
    subject::ensure_not_blank(&args.subject.node)?;
    let mut rewind = Rewind {
        args,
        path: plan_path(args)?,
        past: Past::find(&args.subject, &args.source).await?,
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
        let is_reopened = args.resume.is_some() || args.undo.is_some();
        let (mut plan, unsaved) = if is_reopened {
            (Box::pin(self.reopen(progress)).await?, None)
        } else {
            let (plan, unsaved) = Box::pin(self.draft(progress)).await?;
            (plan, Some(unsaved))
        };
        let checked = Box::pin(checks::run(&self.past.session, &mut plan, progress)).await;
        progress.finish();
        let counts = screen::preview(&plan, args)?;
        let refusal = match plan.goal {
            Side::Past => Box::pin(kubernetes::refusal(&self.past, &plan, args, progress)).await?,
            Side::Preview => None,
        };
        if plan.entries.is_empty() {
            say(
                "There is nothing to rewind. If you expected keys, check the selection and the revision with `raftery history`.",
            );
            return Ok(true);
        }
        if checked.is_ok() && refusal.is_none() && counts != [0; 3] && !args.dry_run && !args.yes {
            let question = screen::question(counts);
            prompt::confirm(&question, &prompt::YES, "no key was changed").await?;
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
        if let Some(cause) = refusal {
            self.advice = None;
            bail!("{cause}");
        }
        checked?;
        if args.dry_run {
            if is_reopened {
                self.verify(&plan, progress).await?;
            } else {
                screen::list_skipped(&plan);
            }
            say(self.advice.as_deref().unwrap_or("No key was changed."));
            return Ok(true);
        }
        self.write(&mut plan, progress).await
    }

    async fn draft(&self, progress: &Progress) -> Result<(Plan, Unsaved)> {
        let (past, args) = (&self.past, self.args);
        let source = args
            .from_plan
            .as_deref()
            .map(|it| Plan::open(it, Side::Past))
            .transpose()?;
        let selection = source
            .as_ref()
            .map_or_else(|| args.selection.selection(), Plan::selection)?;
        let mut draft = Draft::create(&self.path, args.exact)?;
        let cluster = past.revisions(&selection).await?;
        if let Some(source) = &source {
            draft.add_past_of(source)?;
            if source.summary.cluster_id != cluster.cluster_id {
                progress.note("Warning: the saved plan belongs to another cluster.");
            }
        } else if let Some(moment) = args.moment() {
            let add = |pair: KeyValue| {
                selection.note(&pair.key);
                draft.add_past(&pair)
            };
            draft.summary.past_revision = past.keys_at(&selection, moment, progress, add).await?;
        }
        let revision = draft.summary.past_revision;
        if args.exact && source.is_some() {
            progress.note(&format!("Warning: --exact covers only the keys in the saved plan. To reset other keys, rewind to revision {revision} without --from-plan."));
        } else if args.exact && !draft.has_past_keys() {
            progress.note(&format!("Warning: no selected key existed at revision {revision}, so --exact deletes all that have no lease."));
        }
        if let Some(last) = args.deleted_until {
            ensure!(
                last > revision,
                "--deleted-until must be after revision {revision}"
            );
            let add = |pair: KeyValue| {
                draft.add_survivor(&pair.key);
                Ok(())
            };
            past.keys_at(&selection, Moment::Revision(last), progress, add)
                .await?;
        }
        let wants = |key: &[u8]| {
            selection.note(key);
            source.as_ref().is_none_or(|it| it.position(key).is_some())
        };
        let now = past
            .present_keys(&selection, progress, wants, |it| draft.add_present(&it))
            .await?;
        // A saved plan has fixed its keys already.
        if source.is_none() {
            refuse_neighbours(&selection)?;
        }
        let summary = &mut draft.summary;
        (summary.cluster_id, summary.lineage) = (cluster.cluster_id, cluster.lineage);
        summary.preview_revision = now;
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
                // A plan that was never applied has nothing to undo, and stays usable.
                if !plan.pending().is_empty() || !plan.unanswered().is_empty() {
                    plan.append(&Record::UndoStarted)?;
                }
                self.hint("continue the undo", "undo")
            }
        });
        Box::pin(writer::write_all(&self.past.session, plan, progress)).await?;
        let (result, is_complete) = self.verify(plan, progress).await?;
        if plan.goal == Side::Past {
            say(&undo);
        }
        say(&result);
        Ok(is_complete)
    }

    /// Lists the keys that are not at the goal. Returns the last line, and whether it counts all keys as done.
    async fn verify(&self, plan: &Plan, progress: &Progress) -> Result<(String, bool)> {
        let outcomes = Box::pin(verify::run(&self.past, plan, progress)).await?;
        progress.finish();
        screen::list_skipped(plan);
        let (result, missing, different) = screen::result(plan, &outcomes);
        if plan.goal == Side::Past && missing > 0 {
            let purpose = "bring back the missing keys once no client deletes them";
            say(&self.hint(purpose, "from-plan"));
        }
        Ok((result, missing + different == 0))
    }

    fn hint(&self, purpose: &str, flag: &str) -> String {
        let command = self.past.command("rewind");
        let path = shell_quote(&self.path.to_string_lossy());
        let overrides = [
            (self.args.allow_terminating, " --allow-terminating"),
            (self.args.allow_rotated_keys, " --allow-rotated-keys"),
        ];
        let overrides = String::from_iter(overrides.iter().filter(|it| it.0).map(|it| it.1));
        format!("To {purpose}, run:\n  {command}{overrides} --{flag} {path}")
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

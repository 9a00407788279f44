//! `raftery backup delete`.

use std::io::{self, IsTerminal, Write};

use anyhow::{Context, Result, ensure};
use raftery_backup::catalog::History;

use super::shared;
use crate::args::{DeleteArgs, FileArgs};
use crate::output::{count, format_bytes, printable};
use crate::progress::Progress;

pub(super) async fn run(args: &DeleteArgs, files: &FileArgs) -> Result<()> {
    let bucket = shared::open_for_names(&args.url)?;
    let catalog = shared::catalog(&bucket).await?;
    let url = printable(bucket.url());
    let histories = shared::histories(&catalog, args.history)
        .with_context(|| format!("nothing was deleted in {url}"))?;
    let objects = Vec::from_iter(histories.iter().flat_map(|history| &history.objects));
    let bytes: u64 = objects.iter().map(|object| object.bytes).sum();
    let amount = format!(
        "{} ({})",
        count(objects.len() as u64, "object"),
        format_bytes(bytes as i64)
    );
    if !args.yes {
        confirm(&format!("{amount} in {url}"), &histories)?;
    }
    Progress::during(async |progress| {
        let place = progress.workplace(files.scratch_dir.as_deref())?;
        // The oldest go first, so an interruption leaves the most useful ones.
        for history in &histories {
            bucket.delete(&place, &history.names_to_delete()).await?;
        }
        anyhow::Ok(())
    })
    .await?;
    let kept = match catalog.others.len() {
        0 => String::new(),
        number => format!(" Kept {} of other origin.", count(number as u64, "object")),
    };
    Ok(writeln!(io::stdout(), "Deleted {amount} in {url}.{kept}")?)
}

fn confirm(what: &str, histories: &[&History]) -> Result<()> {
    let listed = String::from_iter(histories.iter().map(|history| format!("{history}\n")));
    // A closed pipe must not pass for success, and without the question no answer counts.
    let asked = write!(io::stderr(), "This deletes {what} for good:\n{listed}");
    ensure!(
        asked.is_ok() && io::stdin().is_terminal(),
        "there is no terminal to ask on, so nothing was deleted; to delete this, add --yes"
    );
    eprint!("To delete this, type yes: ");
    let answer = io::stdin().lines().next().transpose()?.unwrap_or_default();
    ensure!(
        answer.trim().eq_ignore_ascii_case("yes"),
        "the answer was not yes, so nothing was deleted"
    );
    Ok(())
}

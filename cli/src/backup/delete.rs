//! `raftery backup delete`.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_backup::Bucket;

use super::shared;
use crate::args::{DeleteArgs, FileArgs};
use crate::output::{count, format_bytes, printable};
use crate::progress::Progress;
use crate::prompt;

pub(super) async fn run(args: &DeleteArgs, files: &FileArgs) -> Result<()> {
    let bucket = shared::open_for_names(&args.url)?;
    let catalog = shared::catalog(&bucket).await?;
    let url = printable(bucket.url());
    let remove_unfinished = || bucket.remove_unfinished(args.history, Duration::ZERO);
    // A process that was killed during its first base has left nothing else.
    if catalog.directories().next().is_none()
        && args.yes
        && let removed @ 1.. = remove_unfinished().await?
    {
        let amount = count(removed, "unfinished upload");
        return Ok(writeln!(io::stdout(), "Deleted {amount} in {url}.")?);
    }
    let histories = Vec::from_iter(
        catalog
            .directories()
            .filter(|it| args.history.is_none_or(|id| it.id == id)),
    );
    if histories.is_empty() {
        shared::histories(&catalog, args.history)
            .with_context(|| format!("nothing was deleted in {url}"))?;
    }
    let objects = Vec::from_iter(histories.iter().flat_map(|history| &history.objects));
    let bytes: u64 = objects.iter().map(|object| object.bytes).sum();
    let amount = format!(
        "{} ({})",
        count(objects.len() as u64, "object"),
        format_bytes(bytes)
    );
    if !args.yes {
        let listed = String::from_iter(histories.iter().map(|history| format!("{history}\n")));
        let _ = write!(
            io::stderr(),
            "This permanently deletes {amount} in {url}:\n{listed}"
        );
        let question = "To delete this, type yes: ";
        prompt::confirm(question, &["yes"], "nothing was deleted").await?;
    }
    let has_versions = Progress::during(async |progress| {
        let place = progress.workplace(files.scratch_dir.as_deref())?;
        // The oldest go first, so an interruption leaves the most useful ones.
        let mut locks = Vec::new();
        for history in &histories {
            match bucket.delete(&place, &history.names_to_delete()).await {
                Err(error) if Bucket::is_locked(&error) => {
                    locks.push(format!("{}: {error}", history.id));
                }
                result => result?,
            }
        }
        remove_unfinished().await?;
        ensure!(locks.is_empty(), locks.join("\n"));
        bucket.forget(&histories).await?;
        bucket.has_hidden_versions().await
    })
    .await?;
    let mut kept = match catalog.others.len() {
        0 => String::new(),
        number => format!(" Kept {} of other origin.", count(number as u64, "object")),
    };
    if has_versions {
        kept += " The object storage keeps the data as old versions, until you or a lifecycle rule delete those.";
    }
    Ok(writeln!(io::stdout(), "Deleted {amount} in {url}.{kept}")?)
}

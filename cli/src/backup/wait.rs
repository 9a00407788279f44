//! `raftery backup wait`.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Result, bail};
use jiff::Timestamp;
use raftery_backup::Bucket;
use raftery_backup::catalog::{Catalog, History};
use tokio::time::{sleep, timeout};

use super::shared;
use crate::args::WaitArgs;
use crate::progress::Progress;

/// Object stores charge for each listing, so the pauses grow.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

pub(super) async fn run(args: &WaitArgs) -> Result<()> {
    let mut last_seen = "The first listing has not ended".to_owned();
    let result = Progress::during(async |progress| {
        timeout(args.timeout, poll(args, progress, &mut last_seen)).await
    });
    let Ok(summary) = result.await else {
        let wanted = args.revision.map_or("the latest writes".to_owned(), |it| {
            format!("revision {it}")
        });
        bail!(
            "the backup can't restore {wanted} after {}; check the URL, and that `backup run` works. {last_seen}",
            humantime::format_duration(args.timeout)
        );
    };
    Ok(writeln!(io::stdout(), "{}", summary?)?)
}

async fn poll(args: &WaitArgs, progress: &Progress, last_seen: &mut String) -> Result<String> {
    let (start, mut pause, mut bucket) = (Timestamp::now(), PAUSE_MIN, None);
    progress.wait("Waiting for the backup");
    loop {
        if bucket.is_none() {
            bucket = open(&args.url)?;
        }
        *last_seen = match &bucket {
            None => "Its directory doesn't exist".to_owned(),
            Some(bucket) => match bucket.catalog().await {
                Ok(catalog) => match success(&catalog, args.revision, start) {
                    Some(summary) => return Ok(summary),
                    None if catalog.histories.is_empty() => "There is no backup".to_owned(),
                    None => format!("It has:\n{catalog}"),
                },
                Err(error) => {
                    progress.note(&format!("Warning: {error:#}"));
                    "Its last listing failed".to_owned()
                }
            },
        };
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause + pause / 4);
    }
}

/// Returns `None` for a missing directory: a `backup run` that has just been started will create it.
fn open(url: &str) -> Result<Option<Bucket>> {
    match shared::open_for_names(url) {
        Err(error)
            if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::NotFound) =>
        {
            Ok(None)
        }
        opened => opened.map(Some),
    }
}

fn success(catalog: &Catalog, revision: Option<i64>, start: Timestamp) -> Option<String> {
    let Some(revision) = revision else {
        let point = catalog
            .histories
            .iter()
            .filter_map(History::recovery_point)
            .max()?;
        return (point > start).then(|| format!("The backup has all writes before {point}."));
    };
    let mut spans = catalog.histories.iter().flat_map(History::spans);
    let is_there = spans.any(|span| (span.first_revision..=span.last_revision).contains(&revision));
    is_there.then(|| format!("Revision {revision} can be restored."))
}

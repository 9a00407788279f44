//! Decides which history a process continues or begins.

use std::time::Duration;

use anyhow::{Result, bail};
use jiff::Timestamp;
use tokio::time::sleep;

use super::recording::{Job, Recording};
use crate::catalog::{Catalog, History, Moment};
use crate::client::{Cursor, Reads, Seen};
use crate::fault::Fault;
use crate::name::{HistoryId, Kind, Name};

/// One damaged object may look like one with another key.
const OBJECTS_TRIED: usize = 3;
const UPLOAD_TIME: Duration = Duration::from_secs(2);

/// `broken` is a history with the revision after which the cluster couldn't continue it.
pub(super) async fn find<'a>(
    job: &'a Job<'a>,
    broken: Option<(HistoryId, i64)>,
) -> Result<Recording<'a>> {
    let catalog = job.bucket.catalog().await?;
    job.monitor.show_catalog(&catalog);
    let seen = job.cluster.revision().await;
    let newest = match &seen {
        Ok(seen) => (catalog.histories.iter()).rfind(|it| it.id.cluster_id == seen.cluster_id),
        // Whoever recovers a cluster that is down needs to know how far its backup reaches.
        Err(_) => catalog.choose(None, Moment::Latest).ok(),
    };
    match newest {
        Some(history) => job.monitor.show_history(history),
        None => job.monitor.show_no_history(),
    }
    let seen = seen?;
    match newest {
        None => check_predecessors(job, &catalog, seen).await?,
        Some(own) => {
            let head = head(job, own).await?;
            if head.revision > 0
                && broken.is_none_or(|(id, revision)| id != own.id || revision < head.revision)
            {
                job.place.note(&format!(
                    "Continuing the history {} after revision {}",
                    own.id, head.revision
                ));
                return Ok(Recording::new(job, own.clone(), head));
            }
        }
    }
    let number = catalog
        .histories
        .last()
        .map_or(0, |it| it.id.number)
        .saturating_add(1);
    let id = HistoryId {
        number,
        cluster_id: seen.cluster_id,
    };
    job.place.note(&format!(
        "Beginning the history {id} at revision {}",
        seen.revision
    ));
    job.monitor.count_history();
    let first = Cursor {
        revision: seen.revision,
        digest: None,
    };
    Ok(Recording::new(
        job,
        History {
            id,
            objects: Vec::new(),
        },
        first,
    ))
}

/// Returns the newest stored revision. Fails if the keys don't open the newest objects.
async fn head(job: &Job<'_>, history: &History) -> Result<Cursor> {
    let with_data = history
        .changes()
        .map(|(_, last, _)| last)
        .chain(history.bases().map(|(revision, _)| revision));
    let revision = with_data
        .max()
        .unwrap_or_else(|| history.highest_revision());
    let has_digest = |name: &Name| matches!(name.kind, Kind::Changes { .. } | Kind::Point { .. });
    let mut names = Vec::from_iter(
        history
            .objects
            .iter()
            .map(|it| it.name)
            .filter(|it| !matches!(it.kind, Kind::Base { .. })),
    );
    let is_at_head = |name: &Name| has_digest(name) && name.kind.revision() == Some(revision);
    names.sort_by_key(|name| (is_at_head(name), name.time));
    let mut refusal = None;
    for name in names.iter().rev().take(OBJECTS_TRIED) {
        match job.bucket.header(job.place, *name).await {
            Ok(header) => {
                return Ok(Cursor {
                    revision,
                    digest: header.digest.filter(|_| is_at_head(name)),
                });
            }
            Err(error) if Fault::lost_object(&error).is_some() => {
                job.place.note(&format!("Warning: {error}"));
            }
            Err(error) if matches!(error.downcast_ref(), Some(Fault::WrongKey(_))) => {
                refusal = Some(error);
            }
            Err(error) => return Err(error),
        }
    }
    match refusal {
        Some(error) => bail!("{error}. If that key is lost, use another URL"),
        None => Ok(Cursor {
            revision,
            digest: None,
        }),
    }
}

/// Fails unless the cluster takes the place of those that have used the URL before.
async fn check_predecessors(job: &Job<'_>, catalog: &Catalog, seen: Seen) -> Result<()> {
    let url = job.bucket.url();
    if let Some(other) = catalog
        .histories
        .iter()
        .find(|it| !it.may_precede(seen.revision))
    {
        bail!(
            "{url} has the history {} of another cluster, which the cluster {:x} can't continue: only a restore with a raised \
             revision does. Give this cluster a URL of its own",
            other.id,
            seen.cluster_id
        );
    }
    let last_seen = |catalog: &Catalog| {
        let others = catalog
            .histories
            .iter()
            .filter(|it| it.id.cluster_id != seen.cluster_id);
        others.map(|it| (it.times().1, it.id)).max()
    };
    let Some((time, other)) = last_seen(catalog) else {
        return Ok(());
    };
    let age = Duration::try_from(Timestamp::now().duration_since(time)).unwrap_or_default();
    if let Some(rest) = (job.settings.interval + UPLOAD_TIME).checked_sub(age) {
        sleep(rest).await;
        if last_seen(&job.bucket.catalog().await?) > Some((time, other)) {
            bail!(
                "another cluster still writes the history {other} in {url}. A copy of a cluster needs a URL of its own"
            );
        }
    }
    Ok(())
}

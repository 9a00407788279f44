//! Reads some keys, or their changes, from a backup.
//!
//! ```text
//! Bucket ──> write ──> a stream of the selected writes ──> a temporary file ──> Excerpt
//! ```
//!
//! [`write`] keeps nothing, so it can run beside `backup run` in a small pod. The receiver finds the newest writes.

mod changes;
mod items;
mod keys;
mod query;
mod received;

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jiff::{SignedDuration, Timestamp};

pub use self::items::{Conclusion, Run, Witness};
use self::items::{Item, Sink};
pub use self::query::{Query, Wanted};
pub use self::received::Excerpt;
use crate::bucket::Bucket;
use crate::catalog::{Ancestor, Catalog, History, Moment};
use crate::fault::Fault;
use crate::format;
use crate::workplace::Workplace;

/// So many of the newest objects are searched for a put.
const WITNESS_OBJECTS_MAX: usize = 8;
/// The next upload is awaited for a time that is at most so far beyond the end of the backup.
const UPLOAD_LAG_MAX: SignedDuration = SignedDuration::from_secs(60);
const UPLOAD_WAIT_MAX: Duration = Duration::from_secs(30);
const UPLOAD_POLL_PERIOD: Duration = Duration::from_secs(1);

/// Writes the stream that [`Excerpt::open`] reads. Only a base backup of etcd needs temporary files.
pub async fn write(
    bucket: &Bucket,
    place: &Workplace,
    query: &Query,
    out: impl Write + Send + 'static,
) -> Result<()> {
    let sink = Sink::new(query.selection()?, out);
    place.wait("Listing the backup");
    let catalog = match (query.wanted, query.history()?) {
        (Wanted::KeysAtTime(time), None) => catalog_until(bucket, place, query, time).await?,
        _ => bucket.catalog().await?,
    };
    let read = async {
        let named = query.history()?;
        let line = match named {
            Some(_) => vec![Ancestor {
                history: catalog.choose(None, named, Moment::Latest)?,
                last_revision: i64::MAX,
            }],
            None => catalog.ancestry(&query.cluster())?,
        };
        let keys = |moment| keys::write(bucket, place, &catalog, &line, moment, &sink);
        let changes = |after, since| changes::write(bucket, place, &line, after, since, &sink);
        let conclusion = match query.wanted {
            Wanted::KeysAtRevision(revision) => keys(Moment::Revision(revision)).await?,
            Wanted::KeysAtTime(time) => keys(Moment::Time(time)).await?,
            Wanted::ChangesAfter(revision) => changes(revision, None).await?,
            Wanted::ChangesSince(time) => changes(0, Some(time)).await?,
        };
        let head = line[0].history;
        anyhow::Ok(Conclusion {
            head: head.id.to_string(),
            head_revision: head.highest_revision(),
            has_lineage: head.lineage().is_some(),
            witness: witness(bucket, place, head).await?,
            ..conclusion
        })
    };
    let conclusion = read
        .await
        .with_context(|| format!("cannot use the backup {}", bucket.url()))?;
    sink.send(&Item {
        conclusion: Some(conclusion),
        ..Item::default()
    })
}

/// Lists the backup until it reaches a time, because the last few seconds have not been uploaded yet.
async fn catalog_until(
    bucket: &Bucket,
    place: &Workplace,
    query: &Query,
    time: Timestamp,
) -> Result<Catalog> {
    let began = Instant::now();
    loop {
        let catalog = bucket.catalog().await?;
        // The caller reports a backup of another cluster.
        let line = catalog.ancestry(&query.cluster()).unwrap_or_default();
        let end = line
            .iter()
            .flat_map(|it| it.history.spans())
            .map(|it| it.until)
            .max();
        let Some(end) = end.filter(|end| *end < time) else {
            return Ok(catalog);
        };
        ensure!(
            time.duration_since(end) <= UPLOAD_LAG_MAX && began.elapsed() < UPLOAD_WAIT_MAX,
            "the backup {} ends at {end}. If it is running, try again with --time {time} after its next upload. \
             Otherwise, find the revision with `raftery history`, and use --revision",
            bucket.url()
        );
        place.wait("Waiting for the backup's next upload");
        tokio::time::sleep(UPLOAD_POLL_PERIOD).await;
    }
}

async fn witness(bucket: &Bucket, place: &Workplace, history: &History) -> Result<Option<Witness>> {
    let names = Vec::from_iter(history.changes().map(|(.., object)| object.name));
    for name in names.into_iter().rev().take(WITNESS_OBJECTS_MAX) {
        let (keys, sealed) = (bucket.keys.clone(), bucket.get(name).await);
        let find = move |_: &Workplace| {
            let mut newest = None;
            format::read_object(name, keys.open(name, &sealed?[..])?, |piece| {
                newest = piece
                    .into_records()
                    .filter_map(Witness::of)
                    .last()
                    .or(newest.take());
                anyhow::Ok(())
            })?;
            Ok(newest)
        };
        match place.blocking(find).await {
            Ok(None) => {}
            // The excerpt does not need this object.
            Err(error) if error.is::<Fault>() => {}
            found => return found,
        }
    }
    Ok(None)
}

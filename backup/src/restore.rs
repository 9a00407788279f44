//! Restores a backup into a snapshot file, or into a cluster that waits for an import.

use std::io::Write;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail};
use jiff::Timestamp;
use raftery_etcd_file::{Contents, EtcdFile, SnapshotWriter};
use raftery_import::{Options, Prepared};
use raftery_proto::imports::move_state::Phase;
use raftery_proto::imports::{Source, Users};
use serde::Serialize;

use crate::bucket::Bucket;
use crate::catalog::{Catalog, Moment};
use crate::client::Session;
use crate::fault::Fault;
use crate::name::{HistoryId, Kind};
use crate::replay::{Fetched, Written, fetch};
use crate::workplace::{Unit, Workplace};

/// Says what is restored, and how.
#[derive(Clone, Copy, Debug)]
pub struct Choice {
    /// `None`: the one that has the moment.
    pub history: Option<HistoryId>,
    /// The state to restore.
    pub moment: Moment,
    /// Keeps the revision and the history of keys. Otherwise the revision is raised, and watchers list again.
    pub keeps_revision: bool,
    /// Also uses changes after which a verification has found another hash.
    pub accepts_mismatch: bool,
}

/// The result of a restore.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Restored {
    /// The history that was used.
    pub history: HistoryId,
    /// The newest restored revision.
    pub revision: i64,
    /// No restored write is later.
    pub time: Timestamp,
    /// The revision of the file or the cluster.
    pub new_revision: i64,
    /// The number of keys.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of users.
    pub users: u64,
}

/// The result of [`into_cluster`].
#[derive(Clone, Copy, Debug)]
pub enum Outcome {
    /// The cluster serves the backup's data.
    Restored(Restored),
    /// There is no backup, and the cluster serves clients without data.
    StartedEmpty,
    /// The cluster served clients before, and is unchanged.
    ServesAlready,
}

/// Writes a snapshot in etcd's format. `append` gets its bytes, and `out` is returned.
pub async fn into_file<W: Send + 'static>(
    bucket: &Bucket,
    place: &Workplace,
    choice: Choice,
    mut out: W,
    append: fn(&mut W, &[u8]) -> Result<()>,
) -> Result<(Restored, W)> {
    place.wait("Listing the backup");
    let catalog = bucket.catalog().await?;
    let (fetched, restored) = fetch_choice(bucket, place, &catalog, choice, None).await?;
    let write = move |place: &Workplace| {
        let raised = (!choice.keeps_revision).then_some(restored.new_revision);
        let written = fetched.write(
            place,
            compact_revision(&fetched, choice),
            raised,
            &mut |bytes| append(&mut out, bytes),
        )?;
        Ok((restored.with(written), out))
    };
    place.blocking(write).await
}

/// Imports a backup, or the rest of it. With `may_start_empty`, a listing without any object opens the cluster.
pub async fn into_cluster(
    bucket: &Bucket,
    place: &Workplace,
    choice: Choice,
    cluster: &Session,
    may_start_empty: bool,
) -> Result<Outcome> {
    place.wait("Connecting");
    let begun = match cluster.import_state().await? {
        None => return Ok(Outcome::ServesAlready),
        Some(state) if state.phase() == Phase::Open => return Ok(Outcome::ServesAlready),
        Some(state) if state.phase() == Phase::Waiting => state.import,
        Some(_) => {
            bail!("the cluster has begun a move; repeat `raftery move`, or use a new cluster")
        }
    };
    place.wait("Listing the backup");
    let catalog = bucket.catalog().await?;
    let is_missing = catalog.histories.is_empty() && catalog.others.is_empty();
    if is_missing && may_start_empty && choice.history.is_none() && choice.moment == Moment::Latest
    {
        if bucket.has_hidden_versions().await? {
            bail!(
                "the backup in {} was deleted, but the store keeps it as old versions. To restore it, make them \
                 current again, in S3 by removing the delete markers. To start empty, delete them or use another URL",
                bucket.url()
            );
        }
        import(place, cluster, empty_file(place)?, 0).await?;
        return Ok(Outcome::StartedEmpty);
    }
    let (fetched, restored) = fetch_choice(bucket, place, &catalog, choice, begun).await?;
    let compact = compact_revision(&fetched, choice);
    let (file, written) = place
        .blocking(move |place| fetched.into_file(place, compact))
        .await?;
    import(
        place,
        cluster,
        file,
        (restored.new_revision - restored.revision).unsigned_abs(),
    )
    .await?;
    Ok(Outcome::Restored(restored.with(written)))
}

/// Fetches a moment, from other objects if some are damaged. An import that has `begun` keeps its revision and
/// its bump, even if the backup has grown since.
async fn fetch_choice(
    bucket: &Bucket,
    place: &Workplace,
    catalog: &Catalog,
    choice: Choice,
    begun: Option<Source>,
) -> Result<(Fetched, Restored)> {
    let failed = || format!("cannot restore from {}", bucket.url());
    let mut usable = catalog.clone();
    for history in usable
        .histories
        .iter_mut()
        .filter(|_| choice.accepts_mismatch)
    {
        history
            .objects
            .retain(|it| !matches!(it.name.kind, Kind::Mismatch { .. }));
    }
    let mut history = usable
        .choose(choice.history, choice.moment)
        .with_context(failed)?
        .clone();
    let moment = match choice.moment {
        Moment::Latest => {
            Moment::Revision(begun.map_or(history.highest_revision(), |it| it.revision))
        }
        Moment::Revision(_) | Moment::Time(_) => choice.moment,
    };
    let mut lost = String::new();
    let fetched = loop {
        let Some(base) = history.base_for(moment) else {
            bail!(
                "{}: {lost}{moment} can't be reached. Choose an earlier --revision or --time, or another --history:\n{history}",
                failed()
            );
        };
        let error = match fetch(bucket, place, &history, base, moment).await {
            Ok(fetched) => break fetched,
            Err(error) => error,
        };
        let Some(name) = Fault::lost_object(&error).filter(|name| history.contains(*name)) else {
            return Err(anyhow!("{lost}{error:#}").context(failed()));
        };
        place.note(&format!("Warning: {error}; trying without it"));
        lost += &format!("{error}. So ");
        history.objects.retain(|object| object.name != name);
    };
    if fetched.is_next_late {
        place.note(&format!(
            "Warning: the backup wasn't following the cluster at {moment}. Writes after {} may be missing; --revision can reach them",
            fetched.time
        ));
    }
    let new_revision = match begun {
        Some(source) => source
            .revision
            .saturating_add_unsigned(source.bump)
            .max(fetched.revision),
        None if choice.keeps_revision => fetched.revision,
        None => catalog.raised_revision(Timestamp::now()),
    };
    let users = fetched.users.users.len() as u64;
    let restored = Restored {
        history: history.id,
        revision: fetched.revision,
        time: fetched.time,
        new_revision,
        keys: 0,
        leases: 0,
        users,
    };
    Ok((fetched, restored))
}

/// A bump ends all history, so then none is written. It would count against the quota of an import.
fn compact_revision(fetched: &Fetched, choice: Choice) -> i64 {
    if choice.keeps_revision {
        fetched.compact_revision
    } else {
        fetched.revision
    }
}

fn empty_file(place: &Workplace) -> Result<EtcdFile> {
    let contents = Contents {
        compact_revision: -1,
        index: 1,
        term: 1,
        leases: Vec::new(),
        users: Users::default(),
    };
    let (layout, ..) = SnapshotWriter::measuring().finish(&contents);
    let (_, bytes, _) = SnapshotWriter::new(layout).finish(&contents);
    let mut file = place.file()?;
    file.write_all(&bytes)
        .with_context(|| place.cannot_write())?;
    Ok(EtcdFile::from_file(file, place.dir())?)
}

async fn import(
    place: &Workplace,
    cluster: &Session,
    file: EtcdFile,
    bump_revision: u64,
) -> Result<()> {
    let prepare = move |place: &Workplace| {
        let report = |done, total| place.report("Checking the snapshot", Unit::Steps, done, total);
        Ok(Prepared::from_file(
            file,
            Options {
                bump_revision,
                ..Options::default()
            },
            report,
        )?)
    };
    let prepared = Arc::new(place.blocking(prepare).await?);
    let sent = raftery_import::send(
        &prepared,
        |step| cluster.import_step(step),
        |at| match at.done_bytes < at.total_bytes {
            true => place.report("Sending", Unit::Bytes, at.done_bytes, at.total_bytes),
            false => place.wait("Waiting for the cluster to verify the data"),
        },
    );
    sent.await.map(drop).context("cannot import the backup")
}

impl Restored {
    fn with(self, Written { keys, leases }: Written) -> Self {
        Self {
            keys,
            leases,
            ..self
        }
    }
}

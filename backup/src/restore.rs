//! Restores a backup into a snapshot file, or into a cluster that waits for an import.

use std::io::Write;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use jiff::Timestamp;
use raftery_client::Selection;
use raftery_etcd_file::{Contents, EtcdFile, SnapshotWriter};
use raftery_import::{Options, Prepared};
use raftery_proto::imports::move_state::Phase;
use raftery_proto::imports::{Source, Users};
use serde::Serialize;

use crate::bucket::Bucket;
use crate::catalog::{Catalog, History, Moment, Object, Preference};
use crate::client::Session;
use crate::fault::Fault;
use crate::name::{HistoryId, Kind};
use crate::replay::{Fetched, Written, fetch};
use crate::workplace::{Unit, Workplace};

/// The quota of a Raftery counts this much for each write, besides its key and its value.
pub(crate) const WRITE_OVERHEAD_BYTES: u64 = 64;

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

impl Choice {
    /// Returns true if a person has named a history, a revision or a time.
    fn is_named(self) -> bool {
        self.history.is_some() || self.moment != Moment::Latest
    }
}

/// Returns the cluster's `own` backup if that descends from `source`, which is then a leftover in its manifest.
pub async fn preferred<'a>(
    source: &'a Bucket,
    own: Option<&'a Bucket>,
    place: &Workplace,
    choice: Choice,
) -> Result<&'a Bucket> {
    let Some(own) = own.filter(|_| !choice.is_named()) else {
        return Ok(source);
    };
    place.wait("Listing the backup");
    let (url, source_url) = (own.url(), source.url());
    let advice = || {
        format!(
            "the cluster's own backup {url} may be newer than {source_url}. To restore the cluster's own backup, use \
             its URL for the restore. To restore the other backup, name its history in --history"
        )
    };
    let ours = own.catalog().await.with_context(advice)?;
    if ours.histories.is_empty() {
        return Ok(source);
    }
    let theirs = source.catalog().await.with_context(advice)?;
    match ours.prefer_to(&theirs, source.owner()) {
        Preference::Source => Ok(source),
        Preference::Own => {
            place.note(&format!(
                "Restoring the cluster's own backup {url} in place of {source_url}"
            ));
            Ok(own)
        }
        Preference::Unclear => bail!("{}:\n{theirs}", advice()),
    }
}

/// Writes a snapshot in etcd's format. `append` gets its bytes, and `out` is returned.
pub async fn into_file<W: Send + 'static>(
    bucket: &Bucket,
    place: &Workplace,
    choice: Choice,
    out: W,
    append: fn(&mut W, &[u8]) -> Result<()>,
) -> Result<(Restored, W)> {
    selection_into_file(bucket, place, choice, None, out, append).await
}

/// Like [`into_file`]. With a selection, the snapshot has only those keys and their leases, and no users.
pub async fn selection_into_file<W: Send + 'static>(
    bucket: &Bucket,
    place: &Workplace,
    choice: Choice,
    selection: Option<Selection>,
    mut out: W,
    append: fn(&mut W, &[u8]) -> Result<()>,
) -> Result<(Restored, W)> {
    ensure!(
        selection.is_none() || !choice.keeps_revision,
        "a snapshot of selected keys cannot keep the revision"
    );
    place.wait("Listing the backup");
    let catalog = bucket.catalog().await?;
    let (mut fetched, mut restored) = fetch_choice(bucket, place, &catalog, choice, None).await?;
    if selection.is_some() {
        (fetched.selection, fetched.users, restored.users) = (selection, Users::default(), 0);
        // The mark in the revision would let a cluster with a part of the data pass for the history's successor.
        restored.new_revision += 1;
    }
    let write = move |place: &Workplace| {
        let raised = (!choice.keeps_revision).then_some(restored.new_revision);
        let written = fetched.write(
            place,
            compact_revision(&fetched, choice),
            raised,
            &mut |bytes| append(&mut out, bytes),
        )?;
        ensure!(
            written.keys > 0 || fetched.selection.is_none(),
            "none of the selected keys exists at revision {}; check the prefix, or choose an earlier --time or --revision",
            restored.revision
        );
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
            bail!("the cluster has begun a migration; repeat `raftery move`, or use a new cluster")
        }
    };
    place.wait("Listing the backup");
    let catalog = bucket.catalog().await?;
    if catalog.is_empty() && may_start_empty && !choice.is_named() {
        if bucket.has_hidden_versions().await? {
            bail!(
                "the backup in {} was deleted, but the object storage keeps it as old versions. To restore it, make \
                 them current again, in S3 by removing the delete markers. To start empty, delete them or use \
                 another URL",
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
    import(place, cluster, file, restored.bump()).await?;
    Ok(Outcome::Restored(restored.with(written)))
}

/// Does all that [`into_cluster`] does before it sends. Also returns the size of the data, as a quota counts it.
pub(crate) async fn on_trial(
    bucket: &Bucket,
    place: &Workplace,
    choice: Choice,
) -> Result<(Restored, u64)> {
    let catalog = bucket.catalog().await?;
    let (fetched, restored) = fetch_choice(bucket, place, &catalog, choice, None).await?;
    let prepare = move |place: &Workplace| {
        let (file, written) = fetched.into_file(place, restored.revision)?;
        let options = Options {
            bump_revision: restored.bump(),
            ..Options::default()
        };
        let source = Prepared::from_file(file, options, |_, _| {})?.source;
        Ok((
            restored.with(written),
            source.bytes + source.records * WRITE_OVERHEAD_BYTES,
        ))
    };
    place.blocking(prepare).await
}

/// An import that has `begun` keeps its revision and its bump, even if the backup has grown since.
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
    let history = usable
        .choose_for(bucket.owner(), choice.history, choice.moment)
        .with_context(failed)?;
    let moment = match choice.moment {
        Moment::Latest => {
            Moment::Revision(begun.map_or(history.highest_revision(), |it| it.revision))
        }
        Moment::Revision(_) | Moment::Time(_) => choice.moment,
    };
    let read = async |history: &History, base| fetch(bucket, place, history, base, moment).await;
    let fetched = around_faults(place, catalog, history.clone(), moment, read)
        .await
        .with_context(failed)?;
    if let Some((ours, theirs)) = bucket.owner().zip(history.owner()).filter(|(a, b)| a != b) {
        place.note(&format!("Restoring the data of {theirs} for {ours}"));
    }
    let is_unreachable =
        |it: &&History| it.id > history.id && it.owner() == history.owner() && !it.has_begun();
    if let Some(later) = catalog
        .histories
        .iter()
        .rfind(is_unreachable)
        .filter(|_| !choice.is_named())
    {
        place.note(&format!("Warning: the cluster went on to revision {}, but the history {} has no base backup. The newest data that can be restored is that of {}", later.highest_revision(), later.id, history.id));
    }
    if matches!(moment, Moment::Time(time) if history.revision_by(time) > fetched.revision) {
        place.note(&format!("Warning: the backup's times around {moment} are out of order. Writes after revision {} may be missing; --revision can reach them", fetched.revision));
    }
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
        None => catalog.marked_revision(history.id, fetched.revision, choice.is_named()),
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

/// Tries other objects in place of those that are damaged, or need a key that is gone.
pub(crate) async fn around_faults<T>(
    place: &Workplace,
    catalog: &Catalog,
    mut history: History,
    moment: Moment,
    read: impl AsyncFn(&History, Object) -> Result<T>,
) -> Result<T> {
    let (mut lost, mut wrong_key) = (String::new(), None);
    while let Some(base) = history.base_for(moment) {
        let error = match Box::pin(read(&history, base)).await {
            Ok(fetched) => return Ok(fetched),
            Err(error) => error,
        };
        if let Some(&Fault::WrongKey(name)) = error.downcast_ref() {
            wrong_key.get_or_insert(error);
            history = history.without_points();
            history.objects.retain(|object| object.name != name);
            continue;
        }
        let Some(name) = Fault::lost_object(&error).filter(|name| history.contains(*name)) else {
            bail!(
                "{lost}{:#}",
                wrong_key.filter(|_| error.is::<Fault>()).unwrap_or(error)
            );
        };
        place.note(&format!("Warning: {error}; trying without it"));
        lost += &format!("{error}. So ");
        history.objects.retain(|object| object.name != name);
    }
    if let Some(error) = wrong_key {
        bail!("{lost}{error}");
    }
    let others = String::from_iter(
        catalog
            .histories
            .iter()
            .filter(|it| it.id != history.id)
            .map(|it| format!("\n{it}")),
    );
    bail!(
        "{lost}{moment} can't be reached. Choose an earlier --revision or --time, or another --history:\n{history}{others}"
    )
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
    fn bump(self) -> u64 {
        (self.new_revision - self.revision).unsigned_abs()
    }

    fn with(self, Written { keys, leases }: Written) -> Self {
        Self {
            keys,
            leases,
            ..self
        }
    }
}

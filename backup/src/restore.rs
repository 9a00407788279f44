//! Restores a backup into a snapshot file, or into a cluster that waits for an import.

mod activity;
mod sending;

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use jiff::Timestamp;
use raftery_client::{Selection, Session};
use raftery_proto::imports::Source;
use raftery_proto::imports::move_state::Phase;
use serde::Serialize;

pub use self::activity::Activity;
use self::sending::{OtherData, Outgoing, open_empty};
use crate::bucket::Bucket;
use crate::catalog::{Catalog, History, Moment, Object, Preference};
use crate::fault::Fault;
use crate::name::{HistoryId, Kind};
pub use crate::replay::Written;
use crate::replay::{Fetched, fetch};
use crate::workplace::Workplace;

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
    /// Opens a cluster without data if there is no backup.
    pub may_start_empty: bool,
    /// Ignores the backups of other owners, and takes none that a cluster still writes unless `history` names it.
    pub is_only_own: bool,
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
    /// What was restored.
    #[serde(flatten)]
    pub written: Written,
    /// Whether the cluster refuses writes, because the data exceeds its quota.
    #[serde(skip)]
    pub exceeds_quota: bool,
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

    /// A bump ends all history, so then none is restored. It would count against the quota of an import.
    /// An import that has `begun` keeps its history, even if the source has compacted since.
    fn prepare(
        self,
        place: &Workplace,
        fetched: &mut Fetched,
        begun: Option<Source>,
    ) -> Result<()> {
        match (self.keeps_revision, begun.filter(|it| it.bump == 0)) {
            (true, Some(begun)) => fetched.compact(place, |_| Ok(begun.compact_revision)),
            (true, None) => fetched.keep_history(place),
            (false, _) => fetched.drop_history(place),
        }
    }
}

/// Returns the cluster's `own` backup if that descends from `source`, which is then a leftover in its manifest.
pub async fn preferred<'a>(
    source: &'a Bucket,
    own: Option<&'a Bucket>,
    place: &Workplace,
    choice: Choice,
) -> Result<&'a Bucket> {
    let Some(own) = own.filter(|it| !choice.is_named() && it.url() != source.url()) else {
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
    let ours = list_own(own).await?;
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

async fn list_own(own: &Bucket) -> Result<Catalog> {
    own.catalog().await.with_context(|| {
        format!(
            "cannot list the cluster's own backup {}, which may have newer data. If it is lost, give the cluster another backup URL",
            own.url()
        )
    })
}

/// Fails if the cluster's `own` backup continues an earlier restore of the named state.
async fn ensure_no_leftover(
    catalog: &Catalog,
    own: &Bucket,
    moment: Moment,
    (history, revision): (HistoryId, i64),
) -> Result<()> {
    // The history may have grown since.
    let revision = (moment != Moment::Latest).then_some(revision);
    let ours = list_own(own).await?;
    ensure!(
        !ours.has_gone_on_from(own.owner(), catalog, history, revision),
        "the cluster was restored to this state of history {history} before, and its own backup continues from there. To \
         restore its latest data, remove --time, --revision and --history. To discard its later writes, restore the \
         cluster in place afterwards, or give it another backup URL"
    );
    Ok(())
}

/// Writes a snapshot in etcd's format. `append` gets its bytes.
/// With a selection, the snapshot has only those keys and their leases, and no users.
pub async fn into_file(
    bucket: &Bucket,
    place: &Workplace,
    choice: Choice,
    selection: Option<Selection>,
    mut append: impl FnMut(&[u8]) -> Result<()> + Send + 'static,
) -> Result<Restored> {
    ensure!(
        selection.is_none() || !choice.keeps_revision,
        "a snapshot of selected keys cannot keep the revision"
    );
    place.wait("Listing the backup");
    let catalog = bucket.catalog().await?;
    let raised = move |it: Restored| (!choice.keeps_revision).then_some(it.new_revision);
    let measure = async |mut fetched: Fetched, mut restored: Restored| {
        fetched.selection.clone_from(&selection);
        // The mark in the revision would let a cluster with a part of the data pass for the history's successor.
        restored.new_revision += i64::from(selection.is_some());
        let measure = move |place: &Workplace| {
            fetched.base.expect_several_reads(place);
            choice.prepare(place, &mut fetched, None)?;
            let (layout, written) =
                fetched.write(place, None, raised(restored), &mut |_| Ok(()))?;
            Ok((fetched, layout, restored.with(written)))
        };
        place.blocking(measure).await
    };
    let (fetched, layout, restored) =
        read_choice(bucket, place, &catalog, choice, None, measure).await?;
    ensure!(
        restored.written.keys > 0 || selection.is_none(),
        "none of the selected keys exists at revision {}; check the prefix, or choose an earlier --time or --revision",
        restored.revision
    );
    let write = move |place: &Workplace| {
        fetched.write(place, Some(layout), raised(restored), &mut append)?;
        Ok(restored)
    };
    place.blocking(write).await
}

/// Imports a backup, or the rest of it. Repeated attempts share `activity`. `own` is the backup that the cluster will write.
pub async fn into_cluster(
    bucket: &Bucket,
    own: Option<&Bucket>,
    place: &Workplace,
    choice: Choice,
    cluster: &Session,
    activity: &mut Activity,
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
    // While the object storage fails, another cluster cannot upload either.
    let catalog = (bucket.catalog().await).inspect_err(|_| *activity = Activity::default())?;
    let sole_owner = match choice.is_only_own {
        true => Some(bucket.owner().context("--only-own needs an --owner")?),
        false => None,
    };
    let has_no_backup = sole_owner.map_or(catalog.is_empty(), |it| catalog.has_nothing_of(it));
    if has_no_backup && choice.may_start_empty && !choice.is_named() {
        // The retention of other owners leaves old versions, too.
        if catalog.histories.is_empty() && bucket.has_hidden_versions().await? {
            bail!(
                "the backup in {} was deleted, but the object storage keeps it as old versions. To restore it, make \
                 them current again, in S3 by removing the delete markers. To start empty, delete them or use \
                 another URL",
                bucket.url()
            );
        }
        open_empty(cluster).await?;
        return Ok(Outcome::StartedEmpty);
    }
    if let Some(owner) = sole_owner.filter(|_| begun.is_none()) {
        let failed = || format!("cannot restore from {} yet", bucket.url());
        let history =
            (catalog.choose_own(owner, choice.history, choice.moment)).with_context(failed)?;
        if choice.history.is_none() {
            (activity.ensure_ended(&catalog, history, Instant::now())).with_context(failed)?;
        }
    }
    let own = own.filter(|_| choice.is_named() && begun.is_none());
    if let Some((own, state)) = own.zip(activity.named_state.get()) {
        ensure_no_leftover(&catalog, own, choice.moment, state).await?;
    }
    let send = async |fetched, restored: Restored| {
        if let Some(own) = own {
            let state = (restored.history, restored.revision);
            activity.named_state.set(Some(state));
            ensure_no_leftover(&catalog, own, choice.moment, state).await?;
        }
        let data = outgoing(place, choice, fetched, restored, begun).await?;
        if let Some(begun) = begun {
            // The members may have all records already. Other data must not replace them.
            data.resume(bucket, begun).await?;
        }
        let sent = data.send(cluster).await?;
        Ok(sent.map(|(written, exceeds_quota)| Restored {
            exceeds_quota,
            ..restored.with(written)
        }))
    };
    let sent = read_choice(bucket, place, &catalog, choice, begun, send).await?;
    sent.map(Outcome::Restored)
        .context("cannot import the backup")
}

/// Does all that [`into_cluster`] does, except for sending. Also returns the size of the data, as a quota counts it.
pub(crate) async fn on_trial(
    bucket: &Bucket,
    place: &Workplace,
    choice: Choice,
) -> Result<(Restored, u64)> {
    let catalog = bucket.catalog().await?;
    let check = async |fetched, restored: Restored| {
        let (source, written) = outgoing(place, choice, fetched, restored, None)
            .await?
            .check()
            .await?;
        let bytes = source.bytes + source.records * WRITE_OVERHEAD_BYTES;
        Ok((restored.with(written), bytes))
    };
    read_choice(bucket, place, &catalog, choice, None, check).await
}

async fn outgoing(
    place: &Workplace,
    choice: Choice,
    mut fetched: Fetched,
    restored: Restored,
    begun: Option<Source>,
) -> Result<Arc<Outgoing>> {
    let prepare =
        move |place: &Workplace| choice.prepare(place, &mut fetched, begun).map(|()| fetched);
    Ok(Outgoing::new(
        place,
        place.blocking(prepare).await?,
        restored.bump(),
    ))
}

/// Passes the chosen chain to `read`, and another one if `read` finds damage. An import that has `begun` keeps its
/// revision and its bump, even if the backup has grown since.
async fn read_choice<T>(
    bucket: &Bucket,
    place: &Workplace,
    catalog: &Catalog,
    choice: Choice,
    begun: Option<Source>,
    read: impl AsyncFn(Fetched, Restored) -> Result<T>,
) -> Result<T> {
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
        .choose(bucket.owner(), choice.history, choice.moment)
        .with_context(failed)?;
    let moment = match choice.moment {
        Moment::Latest => {
            Moment::Revision(begun.map_or(history.highest_revision(), |it| it.revision))
        }
        Moment::Revision(_) | Moment::Time(_) => choice.moment,
    };
    // The source may have begun another history since the import began.
    let history = match begun.is_some() && history.base_for(moment).is_none() {
        true => (usable.choose(bucket.owner(), choice.history, moment)).unwrap_or(history),
        false => history,
    };
    note_origin(bucket, place, catalog, history, choice);
    let attempt = async |intact: &History, base| {
        let fetched = fetch(bucket, place, intact, base, moment).await?;
        let new_revision = match begun {
            Some(source) => source
                .revision
                .saturating_add_unsigned(source.bump)
                .max(fetched.revision),
            None if choice.keeps_revision => fetched.revision,
            None => catalog.marked_revision(history.id, fetched.revision, choice.is_named()),
        };
        let restored = Restored {
            history: history.id,
            revision: fetched.revision,
            time: fetched.time,
            new_revision,
            written: Written::default(),
            exceeds_quota: false,
        };
        read(fetched, restored).await
    };
    around_faults(place, catalog, history.clone(), moment, attempt)
        .await
        .with_context(failed)
}

/// Says how the restored data may differ from what a person expects.
fn note_origin(
    bucket: &Bucket,
    place: &Workplace,
    catalog: &Catalog,
    history: &History,
    choice: Choice,
) {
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
}

/// Tries other objects in place of those that are damaged, need a key that is gone, or are newer than an import.
pub(crate) async fn around_faults<T>(
    place: &Workplace,
    catalog: &Catalog,
    mut history: History,
    moment: Moment,
    read: impl AsyncFn(&History, Object) -> Result<T>,
) -> Result<T> {
    let (mut lost, mut wrong_key, mut other_data) = (String::new(), None, None);
    while let Some(base) = history.base_for(moment) {
        let error = match Box::pin(read(&history, base)).await {
            Ok(fetched) => return Ok(fetched),
            Err(error) => error,
        };
        if matches!(error.downcast_ref::<OtherData>(), Some(it) if it.base_may_be_newer) {
            other_data = Some(error);
            history.objects.retain(|object| object.name != base.name);
            continue;
        }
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
    if let Some(error) = wrong_key.or(other_data) {
        bail!("{lost}{error}");
    }
    let others = String::from_iter(
        catalog
            .histories
            .iter()
            .filter(|it| it.id != history.id)
            .map(|it| format!("\n{it}")),
    );
    let choose = match lost.is_empty() {
        true => "Choose",
        false => "Replace the object with an intact copy, or choose",
    };
    bail!(
        "{lost}{moment} can't be reached. {choose} an earlier --revision or --time, or another --history:\n{history}{others}"
    )
}

impl Restored {
    fn bump(self) -> u64 {
        (self.new_revision - self.revision).unsigned_abs()
    }

    fn with(self, written: Written) -> Self {
        Self { written, ..self }
    }
}

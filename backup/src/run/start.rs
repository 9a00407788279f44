//! Gathers the evidence by which the catalog decides which history a process continues or begins.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::time::{sleep, timeout};

use super::identity::{self, users_digest};
use super::monitor::Task;
use super::recording::{Job, Outset, Recording};
use super::tidy::tidy;
use crate::catalog::{Care, Catalog, Cluster, History, Kinship, Label, Moment, Plan, Start};
use crate::client::{Cursor, FollowError, Follower, Reads};
use crate::fault::Fault;
use crate::format::Fingerprint;
use crate::name::{HistoryId, Kind, Name, stamp_of};
use crate::replay::fetch;
use crate::workplace::Workplace;

/// One damaged object may look like one with another key.
const OBJECTS_TRIED: usize = 3;
/// A large cluster must not compact the next revisions while all its keys are compared for good measure.
const SECOND_OPINION_TIMEOUT: Duration = Duration::from_secs(30);
/// The first upload waits so long for the retention to make room. The rest is deleted later.
const TIDY_TIMEOUT: Duration = Duration::from_secs(10);

/// `broken` is a history with the revision after which the cluster couldn't continue it. Returns `None` if another
/// process has claimed the same directory, or if the cluster no longer has the revision at which that one starts.
pub(super) async fn find<'a>(
    job: &'a Job<'a>,
    broken: Option<(HistoryId, i64)>,
) -> Result<Option<Recording<'a>>> {
    let broken = Vec::from_iter(job.conflicts.borrow().blocked().chain(broken));
    let catalog = job.bucket.catalog().await?;
    job.monitor.show_size(&catalog);
    let cluster = identity::describe(job.cluster, job.bucket.owner()).await;
    let newest = match &cluster {
        Ok(cluster) => catalog
            .histories
            .iter()
            .rfind(|it| cluster.may_have_written(it)),
        // Whoever recovers a cluster that is down needs to know how far its backup reaches.
        Err(_) => catalog
            .choose(job.bucket.owner(), None, Moment::Latest)
            .ok(),
    };
    match newest {
        Some(history) => job.monitor.show_history(history),
        None => job.monitor.show_no_history(),
    }
    let (cluster, mut known, mut heads) = (cluster?, BTreeMap::new(), BTreeMap::new());
    let verified = match newest.filter(|_| broken.is_empty()) {
        Some(history) => verified_until(job, history).await?,
        None => None,
    };
    let plan = loop {
        let history = match catalog.start(&cluster, &known) {
            Start::Write(plan) => break plan,
            // The process that issued the receipt has compared the older histories, and has left them as forks.
            Start::Compare(id) if verified.is_some_and(|(own, _)| own != id) => {
                known.insert(id, Kinship::Differs);
                continue;
            }
            Start::Compare(id) => catalog.history(id).context("the history is gone")?,
            Start::WrongOwner(other) => {
                let owner = catalog
                    .history(other)
                    .and_then(History::owner)
                    .context("the history is gone")?;
                bail!(
                    "this cluster has the data of the history {other}, which belongs to {owner}. If it is that owner's cluster, use \
                     --owner {owner}. A copy needs an owner or a URL of its own"
                )
            }
            Start::Refuse(other) => bail!(
                "{} has the history {other} of another cluster, which the cluster {:x} can't continue, because it \
                 was not restored from that history with a bumped revision. Give this cluster a URL of its own",
                job.bucket.url(),
                cluster.id
            ),
        };
        let kinship = match head(job, history).await {
            Ok(head) => {
                let (head, _) = heads.entry(history.id).or_insert(head);
                let is_broken = (broken.iter())
                    .any(|&(id, revision)| id == history.id && revision >= head.revision);
                let verified = verified.map(|(_, revision)| revision);
                kinship(job, &cluster, history, head, is_broken, verified).await?
            }
            Err(error) if error.is::<Fault>() && newest.is_some_and(|it| it.id != history.id) => {
                Kinship::Unknown
            }
            Err(error) if matches!(error.downcast_ref(), Some(Fault::WrongKey(_))) => {
                bail!("{error}. If that key is lost, use another URL")
            }
            Err(error) => return Err(error),
        };
        known.insert(history.id, kinship);
    };
    if let Some(ignored) = job.bucket.ignored_encryption()
        && catalog.histories.is_empty()
    {
        bail!(
            "{ignored}, so the backup would not be encrypted with that key. Set both variables, or neither"
        );
    }
    if let Some((fault, false)) = job.downgrade(&catalog, plan.id) {
        bail!(fault);
    }
    let head = heads.get(&plan.id).copied();
    let start = catalog.directory(plan.id).and_then(History::start);
    if head.is_none() && start.is_some_and(|it| broken.contains(&(plan.id, it))) {
        job.bucket.put_label(plan.id, &Label::ABANDONED).await?;
        return Ok(None);
    }
    carry_out(job, catalog, cluster, plan, head).await
}

/// Returns the revision up to which the order's receipt shows that the cluster has the writes of this history.
async fn verified_until(job: &Job<'_>, history: &History) -> Result<Option<(HistoryId, i64)>> {
    let verified = job.monitor.order().and_then(|it| it.receipt()?.verified);
    let Some(verified) = verified.filter(|it| it.inventory.history == history.id.to_string())
    else {
        return Ok(None);
    };
    let holds = identity::has_log_of(job.cluster, &verified).await?;
    Ok(holds.then_some((history.id, verified.revision)))
}

async fn carry_out<'a>(
    job: &'a Job<'a>,
    mut catalog: Catalog,
    cluster: Cluster,
    mut plan: Plan,
    head: Option<(Cursor, Option<Fingerprint>)>,
) -> Result<Option<Recording<'a>>> {
    let deferred = plan.defer_links(head.map_or(0, |(it, _)| it.revision));
    let (id, mut is_stale) = (plan.id, !plan.labels.is_empty());
    if let Some(tended) = plan.tended {
        is_stale |= timeout(TIDY_TIMEOUT, tidy(job, &catalog, tended, &Care::default()))
            .await
            .unwrap_or(true);
    }
    for label in &plan.labels {
        job.bucket.put_label(id, label).await?;
        if matches!(label, Label::Claim(_)) && !job.bucket.catalog().await?.is_sole_claim(id, label)
        {
            return Ok(None);
        }
    }
    if is_stale {
        catalog = job.bucket.catalog().await?;
    }
    if head.is_none() && catalog.directory(id).and_then(History::start).is_none() {
        // The comparisons may have taken longer than the cluster keeps its revisions.
        let seen = job.cluster.revision().await?;
        if seen.cluster_id != cluster.id || seen.revision < cluster.revision {
            return Ok(None);
        }
        let start = Label::Start(seen.revision);
        job.bucket.put_label(id, &start).await?;
        catalog = job.bucket.catalog().await?;
    }
    let unlisted = || {
        format!(
            "the listing of {} lacks the history {id}, which was just written",
            job.bucket.url()
        )
    };
    let history = catalog.directory(id).with_context(unlisted)?;
    let outset = if let Some((head, fingerprint)) = head {
        job.place.note(&format!(
            "Continuing the history {id} after revision {}",
            head.revision
        ));
        Outset::Head(head, fingerprint)
    } else {
        let revision = history.start().with_context(unlisted)?;
        let links = history.parent().into_iter().chain(deferred.iter().copied());
        let parent = links
            .max()
            .map_or(String::new(), |link| format!(". It {link}"));
        job.place.note(&format!(
            "Beginning the history {id} at revision {revision}{parent}"
        ));
        job.monitor.count_history();
        Outset::Beginning(revision)
    };
    Ok(Some(Recording::new(
        job,
        &catalog,
        cluster,
        history.clone(),
        outset,
        deferred,
    )))
}

/// Compares the newest revision if the cluster can still send it, and all keys and users unless they are `verified`.
async fn kinship(
    job: &Job<'_>,
    cluster: &Cluster,
    history: &History,
    head: &mut Cursor,
    is_broken: bool,
    verified: Option<i64>,
) -> Result<Kinship> {
    // The members of an etcd that was upgraded from 3.4 can disagree on the auth revision.
    if cluster.lineage.is_some()
        && let Some(stored) = history.newest_stamp()
        && let Some(own) = job.cluster.auth_stamp().await?
    {
        // A restored or recovered cluster has another log, although it continues the history.
        let has_same_log = history.lineage() == cluster.lineage;
        if own < stored
            || (own > stored && has_same_log && identity::has_users_of_copy(job, history).await?)
        {
            return Ok(Kinship::Differs);
        }
    }
    if verified >= Some(head.revision) {
        // After a compaction, the cluster may be unable to repeat this revision.
        head.digest = None;
        return Ok(Kinship::Continues);
    }
    let mut follower = Follower::new(job.cluster.separate(), history.id.cluster_id, *head);
    while !is_broken && head.digest.is_some() {
        if follower.is_confirmed() {
            drop(follower);
            if verified.is_some() {
                return Ok(Kinship::Continues);
            }
            // A heartbeat or a script may have repeated the last write on other data.
            let compared = timeout(
                SECOND_OPINION_TIMEOUT,
                compare_data(job, cluster, history, head.revision),
            )
            .await;
            let differs = matches!(compared, Ok(Ok(Kinship::Differs)));
            return Ok(if differs {
                Kinship::Differs
            } else {
                Kinship::Continues
            });
        }
        match follower.next().await {
            Ok(_) => {}
            Err(FollowError::Broken(cause)) => {
                job.place.note(&format!(
                    "Comparing all keys with the history {}, because {cause}",
                    history.id
                ));
                head.digest = None;
            }
            Err(error) => {
                job.outcome(Task::Start, Err::<(), _>(error.into()))?;
                sleep(follower.retry_after()).await;
            }
        }
    }
    drop(follower);
    match compare_data(job, cluster, history, head.revision).await {
        Ok(Kinship::Continues) if is_broken => Ok(Kinship::Skips),
        Err(error)
            if error.is::<Fault>() && !matches!(error.downcast_ref(), Some(Fault::NeedsKey(_))) =>
        {
            job.place.note(&format!("Warning: {error}"));
            Ok(Kinship::Unknown)
        }
        result => result,
    }
}

async fn compare_data(
    job: &Job<'_>,
    cluster: &Cluster,
    history: &History,
    revision: i64,
) -> Result<Kinship> {
    let (moment, place) = (Moment::Revision(revision), job.place.with_low_priority());
    let Some(base) = history.base_for(moment) else {
        return Ok(Kinship::Unknown);
    };
    let fetched = fetch(job.bucket, &place, &history.without_points(), base, moment).await?;
    let check = move |place: &Workplace| {
        fetched.base.expect_several_reads(place);
        Ok((fetched.check_base(place)?, fetched))
    };
    let (stored, fetched) = place.blocking(check).await?;
    let snapshot = job.cluster.separate().snapshot(&place, true).await?;
    ensure!(
        snapshot.cluster_id == history.id.cluster_id,
        "the endpoints lead to several clusters"
    );
    let users = snapshot.file.users()?;
    if history.newest_stamp() == Some(stamp_of(&users))
        && stamp_of(&stored) == stamp_of(&users)
        && users_digest(&stored, cluster) != users_digest(&users, cluster)
    {
        return Ok(Kinship::Differs);
    }
    place
        .blocking(move |place| fetched.kinship(place, &snapshot.file))
        .await
}

/// Returns the newest stored revision with its fingerprint. Fails if the keys don't open the newest objects.
async fn head(job: &Job<'_>, history: &History) -> Result<(Cursor, Option<Fingerprint>)> {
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
    names.sort_by_key(|name| (is_at_head(name), !history.is_ahead(name.time), name.time));
    let (mut refusal, mut digest, mut fingerprint) = (None, None, None);
    for name in names.iter().rev().take(OBJECTS_TRIED) {
        match job.bucket.header(job.place, *name).await {
            Ok(header) => {
                digest = header.digest.filter(|_| is_at_head(name));
                fingerprint = header.fingerprint.filter(|it| it.revision == revision);
                refusal = None;
                break;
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
    if let Some(error) = refusal {
        return Err(error);
    }
    // Another process may have stored its first base, but no point yet.
    if fingerprint.is_none()
        && let Some((_, base)) = history.bases().last().filter(|(at, _)| *at == revision)
    {
        fingerprint = job.bucket.fingerprint_of(base).await.ok().flatten();
    }
    Ok((Cursor { revision, digest }, fingerprint))
}

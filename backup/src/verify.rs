//! Checks a backup without its cluster: reads each object, and restores each base.

use std::collections::BTreeSet;

use anyhow::Result;
use futures::{StreamExt, stream};
use raftery_import::Obstacle;
use serde::Serialize;

use crate::bucket::Bucket;
use crate::catalog::{History, Moment, Object};
use crate::client::Hash;
use crate::fault::Fault;
use crate::format::{Continuity, Fingerprint};
use crate::name::{AuthStamp, HistoryId, Kind, Name, stamp_of};
use crate::replay::fetch;
use crate::workplace::{Unit, Workplace};

const OBJECTS_AT_ONCE: usize = 4;
const REPEATS_MAX: usize = 3;

/// The result for one history.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    /// The history.
    pub history: HistoryId,
    /// The number of its objects.
    pub objects: usize,
    /// The number of restores that had the hash that the cluster had reported.
    pub equal_hashes: usize,
    /// The number of bases and changes without a fingerprint, which releases before 0.11.0 have written.
    pub without_fingerprint: usize,
    /// Each names an object, or the revisions that it would have. The history is sound if there are none.
    pub problems: BTreeSet<String>,
    /// Each names data that can be restored into etcd, but not into Raftery.
    pub warnings: BTreeSet<String>,
}

/// Compares the fingerprints of all objects of a history with its changes.
#[derive(Default)]
struct Sequence {
    continuity: Continuity,
    /// The other objects, which are read before the changes and checked when these reach their revisions.
    waiting: Vec<(Name, Fingerprint)>,
    /// Only the first fault is reported, because all later objects of that cluster would repeat it.
    fault: Option<Fault>,
}

/// Fails only if the bucket or the temporary files do, or if the history is encrypted and there is no key.
pub async fn verify(bucket: &Bucket, place: &Workplace, history: &History) -> Result<Verdict> {
    let oldest = |history: &History| history.bases().next().map(|(_, base)| base.name);
    let mut history = history.clone();
    let mut verdict = verify_listed(bucket, place, &history).await?;
    for _ in 0..REPEATS_MAX {
        if verdict.problems.is_empty() {
            break;
        }
        // The retention may have deleted the oldest objects since they were listed.
        let catalog = bucket.catalog().await?;
        let Some(newer) = catalog
            .history(history.id)
            .filter(|it| oldest(it) > oldest(&history))
        else {
            break;
        };
        history = newer.clone();
        verdict = verify_listed(bucket, place, &history).await?;
    }
    Ok(verdict)
}

async fn verify_listed(bucket: &Bucket, place: &Workplace, history: &History) -> Result<Verdict> {
    let mut verdict = Verdict {
        history: history.id,
        objects: history.objects.len(),
        equal_hashes: 0,
        without_fingerprint: 0,
        problems: history.flaws().iter().map(ToString::to_string).collect(),
        warnings: BTreeSet::new(),
    };
    let mut sequence = Sequence::default();
    for (_, base) in history.bases() {
        match verdict.note(bucket.fingerprint_of(base).await)? {
            Some(Some(fingerprint)) => sequence.waiting.push((base.name, fingerprint)),
            Some(None) => verdict.without_fingerprint += 1,
            None => {}
        }
    }
    let mut small = Vec::from_iter(
        history
            .objects
            .iter()
            .map(|it| it.name)
            .filter(|name| !matches!(name.kind, Kind::Base { .. })),
    );
    small.sort_by_key(|name| matches!(name.kind, Kind::Changes { .. }));
    let read = |&name: &Name| async move { (name, bucket.digests(place, name).await) };
    let mut headers = stream::iter(&small)
        .map(read)
        .buffered(OBJECTS_AT_ONCE)
        .enumerate();
    let (mut users_names, mut hashes) = (BTreeSet::new(), Vec::new());
    while let Some((done, (name, header))) = headers.next().await {
        place.report(
            "Reading all objects",
            Unit::Steps,
            done as u64,
            small.len() as u64,
        );
        let is_expired_point = |error: &anyhow::Error| {
            matches!(
                (name.kind, error.downcast_ref()),
                (Kind::Point { .. }, Some(Fault::Missing(_)))
            )
        };
        if header.as_ref().is_err_and(is_expired_point) {
            continue;
        }
        let Some((header, digests)) = verdict.note(header)? else {
            continue;
        };
        if let Kind::Changes { first, .. } = name.kind {
            verdict.without_fingerprint += usize::from(header.continues.is_none());
            sequence.check_until(first - 1);
            let added = (sequence.continuity).add_changes(name, first, header.continues, &digests);
            sequence.fault = sequence.fault.or(added.err());
        } else {
            sequence
                .waiting
                .extend(header.fingerprint.map(|it| (name, it)));
        }
        users_names.extend(
            header
                .users_names
                .iter()
                .filter_map(|name| Name::parse(name)),
        );
        if let Kind::Verified { base, revision } = name.kind {
            hashes.push((
                base,
                Hash {
                    revision,
                    compact_revision: header.compact_revision,
                    hash: header.hash,
                },
            ));
        }
    }
    sequence.check_until(i64::MAX);
    verdict
        .problems
        .extend(sequence.fault.as_ref().map(describe));
    let (chains, mut oldest_users) = (history.chains(), None);
    // Without the notes of earlier verifications, each SHA-256 is compared again.
    let history = &mut history.clone();
    history
        .objects
        .retain(|it| !matches!(it.name.kind, Kind::Verified { .. }));
    for (at, &(base, chain)) in chains.iter().enumerate() {
        let fits = |(of, hash): &&(i64, Hash)| {
            *of == chain.first_revision && hash.revision <= chain.last_revision
        };
        let hash = hashes.iter().rfind(fits).map(|(_, hash)| *hash);
        if let Some(hash) = hash {
            let compared = verdict.note(compare(bucket, place, history, base, hash).await)?;
            verdict.equal_hashes += usize::from(compared.is_some());
            verdict
                .warnings
                .extend(compared.iter().flatten().map(warning_of));
        }
        let next = chains
            .get(at + 1)
            .map_or(i64::MAX, |(_, next)| next.first_revision);
        let end = chain.last_revision.min(next);
        if at == 0 || hash.is_none_or(|hash| hash.revision < end) {
            let restored = verdict.note(restore(bucket, place, history, base, end).await)?;
            let (stamp, obstacles) = restored.unzip();
            verdict
                .warnings
                .extend(obstacles.iter().flatten().map(warning_of));
            oldest_users = oldest_users.or(stamp);
        }
    }
    let stored = BTreeSet::from_iter(history.users().map(|name| name.kind));
    let is_needed = |name: &Name| oldest_users.is_some_and(|stamp| name.kind > Kind::Users(stamp));
    let missing = users_names
        .into_iter()
        .filter(|name| is_needed(name) && !stored.contains(&name.kind));
    verdict
        .problems
        .extend(missing.map(|name| Fault::Missing(name).to_string()));
    Ok(verdict)
}

/// Restores from the bucket alone, and compares the result with a hash of the cluster.
pub(crate) async fn compare(
    bucket: &Bucket,
    place: &Workplace,
    history: &History,
    base: Object,
    hash: Hash,
) -> Result<Vec<Obstacle>> {
    let fetched = fetch(
        bucket,
        place,
        history,
        base,
        Moment::Revision(hash.revision),
    )
    .await?;
    place.blocking(move |it| fetched.compare(it, hash)).await
}

pub(crate) fn warning_of(obstacle: &Obstacle) -> String {
    format!("the backup has data that can be restored only into etcd: {obstacle}")
}

/// Restores a revision for which there is no hash, and discards it. Returns the stamp of the base's users.
async fn restore(
    bucket: &Bucket,
    place: &Workplace,
    history: &History,
    base: Object,
    revision: i64,
) -> Result<(AuthStamp, Vec<Obstacle>)> {
    let mut fetched = fetch(bucket, place, history, base, Moment::Revision(revision)).await?;
    let discard = move |place: &Workplace| {
        let obstacles = fetched.verify(place)?;
        Ok((stamp_of(&fetched.base.users()?), obstacles))
    };
    place.blocking(discard).await
}

fn describe(fault: &Fault) -> String {
    match fault {
        Fault::Mixed { .. } => format!(
            "{fault}. Restore a --revision from before the clusters diverged, or move the objects of one cluster out \
             of this history. Then give each cluster its own URL"
        ),
        _ => fault.to_string(),
    }
}

impl Sequence {
    fn check_until(&mut self, revision: i64) {
        self.waiting.sort_by_key(|(_, it)| it.revision);
        let reached = self
            .waiting
            .partition_point(|(_, it)| it.revision <= revision);
        for (name, fingerprint) in self.waiting.drain(..reached) {
            let checked = self.continuity.check(name, fingerprint);
            self.fault = self.fault.take().or(checked.err());
        }
    }
}

impl Verdict {
    /// Turns a fault of the backup into a problem.
    fn note<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error) if matches!(error.downcast_ref(), None | Some(Fault::NeedsKey(_))) => {
                Err(error)
            }
            Err(fault) => {
                self.problems
                    .extend(fault.downcast_ref::<Fault>().map(describe));
                Ok(None)
            }
        }
    }
}

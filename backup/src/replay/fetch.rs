//! Opens a base, and checks the changes that lead from it to a moment.

use std::collections::{BTreeSet, HashMap};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::TryStreamExt;
use jiff::Timestamp;
use raftery_client::Selection;
use raftery_proto::imports::Users;

use super::changed::ChangedKeys;
use crate::base::Base;
use crate::bucket::Bucket;
use crate::catalog::{History, Moment, Object};
use crate::downloads::{Downloads, Part};
use crate::fault::Fault;
use crate::format::{self, Continuity, Fingerprint, Header, Piece};
use crate::name::{Kind, Name, stamp_of, time_of};
use crate::survey::Survey;
use crate::workplace::{Unit, Workplace};

/// Downloads stay in memory up to this size, so a small backup is downloaded only once.
const CACHE_BYTES: u64 = 16 << 20;
/// So many changed keys fill a table of 50 MiB. Work in the background gets a quarter of it.
const CHANGED_KEYS_MAX: usize = 7 << 18;
pub(super) const CHANGES_AHEAD_BYTES: u64 = 32 << 20;

/// A chain whose writes can be read several times. Damage in the base shows only then.
pub(crate) struct Fetched {
    pub(crate) base: Base,
    pub(super) changes: Changes,
    /// Says which writes count, in place of the base's bitmap and the changed keys. It has its compact revision.
    pub(super) survey: Option<(Survey, i64)>,
    /// The leases that the changes name. 0 is unknown.
    pub(super) lease_ttls: HashMap<i64, i64>,
    /// The last users that were stored before the moment. Their fault matters only if the base has older ones.
    stored_users: Option<(Kind, Result<Users, Fault>)>,
    /// All stored states of the users, oldest first.
    pub(crate) users_names: Vec<Name>,
    /// If it is set, all other keys are left out, and so are the users.
    pub(crate) selection: Option<Selection>,
    pub(crate) revision: i64,
    /// When that revision arrived, or the base began to.
    pub(crate) time: Timestamp,
    /// The cluster's compact revision at the moment, as far as the changes show it.
    pub(super) compact_revision: i64,
}

/// A summary of the revisions after a base.
pub(super) struct Changes {
    pub(super) downloads: Downloads,
    pub(super) objects: Vec<Object>,
    /// `None` if the chain needs a survey.
    pub(super) keys: Option<ChangedKeys>,
    pub(super) puts: u64,
    pub(super) put_bytes: u64,
    /// Created keys minus deleted ones.
    pub(super) added_keys: i64,
}

/// Takes the revisions after a base, oldest first.
pub(crate) trait Pieces: Send + 'static {
    /// Objects that are requested ahead take at most so much memory, unless one is larger.
    const AHEAD_BYTES_MAX: u64;

    fn push(&mut self, place: &Workplace, piece: &Piece) -> Result<()>;

    /// Follows the pieces of each object that had any.
    fn end_object(&mut self, _object: Object, _sealed: &Bytes) {}
}

/// Collects the revisions up to a moment.
pub(crate) struct Collector<P> {
    moment: Moment,
    pieces: P,
    pub(crate) base_revision: i64,
    /// The newest collected revision.
    pub(crate) revision: i64,
    /// One for each revision after the base in the objects that were used.
    digests: Vec<u32>,
    continuity: Continuity,
    /// The fingerprint of the base, until the first changes have been compared with it.
    unchecked_base: Option<(Name, Fingerprint)>,
    /// Whether any of the objects that were used has no fingerprint.
    lacks_fingerprint: bool,
    pub(crate) time: Timestamp,
    /// The arrival of the first revision after the moment, and whether it was late.
    next: Option<(Timestamp, bool)>,
    lease_ttls: HashMap<i64, i64>,
    users_names: BTreeSet<Name>,
    compact_revision: i64,
}

/// `base` must reach the moment.
pub(crate) async fn fetch(
    bucket: &Bucket,
    place: &Workplace,
    history: &History,
    base: Object,
    moment: Moment,
) -> Result<Fetched> {
    let downloads = Downloads::new(bucket, CACHE_BYTES);
    let base = Base::open(downloads.clone(), place, base, Some(history)).await?;
    let changes = Changes {
        downloads,
        objects: Vec::new(),
        keys: base.surviving.is_some().then(ChangedKeys::default),
        puts: 0,
        put_bytes: 0,
        added_keys: 0,
    };
    let mut collector = collect(bucket, place, history, base.object, moment, changes).await?;
    let revision = collector.revision;
    if let Some((_, point)) = history
        .points()
        .filter(|(at, _)| *at == revision && collector.next.is_none())
        .last()
    {
        collector.add_header(&bucket.header(place, point).await?, false);
    }
    // Users have no revisions. Those of a revision are the last ones before the next revision.
    let users_time = match (moment, collector.next) {
        (Moment::Time(time), _) | (_, Some((time, _))) => time,
        _ if revision == history.highest_revision() => Timestamp::MAX,
        _ => collector.time,
    };
    let newest = collector
        .users_names
        .iter()
        .rfind(|name| name.time <= users_time);
    let stored_users = match newest {
        Some(&name) => Some((name.kind, users(bucket, place, history, name).await?)),
        None => None,
    };
    Ok(Fetched {
        base,
        changes: collector.pieces,
        survey: None,
        lease_ttls: collector.lease_ttls,
        stored_users,
        users_names: history.users().collect(),
        revision,
        time: collector.time,
        compact_revision: collector.compact_revision.min(revision),
        selection: None,
    })
}

/// Checks the changes that lead from `base` to a moment, and passes them to `pieces`.
pub(crate) async fn collect<P: Pieces>(
    bucket: &Bucket,
    place: &Workplace,
    history: &History,
    base: Object,
    moment: Moment,
    pieces: P,
) -> Result<Collector<P>> {
    let base_revision = base.name.kind.revision().unwrap_or_default();
    let fingerprint = bucket.fingerprint_of(base).await?;
    let mut collector = Collector {
        moment,
        pieces,
        base_revision,
        revision: base_revision,
        digests: Vec::new(),
        continuity: Continuity::default(),
        unchecked_base: fingerprint.map(|it| (base.name, it)),
        lacks_fingerprint: fingerprint.is_none(),
        time: base.name.time,
        next: None,
        lease_ttls: HashMap::new(),
        users_names: history.users().collect(),
        compact_revision: -1,
    };
    let changes = history.changes_after(base_revision, moment);
    let mut objects = std::pin::pin!(bucket.get_each(&changes, P::AHEAD_BYTES_MAX));
    let (mut done, total) = (0, changes.iter().map(|object| object.bytes).sum());
    while let Some((object @ Object { name, bytes, .. }, sealed)) = objects.try_next().await? {
        let keys = bucket.keys.clone();
        let add = move |place: &Workplace| {
            let (before, plain) = (collector.revision, keys.open(name, &sealed[..])?);
            let (header, digests) =
                format::read_with_digests(name, plain, |it| collector.add(place, it))?;
            if collector.revision > before {
                collector.check(name, &header, &digests)?;
                collector.pieces.end_object(object, &sealed);
            }
            collector.add_header(&header, collector.revision > before);
            Ok(collector)
        };
        collector = place.blocking(add).await?;
        done += bytes;
        place.report("Reading the changes", Unit::Bytes, done, total);
    }
    let revision = collector.revision;
    if collector.lacks_fingerprint {
        compare_unused(bucket, place, history, &changes, &collector).await?;
    }
    ensure!(
        !matches!(moment, Moment::Revision(wanted) if wanted != revision),
        "the changes end at revision {revision}"
    );
    collector.check_time(history)?;
    Ok(collector)
}

/// Without fingerprints, only other objects with the same revisions can show that two clusters wrote the history.
async fn compare_unused(
    bucket: &Bucket,
    place: &Workplace,
    history: &History,
    used: &[Object],
    collector: &Collector<impl Pieces>,
) -> Result<()> {
    let (base, end) = (collector.base_revision, collector.revision);
    let used = BTreeSet::from_iter(used.iter().map(|it| it.name));
    let overlapping = history
        .changes()
        .filter(|(first, last, it)| *last > base && *first <= end && !used.contains(&it.name));
    for (first, _, Object { name, .. }) in overlapping {
        let digests = match bucket.digests(place, name).await {
            Ok((_, digests)) => digests,
            // The restore does not need this object.
            Err(error) if error.is::<Fault>() => continue,
            Err(error) => return Err(error),
        };
        let differs = |&(revision, digest): &(i64, u32)| {
            (base + 1..=end).contains(&revision)
                && collector.digests.get((revision - base - 1) as usize) != Some(&digest)
        };
        if let Some((revision, _)) = (first..).zip(digests).find(differs) {
            return Err(Fault::Mismatch(format!(
                "{name} and another object differ in revision {revision}, so two clusters have written this history. \
                 Restore an earlier --revision, or move the objects of one cluster out of the history"
            ))
            .into());
        }
    }
    Ok(())
}

/// Reads any object with the users of this name.
async fn users(
    bucket: &Bucket,
    place: &Workplace,
    history: &History,
    name: Name,
) -> Result<Result<Users, Fault>> {
    let Some(copy) = history.users().find(|other| other.kind == name.kind) else {
        return Ok(Err(Fault::Missing(name)));
    };
    match bucket.header(place, copy).await {
        Ok(header) => Ok(Ok(header.users.unwrap_or_default())),
        Err(error) => error.downcast().map(Err),
    }
}

impl Fetched {
    /// Reads the base, which `fetch` has only opened, and returns the users. This blocks.
    pub(crate) fn check_base(&self, place: &Workplace) -> Result<Users> {
        self.base.read(place, &mut |_| Ok(()))?;
        self.users()
    }

    /// The users are known once the base has been read.
    pub(crate) fn users(&self) -> Result<Users> {
        let of_base = self.base.users()?;
        match &self.stored_users {
            _ if self.selection.is_some() => Ok(Users::default()),
            Some((kind, users)) if *kind > Kind::Users(stamp_of(&of_base)) => Ok(users.clone()?),
            Some(_) | None => Ok(of_base),
        }
    }
}

impl Pieces for Changes {
    const AHEAD_BYTES_MAX: u64 = CHANGES_AHEAD_BYTES;

    fn push(&mut self, place: &Workplace, piece: &Piece) -> Result<()> {
        let keys_max = CHANGED_KEYS_MAX / if place.has_low_priority { 4 } else { 1 };
        for record in piece.clone().into_records() {
            self.keys
                .take_if(|keys| keys.add(&record, keys_max).is_none());
            self.added_keys += record
                .put
                .as_ref()
                .map_or(-1, |it| (it.version == 1).into());
            if record.put.is_some() {
                self.puts += 1;
                self.put_bytes += record.bytes() as u64;
            }
        }
        Ok(())
    }

    fn end_object(&mut self, object: Object, sealed: &Bytes) {
        self.objects.push(object);
        self.downloads.keep(Part::whole(object), sealed);
    }
}

impl<P: Pieces> Collector<P> {
    /// Fails if the moment is a time, and a revision that was left out may have been written before it.
    fn check_time(&self, history: &History) -> Result<()> {
        let (Moment::Time(time), revision) = (self.moment, self.revision) else {
            return Ok(());
        };
        let is_next_late = self.next.is_some_and(|(_, is_late)| is_late)
            && !(history.points()).any(|(at, point)| at <= revision && point.time >= time);
        ensure!(
            !is_next_late && history.revision_by(time) <= revision,
            "it has no exact times around {}, because it was behind the cluster or a clock went back. Its last \
             certain write is revision {revision} at {}, and it continues to revision {}. Choose among these with \
             --revision; `raftery history` shows what they changed",
            self.moment,
            self.time,
            history.highest_revision()
        );
        Ok(())
    }

    fn add(&mut self, place: &Workplace, piece: &Piece) -> Result<()> {
        let arrived = time_of(piece.arrived_unix_ms);
        if piece.number <= self.revision {
            return Ok(());
        }
        let is_beyond = match self.moment {
            Moment::Latest => false,
            Moment::Revision(wanted) => piece.number > wanted,
            Moment::Time(wanted) => arrived > wanted,
        };
        if is_beyond || self.next.is_some() {
            self.next.get_or_insert((arrived, piece.is_late));
            return Ok(());
        }
        self.pieces.push(place, piece)?;
        if !piece.is_continued {
            self.revision = piece.number;
        }
        self.time = self.time.max(arrived);
        Ok(())
    }

    /// Fails unless these changes continue the base and the earlier changes.
    fn check(&mut self, name: Name, header: &Header, digests: &[u32]) -> Result<(), Fault> {
        let first = name.kind.revision().unwrap_or_default() + 1 - digests.len() as i64;
        self.continuity
            .add_changes(name, first, header.continues, digests)?;
        if let Some((base, fingerprint)) = self.unchecked_base.take() {
            self.continuity.check(base, fingerprint)?;
        }
        self.lacks_fingerprint |= header.continues.is_none();
        let known = self.base_revision + self.digests.len() as i64;
        let later = (first..).zip(digests).filter(|(at, _)| *at > known);
        self.digests.extend(later.map(|(_, digest)| digest));
        Ok(())
    }

    fn add_header(&mut self, header: &Header, has_added_revisions: bool) {
        self.users_names.extend(
            header
                .users_names
                .iter()
                .filter_map(|name| Name::parse(name)),
        );
        if self.next.is_none() {
            self.compact_revision = self.compact_revision.max(header.compact_revision);
        }
        for lease in header.leases.iter().filter(|_| has_added_revisions) {
            let known = self.lease_ttls.entry(lease.id).or_default();
            if lease.ttl_seconds > 0 {
                *known = lease.ttl_seconds;
            }
        }
    }
}

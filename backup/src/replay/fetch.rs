//! Reads the objects that lead from a base to a moment into temporary files.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io::{BufWriter, Write};

use anyhow::{Context, Result, ensure};
use futures::TryStreamExt;
use jiff::Timestamp;
use raftery_client::Selection;
use raftery_etcd_file::EtcdFile;
use raftery_proto::imports::Users;

use crate::bucket::Bucket;
use crate::catalog::{History, Moment, Object};
use crate::fault::Fault;
use crate::format::{self, Continuity, Fingerprint, Header, Piece};
use crate::name::{AuthStamp, Kind, Name, stamp_of, time_of};
use crate::workplace::{Unit, Workplace};

/// All that a restore needs.
pub(crate) struct Fetched {
    pub(super) base: EtcdFile,
    pub(super) base_revision: i64,
    /// The pieces of the revisions after the base.
    pub(super) changes: File,
    /// The leases that these revisions name. 0 is unknown.
    pub(super) lease_ttls: HashMap<i64, i64>,
    pub(crate) base_stamp: AuthStamp,
    pub(crate) users: Users,
    /// If it is set, all other keys are left out.
    pub(crate) selection: Option<Selection>,
    pub(crate) revision: i64,
    /// When that revision arrived, or the base began to.
    pub(crate) time: Timestamp,
    /// The cluster's compact revision at the moment, as far as it is known.
    pub(crate) compact_revision: i64,
    /// The next revision arrived after the moment, but may have been written before it.
    pub(crate) is_next_late: bool,
}

/// Takes the revisions after a base, oldest first.
pub(crate) trait Pieces: Send + 'static {
    /// Objects that are requested ahead take at most so much memory, unless one is larger.
    const AHEAD_BYTES_MAX: u64;

    fn push(&mut self, place: &Workplace, piece: &Piece) -> Result<()>;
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
    let file = bucket.get_base(place, base).await?;
    let mut collector = collect(
        bucket,
        place,
        history,
        base,
        moment,
        BufWriter::new(place.file()?),
    )
    .await?;
    let (base_revision, revision, is_next_late) = (
        collector.base_revision,
        collector.revision,
        collector.is_next_late(),
    );
    collector.compact_revision = collector.compact_revision.max(file.compact_revision()?);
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
    let of_base = file.users()?;
    let base_stamp = stamp_of(&of_base);
    let users = users(bucket, place, history, of_base, newest.copied()).await?;
    collector
        .pieces
        .flush()
        .with_context(|| place.cannot_write())?;
    Ok(Fetched {
        base: file,
        base_revision,
        changes: collector.pieces.into_inner()?,
        lease_ttls: collector.lease_ttls,
        base_stamp,
        users,
        revision,
        time: collector.time,
        compact_revision: collector.compact_revision.min(revision),
        is_next_late,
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
    while let Some((Object { name, bytes, .. }, sealed)) = objects.try_next().await? {
        let keys = bucket.keys.clone();
        let add = move |place: &Workplace| {
            let (before, plain) = (collector.revision, keys.open(name, &sealed[..])?);
            let (header, digests) =
                format::read_with_digests(name, plain, |it| collector.add(place, it))?;
            if collector.revision > before {
                collector.check(name, &header, &digests)?;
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

/// Returns the users of `newest`, unless those of the base are as new.
async fn users(
    bucket: &Bucket,
    place: &Workplace,
    history: &History,
    of_base: Users,
    newest: Option<Name>,
) -> Result<Users> {
    let Some(name) = newest.filter(|name| name.kind > Kind::Users(stamp_of(&of_base))) else {
        return Ok(of_base);
    };
    let copy = history.users().find(|other| other.kind == name.kind);
    let header = bucket
        .header(place, copy.ok_or(Fault::Missing(name))?)
        .await?;
    Ok(header.users.unwrap_or_default())
}

impl Pieces for BufWriter<File> {
    const AHEAD_BYTES_MAX: u64 = 32 << 20;

    fn push(&mut self, place: &Workplace, piece: &Piece) -> Result<()> {
        let mut frame = Vec::new();
        format::append_frame(piece, &mut frame);
        self.write_all(&frame).with_context(|| place.cannot_write())
    }
}

impl<P: Pieces> Collector<P> {
    /// Returns true if the next revision arrived after the moment, but may have been written before it.
    pub(crate) fn is_next_late(&self) -> bool {
        matches!(self.moment, Moment::Time(_)) && self.next.is_some_and(|(_, is_late)| is_late)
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

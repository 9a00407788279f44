//! Fetches a base and its changes, and turns them into the cluster's data at one moment.

mod changed;
mod fetch;
mod kinship;
mod pass;

#[cfg(test)]
mod replay_test;

use std::collections::BTreeSet;

use anyhow::Result;
use crc32c::crc32c;
use raftery_etcd_file::{Contents, Layout, Lease, Put, Record, SnapshotWriter};
use raftery_import::Obstacle;

pub(crate) use self::fetch::{Fetched, Pieces, collect, fetch};
use self::pass::Write;
use crate::catalog::Object;
use crate::client::Hash;
use crate::fault::Fault;
use crate::workplace::Workplace;

/// The time to live of a lease that had ended before the backup could ask for it.
const UNKNOWN_TTL_SECONDS: i64 = 60;
pub(crate) const VERIFYING: &str = "Verifying";

/// The numbers of things in a snapshot.
#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Written {
    /// The number of keys.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of users.
    pub users: u64,
}

impl Fetched {
    /// Passes the restored writes to `each`, oldest first, and returns all else. Only then are they known to be intact.
    pub(crate) fn restore(
        &self,
        place: &Workplace,
        label: &'static str,
        each: &mut dyn FnMut(Record) -> Result<()>,
    ) -> Result<(Contents, Written)> {
        let (mut named, mut keys) = (BTreeSet::new(), 0);
        self.pass(place, label, |writes| {
            for write in writes {
                let Write {
                    record,
                    is_visible,
                    is_kept,
                } = write?;
                if is_visible && !record.key.is_empty() {
                    named.extend(record.put.iter().map(|put| put.lease).filter(|id| *id != 0));
                    keys += 1;
                }
                if is_kept {
                    each(record)?;
                }
            }
            Ok(())
        })?;
        let (leases, users) = (self.leases(&named)?, self.users()?);
        let written = Written {
            keys,
            leases: leases.len() as u64,
            users: users.users.len() as u64,
        };
        let contents = Contents {
            compact_revision: self.compacted_at(),
            index: 1,
            term: 1,
            leases,
            users,
        };
        Ok((contents, written))
    }

    /// Writes a snapshot, or without a `layout` only finds that. With `raised`, the snapshot has that revision, and is
    /// compacted there.
    pub(crate) fn write(
        &self,
        place: &Workplace,
        layout: Option<Layout>,
        raised: Option<i64>,
        out: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<(Layout, Written)> {
        let (mut writer, label) = match layout {
            Some(layout) => (SnapshotWriter::new(layout), "Writing the snapshot"),
            None => (SnapshotWriter::measuring(), VERIFYING),
        };
        let mut push = |record: Record| {
            let (key, value) = record.encode();
            writer.push(&key, &value);
            out(&writer.take())
        };
        let (mut contents, written) = self.restore(place, label, &mut |record| {
            let is_dropped = raised.is_some() && (record.put.is_none() || record.key.is_empty());
            if is_dropped { Ok(()) } else { push(record) }
        })?;
        if let Some(revision) = raised {
            push(Record {
                revision,
                sub: 0,
                key: [][..].into(),
                put: Some(Put::default()),
            })?;
            contents.compact_revision = revision;
        }
        let (layout, rest, checksum) = writer.finish(&contents);
        out(&rest)?;
        out(&checksum)?;
        Ok((layout, written))
    }

    /// Like [`Fetched::verify`], and compares the HashKV of the data with the cluster's.
    pub(crate) fn compare(mut self, place: &Workplace, expected: Hash) -> Result<Vec<Obstacle>> {
        let (compact, mut hash) = (expected.compact_revision, crc32c(b"key"));
        let (mut has_visible_key, mut has_compacted_put) = (false, false);
        self.drop_history(place)?;
        let obstacles = self.inspect(
            place,
            |Write {
                 record, is_visible, ..
             }| {
                has_visible_key |= is_visible;
                has_compacted_put |= record.revision <= compact && record.put.is_some();
                if record.revision > compact || *is_visible {
                    hash = record.hash(hash);
                }
            },
        )?;
        if !has_visible_key && has_compacted_put {
            // etcd treats an empty list of visible writes like a missing one.
            hash = crc32c(b"key");
            self.compact(place, |_| Ok(compact))?;
            self.restore(place, VERIFYING, &mut |record| {
                if record.revision > compact || record.put.is_some() {
                    hash = record.hash(hash);
                }
                Ok(())
            })?;
        }
        if hash == expected.hash {
            return Ok(obstacles);
        }
        let (base, revision) = (self.base.revision, self.revision);
        Err(Fault::Mismatch(format!(
            "a restore from the base of revision {base} to revision {revision} has the hash {hash}, but the cluster had {}",
            expected.hash
        )).into())
    }

    /// Reads all data. Returns what keeps a cluster of Raftery from importing some of these revisions.
    pub(crate) fn verify(&mut self, place: &Workplace) -> Result<Vec<Obstacle>> {
        self.drop_history(place)?;
        self.inspect(place, |_| {})
    }

    /// Returns the base and the changes that a pass reads.
    pub(crate) fn objects(&self) -> impl Iterator<Item = &Object> {
        std::iter::once(&self.base.object).chain(&self.changes.objects)
    }

    /// Estimates the size of the restored data from the average sizes of writes.
    pub(crate) fn estimated_bytes(&self) -> u64 {
        let (base, changes) = (&self.base, &self.changes);
        let of_base = base.surviving.as_ref().map_or(base.snapshot_bytes, |it| {
            base.snapshot_bytes / it.len().max(1) as u64 * it.count_ones()
        });
        let added = changes.added_keys.max(0).unsigned_abs();
        of_base + changes.put_bytes / changes.puts.max(1) * added
    }

    fn inspect(&self, place: &Workplace, mut each: impl FnMut(&Write)) -> Result<Vec<Obstacle>> {
        let mut found = self.pass(place, VERIFYING, |writes| {
            Obstacle::of_records(writes.map(|it| anyhow::Ok(it.inspect(&mut each)?.record)))
        })?;
        found.extend(Obstacle::of_leases(self.base.leases()?.len()));
        found.extend(Obstacle::of_users(&self.users()?));
        Ok(found)
    }

    /// Returns the leases that keys name. A watch doesn't show when a lease without keys begins or ends.
    fn leases(&self, named: &BTreeSet<i64>) -> Result<Vec<Lease>> {
        let mut of_base = self.base.leases()?;
        of_base.sort_unstable_by_key(|it| it.id);
        let lease = |&id: &i64| {
            let at = of_base.binary_search_by_key(&id, |it| it.id).ok();
            let ttl_seconds = match (
                self.lease_ttls.get(&id),
                at.map(|at| of_base[at].ttl_seconds),
            ) {
                (Some(&ttl @ 1..), _) | (_, Some(ttl)) => ttl,
                (Some(_), None) => UNKNOWN_TTL_SECONDS,
                // The cluster itself lacked it.
                (None, None) => return None,
            };
            Some(Lease { id, ttl_seconds })
        };
        // Files and imports order the IDs as unsigned numbers.
        let ids = named.range(0..).chain(named.range(..0));
        Ok(ids.filter_map(lease).collect())
    }
}

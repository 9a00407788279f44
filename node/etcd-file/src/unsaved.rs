//! Finds out whether a database lacks the effects of log entries after its saved index.
//!
//! etcd 3.4 saves the index only with a change of keys, and in later patches with most changes of users. So after a
//! clean stop, the log may end with compactions, leases, and requests that have failed or changed nothing. The
//! database is complete if applying these entries to it would leave it as it is. An entry counts as missing unless
//! that can be shown.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use raftery_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::etcdserverpb::{self as pb, Compare};
use raftery_proto::imports::Users;

use crate::buckets::Buckets;
use crate::error::FileError;
use crate::file::EtcdFile;
use crate::record::Put;

/// The most memory for the entries, and the same for the keys that they name.
const BYTES_MAX: usize = 16 << 20;
/// The memory of an entry or a key besides its bytes.
const OVERHEAD_BYTES: usize = 128;
/// etcd's default limit is lower. A decoded request may take many times its size.
const REQUEST_BYTES_MAX: usize = 2 << 20;

/// The entries after the saved index that may have changed data.
#[derive(Default)]
pub(crate) struct Unsaved {
    /// Indexes and requests, in order. Only the last one may lack its request, and then counts as missing.
    entries: Vec<(u64, Option<Bytes>)>,
    bytes: usize,
}

/// The kinds of `InternalRaftRequest` whose effects can be checked.
enum Change {
    Keys(Request),
    Compact(pb::CompactionRequest),
    Grant(pb::LeaseGrantRequest),
    Revoke(pb::LeaseRevokeRequest),
    EnableAuth,
    DisableAuth,
    AddUser(Names),
    DeleteUser(Names),
    GrantRole(Names),
    AddRole(Names),
    DeleteRole(Names),
}

/// The start of a request about a user or a role.
#[derive(Message)]
struct Names {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    /// Only a request that grants a role has it here.
    #[prost(bytes = "bytes", tag = "2")]
    role: Bytes,
}

/// A range of keys. Without an end, it has all later keys.
type Span = (Vec<u8>, Option<Vec<u8>>);

/// The part of a database that the entries refer to.
struct Stored {
    /// Each key with the revision of its last put. `None` if they take too much memory.
    keys: Option<BTreeMap<Vec<u8>, (i64, Put)>>,
    revision: i64,
    compact_revision: i64,
    leases: BTreeSet<i64>,
    /// `None` if they are unreadable, which doesn't matter to an import that drops them.
    users: Option<Users>,
}

impl Unsaved {
    pub(crate) fn push(&mut self, index: u64, request: Option<Bytes>) {
        if matches!(self.entries.last(), Some((_, None))) {
            return;
        }
        self.bytes += OVERHEAD_BYTES + request.as_ref().map_or(0, Bytes::len);
        let request = request.filter(|it| it.len() <= REQUEST_BYTES_MAX && self.bytes <= BYTES_MAX);
        self.entries.push((index, request));
    }

    /// Drops the entries from this index on.
    pub(crate) fn truncate(&mut self, index: u64) {
        while self.entries.last().is_some_and(|(at, _)| *at >= index) {
            self.entries.pop();
        }
    }

    /// Returns the first entry whose effect `file` may lack. Unless there are no entries, this reads all writes.
    pub(crate) fn first_missing(&self, file: &EtcdFile) -> Result<Option<u64>, FileError> {
        if self.entries.is_empty() {
            return Ok(None);
        }
        let changes = || {
            let entries = self.entries.iter();
            entries.map(|(index, request)| (*index, request.as_deref().and_then(Change::decode)))
        };
        let (mut spans, mut revoked_at) = (BTreeSet::new(), BTreeMap::new());
        for (index, change) in changes() {
            if let Some(Change::Keys(request)) = &change {
                add_spans(request, &mut spans);
            } else if let Some(Change::Revoke(lease)) = &change {
                revoked_at.insert(lease.id, index);
            }
        }
        let stored = Stored::read(file, spans)?;
        let mut granted = BTreeSet::new();
        for (index, change) in changes() {
            if let Some(Change::Grant(lease)) = &change {
                granted.insert(lease.id);
                if revoked_at.get(&lease.id).is_some_and(|at| *at > index) {
                    continue;
                }
            }
            if change.and_then(|it| stored.is_changed_by(&it, &granted)) != Some(false) {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }
}

impl Change {
    /// Returns `None` for a request that is malformed or of another kind.
    fn decode(mut request: &[u8]) -> Option<Self> {
        loop {
            let (field, wire_type) = decode_key(&mut request).ok()?;
            return Some(match field {
                4 => Self::Keys(Request::RequestPut(message(request)?)),
                5 => Self::Keys(Request::RequestDeleteRange(message(request)?)),
                6 => Self::Keys(Request::RequestTxn(message(request)?)),
                7 => Self::Compact(message(request)?),
                8 => Self::Grant(message(request)?),
                9 => Self::Revoke(message(request)?),
                1000 => Self::EnableAuth,
                1011 => Self::DisableAuth,
                1100 => Self::AddUser(message(request)?),
                1101 => Self::DeleteUser(message(request)?),
                1104 => Self::GrantRole(message(request)?),
                1200 => Self::AddRole(message(request)?),
                1201 => Self::DeleteRole(message(request)?),
                _ => {
                    skip_field(wire_type, field, &mut request, DecodeContext::default()).ok()?;
                    continue;
                }
            });
        }
    }
}

impl Stored {
    fn read(file: &EtcdFile, spans: BTreeSet<Span>) -> Result<Self, FileError> {
        let (spans, compact_revision) = (merge(spans), file.compact_revision()?);
        let (mut keys, mut bytes) = (Some(BTreeMap::<Vec<u8>, (i64, Put)>::new()), 0);
        let mut revision = compact_revision.max(1);
        for record in file.records() {
            let record = record?;
            revision = revision.max(record.revision);
            let key = &record.key[..];
            let before = &spans[..spans.partition_point(|(start, _)| start.as_slice() <= key)];
            let is_named = before.last().is_some_and(|(_, end)| is_before(key, end));
            let Some(found) = keys.as_mut().filter(|_| is_named) else {
                continue;
            };
            let size = |put: &Put| OVERHEAD_BYTES + key.len() + put.value.len();
            bytes -= found.remove(key).map_or(0, |(_, put)| size(&put));
            if let Some(put) = &record.put {
                bytes += size(put);
                // A slice would keep its whole page in memory.
                let value = Bytes::copy_from_slice(&put.value);
                found.insert(key.to_vec(), (record.revision, Put { value, ..*put }));
            }
            if bytes > BYTES_MAX {
                keys = None;
            }
        }
        let leases = file.leases().map(|lease| lease.map(|it| it.id));
        Ok(Self {
            keys,
            revision,
            compact_revision,
            leases: leases.collect::<Result<_, _>>()?,
            users: file.users().ok(),
        })
    }

    /// Returns `None` if that is unknown. `granted` has the leases of the earlier entries.
    fn is_changed_by(&self, change: &Change, granted: &BTreeSet<i64>) -> Option<bool> {
        let users = self.users.as_ref();
        let user = |name: &[u8]| users.map(|all| all.users.iter().find(|it| it.name[..] == *name));
        let has_role =
            |name: &[u8]| users.map(|all| all.roles.iter().any(|it| it.name[..] == *name));
        Some(match change {
            Change::Keys(request) => self.is_written_by(request, granted)?,
            Change::Compact(it) => {
                it.revision > self.compact_revision && it.revision <= self.revision
            }
            Change::Grant(lease) => !self.leases.contains(&lease.id),
            // etcd removes a lease and its keys in one transaction.
            Change::Revoke(lease) => self.leases.contains(&lease.id),
            Change::EnableAuth => !users?.is_enabled && user("root".as_bytes())?.is_some(),
            Change::DisableAuth => users?.is_enabled,
            Change::AddUser(it) => user(&it.name[..])?.is_none(),
            Change::DeleteUser(it) => user(&it.name[..])?.is_some(),
            Change::GrantRole(it) => user(&it.name[..])?.is_some_and(|user| {
                user.roles
                    .iter()
                    .all(|role| *role.as_bytes() != it.role[..])
            }),
            Change::AddRole(it) => !has_role(&it.name[..])?,
            Change::DeleteRole(it) => has_role(&it.name[..])?,
        })
    }

    fn is_written_by(&self, request: &Request, granted: &BTreeSet<i64>) -> Option<bool> {
        Some(match request {
            Request::RequestRange(_) => false,
            // A put fails if its lease has ended.
            Request::RequestPut(put) => {
                put.lease == 0 || self.leases.contains(&put.lease) || granted.contains(&put.lease)
            }
            Request::RequestDeleteRange(it) => {
                !self.range(span(&it.key, &it.range_end))?.is_empty()
            }
            Request::RequestTxn(txn) => {
                let mut succeeds = true;
                for compare in &txn.compare {
                    succeeds &= self.satisfies(compare)?;
                }
                let branch = if succeeds { &txn.success } else { &txn.failure };
                let mut requests = branch.iter().filter_map(|op| op.request.as_ref());
                requests.any(|it| self.is_written_by(it, granted) != Some(false))
            }
        })
    }

    fn satisfies(&self, compare: &Compare) -> Option<bool> {
        let target = CompareTarget::try_from(compare.target).ok()?;
        let result = CompareResult::try_from(compare.result).ok()?;
        let absent = (0, Put::default());
        let mut found = self.range(span(&compare.key, &compare.range_end))?;
        if found.is_empty() {
            if target == CompareTarget::Value {
                return Some(false);
            }
            found.push(&absent);
        }
        for (revision, put) in found {
            let order = match (target, compare.target_union.as_ref()?) {
                (CompareTarget::Version, TargetUnion::Version(it)) => put.version.cmp(it),
                (CompareTarget::Create, TargetUnion::CreateRevision(it)) => {
                    put.create_revision.cmp(it)
                }
                (CompareTarget::Mod, TargetUnion::ModRevision(it)) => i64::cmp(revision, it),
                (CompareTarget::Value, TargetUnion::Value(it)) => Ord::cmp(&put.value, it),
                (CompareTarget::Lease, TargetUnion::Lease(it)) => put.lease.cmp(it),
                _ => return None,
            };
            let holds = match result {
                CompareResult::Equal => order == Ordering::Equal,
                CompareResult::NotEqual => order != Ordering::Equal,
                CompareResult::Greater => order == Ordering::Greater,
                CompareResult::Less => order == Ordering::Less,
            };
            if !holds {
                return Some(false);
            }
        }
        Some(true)
    }

    fn range(&self, (start, end): Span) -> Option<Vec<&(i64, Put)>> {
        let later = self.keys.as_ref()?.range(start..);
        let inside = later.take_while(|(key, _)| is_before(key, &end));
        Some(inside.map(|(_, state)| state).collect())
    }
}

fn message<M: Message + Default>(field: &[u8]) -> Option<M> {
    M::decode_length_delimited(field).ok()
}

/// Adds the keys on which it depends whether a request writes.
fn add_spans(request: &Request, spans: &mut BTreeSet<Span>) {
    match request {
        Request::RequestRange(_) | Request::RequestPut(_) => {}
        Request::RequestDeleteRange(it) => {
            spans.insert(span(&it.key, &it.range_end));
        }
        Request::RequestTxn(txn) => {
            spans.extend(txn.compare.iter().map(|it| span(&it.key, &it.range_end)));
            let ops = txn.success.iter().chain(&txn.failure);
            for inner in ops.filter_map(|op| op.request.as_ref()) {
                add_spans(inner, spans);
            }
        }
    }
}

fn span(key: &[u8], range_end: &[u8]) -> Span {
    let end = match range_end {
        [] => Some(key.iter().copied().chain([0]).collect()),
        [0] => None,
        end => Some(end.to_vec()),
    };
    (key.to_vec(), end)
}

fn is_before(key: &[u8], end: &Option<Vec<u8>>) -> bool {
    end.as_deref().is_none_or(|end| key < end)
}

/// Returns sorted spans that have the same keys, and don't overlap.
fn merge(spans: BTreeSet<Span>) -> Vec<Span> {
    let mut merged: Vec<Span> = Vec::new();
    for (start, end) in spans {
        match merged.last_mut() {
            Some((_, last)) if is_before(&start, last) => {
                *last = last.take().zip(end).map(|(a, b)| a.max(b));
            }
            _ => merged.push((start, end)),
        }
    }
    merged
}

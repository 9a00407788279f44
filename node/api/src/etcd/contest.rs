//! What locks and elections have in common: who comes first among the keys under a name.
//!
//! Each client has a key `NAME/LEASE`, with the ID of its lease in hexadecimal. The oldest key owns the
//! lock, or leads. The others wait until all older keys are deleted. etcd's client libraries use the same
//! keys, so their users and those of these services can contend for the same lock.
//!
//! A call that fails or is cancelled deletes its key, possibly much later. By then the client may have called
//! again and got the lock with the same key. So every call writes the key, and only what was written for calls
//! that have all failed is deleted ([`claim`]).

mod claim;

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::mvccpb;
use raftery_replica::client::{Client, ReadAnswer, WatchReceiver};
use raftery_replica::error::RequestError;
use raftery_state::command::TooLarge;
use raftery_store::{
    Compare, CompareResult, CompareTarget, DeleteRangeOp, Event, KeyRange, PutOp, RangeOp,
    SortOrder, SortTarget, TxnOp, TxnRequestOp, TxnResponseOp, TxnResult, WriteOp, WriteResult,
};
use raftery_watch::{WatchContent, WatchRequest};
use tonic::Status;

use self::claim::{Call, Claims, Written};
use crate::etcd::convert;
use crate::etcd::large::{encode_pair, encode_range};

/// Time to live, in seconds, of the lease for a client that has none.
const OWN_LEASE_TTL_S: i64 = 60;
/// How often the transaction that writes a client's key contains the name.
const NAMES_PER_TXN: usize = 5;

/// All contests, as the clients of this member enter them.
#[derive(Clone)]
pub(crate) struct Contests {
    claims: Claims,
}

/// All keys under a name.
#[derive(Clone)]
pub(crate) struct Contest {
    client: Client,
    claims: Claims,
    range: KeyRange,
}

/// A client's key.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) key: Bytes,
    /// The revision at which the key was created.
    pub(crate) created: i64,
    pub(crate) lease: i64,
}

/// A call that has written its key. Dropping it before its turn gives the key up.
pub(crate) struct Entered {
    pub(crate) entry: Entry,
    /// Its revision is the one at which this call wrote the key.
    pub(crate) header: pb::ResponseHeader,
    /// Whether this is the oldest key.
    is_first: bool,
    call: Call,
}

/// The result of an attempt to write a client's key.
enum Attempt {
    Written(Written),
    /// Nothing was written, because the key has other revisions than expected.
    Found(Revisions),
}

/// When a key was created and last written. Both are 0 if it doesn't exist.
#[derive(Clone, Copy, Default)]
struct Revisions {
    created: i64,
    modified: i64,
}

/// Converts an error to the status that etcd's clients get. There these services are clients themselves, so
/// the original code is lost.
pub(crate) fn to_status(error: RequestError) -> Status {
    match error {
        // etcd has no such error, and the code makes clients try again.
        RequestError::RightLost => error.into(),
        error => {
            let status = Status::from(error);
            Status::with_metadata(
                tonic::Code::Unknown,
                status.message(),
                status.metadata().clone(),
            )
        }
    }
}

/// Returns the lease of a request. Grants one if the client has none.
pub(crate) async fn lease_or_new(client: &Client, lease: i64) -> Result<i64, Status> {
    if lease != 0 {
        return Ok(lease);
    }
    let granted = client.grant_lease(0, OWN_LEASE_TTL_S).await;
    Ok(granted.map_err(to_status)?.1.id)
}

/// Executes a transaction that writes.
async fn execute(client: &Client, txn: TxnOp) -> Result<(pb::ResponseHeader, TxnResult), Status> {
    let written = client.write(WriteOp::Txn(txn)).await.map_err(to_status)?;
    let (header, WriteResult::Txn(result), _) = written else {
        return Err(Status::internal(
            "a transaction has the result of another operation",
        ));
    };
    Ok((convert::header(&header, result.revision), result))
}

impl Entry {
    /// Executes `op` if the key meets the condition. Returns false if it doesn't.
    async fn execute_if(
        &self,
        client: &Client,
        condition: CompareTarget,
        op: TxnRequestOp,
    ) -> Result<(pb::ResponseHeader, bool), Status> {
        let txn = TxnOp {
            compare: vec![key_has(&self.key, condition)],
            success: vec![op],
            failure: Vec::new(),
        };
        let (header, result) = execute(client, txn).await?;
        Ok((header, result.succeeded))
    }

    /// Deletes the key. Returns false if it doesn't exist any more.
    pub(crate) async fn leave(
        &self,
        client: &Client,
    ) -> Result<(pb::ResponseHeader, bool), Status> {
        let exists = CompareTarget::CreateRevision(self.created);
        self.execute_if(client, exists, self.delete_op()).await
    }

    fn delete_op(&self) -> TxnRequestOp {
        TxnRequestOp::DeleteRange(DeleteRangeOp {
            range: KeyRange::Key(self.key.clone()),
            prev_kv: false,
        })
    }

    /// Deletes the key unless it was written after `revision`. If that fails, as in a long outage, the key
    /// stays until the lease ends.
    async fn give_up(&self, client: &Client, revision: i64) {
        let unchanged = CompareTarget::ModRevision(revision);
        let _ = self.execute_if(client, unchanged, self.delete_op()).await;
    }

    /// Changes the value. Returns false if the key doesn't exist any more.
    pub(crate) async fn set_value(
        &self,
        client: &Client,
        value: Bytes,
    ) -> Result<(pb::ResponseHeader, bool), Status> {
        let put = PutOp {
            key: self.key.clone(),
            value,
            lease: self.lease,
            ..PutOp::default()
        };
        let exists = CompareTarget::CreateRevision(self.created);
        self.execute_if(client, exists, TxnRequestOp::Put(put))
            .await
    }
}

fn key_has(key: &Bytes, target: CompareTarget) -> Compare {
    Compare {
        range: KeyRange::Key(key.clone()),
        result: CompareResult::Equal,
        target,
    }
}

impl Contests {
    pub(crate) fn new(member: Client) -> Self {
        let claims = Claims::new(member);
        Self { claims }
    }

    pub(crate) fn named(&self, client: Client, name: &[u8]) -> Contest {
        Contest {
            client,
            claims: self.claims.clone(),
            range: KeyRange::Span {
                start: [name, b"/"].concat().into(),
                // The byte after the slash.
                end: [name, b"0"].concat().into(),
            },
        }
    }
}

impl Contest {
    /// Writes the key of a lease. An existing key keeps its place.
    pub(crate) async fn enter(&self, lease: i64, value: Bytes) -> Result<Entered, Status> {
        let bytes = NAMES_PER_TXN * self.range.start().len() + value.len();
        let bytes_max = self.client.handle().config().max_request_bytes;
        if bytes > bytes_max {
            return Err(to_status(TooLarge { bytes, bytes_max }.into()));
        }
        let put = PutOp {
            key: Bytes::from([self.range.start(), lease_name(lease).as_bytes()].concat()),
            value,
            lease,
            ..PutOp::default()
        };
        let call = self.claims.begin_call(&put.key);
        // The first attempt only creates the key. So a call takes it over from an earlier call only if its
        // client still waits after that attempt.
        let mut expected = Revisions::default();
        loop {
            match call
                .write(self.clone().try_write(put.clone(), expected))
                .await?
            {
                Attempt::Found(found) => expected = found,
                Attempt::Written(written) => {
                    return Ok(Entered {
                        entry: written.entry,
                        header: written.header,
                        is_first: written.is_first,
                        call,
                    });
                }
            }
        }
    }

    /// Writes a client's key if it has the expected revisions.
    async fn try_write(self, put: PutOp, expected: Revisions) -> Result<Attempt, Status> {
        let (key, lease) = (put.key.clone(), put.lease);
        let read = RangeOp::new(KeyRange::Key(key.clone()));
        let txn = TxnOp {
            compare: vec![key_has(&key, CompareTarget::ModRevision(expected.modified))],
            success: vec![TxnRequestOp::Put(put), TxnRequestOp::Range(self.first_op())],
            failure: vec![TxnRequestOp::Range(read)],
        };
        let (header, result) = execute(&self.client, txn).await?;
        let Some(TxnResponseOp::Range(read)) = result.responses.last() else {
            return Err(Status::internal(
                "a transaction lacks the result of a range",
            ));
        };
        let found = read.kvs.first().map(|kv| Revisions {
            created: kv.create_revision,
            modified: kv.mod_revision,
        });
        let found = found.unwrap_or_default();
        if !result.succeeded {
            return Ok(Attempt::Found(found));
        }
        let created = match expected.created {
            0 => result.revision,
            created => created,
        };
        Ok(Attempt::Written(Written {
            entry: Entry {
                key,
                created,
                lease,
            },
            header,
            replaced: expected.modified,
            is_first: found.created == created,
        }))
    }

    /// Waits until the entry is the oldest one. Returns the header of the last read or write, or `None` if
    /// the entry has lost its lease. After a header, the key stays: the caller must answer without waiting.
    pub(crate) async fn wait_for_turn(
        &self,
        entered: &Entered,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let header = if entered.is_first {
            Some(entered.header)
        } else {
            self.wait_for_older_keys(&entered.entry).await?;
            self.secure_key(entered).await?
        };
        if header.is_some() {
            entered.call.succeed(&entered.entry);
        }
        Ok(header)
    }

    async fn wait_for_older_keys(&self, entry: &Entry) -> Result<(), Status> {
        loop {
            let youngest_before = RangeOp {
                max_create_revision: entry.created - 1,
                sort_order: SortOrder::Descend,
                keys_only: true,
                ..self.first_op()
            };
            let (header, predecessor) = self.read(youngest_before).await?;
            let Some(predecessor) = predecessor else {
                return Ok(());
            };
            let watched = KeyRange::Key(predecessor.key);
            let mut events = Events::after(&self.client, watched, header.revision).await?;
            while let Some((_, written)) = events.next().await? {
                if written.iter().any(|event| event.is_delete) {
                    break;
                }
            }
        }
    }

    /// Makes sure that the key still exists, and that this call has written it last. Another call with the
    /// same lease could delete it otherwise. Returns `None` if the key is gone, as after the end of its lease.
    async fn secure_key(&self, entered: &Entered) -> Result<Option<pb::ResponseHeader>, Status> {
        let entry = &entered.entry;
        let own = RangeOp::new(KeyRange::Key(entry.key.clone()));
        let (header, own) = self.read(own).await?;
        let mut found = own.map_or_else(Revisions::default, |kv| Revisions {
            created: kv.create_revision,
            modified: kv.mod_revision,
        });
        if found.modified == entered.header.revision {
            return Ok(Some(header));
        }
        while found.created == entry.created {
            let touch = PutOp {
                key: entry.key.clone(),
                lease: entry.lease,
                ignore_value: true,
                ..PutOp::default()
            };
            match entered
                .call
                .write(self.clone().try_write(touch, found))
                .await?
            {
                Attempt::Written(written) => return Ok(Some(written.header)),
                Attempt::Found(other) => found = other,
            }
        }
        Ok(None)
    }

    /// Reads the oldest entry.
    pub(crate) async fn first(
        &self,
    ) -> Result<(pb::ResponseHeader, Option<mvccpb::KeyValue>), Status> {
        self.read(self.first_op()).await
    }

    fn first_op(&self) -> RangeOp {
        RangeOp {
            limit: 1,
            sort_order: SortOrder::Ascend,
            sort_target: SortTarget::CreateRevision,
            ..RangeOp::new(self.range.clone())
        }
    }

    /// Reads at most one key.
    async fn read(
        &self,
        op: RangeOp,
    ) -> Result<(pb::ResponseHeader, Option<mvccpb::KeyValue>), Status> {
        let answer = self.client.range(op, false, encode_pair).await;
        let (header, kvs) = match answer.map_err(to_status)? {
            (header, ReadAnswer::Small(result)) => {
                let header = convert::header(&header, result.revision);
                (header, convert::range_response(header, result).kvs)
            }
            (header, ReadAnswer::Large(range, _)) => {
                let header = convert::header(&header, range.result.revision);
                let encoded = encode_range(header, range).concat();
                let decoded = pb::RangeResponse::decode(&encoded[..]);
                let decoded = decoded.map_err(|error| Status::internal(error.to_string()))?;
                (header, decoded.kvs)
            }
        };
        Ok((header, kvs.into_iter().next()))
    }

    /// Follows the writes of all entries after `revision`.
    pub(crate) async fn events_after(&self, revision: i64) -> Result<Events, Status> {
        Events::after(&self.client, self.range.clone(), revision).await
    }
}

/// Follows the writes of some keys.
pub(crate) struct Events {
    client: Client,
    responses: WatchReceiver,
}

impl Events {
    pub(crate) async fn after(
        client: &Client,
        range: KeyRange,
        revision: i64,
    ) -> Result<Self, Status> {
        let (mut requests, responses) = client.watch().map_err(to_status)?;
        let request = WatchRequest::new(range, revision + 1);
        requests.create(request).await.map_err(to_status)?;
        Ok(Self {
            client: client.clone(),
            responses,
        })
    }

    /// Waits for the next events. Returns `None` if some were compacted. The keys must be read again then.
    pub(crate) async fn next(
        &mut self,
    ) -> Result<Option<(pb::ResponseHeader, Vec<Arc<Event>>)>, Status> {
        loop {
            let response = self.responses.next().await.map_err(to_status)?;
            match response.content {
                WatchContent::Events(events, _) | WatchContent::Fragment(events, _) => {
                    let header = convert::header(&self.client.handle().header(), response.revision);
                    return Ok(Some((header, events.events().to_vec())));
                }
                WatchContent::Created | WatchContent::Progress => {}
                WatchContent::Refused(error) => return Err(Status::unknown(error.to_string())),
                WatchContent::Cancelled
                | WatchContent::Compacted { .. }
                | WatchContent::TooLarge { .. } => return Ok(None),
            }
        }
    }
}

/// Writes the ID of a lease as Go does: in hexadecimal, with a sign if it is negative.
fn lease_name(lease: i64) -> String {
    let sign = if lease < 0 { "-" } else { "" };
    format!("{sign}{:x}", lease.unsigned_abs())
}

#[cfg(test)]
mod cancel_test;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMember;

    /// Each call has its own `Contests`, as if it had reached another member.
    #[tokio::test]
    async fn an_abandoned_call_cannot_delete_a_held_lock() {
        let member = TestMember::start().await;
        let handle = &member.client;
        for lease in [1, 2] {
            handle.grant_lease(lease, 600).await.unwrap();
        }
        for (abandoned, granted) in [(0, 1), (1, 0)] {
            let name = format!("lock {granted}");
            let contest = || Contests::new(handle.clone()).named(handle.clone(), name.as_bytes());
            let enter = async |lease| contest().enter(lease, Bytes::new()).await.unwrap();
            let holder = enter(1).await;
            let calls = [enter(2).await, enter(2).await];
            holder.entry.leave(handle).await.unwrap();
            let turn = contest().wait_for_turn(&calls[granted]).await;
            assert!(turn.unwrap().is_some());
            let Entered { entry, header, .. } = &calls[abandoned];
            entry.give_up(handle, header.revision).await;
            let (_, first) = contest().first().await.unwrap();
            assert_eq!(
                first.map(|kv| kv.lease),
                Some(2),
                "call {granted} has lost the lock"
            );
        }
    }

    #[tokio::test]
    async fn a_name_cannot_exceed_the_limit_of_requests() {
        let member = TestMember::start().await;
        member.client.grant_lease(1, 600).await.unwrap();
        let name = vec![b'x'; member.handle.config().max_request_bytes / 2];
        let entered = Contests::new(member.client.clone())
            .named(member.client.clone(), &name)
            .enter(1, Bytes::new())
            .await;
        assert_eq!(
            entered.err().unwrap().message(),
            "etcdserver: request is too large"
        );
    }

    #[test]
    fn leases_are_written_as_by_go() {
        assert_eq!(lease_name(0x694d_7a2b), "694d7a2b");
        assert_eq!(lease_name(-255), "-ff");
        assert_eq!(lease_name(i64::MIN), "-8000000000000000");
    }
}

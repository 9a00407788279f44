//! Reads all that clients can see of a member's data, in a form that can be compared.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::StreamExt;
use raftery_e2e::bare::{Node, Program};
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::lease_client::LeaseClient;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::etcdserverpb::{
    HashKvRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest, RangeRequest, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse,
};
use raftery_proto::mvccpb::{Event, KeyValue};
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use super::{TIMEOUT, channel};

/// So many revisions are read, spread from the oldest to the newest.
const RANGES: i64 = 6;
/// As a key and as the end of a range, it selects all keys.
const ALL: Bytes = Bytes::from_static(&[0]);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

/// A short description of all keys and their history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Digest {
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    hash: u32,
}

impl Digest {
    pub(crate) async fn of(node: &Node) -> Result<Self> {
        // After a linearizable read, the member has applied all writes.
        node.client().await?.get("any", None).await?;
        // With the number of the newest revision, etcd may answer with the hash from before a compaction.
        let newest = HashKvRequest { revision: 0 };
        let answer = MaintenanceClient::new(channel(node)?)
            .hash_kv(newest)
            .await?;
        let answer = answer.into_inner();
        Ok(Self {
            revision: answer.header.context("no header")?.revision,
            compact_revision: answer.compact_revision,
            hash: answer.hash,
        })
    }

    /// Fails unless all these members have this digest.
    pub(crate) async fn check(self, nodes: &[Node]) -> Result<()> {
        for node in nodes {
            let found = Self::of(node).await?;
            ensure!(
                found == self,
                "{} has {found:?} instead of {self:?}",
                node.name
            );
        }
        Ok(())
    }
}

/// The answers to reads, watches and questions about leases.
pub(crate) struct View {
    pub(crate) digest: Digest,
    /// All keys at some revisions.
    ranges: BTreeMap<i64, Vec<KeyValue>>,
    /// All events from the compact revision on.
    pub(crate) events: Vec<Event>,
    /// The granted time to live and the keys of each lease.
    pub(crate) leases: BTreeMap<i64, (i64, Vec<Bytes>)>,
}

impl View {
    pub(crate) async fn of(node: &Node) -> Result<Self> {
        let (digest, channel) = (Digest::of(node).await?, channel(node)?);
        let (oldest, newest) = (digest.compact_revision.max(1), digest.revision);
        let mut ranges = BTreeMap::new();
        for step in 0..RANGES {
            let revision = oldest + (newest - oldest) * step / (RANGES - 1);
            ranges.insert(revision, range(&channel, revision).await?);
        }
        if oldest > 1 {
            let code = range(&channel, oldest - 1).await.err().map(|it| it.code());
            ensure!(
                code == Some(Code::OutOfRange),
                "a read of compacted history: {code:?}"
            );
        }
        let has_newest_put = ranges[&newest]
            .iter()
            .any(|pair| pair.mod_revision == newest);
        let has_newest_event = newest > oldest || has_newest_put;
        let read = async || {
            let events = events(&channel, oldest, newest, has_newest_event);
            let events = tokio::time::timeout(TIMEOUT, events).await;
            events.context("the watch doesn't catch up")?
        };
        let mut events = read().await?;
        // etcd starts a watcher before it notes the wish for previous values, and now and then sends the first events
        // without them.
        if node.program() == Program::Etcd && events.iter().any(|it| lacks_previous(it, oldest)) {
            events = read().await?;
        }
        Ok(Self {
            digest,
            ranges,
            events,
            leases: leases(&channel).await?,
        })
    }

    /// The keys at the newest revision.
    pub(crate) fn keys(&self) -> &[KeyValue] {
        &self.ranges[&self.digest.revision]
    }

    /// Fails unless all these members give the same answers.
    pub(crate) async fn check(&self, nodes: &[Node]) -> Result<()> {
        for node in nodes {
            let (found, name) = (Self::of(node).await?, &node.name);
            let (has, expected) = (found.digest, self.digest);
            ensure!(
                has == expected,
                "{name} has {has:?} instead of {expected:?}"
            );
            for (revision, keys) in &self.ranges {
                ensure!(
                    found.ranges[revision] == *keys,
                    "{name} has other keys at revision {revision}"
                );
            }
            ensure!(
                found.events == self.events,
                "{name} has the events {:?} instead of {:?}; {expected:?}",
                outline(&found.events),
                outline(&self.events)
            );
            let (has, expected) = (&found.leases, &self.leases);
            ensure!(
                has == expected,
                "{name} has the leases {has:?} instead of {expected:?}"
            );
        }
        Ok(())
    }
}

/// Returns the revision of each event, its type, and the revision of its previous value.
fn outline(events: &[Event]) -> Vec<(i64, i32, i64)> {
    let line = |event: &Event| (revision(&event.kv), event.r#type, revision(&event.prev_kv));
    events.iter().map(line).collect()
}

/// Returns true if the event changes a key, and lacks its previous value although that isn't compacted.
fn lacks_previous(event: &Event, oldest: i64) -> bool {
    let changes = |pair: &KeyValue| pair.version != 1 && pair.mod_revision > oldest;
    event.prev_kv.is_none() && event.kv.as_ref().is_some_and(changes)
}

fn revision(pair: &Option<KeyValue>) -> i64 {
    pair.as_ref().map_or(0, |pair| pair.mod_revision)
}

async fn range(channel: &Channel, revision: i64) -> tonic::Result<Vec<KeyValue>> {
    let request = RangeRequest {
        key: ALL,
        range_end: ALL,
        revision,
        ..RangeRequest::default()
    };
    let mut client = KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    Ok(client.range(request).await?.into_inner().kvs)
}

/// Watches all keys from a revision on. `asks_for_progress` makes the server report when it has sent all events.
pub(crate) async fn watch(
    channel: &Channel,
    start_revision: i64,
    asks_for_progress: bool,
) -> Result<Streaming<WatchResponse>> {
    let create = RequestUnion::CreateRequest(WatchCreateRequest {
        key: ALL,
        range_end: ALL,
        start_revision,
        prev_kv: true,
        ..WatchCreateRequest::default()
    });
    let progress = futures::stream::repeat(()).then(move |()| async move {
        if !asks_for_progress {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        RequestUnion::ProgressRequest(WatchProgressRequest {})
    });
    let requests = futures::stream::iter([create]).chain(progress);
    let requests = requests.map(|request| WatchRequest {
        request_union: Some(request),
    });
    let mut client = WatchClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    Ok(client.watch(requests).await?.into_inner())
}

/// Returns the events up to `newest`. etcd 3.4 reports progress too early, so the report ends the watch only if
/// the newest revision may have no event.
async fn events(
    channel: &Channel,
    oldest: i64,
    newest: i64,
    has_newest_event: bool,
) -> Result<Vec<Event>> {
    let mut answers = watch(channel, oldest, !has_newest_event).await?;
    let mut events: Vec<Event> = Vec::new();
    while events.last().is_none_or(|last| revision(&last.kv) < newest) {
        let answer = answers.message().await?.context("the watch has ended")?;
        ensure!(!answer.canceled, "the watch was canceled: {answer:?}");
        if answer.events.is_empty() && !answer.created {
            break;
        }
        events.extend(answer.events);
    }
    Ok(events)
}

async fn leases(channel: &Channel) -> Result<BTreeMap<i64, (i64, Vec<Bytes>)>> {
    let mut client = LeaseClient::new(channel.clone());
    let listed = client.lease_leases(LeaseLeasesRequest {}).await?;
    let mut leases = BTreeMap::new();
    for id in listed.into_inner().leases.iter().map(|lease| lease.id) {
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let mut lease = client.lease_time_to_live(request).await?.into_inner();
        ensure!(
            lease.ttl > lease.granted_ttl / 2,
            "too little time is left: {lease:?}"
        );
        lease.keys.sort();
        leases.insert(id, (lease.granted_ttl, lease.keys));
    }
    Ok(leases)
}

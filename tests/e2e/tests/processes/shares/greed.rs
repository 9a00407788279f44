//! Clients that take as much of a pool as they can.

use std::fmt;
use std::future::pending;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures::future::join_all;
use raftery_e2e::bare::Node;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use tokio_util::task::AbortOnDropHandle;

use super::raw_client::{RawClient, frame, read};

pub(super) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(super) const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";
pub(super) const PUT: &str = "/etcdserverpb.KV/Put";
pub(super) const TXN: &str = "/etcdserverpb.KV/Txn";
pub(super) const WATCH: &str = "/etcdserverpb.Watch/Watch";
pub(super) const OBSERVE: &str = "/v3electionpb.Election/Observe";
pub(super) const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const HASH: &str = "/etcdserverpb.Maintenance/HashKV";
/// The pause of a slow client after each frame. It never counts as stalled.
const SLOW_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
pub(super) enum Manner {
    ReadsNothing,
    ReadsSlowly,
    /// Sends all but the end of its message.
    StopsSending,
    SendsSlowly,
    /// Reads at once, and calls again.
    Repeats,
}

/// Many equal calls on one connection.
#[derive(Clone)]
pub(super) struct Greed {
    pub(super) pool: &'static str,
    pub(super) manner: Manner,
    pub(super) calls: usize,
    pub(super) path: &'static str,
    pub(super) message: Bytes,
}

impl fmt::Display for Greed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (calls, path) = (self.calls, self.path);
        write!(out, "{calls} x {path} ({:?}, {})", self.manner, self.pool)
    }
}

impl Greed {
    pub(super) fn new(
        pool: &'static str,
        manner: Manner,
        calls: usize,
        path: &'static str,
        message: &Bytes,
    ) -> Self {
        Self {
            pool,
            manner,
            calls,
            path,
            message: message.clone(),
        }
    }

    /// Returns clients that each want more of a pool than one client may have.
    pub(super) fn all(deleted_at: i64) -> Vec<Self> {
        use Manner::{ReadsNothing, ReadsSlowly, Repeats, SendsSlowly, StopsSending};
        let (all, page, value) = (range("large/"), range("page/"), range("large/0"));
        let events = watch("deleted/", deleted_at);
        let watchers = watch(&"k".repeat(100 << 10), 0).repeat(100).into();
        let large_put = put(1 << 20);
        let hash = frame(&pb::HashKvRequest::default());
        let mut greeds = Vec::new();
        for manner in [ReadsNothing, ReadsSlowly] {
            greeds.extend([
                Self::new("answers", manner, 4, RANGE, &all),
                Self::new("answers", manner, 60, RANGE, &page),
                Self::new("answers", manner, 60, RANGE, &value),
                Self::new("answers", manner, 60, RANGE_STREAM, &all),
                Self::new("answers", manner, 60, TXN, &write_and_get()),
                Self::new("unread_answers", manner, 60, OBSERVE, &observe("large")),
                Self::new("watch_events", manner, 8, WATCH, &events),
            ]);
        }
        greeds.extend([
            Self::new("requests", StopsSending, 40, PUT, &large_put),
            Self::new("requests", SendsSlowly, 40, PUT, &large_put),
            Self::new("watchers", ReadsSlowly, 6, WATCH, &watchers),
            Self::new("streams", ReadsNothing, 1_100, KEEP_ALIVE, &Bytes::new()),
            Self::new("large_writes", Repeats, 18, PUT, &large_put),
            Self::new("long_txns", Repeats, 2_000, TXN, &long_txn()),
            Self::new("read_threads", Repeats, 500, RANGE, &sorted("small/", 1)),
            Self::new("hashes", Repeats, 20, HASH, &hash),
        ]);
        greeds
    }

    /// Connects and calls until the result is dropped.
    pub(super) async fn start(&self, node: &Node) -> Result<AbortOnDropHandle<()>> {
        let (greed, client) = (self.clone(), RawClient::connect(node).await?);
        Ok(AbortOnDropHandle::new(tokio::spawn(async move {
            // Calls of a greedy client may fail.
            join_all((0..greed.calls).map(|_| greed.call(&client))).await;
        })))
    }

    async fn call(&self, client: &RawClient) -> Result<()> {
        let mut message = self.message.clone();
        let rest = match self.manner {
            Manner::StopsSending | Manner::SendsSlowly => message.split_off(message.len() - 1_000),
            Manner::ReadsNothing | Manner::ReadsSlowly | Manner::Repeats => Bytes::new(),
        };
        let is_last = rest.is_empty() && ![WATCH, KEEP_ALIVE].contains(&self.path);
        loop {
            let (answer, mut stream) = client
                .send(self.path, &[], message.clone(), is_last)
                .await?;
            match self.manner {
                Manner::ReadsNothing | Manner::StopsSending => pending().await,
                Manner::ReadsSlowly => drop(read(answer, SLOW_PAUSE).await?),
                Manner::SendsSlowly => {
                    for byte in &rest {
                        tokio::time::sleep(SLOW_PAUSE).await;
                        stream.send_data(vec![*byte].into(), false)?;
                    }
                }
                Manner::Repeats => {
                    if !read(answer, Duration::ZERO).await?.is_ok() {
                        tokio::time::sleep(SLOW_PAUSE).await;
                    }
                }
            }
        }
    }
}

pub(super) fn range_request(prefix: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: prefix.to_owned().into(),
        range_end: format!("{prefix}~").into(),
        ..Default::default()
    }
}

pub(super) fn range(prefix: &str) -> Bytes {
    frame(&range_request(prefix))
}

pub(super) fn sorted(prefix: &str, limit: i64) -> Bytes {
    frame(&pb::RangeRequest {
        sort_order: pb::range_request::SortOrder::Descend.into(),
        sort_target: pb::range_request::SortTarget::Value.into(),
        limit,
        ..range_request(prefix)
    })
}

fn put_request(bytes: usize) -> pb::PutRequest {
    pb::PutRequest {
        key: "greedy".into(),
        value: vec![7; bytes].into(),
        ..Default::default()
    }
}

/// Observes the election whose entries are the keys below `name`.
pub(super) fn observe(name: &str) -> Bytes {
    let name = Bytes::copy_from_slice(name.as_bytes());
    frame(&raftery_proto::v3electionpb::LeaderRequest { name })
}

pub(super) fn put(bytes: usize) -> Bytes {
    frame(&put_request(bytes))
}

pub(super) fn watch(prefix: &str, start_revision: i64) -> Bytes {
    let pb::RangeRequest { key, range_end, .. } = range_request(prefix);
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        prev_kv: true,
        ..Default::default()
    };
    frame(&pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    })
}

/// Returns a transaction with a small put and this range.
pub(super) fn write_and(range: pb::RangeRequest) -> Bytes {
    let ops = [
        Request::RequestPut(put_request(1)),
        Request::RequestRange(range),
    ];
    let ops = ops.map(|op| pb::RequestOp { request: Some(op) });
    frame(&pb::TxnRequest {
        success: ops.into(),
        ..Default::default()
    })
}

/// Returns a small write whose answer has one large value.
pub(super) fn write_and_get() -> Bytes {
    write_and(pb::RangeRequest {
        key: "large/0".into(),
        ..Default::default()
    })
}

fn long_txn() -> Bytes {
    write_and(pb::RangeRequest {
        // This filter visits every key, and returns none.
        max_mod_revision: 1,
        ..range_request("small/")
    })
}

//! Watchers of a revision that doesn't fit into the member's memory for events.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use etcd_client::{DeleteOptions, GetOptions, PutOptions, TxnOp, WatchOptions};
use futures::channel::mpsc;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{etcd, wait};
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use raftery_proto::etcdserverpb::watch_create_request::FilterType;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tonic::Streaming;
use tonic::transport::Endpoint;

use crate::snapshots::history::{compact, revision_of};

/// The events of so many keys are more than a [`limited_member`] sends in one fragment.
pub(crate) const KEYS: usize = 40_000;
const KEYS_PER_TXN: usize = 125;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a member with little memory for clients.
pub(crate) async fn limited_member() -> Result<Cluster> {
    member_with(64).await
}

async fn member_with(pool_mib: u64) -> Result<Cluster> {
    let mut cluster = Cluster::new(1)?;
    cluster.set("pool-memory-bytes", &(pool_mib << 20).to_string());
    cluster.start().await?;
    Ok(cluster)
}

/// Puts keys of 80 bytes, most of them random. Returns the last revision.
pub(crate) async fn fill(node: &Node, keys: usize, lease: i64) -> Result<i64> {
    let put = |number| {
        let [a, b] = [fastrand::u128(..), fastrand::u128(..)];
        TxnOp::put(
            format!("many/{number:010}/{a:032x}{b:032x}"),
            "v",
            Some(PutOptions::new().with_lease(lease)),
        )
    };
    etcd::fill(&node.client().await?, keys, KEYS_PER_TXN, 1, put).await
}

/// Deletes these keys, and returns the revision.
pub(crate) async fn delete_all(node: &Node) -> Result<i64> {
    let mut client = etcd_client::Client::connect([node.client_url()], None).await?;
    // On a busy machine etcd reports a timeout, and goes on deleting. A repetition adds no revision.
    let delete = async || {
        Ok(client
            .delete("many/", Some(DeleteOptions::new().with_prefix()))
            .await?)
    };
    let (answer, _) = wait::until("the keys are deleted", TIMEOUT, delete).await?;
    Ok(answer.header().context("no header")?.revision())
}

#[tokio::test(flavor = "multi_thread")]
async fn live_and_lagging_watchers_get_a_large_revision_in_fragments() -> Outcome {
    // The revision takes more than two thirds of this, so it cannot be sent whole.
    let cluster = member_with(24).await?;
    let node = &cluster.nodes[0];
    let large = fill(node, KEYS, 0).await? + 1;
    let watchers = [
        all(1, large),
        WatchCreateRequest {
            prev_kv: true,
            ..all(2, large)
        },
        WatchCreateRequest {
            filters: vec![FilterType::Nodelete.into()],
            ..all(3, large)
        },
        WatchCreateRequest {
            key: "other".into(),
            fragment: false,
            ..all(4, large)
        },
        // Its keys end long before the revision does.
        WatchCreateRequest {
            range_end: "many/0000030000".into(),
            ..all(5, large)
        },
    ];
    let mut live = Stream::open(node, &watchers).await?;
    for _ in &watchers {
        assert!(live.next().await?.created);
    }
    delete_all(node).await?;
    node.client().await?.put("other", "", None).await?;
    let expected = BTreeMap::from([(1, KEYS + 1), (2, KEYS + 1), (3, 1), (4, 1), (5, 30_000)]);
    for mut stream in [live, Stream::open(node, &watchers).await?] {
        let mut keys = BTreeMap::<_, Vec<_>>::new();
        while stream.unfinished.is_some()
            || keys.values().map(Vec::len).sum::<usize>() < expected.values().sum()
        {
            let answer = stream.next().await?;
            assert!(!answer.canceled, "{answer:?}");
            for event in answer.events {
                let pair = event.kv.context("no key")?;
                assert_eq!(
                    event.prev_kv.is_some(),
                    answer.watch_id == 2 && pair.mod_revision == large
                );
                keys.entry(answer.watch_id).or_default().push(pair.key);
            }
        }
        assert!(keys.values().all(|keys| keys.is_sorted_by(|a, b| a < b)));
        assert_eq!(
            BTreeMap::from_iter(keys.iter().map(|(id, keys)| (*id, keys.len()))),
            expected
        );
    }
    let mut whole = Stream::open(
        node,
        &[WatchCreateRequest {
            fragment: false,
            ..all(1, large)
        }],
    )
    .await?;
    assert!(
        whole
            .until(|it| !it.created)
            .await?
            .cancel_reason
            .contains("too large for one response")
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_that_is_too_large_looks_like_a_compaction() -> Outcome {
    let cluster = member_with(24).await?;
    let node = &cluster.nodes[0];
    let before = fill(node, KEYS, 0).await?;
    let large = delete_all(node).await?;
    let mut client = node.client().await?;
    let from = |revision| {
        Some(
            WatchOptions::new()
                .with_prefix()
                .with_start_revision(revision),
        )
    };
    let at = |revision| Some(GetOptions::new().with_revision(revision));
    let mut watch = client.watch("many/", from(large)).await?;
    let end = loop {
        let answer = watch.message().await?.context("the stream has ended")?;
        if answer.canceled() {
            break answer;
        }
    };
    assert_eq!(end.compact_revision(), large + 1);
    // An informer lists at its last revision first, and would watch from there again.
    let refusal = client
        .get("many/", at(before))
        .await
        .expect_err("looks compacted");
    assert!(
        refusal.to_string().contains("has been compacted"),
        "{refusal}"
    );
    client.get("many/", at(large)).await?;
    node.client().await?.get("many/", at(before)).await?;

    let mut watch = client.watch("many/", from(large + 1)).await?;
    client.put("many/later", "", None).await?;
    while (watch
        .message()
        .await?
        .context("the stream has ended")?
        .events())
    .is_empty()
    {}
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_or_a_compaction_ends_the_fragments() -> Outcome {
    let cluster = limited_member().await?;
    let (node, mut client) = (&cluster.nodes[0], cluster.nodes[0].client().await?);
    fill(node, KEYS, 0).await?;
    let large = delete_all(node).await?;
    let later = revision_of(&client.put("other", "", None).await?)?;
    for compacts in [false, true] {
        let mut stream = Stream::open(node, &[all(1, large)]).await?;
        assert!(stream.until(|it| !it.created).await?.fragment);
        stream.send(RequestUnion::CreateRequest(all(2, later)))?;
        if compacts {
            compact(&mut client, later).await?;
        } else {
            stream.send(RequestUnion::CancelRequest(WatchCancelRequest {
                watch_id: 1,
            }))?;
        }
        let end = stream.until(|it| !it.fragment).await?;
        assert_eq!(
            (end.canceled, end.compact_revision == later),
            (true, compacts)
        );
        assert!(stream.next().await?.created);
        let next = stream.next().await?;
        assert_eq!((next.watch_id, next.events.len()), (2, 1));
    }
    Ok(())
}

fn all(watch_id: i64, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        watch_id,
        key: "a".into(),
        range_end: "z".into(),
        start_revision,
        fragment: true,
        ..Default::default()
    }
}

/// Checks that no other answer comes between fragments, and that only fragments divide a revision.
struct Stream {
    requests: mpsc::UnboundedSender<WatchRequest>,
    answers: Streaming<WatchResponse>,
    /// The watcher whose last answer was a fragment.
    unfinished: Option<i64>,
    /// The last whole revision of each watcher.
    complete: BTreeMap<i64, i64>,
}

impl Stream {
    async fn open(node: &Node, watchers: &[WatchCreateRequest]) -> Result<Self> {
        // With a small window the member sends little ahead.
        let endpoint =
            Endpoint::from_shared(node.client_url())?.initial_stream_window_size(64 << 10);
        let (requests, receiver) = mpsc::unbounded();
        let answers = WatchClient::connect(endpoint)
            .await?
            .watch(receiver)
            .await?
            .into_inner();
        let stream = Self {
            requests,
            answers,
            unfinished: None,
            complete: BTreeMap::new(),
        };
        for watcher in watchers {
            stream.send(RequestUnion::CreateRequest(watcher.clone()))?;
        }
        Ok(stream)
    }

    fn send(&self, request: RequestUnion) -> Result<()> {
        Ok(self.requests.unbounded_send(WatchRequest {
            request_union: Some(request),
        })?)
    }

    async fn next(&mut self) -> Result<WatchResponse> {
        let answer = tokio::time::timeout(TIMEOUT, self.answers.message())
            .await??
            .context("the stream has ended")?;
        assert!(self.unfinished.is_none_or(|id| id == answer.watch_id));
        self.unfinished = answer.fragment.then_some(answer.watch_id);
        let complete = self.complete.entry(answer.watch_id).or_default();
        assert!(
            answer
                .events
                .iter()
                .flat_map(|it| &it.kv)
                .all(|it| it.mod_revision > *complete)
        );
        if !answer.fragment && !answer.created {
            *complete = answer.header.unwrap_or_default().revision;
        }
        Ok(answer)
    }

    async fn until(&mut self, holds: impl Fn(&WatchResponse) -> bool) -> Result<WatchResponse> {
        loop {
            let answer = self.next().await?;
            if holds(&answer) {
                return Ok(answer);
            }
        }
    }
}

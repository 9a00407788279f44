//! Tests of the Watch service: the fields and texts of its responses, which must be etcd's.

use std::time::Duration;

use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Request, Streaming};

use crate::testing::{Channel, TestMember, run_for};

/// A client with one watch stream.
struct Client {
    kv: KvClient<Channel>,
    requests: mpsc::UnboundedSender<pb::WatchRequest>,
    responses: Streaming<pb::WatchResponse>,
}

impl Client {
    async fn new(member: &TestMember) -> Self {
        Self::on(member.channel(), member, None).await
    }

    /// Opens the stream on this connection, as this version of Go's client.
    async fn on(channel: Channel, member: &TestMember, go_version: Option<&str>) -> Self {
        let (requests, requests_in) = mpsc::unbounded_channel();
        let mut watch = WatchClient::new(channel);
        let mut requests_in = Request::new(UnboundedReceiverStream::new(requests_in));
        if let Some(version) = go_version {
            (requests_in.metadata_mut()).insert("client-api-version", version.parse().unwrap());
        }
        Self {
            kv: KvClient::new(member.channel()),
            requests,
            responses: watch.watch(requests_in).await.unwrap().into_inner(),
        }
    }

    fn send(&self, request: RequestUnion) {
        let request_union = Some(request);
        self.requests
            .send(pb::WatchRequest { request_union })
            .unwrap();
    }

    /// Returns the next response without its header, and the revision in the header.
    async fn next(&mut self) -> (i64, pb::WatchResponse) {
        let next = tokio::time::timeout(Duration::from_secs(10), self.responses.message()).await;
        let mut response = next.unwrap().unwrap().unwrap();
        let header = response.header.take().unwrap();
        assert_eq!((header.cluster_id, header.member_id), (1, 1));
        assert!(header.raft_term > 0);
        (header.revision, response)
    }

    /// Creates a watcher and returns the first response.
    async fn create(&mut self, request: pb::WatchCreateRequest) -> (i64, pb::WatchResponse) {
        self.send(RequestUnion::CreateRequest(request));
        self.next().await
    }

    async fn put(&mut self, key: &'static str) -> i64 {
        let request = pb::PutRequest {
            key: key.into(),
            value: "value".into(),
            ..Default::default()
        };
        let answer = self.kv.put(request).await.unwrap().into_inner();
        answer.header.unwrap().revision
    }

    async fn compact(&mut self, revision: i64) {
        let physical = false;
        let request = pb::CompactionRequest { revision, physical };
        self.kv.compact(request).await.unwrap();
    }
}

fn watch(key: &'static str, start_revision: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: key.into(),
        start_revision,
        ..Default::default()
    }
}

fn created(watch_id: i64) -> pb::WatchResponse {
    pb::WatchResponse {
        watch_id,
        created: true,
        ..Default::default()
    }
}

fn refused(reason: &str) -> pb::WatchResponse {
    pb::WatchResponse {
        canceled: true,
        cancel_reason: reason.into(),
        ..created(-1)
    }
}

fn cancelled(watch_id: i64, compact_revision: i64) -> pb::WatchResponse {
    pb::WatchResponse {
        watch_id,
        canceled: true,
        compact_revision,
        ..Default::default()
    }
}

#[tokio::test]
async fn messages_and_events_are_counted() {
    let member = TestMember::start().await;
    let mut client = Client::new(&member).await;
    let request = pb::WatchCreateRequest {
        key: "a".into(),
        ..Default::default()
    };
    client.create(request).await;
    client.put("a").await;
    client.next().await;
    let page = member.handle.metrics().encode();
    for (name, label, value) in [
        ("grpc_server_msg_received_total", "etcdserverpb.Watch", " 1"),
        ("grpc_server_msg_sent_total", "etcdserverpb.Watch", " 2"),
        ("grpc_server_msg_received_total", "\"Put\"", " 1"),
        ("grpc_server_msg_sent_total", "\"Put\"", " 1"),
        ("etcd_server_client_requests_total", "stream", " 1"),
        ("etcd_debugging_mvcc_events_total", "", " 1"),
        ("etcd_debugging_mvcc_pending_events_total", "", " 0"),
    ] {
        let line = page
            .lines()
            .find(|it| it.starts_with(name) && it.contains(label));
        assert!(
            line.is_some_and(|it| it.ends_with(value)),
            "{name}: {line:?}"
        );
    }
}

#[tokio::test]
async fn watchers_are_created_and_cancelled_as_in_etcd() {
    let member = TestMember::start().await;
    let mut client = Client::new(&member).await;
    let with_id = |watch_id| pb::WatchCreateRequest {
        watch_id,
        ..watch("a", 0)
    };
    let with_end = |range_end: &'static str| pb::WatchCreateRequest {
        range_end: range_end.into(),
        ..watch("b", 0)
    };
    for (request, expected) in [
        (watch("a", 0), created(0)),
        (watch("", 0), created(1)),
        (with_id(3), created(3)),
        (watch("a", 9), created(2)),
        (watch("a", 0), created(4)),
        (with_end("\0"), created(5)),
        (
            with_id(3),
            refused("mvcc: duplicate watch ID provided on the WatchStream"),
        ),
        (with_end("b"), refused("mvcc: watcher range is empty")),
        (
            watch("a", -1),
            refused("etcdserver: mvcc: required revision has been compacted"),
        ),
    ] {
        assert_eq!(client.create(request).await, (1, expected));
    }
    // Nobody answers if the watcher doesn't exist.
    for watch_id in [7, 3] {
        client.send(RequestUnion::CancelRequest(pb::WatchCancelRequest {
            watch_id,
        }));
    }
    assert_eq!(client.next().await, (1, cancelled(3, 0)));
    assert_eq!(client.create(with_id(3)).await, (1, created(3)));
}

#[tokio::test]
async fn events_compactions_and_progress_look_as_in_etcd() {
    let member = TestMember::start().await;
    let mut client = Client::new(&member).await;
    let first = client.put("a").await;
    assert_eq!(client.put("a").await, first + 1);
    let request = pb::WatchCreateRequest {
        prev_kv: true,
        ..watch("a", first)
    };
    assert_eq!(client.create(request).await, (first + 1, created(0)));
    let (revision, response) = client.next().await;
    assert_eq!((revision, response.watch_id), (first + 1, 0));
    let events = response.events.iter();
    let revisions = events.map(|event| {
        let previous = event.prev_kv.as_ref().map(|kv| kv.mod_revision);
        (event.kv.as_ref().unwrap().mod_revision, previous)
    });
    let expected = [(first, None), (first + 1, Some(first))];
    assert_eq!(revisions.collect::<Vec<_>>(), expected);

    client.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
    let (revision, response) = client.next().await;
    let expected = pb::WatchResponse {
        watch_id: -1,
        ..Default::default()
    };
    assert_eq!((revision, response), (first + 1, expected));

    client.compact(first + 1).await;
    assert_eq!(client.create(watch("a", first)).await.1, created(1));
    assert_eq!(client.next().await, (0, cancelled(1, first + 1)));
    let last = client.put("a").await;
    let (revision, response) = client.next().await;
    assert_eq!((revision, response.watch_id), (last, 0));
}

#[tokio::test]
async fn a_stream_without_room_on_its_connection_is_refused() {
    let member = TestMember::start().await;
    let channel = member.channel();
    let mut streams = Vec::new();
    let refused = loop {
        let mut watch = WatchClient::new(channel.clone());
        let requests = tokio_stream::pending::<pb::WatchRequest>();
        match watch.watch(requests).await {
            Ok(stream) => streams.push(stream),
            Err(status) => break status,
        }
    };
    assert_eq!(refused.code(), Code::Unavailable);
    assert!(streams.len() > 1_000);
    drop(streams);
    let mut watch = WatchClient::new(channel);
    let requests = tokio_stream::pending::<pb::WatchRequest>();
    assert!(watch.watch(requests).await.is_ok());
}

#[tokio::test]
async fn shedding_moves_only_the_streams_that_cannot_notice_it() {
    let member = TestMember::start().await;
    let channel = member.channel();
    let mut clients = Vec::new();
    for (version, progress_notify) in [("3.7", true), ("3.7", false), ("3.4", true)] {
        let mut client = Client::on(channel.clone(), &member, Some(version)).await;
        let request = pb::WatchCreateRequest {
            progress_notify,
            ..watch("key", 0)
        };
        client.create(request).await;
        clients.push(client);
    }
    clients[0].put("key").await;
    for client in &mut clients {
        assert_eq!(client.next().await.1.events.len(), 1);
    }
    let [notified, plain, old] = &mut clients[..] else {
        unreachable!()
    };
    let moves_at = async |client: &mut Client| {
        let (revision, progress) = client.next().await;
        assert_eq!((progress.watch_id, progress.events.len()), (-1, 0));
        let end = client.responses.message().await.unwrap_err();
        assert_eq!(end.code(), Code::Unavailable);
        revision
    };

    channel.send_away();
    moves_at(notified).await;
    run_for(Duration::from_secs(1)).await;
    // The old client would get the put again after a notification at its revision.
    let later = plain.put("other").await;
    assert_eq!(moves_at(old).await, later);
    plain.put("key").await;
    assert_eq!(plain.next().await.1.events.len(), 1);
    plain.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
    moves_at(plain).await;
}

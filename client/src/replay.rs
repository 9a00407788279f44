//! Replays the changes between two revisions from watches.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::stream;
use http_body_util::BodyExt;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::failure::COMPACTED;
use raftery_proto::mvccpb::{Event, KeyValue};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::codegen::http::Request;
use tonic::{Status, Streaming};
use tower::ServiceExt;

use crate::change::{Change, ChangeKind};
use crate::connection::{Authorized, MESSAGE_BYTES_MAX};
use crate::cutter::Cutter;
use crate::revisions::lineage;
use crate::selection::{KeyRange, Selection};

/// etcd serves the watchers that are behind every 100 ms.
const PROBE_AFTER: Duration = Duration::from_millis(120);
/// A member is given up after five minutes without an event or an end.
const SILENT_PERIODS_MAX: u32 = 2_500;
/// A watch of etcd is complete after so many barriers without an event, with and without a progress notification.
const BARRIERS_WITH_PROGRESS: u32 = 4;
const BARRIERS_WITHOUT_PROGRESS: u32 = 50;
/// The ID of a stream's first watcher.
const WATCH_ID: i64 = 0;

/// Passes the selected changes of these revisions to `each`, oldest first and without times.
///
/// The revisions must be after [`Revisions::oldest`](crate::Revisions), and must exist. Dropping the future ends the
/// replay. A missing permission fails it before the first change.
pub async fn replay(
    channel: &Authorized,
    selection: &Selection,
    revisions: RangeInclusive<i64>,
    mut each: impl FnMut(Change),
) -> Result<(), Status> {
    let each = |pair: KeyValue| {
        each(Change {
            revision: pair.mod_revision,
            kind: ChangeKind::of(&pair),
            key: pair.key,
            unix_ms: None,
        });
    };
    replay_pairs(channel, selection, revisions, each).await
}

/// Like [`replay`], with the whole pair of each event. A delete has version 0.
pub async fn replay_pairs(
    channel: &Authorized,
    selection: &Selection,
    revisions: RangeInclusive<i64>,
    mut each: impl FnMut(KeyValue),
) -> Result<(), Status> {
    if revisions.is_empty() {
        return Ok(());
    }
    let is_raftery = lineage(channel).await?.is_some();
    let open = async |range| {
        let mut watch = Watch::open(channel, range, &revisions, is_raftery).await?;
        Ok::<_, Status>(watch.next().await?.map(|first| (first, watch)))
    };
    let watches = try_join_all(selection.ranges().into_iter().map(&open)).await?;
    let mut watches = Vec::from_iter(watches.into_iter().flatten());
    while let Some(at) = (0..watches.len()).min_by_key(|at| watches[*at].0.mod_revision) {
        let (pair, watch) = &mut watches[at];
        if selection.contains(&pair.key) {
            each(std::mem::take(pair));
        }
        match watch.next().await? {
            Some(next) => *pair = next,
            None => drop(watches.remove(at)),
        }
    }
    Ok(())
}

/// The events of one range.
///
/// If the last revision has no event in the range, a progress notification marks the end. Older versions of etcd send
/// one even to a watcher that is behind. So etcd must also pass several *barriers*: it creates another watcher, which
/// waits for the lock that etcd holds while it reads past events.
struct Watch {
    key: Bytes,
    last_revision: i64,
    is_raftery: bool,
    is_complete: bool,
    awaits_creation: bool,
    events: std::vec::IntoIter<Event>,
    requests: mpsc::UnboundedSender<pb::WatchRequest>,
    responses: Streaming<pb::WatchResponse>,
}

impl Watch {
    async fn open(
        channel: &Authorized,
        range: KeyRange,
        revisions: &RangeInclusive<i64>,
        is_raftery: bool,
    ) -> Result<Self, Status> {
        let (requests, mut queue) = mpsc::unbounded_channel();
        let create = pb::WatchCreateRequest {
            key: range.key.clone(),
            range_end: range.range_end,
            start_revision: (*revisions.start()).max(1),
            fragment: is_raftery,
            ..Default::default()
        };
        send(&requests, RequestUnion::CreateRequest(create));
        let queue = stream::poll_fn(move |context| queue.poll_recv(context));
        Ok(Self {
            key: range.key,
            last_revision: *revisions.end(),
            is_raftery,
            is_complete: false,
            awaits_creation: true,
            events: Vec::new().into_iter(),
            requests,
            responses: watch_in_fragments(channel.clone(), queue).await?,
        })
    }

    async fn next(&mut self) -> Result<Option<KeyValue>, Status> {
        if self.events.as_slice().is_empty() && !self.is_complete {
            self.events = self.receive().await?.into_iter();
        }
        let pair = self.events.next().and_then(|event| event.kv);
        Ok(pair.filter(|it| it.mod_revision <= self.last_revision))
    }

    /// Returns no events at the end.
    async fn receive(&mut self) -> Result<Vec<Event>, Status> {
        let (mut barriers, mut needed, mut silent_periods) = (0, BARRIERS_WITHOUT_PROGRESS, 0);
        while barriers < needed {
            let Ok(response) = timeout(PROBE_AFTER, self.responses.message()).await else {
                silent_periods += 1;
                if silent_periods > SILENT_PERIODS_MAX {
                    return Err(Status::unavailable("the watch makes no progress"));
                }
                self.probe();
                continue;
            };
            let response = response?.ok_or_else(|| Status::unavailable("the watch has ended"))?;
            let watch_id = response.watch_id;
            if response.is_compacted() {
                return Err(Status::out_of_range(COMPACTED));
            } else if response.canceled {
                if response.created || watch_id == WATCH_ID {
                    return Err(Status::unknown(response.cancel_reason));
                }
            } else if response.created {
                self.awaits_creation = false;
                if watch_id != WATCH_ID {
                    barriers += 1;
                    send(
                        &self.requests,
                        RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id }),
                    );
                    self.request_progress();
                }
            } else if let Some(last) = response.events.last().and_then(|it| it.kv.as_ref()) {
                self.is_complete = !response.fragment && last.mod_revision >= self.last_revision;
                return Ok(response.events);
            } else if watch_id < 0
                && response
                    .header
                    .is_some_and(|it| it.revision >= self.last_revision)
            {
                needed = if self.is_raftery {
                    0
                } else {
                    BARRIERS_WITH_PROGRESS
                };
            }
        }
        Ok(Vec::new())
    }

    fn probe(&mut self) {
        if self.is_raftery {
            self.request_progress();
        } else if !self.awaits_creation {
            self.awaits_creation = true;
            let barrier = pb::WatchCreateRequest {
                key: self.key.clone(),
                start_revision: i64::MAX,
                ..Default::default()
            };
            send(&self.requests, RequestUnion::CreateRequest(barrier));
        }
    }

    fn request_progress(&self) {
        send(
            &self.requests,
            RequestUnion::ProgressRequest(pb::WatchProgressRequest {}),
        );
    }
}

fn send(requests: &mpsc::UnboundedSender<pb::WatchRequest>, request: RequestUnion) {
    // The responses report a closed stream.
    let _ = requests.send(pb::WatchRequest {
        request_union: Some(request),
    });
}

/// Opens a watch stream whose large responses arrive as fragments, even if the server sends them whole.
pub async fn watch_in_fragments(
    channel: Authorized,
    requests: impl stream::Stream<Item = pb::WatchRequest> + Send + 'static,
) -> Result<Streaming<pb::WatchResponse>, Status> {
    let cutting = ServiceExt::<Request<Body>>::map_response(channel, |response| {
        let mut cutter = Cutter::default();
        response.map(|body| {
            body.map_frame(move |frame| frame.map_data(|bytes: Bytes| cutter.push(&bytes)))
        })
    });
    let mut client = WatchClient::new(cutting).max_decoding_message_size(MESSAGE_BYTES_MAX);
    Ok(client.watch(requests).await?.into_inner())
}

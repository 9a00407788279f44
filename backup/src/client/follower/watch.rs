//! One watch of all keys at one member, with the reads that show whether it is current.

use std::rc::Rc;
use std::time::Duration;

use futures::channel::mpsc;
use futures::stream::LocalBoxStream;
use futures::{StreamExt, stream};
use raftery_client::{Authorized, Session, watch_in_fragments};
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::imports::MoveRequest;
use raftery_proto::imports::import_client::ImportClient;
use tokio::time::sleep;
use tonic::{Status, Streaming};

use crate::client::reads::{ANY_KEY, Seen, read_revision};

const PROBE_PERIOD: Duration = Duration::from_secs(1);

/// The member ends the watch when this is dropped.
pub(super) struct Watch {
    /// The cluster just before the watch was opened.
    pub(super) seen: Seen,
    pub(super) compact_revision: i64,
    pub(super) member_id: u64,
    pub(super) has_fragments: bool,
    answers: Streaming<pb::WatchResponse>,
    /// The HTTP library keeps the stream and its connection open until the requests end.
    _requests: mpsc::UnboundedSender<pb::WatchRequest>,
    probes: LocalBoxStream<'static, Result<Seen, Status>>,
}

pub(super) enum Input {
    Answer(Result<Option<pb::WatchResponse>, Status>),
    Probe(Result<Seen, Status>),
}

impl Watch {
    /// Raftery is always asked for fragments, which bound its memory. etcd is asked only with `needs_fragments`.
    /// `limit` is the time for the opening, and for each probe.
    pub(super) async fn open(
        session: &Rc<Session>,
        start_revision: i64,
        needs_fragments: bool,
        limit: Duration,
    ) -> Result<Self, Status> {
        let open = async |channel: Authorized| {
            let seen = read_revision(&channel).await?;
            let compact_revision =
                raftery_client::compact_revision(&channel, ANY_KEY.into(), -1).await?;
            let has_fragments = needs_fragments || is_raftery(&channel).await;
            let all = pb::WatchCreateRequest {
                key: [0][..].into(),
                range_end: [0][..].into(),
                start_revision,
                fragment: has_fragments,
                ..Default::default()
            };
            let create = pb::WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(all)),
            };
            let (requests, later) = mpsc::unbounded();
            let mut answers =
                watch_in_fragments(channel, stream::iter([create]).chain(later)).await?;
            match answers.message().await? {
                Some(answer) if answer.canceled && answer.compact_revision == 0 => {
                    Err(Status::unknown(answer.cancel_reason))
                }
                Some(answer) if !answer.canceled => Ok(Self {
                    seen,
                    compact_revision,
                    member_id: answer.header.unwrap_or_default().member_id,
                    has_fragments,
                    answers,
                    _requests: requests,
                    probes: probes(Rc::clone(session), limit),
                }),
                Some(_) | None => Err(Status::unavailable("the watch has ended")),
            }
        };
        session.call(limit, Duration::ZERO, open).await
    }

    pub(super) async fn next(&mut self) -> Input {
        tokio::select! {
            biased;
            Some(probe) = self.probes.next() => Input::Probe(probe),
            answer = self.answers.message() => Input::Answer(answer),
        }
    }
}

/// etcd lacks this call. Without a step it only reads.
async fn is_raftery(channel: &Authorized) -> bool {
    let mut client = ImportClient::new(channel.clone());
    client.r#move(MoveRequest::default()).await.is_ok()
}

fn probes(session: Rc<Session>, limit: Duration) -> LocalBoxStream<'static, Result<Seen, Status>> {
    let probe = move |session: Rc<Session>| async move {
        sleep(PROBE_PERIOD).await;
        session
            .try_once(limit, async |channel| read_revision(&channel).await)
            .await
    };
    stream::repeat(session).then(probe).boxed_local()
}

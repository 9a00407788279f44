//! Finds out whether any member of etcd can still answer a client.
//!
//! A changed address leaves open connections alone, and a member that shuts down goes on serving its streams.
//! So each member is asked both on a stream from before the switch, and on a new connection.

use std::time::Duration;

use futures::channel::mpsc;
use futures::future::join_all;
use raftery_client::{CALL_TIMEOUT, Connection, Endpoint, Endpoints, Purpose, watch_in_fragments};
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::time::timeout;
use tonic::Streaming;

/// A member that says nothing for so long is frozen, or cut off.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The address of a member whose connections are closed may lead nowhere, like that of a deleted pod.
const DIAL_TIMEOUT_AFTER_CLOSE: Duration = Duration::from_millis(200);

pub(super) struct Silence(Vec<Member>);

struct Member {
    endpoint: Endpoint,
    stream: Stream,
}

enum Stream {
    /// The member couldn't be reached before the switch.
    Missing,
    Open(
        mpsc::UnboundedSender<WatchRequest>,
        Box<Streaming<WatchResponse>>,
    ),
    Closed,
}

impl Silence {
    /// Opens a stream to each member that answers.
    pub(super) async fn watch(source: &Endpoints) -> Self {
        let member = async |endpoint: &Endpoint| {
            let (pings, requests) = mpsc::unbounded();
            let open = async {
                let connection = endpoint
                    .connect(Purpose::Import)
                    .await
                    .ok()
                    .filter(|it| !it.has_service)?;
                pings.unbounded_send(ping()).ok()?;
                let mut answers = watch_in_fragments(connection.authorized(), requests)
                    .await
                    .ok()?;
                answers.message().await.ok()??;
                Some(Box::new(answers))
            };
            let answers = timeout(CALL_TIMEOUT, open).await.ok().flatten();
            Member {
                endpoint: endpoint.clone(),
                stream: answers.map_or(Stream::Missing, |it| Stream::Open(pings, it)),
            }
        };
        Self(join_all(source.all.iter().map(member)).await)
    }

    /// Judges by new connections alone.
    pub(super) fn unwatched(source: &Endpoints) -> Self {
        Self(
            source
                .all
                .iter()
                .map(|it| Member {
                    endpoint: it.clone(),
                    stream: Stream::Missing,
                })
                .collect(),
        )
    }

    /// Returns the URLs of the members that aren't known to be silent.
    pub(super) async fn answering(&mut self) -> Vec<String> {
        let ask =
            async |member: &mut Member| (!member.is_silent().await).then(|| member.endpoint.name());
        join_all(self.0.iter_mut().map(ask))
            .await
            .into_iter()
            .flatten()
            .collect()
    }
}

impl Member {
    async fn is_silent(&mut self) -> bool {
        if let Stream::Open(pings, answers) = &mut self.stream {
            // A closed stream shows in the answer.
            let _ = pings.unbounded_send(ping());
            match timeout(ANSWER_TIMEOUT, answers.message()).await {
                Ok(Ok(Some(_))) => return false,
                Ok(Ok(None) | Err(_)) => self.stream = Stream::Closed,
                Err(_) => {}
            }
        }
        let is_closed = matches!(self.stream, Stream::Closed);
        let limit = if is_closed {
            DIAL_TIMEOUT_AFTER_CLOSE
        } else {
            ANSWER_TIMEOUT
        };
        let Ok(Ok(socket)) = timeout(limit, self.endpoint.dial()).await else {
            return true;
        };
        let Endpoint { url, tls } = &self.endpoint;
        match (
            timeout(
                ANSWER_TIMEOUT,
                Connection::open(socket, url, tls.as_ref(), Purpose::Import),
            )
            .await,
            &self.stream,
        ) {
            // A frozen member may wake up and serve its open connections.
            (Err(_), _) | (_, Stream::Open(..)) => false,
            (Ok(Ok(connection)), _) => connection.has_service,
            // Without an earlier stream, wrong certificates could hide a member that works.
            (Ok(Err(_)), _) => is_closed,
        }
    }
}

/// Each version of etcd refuses this watcher with an answer, with or without a login, and keeps the stream.
fn ping() -> WatchRequest {
    let create = WatchCreateRequest {
        key: "b".into(),
        range_end: "a".into(),
        ..WatchCreateRequest::default()
    };
    WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    }
}

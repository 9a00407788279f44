//! Watches all keys, and returns whole revisions without a gap.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::mvccpb::Event;
use tokio::time::timeout;
use tonic::{Status, Streaming};

use super::connection::{Authorized, describe};
use super::reads::{read_compact_revision, read_revision};
use super::session::{CALL_TIMEOUT, MESSAGE_BYTES_MAX, Session};
use crate::format::Revision;
use crate::name::now_rounded_up;

/// After so long without an event, a read shows whether the member works and the watch is current.
const PROBE_AFTER: Duration = Duration::from_secs(2);
/// A watch that lags after so many probes in a row hangs. etcd may need long for its first old events.
const LAGGING_PROBES_MAX: u32 = 5;

/// The last whole revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Cursor {
    pub(crate) revision: i64,
    /// Its [`Revision::digest`], if that is known.
    pub(crate) digest: Option<u32>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FollowError {
    /// Another attempt may succeed.
    #[error("cannot watch the cluster: {0}")]
    Interrupted(String),
    /// The cluster can never continue these revisions.
    #[error("{0}")]
    Broken(String),
}

/// Follows one cluster.
pub(crate) struct Follower {
    session: Session,
    cluster_id: u64,
    assembler: Assembler,
    watch: Option<Streaming<pb::WatchResponse>>,
}

/// Puts the events of one watch together.
#[derive(Debug)]
struct Assembler {
    last: Cursor,
    /// The cluster's revision when the watch was opened.
    late_until: i64,
    /// The revision whose end hasn't arrived yet.
    open: Option<Revision>,
    /// Nothing has arrived yet, so the last revision may come again.
    is_at_start: bool,
}

/// Opens a stream of watchers.
pub(crate) async fn open_watch(
    channel: Authorized,
    watchers: impl Stream<Item = pb::WatchCreateRequest> + Send + 'static,
) -> Result<Streaming<pb::WatchResponse>, Status> {
    let requests = watchers.map(|create| pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    });
    let mut client = WatchClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    Ok(client
        .watch(requests.chain(stream::pending()))
        .await?
        .into_inner())
}

impl Follower {
    pub(crate) fn new(session: Session, cluster_id: u64, last: Cursor) -> Self {
        let assembler = Assembler {
            last,
            late_until: 0,
            open: None,
            is_at_start: true,
        };
        Self {
            session,
            cluster_id,
            assembler,
            watch: None,
        }
    }

    pub(crate) fn last(&self) -> Cursor {
        self.assembler.last
    }

    /// Returns true if the cluster is known to have the last revision as we do, or can't show it.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.watch.is_some()
            && (!self.assembler.is_at_start || self.assembler.last.digest.is_none())
    }

    /// Ends the watch, so that the cluster holds nothing for it. The next call opens another one.
    pub(crate) fn pause(&mut self) {
        self.watch = None;
    }

    /// Returns the next revisions, possibly none. Each new watch may first repeat the last revision.
    pub(crate) async fn next(&mut self) -> Result<Vec<Revision>, FollowError> {
        let Some(mut watch) = self.watch.take() else {
            self.watch = Some(self.open().await?);
            return Ok(Vec::new());
        };
        let received = self.receive(&mut watch).await;
        match received {
            Ok(_) => self.watch = Some(watch),
            Err(_) => self.session.leave_member(),
        }
        received
    }

    async fn open(&mut self) -> Result<Streaming<pb::WatchResponse>, FollowError> {
        let last = self.assembler.last;
        let open = async |channel: Authorized| {
            let seen = read_revision(&channel).await?;
            let compact = read_compact_revision(&channel, -1).await?;
            let all = pb::WatchCreateRequest {
                key: [0][..].into(),
                range_end: [0][..].into(),
                start_revision: last.revision,
                fragment: true,
                ..Default::default()
            };
            let mut watch = open_watch(channel, stream::iter([all])).await?;
            match watch.message().await? {
                Some(answer) if answer.canceled && answer.compact_revision == 0 => {
                    Err(Status::unknown(answer.cancel_reason))
                }
                Some(answer) if !answer.canceled => Ok((seen, compact, watch)),
                Some(_) | None => Err(Status::unavailable("the watch has ended")),
            }
        };
        let opened = self.session.call(CALL_TIMEOUT, Duration::ZERO, open).await;
        let (seen, compact, watch) =
            opened.map_err(|status| FollowError::Interrupted(describe(&status)))?;
        if seen.cluster_id != self.cluster_id {
            return Err(FollowError::Broken(format!(
                "the endpoints now lead to another cluster, {:x}",
                seen.cluster_id
            )));
        }
        if seen.revision < last.revision {
            return Err(FollowError::Broken(format!(
                "the cluster has gone back from revision {} to {}",
                last.revision, seen.revision
            )));
        }
        if compact > last.revision {
            return Err(compacted(last, compact));
        }
        // Older versions of etcd drop the deletes of the compact revision.
        let digest = last.digest.filter(|_| compact < last.revision);
        self.assembler = Assembler {
            last: Cursor { digest, ..last },
            late_until: seen.revision,
            open: None,
            is_at_start: true,
        };
        Ok(watch)
    }

    async fn receive(
        &mut self,
        watch: &mut Streaming<pb::WatchResponse>,
    ) -> Result<Vec<Revision>, FollowError> {
        let interrupted = |status: Status| FollowError::Interrupted(describe(&status));
        for _ in 0..LAGGING_PROBES_MAX {
            let Ok(message) = timeout(PROBE_AFTER, watch.message()).await else {
                let probe = self
                    .session
                    .try_once(CALL_TIMEOUT, async |channel| read_revision(&channel).await);
                if probe.await.map_err(interrupted)?.revision == self.assembler.last.revision
                    && !self.assembler.awaits_repeat()
                {
                    return Ok(Vec::new());
                }
                continue;
            };
            return match message.map_err(interrupted)? {
                Some(answer) if answer.compact_revision > 0 => {
                    Err(compacted(self.assembler.last, answer.compact_revision))
                }
                Some(answer) if answer.canceled => {
                    Err(FollowError::Interrupted(answer.cancel_reason))
                }
                Some(answer) => self.assembler.add(
                    answer.events,
                    answer.fragment,
                    now_rounded_up().as_millisecond(),
                ),
                None => Err(FollowError::Interrupted(
                    "the member has ended the watch".to_owned(),
                )),
            };
        }
        Err(FollowError::Interrupted(
            "the watch delivers nothing, although the cluster has newer revisions".to_owned(),
        ))
    }
}

fn compacted(last: Cursor, compact: i64) -> FollowError {
    FollowError::Broken(format!(
        "the cluster was compacted at revision {compact} before the revisions after {} were read",
        last.revision
    ))
}

impl Assembler {
    fn awaits_repeat(&self) -> bool {
        self.is_at_start && self.last.digest.is_some()
    }

    /// Takes one message. Unless it `is_fragment`, it ends with a whole revision.
    fn add(
        &mut self,
        events: Vec<Event>,
        is_fragment: bool,
        now_unix_ms: i64,
    ) -> Result<Vec<Revision>, FollowError> {
        let mut whole = Vec::new();
        for event in events {
            let number = event.kv.as_ref().map_or(0, |pair| pair.mod_revision);
            whole.extend(self.open.take_if(|open| open.number != number));
            let is_late = number <= self.late_until;
            let open = self.open.get_or_insert_with(|| Revision {
                number,
                arrived_unix_ms: now_unix_ms,
                is_late,
                events: Vec::new(),
            });
            open.events.push(event);
        }
        whole.extend(self.open.take_if(|_| !is_fragment));
        let mut last = self.last;
        for (at, revision) in whole.iter().enumerate() {
            let is_repeat = at == 0 && self.is_at_start && revision.number == last.revision;
            if is_repeat
                && last
                    .digest
                    .is_some_and(|digest| digest != revision.digest())
            {
                return Err(FollowError::Broken(format!(
                    "the cluster now has other writes at revision {}",
                    last.revision
                )));
            }
            if !is_repeat && revision.number != last.revision + 1 {
                return Err(FollowError::Broken(format!(
                    "the cluster has sent revision {} after {}",
                    revision.number, last.revision
                )));
            }
            last.revision = revision.number;
        }
        if let Some(newest) = whole.last() {
            (self.last, self.is_at_start) = (
                Cursor {
                    digest: Some(newest.digest()),
                    ..last
                },
                false,
            );
        }
        Ok(whole)
    }
}

#[cfg(test)]
mod tests {
    use raftery_proto::mvccpb::KeyValue;

    use super::*;

    fn events(writes: &[(i64, &'static str)]) -> Vec<Event> {
        let pair = |&(mod_revision, key): &(i64, &'static str)| KeyValue {
            key: key.into(),
            mod_revision,
            ..KeyValue::default()
        };
        writes
            .iter()
            .map(|write| Event {
                kv: Some(pair(write)),
                ..Event::default()
            })
            .collect()
    }

    fn after_revision_4() -> Assembler {
        let digest = Revision {
            events: events(&[(4, "a")]),
            ..Revision::default()
        }
        .digest();
        Assembler {
            last: Cursor {
                revision: 4,
                digest: Some(digest),
            },
            late_until: 5,
            open: None,
            is_at_start: true,
        }
    }

    #[test]
    fn fragments_become_whole_revisions() {
        let mut assembler = after_revision_4();
        let mut add = |writes, is_fragment| {
            let whole = assembler.add(events(writes), is_fragment, 0).unwrap();
            Vec::from_iter(
                whole
                    .iter()
                    .map(|it| (it.number, it.events.len(), it.is_late)),
            )
        };
        assert_eq!(add(&[(4, "a"), (5, "a")], true), [(4, 1, true)]);
        assert_eq!(add(&[(5, "b")], true), []);
        assert_eq!(
            add(&[(5, "c"), (6, "a")], false),
            [(5, 3, true), (6, 1, false)]
        );
    }

    #[test]
    fn a_gap_or_another_past_breaks_the_history() {
        for writes in [
            &[(4, "b")][..],
            &[(4, "a"), (6, "a")],
            &[(5, "a"), (4, "a")],
        ] {
            let mut assembler = after_revision_4();
            assert!(matches!(
                assembler.add(events(writes), false, 0),
                Err(FollowError::Broken(_))
            ));
            assert_eq!(assembler.last.revision, 4);
        }
    }
}

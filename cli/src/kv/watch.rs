//! `raftery watch`: prints each event once, also across the failure of a member.

use std::cell::Cell;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::{StreamExt, stream};
use raftery_client::{Authorized, Selection, describe, is_denial, is_transient};
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::etcdserverpb::{
    RangeRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use raftery_proto::mvccpb::Event;
use tokio::time::sleep;
use tonic::{Code, Status, Streaming};

use super::client::{Client, request};
use super::failure;
use super::printer::Printer;
use crate::args::{Consistency, WatchArgs};
use crate::progress::Progress;

/// Progress notifications keep the position of a quiet watch ahead of compactions.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The watch ID of a response to a progress request.
const ALL_WATCHES: i64 = -1;
const RESUME_AFTER: Duration = Duration::from_millis(500);
/// A fragment contains at least one event, with its previous value.
const FRAGMENT_BYTES_MAX: usize = 1 << 30;

pub(super) async fn run(
    args: &WatchArgs,
    key: Vec<u8>,
    range_end: Vec<u8>,
    progress: &Progress,
) -> Result<()> {
    ensure!(
        args.exec.is_empty(),
        "watch does not run a command for each event; pipe the output of `watch -w json` into your script"
    );
    let printer = Printer::new(&args.client)?;
    let client = Client::find(&args.client, progress).await?;
    let mut position = Position::new(args.rev.unwrap_or(0));
    let mut unwarned =
        (args.range.prefix).then(|| Selection::of_prefix(args.range.start.as_bytes()));
    let mut create = WatchCreateRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv: args.prev_kv,
        progress_notify: args.progress_notify,
        fragment: true,
        ..WatchCreateRequest::default()
    };
    loop {
        create.start_revision = position.next_revision;
        let known = position.cluster_id;
        let other_history = Cell::new(None);
        let opened = client.try_members(async |it| {
            let (created, responses) = open(it.clone(), create.clone()).await?;
            let Some(why) = position.why_other_history(it, &create, &created).await? else {
                return Ok((created, responses));
            };
            // Another endpoint may still lead to the right cluster.
            other_history.set(Some(why.clone()));
            Err(Status::unavailable(why))
        });
        let (created, mut responses) = match opened.await {
            Ok(opened) => opened,
            Err(_) if let Some(why) = other_history.take() => bail!(
                "cannot resume the watch at revision {}: {why}\n\
                 The cluster was probably restored. Read the current keys with `get`, and start a new watch.",
                position.next_revision
            ),
            Err(status) if known.is_some() && status.code() == Code::Unavailable => {
                progress.note("No member can resume the watch; retrying until one can.");
                sleep(RESUME_AFTER).await;
                continue;
            }
            Err(status) => return Err(failure::explain("watch the keys", &status)),
        };
        let name = client.session.member_name();
        if known.is_some() {
            let revision = position.next_revision;
            progress.note(&format!("Resumed on {name} at revision {revision}."));
        }
        position.accept(created)?;
        let cause = loop {
            let response = match next(&mut responses).await {
                Ok(response) => response,
                // A new login replaces an expired token.
                Err(status) if is_transient(&status) || is_denial(&status) => {
                    break describe(&status);
                }
                Err(status) => return Err(failure::explain("continue the watch", &status)),
            };
            if let Some(response) = position.accept(response)? {
                if let Some(selection) = &unwarned {
                    let pairs = response.events.iter().flat_map(|it| &it.kv);
                    pairs.for_each(|it| selection.note(&it.key));
                    if let Some(warning) = selection.neighbour_warning() {
                        progress.note(&warning);
                        unwarned = None;
                    }
                }
                printer.watch(&response)?;
            }
        };
        progress.note(&format!("The watch on {name} was interrupted: {cause}"));
        client.session.leave_member();
        sleep(RESUME_AFTER).await;
    }
}

/// Returns the response that confirms the watch, and the stream of the following responses.
async fn open(
    channel: Authorized,
    create: WatchCreateRequest,
) -> Result<(WatchResponse, Streaming<WatchResponse>), Status> {
    let progress = stream::repeat(()).then(|()| async {
        sleep(PROGRESS_INTERVAL).await;
        RequestUnion::ProgressRequest(WatchProgressRequest {})
    });
    let requests = stream::iter([RequestUnion::CreateRequest(create)]).chain(progress);
    let requests = requests.map(|it| WatchRequest {
        request_union: Some(it),
    });
    let mut client = WatchClient::new(channel).max_decoding_message_size(FRAGMENT_BYTES_MAX);
    let opened = client.watch(request(requests, Consistency::Linearizable));
    let mut responses = opened.await?.into_inner();
    let created = next(&mut responses).await?;
    Ok((created, responses))
}

/// Returns the end of the stream and a cancellation as errors, except for a cancellation after a compaction.
async fn next(responses: &mut Streaming<WatchResponse>) -> Result<WatchResponse, Status> {
    match responses.message().await? {
        None => Err(Status::unavailable("the member has closed the stream")),
        Some(it) if it.canceled && !it.is_compacted() => Err(Status::aborted(it.cancel_reason)),
        Some(response) => Ok(response),
    }
}

/// How far the output is complete.
struct Position {
    /// All events before this revision have been printed. It is 0 until a watch without `--rev` is created.
    next_revision: i64,
    cluster_id: Option<u64>,
    /// The highest revision that a member has reported.
    reached: i64,
    /// The events of a fragmented response. A revision is printed whole, because a watch cannot resume inside it.
    fragments: Vec<Event>,
}

impl Position {
    fn new(next_revision: i64) -> Self {
        Self {
            next_revision,
            cluster_id: None,
            reached: 0,
            fragments: Vec::new(),
        }
    }

    /// Returns the evidence if the member that has created a watch does not continue the events so far.
    async fn why_other_history(
        &self,
        channel: Authorized,
        create: &WatchCreateRequest,
        created: &WatchResponse,
    ) -> Result<Option<String>, Status> {
        let header = created.header.unwrap_or_default();
        if let Some(id) = self.cluster_id.filter(|id| *id != header.cluster_id) {
            return Ok(Some(format!(
                "the cluster ID has changed from {id:x} to {:x}",
                header.cluster_id
            )));
        }
        if header.revision >= self.reached {
            return Ok(None);
        }
        // The member may only lag behind.
        let range = RangeRequest {
            key: create.key.clone(),
            count_only: true,
            ..RangeRequest::default()
        };
        let read = KvClient::new(channel)
            .range(request(range, Consistency::Linearizable))
            .await?;
        let (now, before) = (
            read.into_inner().header.unwrap_or_default().revision,
            self.reached,
        );
        Ok((now < before).then(|| format!("the revision has fallen from {before} to {now}")))
    }

    /// Returns the response to print, if there is one.
    fn accept(&mut self, mut response: WatchResponse) -> Result<Option<WatchResponse>> {
        let header = response.header.unwrap_or_default();
        if response.compact_revision != 0 {
            bail!(
                "cannot watch from revision {}: etcdserver: mvcc: required revision has been compacted\n\
                 Changes before revision {oldest} are no longer available. Read the current keys with `get`, \
                 or watch from the oldest remaining revision with --rev {oldest}.",
                self.next_revision,
                oldest = response.compact_revision
            );
        }
        self.reached = self.reached.max(header.revision);
        if response.created {
            self.cluster_id = Some(header.cluster_id);
            self.fragments.clear();
            if self.next_revision == 0 {
                self.next_revision = header.revision + 1;
            }
            return Ok(None);
        }
        let is_progress = response.events.is_empty() && response.watch_id == ALL_WATCHES;
        self.fragments.append(&mut response.events);
        if response.fragment || (is_progress && !self.fragments.is_empty()) {
            return Ok(None);
        }
        response.events = std::mem::take(&mut self.fragments);
        // While a watch catches up, the header is ahead of its events.
        let last = response.events.last().and_then(|it| it.kv.as_ref());
        let complete = last.map_or(header.revision, |it| it.mod_revision);
        self.next_revision = self.next_revision.max(complete + 1);
        Ok((!is_progress).then_some(response))
    }
}

#[cfg(test)]
mod tests {
    use raftery_proto::etcdserverpb::ResponseHeader;
    use raftery_proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn a_watch_resumes_after_the_last_whole_revision() {
        let mut position = Position::new(0);
        // Each row has a response, the number of events that are printed, and the revision to resume at.
        for (kind, revision, events, printed, next_revision) in [
            ("created", 4, &[][..], None, 5),
            ("events", 9, &[5, 6], Some(2), 7),
            ("fragment", 9, &[8], None, 7),
            ("created", 9, &[], None, 7),
            ("fragment", 9, &[8], None, 7),
            ("progress", 9, &[], None, 7),
            ("events", 9, &[8], Some(2), 9),
            ("progress", 20, &[], None, 21),
            ("progress", 15, &[], None, 21),
        ] {
            let event = |mod_revision: &i64| Event {
                kv: Some(KeyValue {
                    mod_revision: *mod_revision,
                    ..KeyValue::default()
                }),
                ..Event::default()
            };
            let response = WatchResponse {
                header: Some(ResponseHeader {
                    revision,
                    ..ResponseHeader::default()
                }),
                watch_id: if kind == "progress" { ALL_WATCHES } else { 0 },
                created: kind == "created",
                fragment: kind == "fragment",
                events: events.iter().map(event).collect(),
                ..WatchResponse::default()
            };
            let found = position.accept(response).unwrap().map(|it| it.events.len());
            assert_eq!((found, position.next_revision), (printed, next_revision));
        }
    }
}

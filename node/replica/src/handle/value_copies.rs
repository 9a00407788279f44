//! Both ends of the call with which a member fetches copies of its damaged values from a peer.

use std::sync::Arc;
use std::time::Duration;

use raftery_driver::{Stamp, have_diverged};
use raftery_proto::peer::{self as proto, peer_client::PeerClient};
use raftery_raft::{LogId, MemberId};
use raftery_state::{LEADERSHIPS_MAX, Leadership};
use raftery_store::{CopyReader, NoCopy, ValueId};
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;

use super::Handle;
use crate::grpc_status::to_status;
use crate::request_threads;
use crate::running::RunningMember;
use crate::tasks::driver::Input;
use crate::transport::codec::{decode_log_id, decode_stamp, encode_log_id, encode_stamp};

pub(super) const CALL_VALUES_MAX: usize = 256;
/// A call takes no further value once it has this size.
pub(super) const CALL_BYTES: u64 = 1 << 20;
/// A call gets another second for each such part of its size.
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;

impl Handle {
    /// Returns this member's intact copies of the values that a peer asks for. It needs no quorum, and works while this
    /// member is damaged or stalled itself.
    ///
    /// # Errors
    /// If the caller is no member, or if the two may not have the same history.
    pub async fn copy_values_for_peer(
        &self,
        request: proto::FetchValuesRequest,
    ) -> Result<proto::FetchValuesResponse, Status> {
        let running = Arc::clone(self.running().map_err(|error| to_status(&error))?);
        self.check_not_quarantined()?;
        let from = MemberId(request.from);
        if !running.raft_status().membership.contains(from) {
            return Err(Status::permission_denied("the caller is not a member"));
        }
        if request.values.len() > CALL_VALUES_MAX || request.marks.len() > LEADERSHIPS_MAX {
            return Err(Status::invalid_argument("the request is too large"));
        }
        let marks = request.marks.into_iter().map(|it| decode_stamp(it)?.mark);
        let (marks, applied) = (marks.collect::<Option<Vec<_>>>())
            .zip(decode_log_id(request.applied).ok())
            .ok_or_else(|| Status::invalid_argument("the caller's history is malformed"))?;
        let copy = move || {
            let copies = read_copies(&running, (&marks, applied), request.values)?;
            // The receiver would refuse a damaged snapshot.
            let may_help = || {
                let state = running.lock_state();
                state.applied().index > applied.index && state.store.check().is_ok()
            };
            if request.wants_snapshot && may_help() {
                // Ignore an error: the driver has ended.
                let _ = running.driver.inputs.send(Input::PeerStalled(from));
            }
            Ok(proto::FetchValuesResponse { copies })
        };
        let stopped = |_| Status::unavailable("server stopped");
        request_threads::spawn(copy).await.map_err(stopped)?
    }
}

fn read_copies(
    running: &RunningMember,
    history: (&[Leadership], LogId),
    values: Vec<proto::ValueId>,
) -> Result<Vec<proto::ValueCopy>, Status> {
    let state = running.state.read_between_entries();
    if have_diverged(history, (&state.cluster.leaderships, state.applied())) {
        return Err(Status::failed_precondition(
            "the caller has applied other entries than this member",
        ));
    }
    let (mut readers, mut bytes) = (Vec::new(), 0);
    for it in values {
        if bytes >= CALL_BYTES {
            break;
        }
        let reader = state.store.find_copy(&ValueId {
            is_blob: it.is_blob,
            key: it.key,
            revision: it.revision,
            sub: it.sub,
        });
        bytes += reader.as_ref().map_or(0, CopyReader::copy_bytes);
        readers.push(reader);
    }
    drop(state);
    let copies = readers.into_iter().map(|it| it?.read());
    Ok(Vec::from_iter(copies.map(|copy| proto::ValueCopy {
        is_damaged: copy == Err(NoCopy::Damaged),
        record: copy.unwrap_or_default(),
    })))
}

/// Returns a request without values and without a receiver, for the present state.
pub(super) async fn empty_request(running: &RunningMember) -> proto::FetchValuesRequest {
    let state = running.read_state().await;
    let stamp = |mark: &Leadership| Stamp {
        at: mark.at(),
        mark: Some(*mark),
    };
    proto::FetchValuesRequest {
        cluster_id: running.me.cluster_id,
        lineage: running.me.lineage,
        from: running.me.id.0,
        applied: Some(encode_log_id(state.applied())),
        marks: Vec::from_iter(
            state
                .cluster
                .leaderships
                .iter()
                .map(stamp)
                .map(encode_stamp),
        ),
        ..proto::FetchValuesRequest::default()
    }
}

pub(super) fn encode_id(id: ValueId) -> proto::ValueId {
    proto::ValueId {
        is_blob: id.is_blob,
        key: id.key,
        revision: id.revision,
        sub: id.sub,
    }
}

/// Calls the member `to` for values that have so many `bytes`.
pub(super) async fn fetch(
    running: &RunningMember,
    (to, mut client): (MemberId, PeerClient<Channel>),
    request: proto::FetchValuesRequest,
    bytes: u64,
) -> Result<Vec<proto::ValueCopy>, Status> {
    let time = running.request_timeout + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
    let call = client.fetch_values(proto::FetchValuesRequest {
        to: to.0,
        ..request
    });
    let late = |_| Status::deadline_exceeded("it took too long");
    Ok(timeout(time, call)
        .await
        .map_err(late)??
        .into_inner()
        .copies)
}

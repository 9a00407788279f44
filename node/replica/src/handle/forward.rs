//! Forwards a request to the leader, if only the leader can serve it.

use raftery_proto::peer as proto;
use raftery_raft::{LogIndex, MemberId};
use raftery_tls::HandshakeError;

use crate::error::RequestError;
use crate::grpc_status;
use crate::running::RunningMember;
use crate::transport;

/// Sends `request` to the leader and returns the log index from its response.
pub(super) async fn forward(
    running: &RunningMember,
    leader: MemberId,
    request: proto::forward_request::Request,
) -> Result<LogIndex, RequestError> {
    let mut client = running
        .client_for(leader)
        .ok_or(RequestError::NotLeader { leader: None })?;
    let request = proto::ForwardRequest {
        cluster_id: running.me.cluster_id,
        lineage: running.me.lineage,
        request: Some(request),
    };
    match client.forward(request).await {
        Ok(response) => Ok(LogIndex(response.into_inner().index)),
        // The member no longer leads, so it appended nothing.
        Err(status) if status.message() == grpc_status::NOT_LEADER => {
            Err(RequestError::NotLeader { leader: None })
        }
        // The request was never sent, because the leader is unreachable. The caller retries with the
        // next leader.
        Err(status) if has_failed_to_connect(&status) => {
            Err(RequestError::NotLeader { leader: None })
        }
        // The connection broke. The leader may or may not have appended the change.
        Err(status) if is_local(&status) => Err(RequestError::ConnectionLost),
        Err(status) => Err(RequestError::FromLeader {
            code: status.code() as i32,
            message: status.message().to_owned(),
        }),
    }
}

fn has_failed_to_connect(status: &tonic::Status) -> bool {
    transport::causes(status)
        .any(|error| error.is::<tonic::ConnectError>() || error.is::<HandshakeError>())
}

/// Returns true if this member's gRPC client created the status. Otherwise the leader sent it.
fn is_local(status: &tonic::Status) -> bool {
    std::error::Error::source(status).is_some()
}

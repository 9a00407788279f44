//! etcd's Lock service.

use bytes::Bytes;
use raftery_proto::v3lockpb as pb;
use raftery_proto::v3lockpb::lock_server::Lock;
use raftery_store::{DeleteRangeOp, KeyRange, RequestError, WriteOp};
use tonic::{Request, Response, Status};

use super::{client_of, open};
use crate::etcd::contest::{Contests, lease_or_new, to_status};
use crate::etcd::convert;

pub(crate) struct LockService(pub(crate) Contests);

#[tonic::async_trait]
impl Lock for LockService {
    /// Waits until the client owns the lock. The lock ends with its lease, or when its key is deleted.
    #[inline]
    async fn lock(
        &self,
        request: Request<pb::LockRequest>,
    ) -> Result<Response<pb::LockResponse>, Status> {
        let client = client_of(&request)?;
        let (_, _place, request) = request.into_parts();
        let lease = lease_or_new(&client, request.lease).await?;
        let contest = self.0.named(client, &request.name);
        let entered = contest.enter(lease, Bytes::new()).await?;
        let header = contest.wait_for_turn(&entered).await?;
        let expired = || Status::unknown("mutex: session is expired");
        Ok(Response::new(pb::LockResponse {
            header: Some(header.ok_or_else(expired)?),
            key: entered.entry.key,
        }))
    }

    #[inline]
    async fn unlock(
        &self,
        request: Request<pb::UnlockRequest>,
    ) -> Result<Response<pb::UnlockResponse>, Status> {
        let (client, request) = open(request)?;
        let delete = DeleteRangeOp {
            range: KeyRange::Key(request.key),
            prev_kv: false,
        };
        let valid = delete.validate();
        valid.map_err(|error: RequestError| to_status(error.into()))?;
        let written = client.write(WriteOp::DeleteRange(delete)).await;
        let (header, result, _) = written.map_err(to_status)?;
        let header = convert::header(&header, result.revision());
        Ok(Response::new(pb::UnlockResponse {
            header: Some(header),
        }))
    }
}

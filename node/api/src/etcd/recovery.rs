//! Raftery's service for decisions after volumes were restored.

use raftery_proto::recovery as pb;
use raftery_proto::recovery::recovery_server::Recovery;
use tonic::{Request, Response, Status};

use super::open;

pub(super) struct RecoveryService;

#[tonic::async_trait]
impl Recovery for RecoveryService {
    #[inline]
    async fn accept_loss(
        &self,
        request: Request<pb::AcceptLossRequest>,
    ) -> Result<Response<pb::AcceptLossResponse>, Status> {
        let (client, pb::AcceptLossRequest {}) = open(request)?;
        client.handle().accept_loss().await?;
        Ok(Response::new(pb::AcceptLossResponse {}))
    }
}

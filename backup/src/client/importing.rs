//! The calls to a cluster that imports.

use std::time::Duration;

use anyhow::{Result, bail};
use raftery_proto::etcdserverpb::AuthStatusRequest;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::imports::{MoveRequest, MoveState, Progress, StepRequest};
use tonic::{Code, Response, Status};

use super::connection::describe;
use super::login::is_denial;
use super::session::{CALL_TIMEOUT, LONG_CALL_TIMEOUT, Session};

/// A new cluster elects its first leader within this time.
const PATIENCE: Duration = Duration::from_secs(5);

impl Session {
    /// Returns `None` if the cluster serves clients, but says no more: it is too old, or wants a login.
    pub(crate) async fn import_state(&self) -> Result<Option<MoveState>> {
        let look = async |channel| {
            ImportClient::new(channel)
                .r#move(MoveRequest::default())
                .await
        };
        match self.call(CALL_TIMEOUT, PATIENCE, look).await {
            Ok(state) => Ok(Some(state.into_inner())),
            Err(status) if status.code() != Code::Unavailable && self.serves_clients().await => {
                Ok(None)
            }
            Err(status) if status.code() == Code::Unimplemented => {
                bail!("the target must be a new cluster of Raftery 0.7.0 or later")
            }
            Err(status) => bail!("cannot ask the target for its state: {}", describe(&status)),
        }
    }

    /// Calls `Import.Step` once.
    pub(crate) async fn import_step(&self, step: StepRequest) -> Result<Progress, Status> {
        let take = async |channel| ImportClient::new(channel).step(step.clone()).await;
        match self.try_once(LONG_CALL_TIMEOUT, take).await {
            // The last step may have turned authentication on while its answer was lost.
            Err(status) if is_denial(&status) && self.serves_clients().await => Ok(Progress {
                is_finished: true,
                ..Progress::default()
            }),
            answer => answer.map(Response::into_inner),
        }
    }

    /// Only a cluster that serves clients answers this call, and it needs no login for it.
    pub(crate) async fn serves_clients(&self) -> bool {
        let ask = async |channel| {
            AuthClient::new(channel)
                .auth_status(AuthStatusRequest {})
                .await
        };
        self.try_once(CALL_TIMEOUT, ask).await.is_ok()
    }
}

//! Client for the nodes' admin service: reads their status and changes the membership.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use raftery_proto::admin::{self, admin_client::AdminClient};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use super::pod::ip_of;
use crate::error::format_error_chain;
use crate::resources::ADMIN_PORT;

/// Time limit for connecting to a node. Connections within a Kubernetes cluster are fast; a frozen
/// node never accepts one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for a status request, which a node answers from memory.
const STATUS_TIMEOUT: Duration = Duration::from_millis(1500);
/// Time limit for a request that changes the cluster. A node answers after the change is committed.
/// It answers a leadership transfer after the new leader is elected.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Client for the nodes of one cluster. Without a token it can still tell a node that refuses it
/// from one that does not respond.
#[derive(Default)]
pub(crate) struct NodeClient {
    bearer: Option<MetadataValue<Ascii>>,
}

impl NodeClient {
    /// Returns `None` if the token cannot be sent in an HTTP header.
    pub(super) fn with_token(token: &str) -> Option<Self> {
        let mut bearer: MetadataValue<Ascii> = format!("Bearer {token}").parse().ok()?;
        bearer.set_sensitive(true);
        Some(Self {
            bearer: Some(bearer),
        })
    }

    pub(super) async fn status(&self, pod: &Pod) -> Result<admin::StatusResponse, Status> {
        let asked = async {
            let mut client = Self::connect(pod).await?;
            client.status(self.request(admin::StatusRequest {})).await
        };
        let answer = within(STATUS_TIMEOUT, asked).await?.into_inner();
        // Kubernetes reuses IP addresses.
        if pod.metadata.name.as_ref() != Some(&answer.name) {
            return Err(Status::unavailable("another node has this address"));
        }
        Ok(answer)
    }

    /// Limits the time of a whole call. The limit in a request ends with the response's headers.
    pub(crate) async fn change(
        call: impl Future<Output = Result<(), Status>>,
    ) -> Result<(), Status> {
        within(CONNECT_TIMEOUT + CHANGE_TIMEOUT, call).await
    }

    pub(crate) async fn connect(pod: &Pod) -> Result<AdminClient<Channel>, Status> {
        let ip = ip_of(pod).ok_or_else(|| Status::unavailable("the pod has no IP address"))?;
        let failed =
            |error: tonic::transport::Error| Status::unavailable(format_error_chain(&error));
        let endpoint = Endpoint::from_shared(admin_url(ip)).map_err(failed)?;
        let channel = endpoint.connect_timeout(CONNECT_TIMEOUT).connect().await;
        channel.map(AdminClient::new).map_err(failed)
    }

    /// Adds the token and the time limit to a message.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(bearer) = &self.bearer {
            request
                .metadata_mut()
                .insert("authorization", bearer.clone());
        }
        request.set_timeout(CHANGE_TIMEOUT);
        request
    }
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let answer = tokio::time::timeout(limit, call).await;
    answer.map_err(|_| Status::deadline_exceeded("no answer"))?
}

/// Uses the pod's IP address instead of its name, because DNS can lag behind by up to half a
/// minute.
fn admin_url(ip: &str) -> String {
    if ip.contains(':') {
        format!("http://[{ip}]:{ADMIN_PORT}")
    } else {
        format!("http://{ip}:{ADMIN_PORT}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_request_does_not_show_the_token() {
        let request = NodeClient::with_token("t0ken").unwrap().request(());
        assert_eq!(
            request.metadata().get("authorization").unwrap(),
            "Bearer t0ken"
        );
        assert!(!format!("{request:?}").contains("t0ken"));
    }

    #[test]
    fn urls_support_both_address_families() {
        assert_eq!(admin_url("10.0.0.1"), "http://10.0.0.1:2382");
        assert_eq!(admin_url("fd00::1"), "http://[fd00::1]:2382");
    }

    #[tokio::test]
    async fn a_call_that_hangs_is_given_up() {
        let answer = within::<()>(Duration::from_millis(1), std::future::pending()).await;
        assert_eq!(answer.unwrap_err().code(), tonic::Code::DeadlineExceeded);
    }
}

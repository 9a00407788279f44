//! Client for the nodes' admin service, with mutual TLS.

use std::collections::HashMap;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use raftery_plan::Container;
use raftery_proto::admin::{self, admin_client::AdminClient};
use raftery_tls::{Source, Tls};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::{Code, Request, Status};
use tracing::debug;

use super::node_channel::NodeChannel;
use super::pod::{ip_of, observed_pod};
use crate::api::DesiredCluster;
use crate::authorities::Generations;
use crate::error::format_error_chain;
use crate::resources::{ADMIN_PORT, admin_host, operator_profile};

/// Time limit for a status request, which a node answers from memory.
const STATUS_TIMEOUT: Duration = Duration::from_millis(1500);
/// The same on a new connection, where TCP and TLS take two more round trips.
const FIRST_STATUS_TIMEOUT: Duration = Duration::from_millis(2500);
/// Time limit for a node that has just exceeded one of these. Each step of its replacement would
/// otherwise wait for it again.
const SILENT_STATUS_TIMEOUT: Duration = Duration::from_millis(300);
/// After this time, such a node gets the full limit again. It may only be far away.
const SILENCE_REMEMBERED: Duration = Duration::from_secs(4);
/// The same while its kubelet does not find it ready either.
const UNREADY_SILENCE_REMEMBERED: Duration = Duration::from_secs(10);
/// Time limit for a request that changes the cluster. A node answers after the change is committed.
/// It answers a leadership transfer after the new leader is elected.
pub(crate) const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Client for the nodes of one cluster. Without a CA it can still tell whether a node runs.
#[derive(Default)]
pub(crate) struct NodeClient {
    tls: Option<Tls>,
    server_name: String,
    /// By the name of the pod. A handshake costs much more than a status request.
    connections: Mutex<HashMap<String, Connection>>,
    /// When each pod last exceeded its full time limit, and the state of its container then.
    timed_out: Mutex<HashMap<String, (Instant, Container)>>,
}

struct Connection {
    pod_uid: Option<String>,
    channel: NodeChannel,
}

/// Why a node gave no status.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NoStatus {
    /// The node may be broken.
    Silent,
    /// The node runs, but it and the operator do not accept each other.
    Refused,
}

impl NodeClient {
    pub(super) fn new(
        desired: &DesiredCluster,
        peer: &Generations,
    ) -> Result<Self, raftery_tls::Error> {
        let own = peer
            .signing
            .issue(&operator_profile(peer.signing.certificate()))?;
        Ok(Self {
            tls: Some(Tls::client(
                Source::Pem(peer.bundle()),
                Some((&own).into()),
            )?),
            server_name: admin_host(desired),
            ..Self::default()
        })
    }

    /// Returns a client that refuses nodes whose admin port still uses a retired CA.
    pub(super) fn without_retired(
        desired: &DesiredCluster,
        peer: &Generations,
    ) -> Result<Self, raftery_tls::Error> {
        let mut peer = peer.clone();
        peer.retired.clear();
        Self::new(desired, &peer)
    }

    /// `claim_uid` tells the member whether its PVC is still the same.
    pub(super) async fn status(
        &self,
        pod: &Pod,
        claim_uid: &str,
    ) -> Result<admin::StatusResponse, NoStatus> {
        let name = pod.name_any();
        let was_connected = lock(&self.connections).contains_key(&name);
        let mut answer = self.ask_for_status(pod, claim_uid).await;
        if was_connected && answer.as_ref().is_err_and(may_be_refusal) {
            answer = self.ask_for_status(pod, claim_uid).await;
        }
        match answer {
            Ok(answer) => Ok(answer),
            // A process that is killed also breaks its connections, but it no longer listens.
            Err(status) if may_be_refusal(&status) && is_listening(pod).await => {
                debug!(
                    pod = name,
                    error = format_error_chain(&status),
                    "TLS with a node fails"
                );
                Err(NoStatus::Refused)
            }
            Err(_) => Err(NoStatus::Silent),
        }
    }

    /// Makes requests to one node within a time limit. After an error, the connection is closed.
    pub(crate) async fn call<T, F: Future<Output = Result<T, Status>>>(
        &self,
        pod: &Pod,
        limit: Duration,
        requests: impl FnOnce(AdminClient<NodeChannel>) -> F,
    ) -> Result<T, Status> {
        let node = AdminClient::new(self.channel(pod)?);
        let result = timeout(limit, requests(node))
            .await
            .unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
        if result.is_err() {
            lock(&self.connections).remove(&pod.name_any());
        }
        result
    }

    async fn ask_for_status(
        &self,
        pod: &Pod,
        claim_uid: &str,
    ) -> Result<admin::StatusResponse, Status> {
        let seen = observed_pod(pod);
        let limit = self.status_timeout(&pod.name_any(), &seen);
        let asked = self.call(pod, limit, |mut node| async move {
            let claim_uid = claim_uid.to_owned();
            let answer = node
                .status(admin::StatusRequest { claim_uid })
                .await?
                .into_inner();
            // Kubernetes reuses IP addresses.
            if pod.metadata.name.as_ref() != Some(&answer.name) {
                return Err(Status::unavailable("another node has this address"));
            }
            Ok(answer)
        });
        asked.await.inspect_err(|status| {
            if limit > SILENT_STATUS_TIMEOUT && status.code() == Code::DeadlineExceeded {
                lock(&self.timed_out).insert(pod.name_any(), (Instant::now(), seen.container));
            }
        })
    }

    /// The whole reconciliation waits for the answer, and the address of a pod that has ended drops packets.
    fn status_timeout(&self, name: &str, pod: &raftery_plan::Pod) -> Duration {
        let remembered = if pod.ready {
            SILENCE_REMEMBERED
        } else {
            UNREADY_SILENCE_REMEMBERED
        };
        let was_silent = (lock(&self.timed_out).get(name)).is_some_and(|(at, container)| {
            at.elapsed() < remembered && *container == pod.container
        });
        let is_down =
            pod.terminating || matches!(pod.container, Container::Exited | Container::Waiting(..));
        if lock(&self.connections).contains_key(name) {
            STATUS_TIMEOUT
        } else if was_silent || is_down {
            SILENT_STATUS_TIMEOUT
        } else {
            FIRST_STATUS_TIMEOUT
        }
    }

    fn channel(&self, pod: &Pod) -> Result<NodeChannel, Status> {
        let address =
            admin_address(pod).ok_or_else(|| Status::unavailable("the pod has no IP address"))?;
        let tls = self
            .tls
            .as_ref()
            .ok_or_else(|| Status::unauthenticated("the cluster has no CA"))?;
        let (name, mut connections) = (pod.name_any(), lock(&self.connections));
        if let Some(known) = connections.get(&name)
            && (&known.pod_uid, known.channel.address) == (&pod.metadata.uid, address)
        {
            return Ok(known.channel.clone());
        }
        let channel = NodeChannel::new(address, tls.clone(), self.server_name.clone());
        connections.insert(
            name,
            Connection {
                pod_uid: pod.uid(),
                channel: channel.clone(),
            },
        );
        Ok(channel)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Tells the node how long the operator waits for a change.
pub(crate) fn with_deadline<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(CHANGE_TIMEOUT);
    request
}

/// With TLS 1.3, a refused client only notices after its handshake, and may see no more than a
/// closed connection. So every error of the connection counts. Only those have a source.
fn may_be_refusal(status: &Status) -> bool {
    status.source().is_some()
        || matches!(
            status.code(),
            Code::Unauthenticated | Code::PermissionDenied
        )
}

async fn is_listening(pod: &Pod) -> bool {
    let Some(address) = admin_address(pod) else {
        return false;
    };
    matches!(
        timeout(STATUS_TIMEOUT, TcpStream::connect(address)).await,
        Ok(Ok(_))
    )
}

/// Uses the pod's IP address instead of its name, because DNS can lag behind by up to half a
/// minute.
fn admin_address(pod: &Pod) -> Option<SocketAddr> {
    Some(SocketAddr::new(ip_of(pod)?.parse().ok()?, ADMIN_PORT))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use raftery_tls::{Settings, Trust};
    use serde_json::json;
    use tokio::net::TcpListener;

    use super::*;
    use crate::authorities::Authorities;
    use crate::resources::admin_profile;

    fn new_ca() -> Generations {
        Authorities::generate("demo", ["", ""], None).unwrap().peer
    }

    fn demo() -> DesiredCluster {
        DesiredCluster::example(json!({})).unwrap()
    }

    async fn ask<F: Future<Output = ()> + Send + 'static>(
        ca: &Generations,
        node: impl FnOnce(TcpListener) -> F,
    ) -> NoStatus {
        let ip = Ipv4Addr::new(127, fastrand::u8(1..), fastrand::u8(..), 2);
        tokio::spawn(node(TcpListener::bind((ip, ADMIN_PORT)).await.unwrap()));
        let pod = json!({"metadata": {"name": "demo-0"}, "status": {"podIP": ip}});
        let client = NodeClient::new(&demo(), ca).unwrap();
        client
            .status(&serde_json::from_value(pod).unwrap(), "")
            .await
            .unwrap_err()
    }

    #[tokio::test]
    async fn a_refusal_in_either_direction_is_no_silence() {
        let (own, other) = (new_ca(), new_ca());
        for (issuer, trusted) in [(&own, &other), (&other, &own)] {
            let issued = issuer.signing.issue(&admin_profile(&demo())).unwrap();
            let tls = Tls::new(Settings {
                identity: Some((&issued).into()),
                trust: Trust::Authorities(Source::Pem(trusted.bundle())),
                requires_client_certificate: true,
                ..Settings::default()
            })
            .unwrap();
            let node = |listener: TcpListener| async move {
                while let Ok((stream, _)) = listener.accept().await {
                    assert!(tls.accept(stream).await.is_err());
                }
            };
            assert_eq!(ask(&own, node).await, NoStatus::Refused);
        }
    }

    #[tokio::test]
    async fn a_distant_node_is_not_silent() {
        let node = |listener: TcpListener| async move {
            // It refuses the operator after three round trips of 600 ms.
            tokio::time::sleep(Duration::from_millis(1800)).await;
            while listener.accept().await.is_ok() {}
        };
        assert_eq!(ask(&new_ca(), node).await, NoStatus::Refused);
    }

    #[test]
    fn only_a_node_that_may_run_is_waited_for() {
        let (client, mut pod) = (NodeClient::default(), observed_pod(&Pod::default()));
        lock(&client.timed_out).insert("demo-0".to_owned(), (Instant::now(), Container::Creating));
        for (container, terminating, limit) in [
            (Container::Creating, false, SILENT_STATUS_TIMEOUT),
            (Container::Starting, false, FIRST_STATUS_TIMEOUT),
            (Container::Starting, true, SILENT_STATUS_TIMEOUT),
            (Container::Exited, false, SILENT_STATUS_TIMEOUT),
        ] {
            (pod.container, pod.terminating) = (container, terminating);
            assert_eq!(client.status_timeout("demo-0", &pod), limit, "{pod:?}");
        }
    }

    #[test]
    fn the_own_certificate_survives_a_clock_that_is_set_back() {
        let mut ca = new_ca().signing.certificate().clone();
        ca.not_before -= Duration::from_hours(24);
        assert_eq!(operator_profile(&ca).validity.start, ca.not_before);
    }

    #[tokio::test]
    async fn a_frozen_or_killed_node_is_silent() {
        for lives in [Duration::from_secs(60), Duration::from_millis(100)] {
            let node = |listener| async move {
                tokio::time::sleep(lives).await;
                drop(listener);
            };
            assert_eq!(ask(&new_ca(), node).await, NoStatus::Silent);
        }
    }

    #[test]
    fn the_client_for_signing_trusts_only_the_signing_ca() {
        let mut ca = new_ca();
        ca.retired = new_ca().bundle();
        let tls = NodeClient::without_retired(&demo(), &ca)
            .unwrap()
            .tls
            .unwrap();
        assert_eq!(
            tls.status().authorities,
            std::slice::from_ref(ca.signing.certificate())
        );
    }
}

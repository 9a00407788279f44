//! Opens connections to peers.

use std::error::Error;
use std::time::Duration;

use raftery_config::{ClusterStart, NodeConfig, has_tls, host_of, socket_of};
use raftery_proto::peer::peer_client::PeerClient;
use raftery_tls::Tls;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::FRAME_BYTES_MAX;
use crate::metrics::steps::Step;

/// The time limits of connections follow from the election timeout, or from this time if it is longer.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// As in etcd, a TCP connection gets so much more time. The TLS handshake gets the same again.
const DIAL_MARGIN: Duration = Duration::from_secs(1);
/// The interval between HTTP/2 keep-alive pings on an idle connection.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// A connection is closed if a keep-alive ping isn't answered within so many timeouts.
const KEEP_ALIVE_TIMEOUTS: u32 = 2;
/// The same for a snapshot, where the ping waits behind up to 1 MiB.
const SNAPSHOT_KEEP_ALIVE_TIMEOUTS: u32 = 30;

/// Opens connections to peers. The scheme of a URL decides whether TLS is used.
#[derive(Clone, Debug)]
pub struct PeerConnector {
    tls: Option<Tls>,
    allows_plaintext: bool,
    /// The name that the certificates of all peers must have. `None`: the host of each URL.
    server_name: Option<String>,
    timeout: Duration,
    step: Step,
}

impl PeerConnector {
    /// Creates a connector with the TLS of the peer port. A managed node sends plaintext only if it also
    /// accepts plaintext. Other clusters may move from http to https one member at a time, as in etcd.
    #[must_use]
    pub fn new(config: &NodeConfig, tls: Option<Tls>) -> Self {
        Self {
            tls,
            allows_plaintext: config.start != ClusterStart::Managed
                || config.listen_peer_urls.iter().any(|url| !url.is_https()),
            server_name: None,
            timeout: config.election_timeout.max(TIMEOUT_MIN),
            step: Step::default(),
        }
    }

    /// Requires this name in the certificates of peers, instead of the host of their URL.
    #[must_use]
    pub fn with_server_name(self, server_name: Option<String>) -> Self {
        Self {
            server_name,
            ..self
        }
    }

    pub(crate) fn measured_as(self, step: Step) -> Self {
        Self { step, ..self }
    }

    /// Returns a client for a peer URL. It connects when it is first used.
    ///
    /// # Errors
    /// If the URL is malformed, or its scheme doesn't fit this node's flags.
    pub fn client(&self, url: &str) -> Result<PeerClient<Channel>, Status> {
        self.client_with(url, Some(KEEP_ALIVE_TIMEOUTS))
    }

    pub(crate) fn for_snapshot(&self, url: &str) -> Result<PeerClient<Channel>, Status> {
        self.client_with(url, Some(SNAPSHOT_KEEP_ALIVE_TIMEOUTS))
    }

    /// Returns a client without HTTP/2's pings, which can't tell a slow link from a dead one. The stream has its own.
    pub(super) fn for_stream(&self, url: &str) -> Result<PeerClient<Channel>, Status> {
        self.client_with(url, None)
    }

    pub(super) fn connect_timeout(&self) -> Duration {
        self.timeout + DIAL_MARGIN
    }

    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    fn client_with(
        &self,
        url: &str,
        keep_alive_timeouts: Option<u32>,
    ) -> Result<PeerClient<Channel>, Status> {
        let unusable = |why: &str| Status::unavailable(format!("cannot use peer URL {url}: {why}"));
        let socket = socket_of(url);
        let target = socket.map_or_else(
            || url.to_owned(),
            |path| format!("unix://{}", path.display()),
        );
        let mut endpoint = Endpoint::from_shared(target)
            .map_err(|_| unusable("it is malformed"))?
            .executor(self.step.clone())
            .connect_timeout(self.connect_timeout())
            .tcp_nodelay(true);
        if let Some(timeouts) = keep_alive_timeouts {
            endpoint = endpoint
                .http2_keep_alive_interval(KEEP_ALIVE)
                .keep_alive_timeout(self.timeout * timeouts)
                .keep_alive_while_idle(true);
        }
        let needs_tls = has_tls(url) || endpoint.uri().scheme_str() == Some("https");
        let name = self.server_name.as_deref();
        let channel = match (needs_tls, &self.tls) {
            (true, Some(tls)) => Ok(match socket {
                Some(path) => {
                    tls.unix_channel(endpoint, path, name.or(host_of(url)).unwrap_or_default())
                }
                None => tls.channel(endpoint, name),
            }),
            (true, None) => {
                Err("TLS needs --peer-cert-file, --peer-key-file and --peer-trusted-ca-file")
            }
            _ if self.allows_plaintext => Ok(endpoint.connect_lazy()),
            _ => Err("a managed node with TLS sends no plaintext; use an https URL"),
        };
        Ok(PeerClient::new(channel.map_err(unusable)?)
            .max_decoding_message_size(FRAME_BYTES_MAX)
            .max_encoding_message_size(FRAME_BYTES_MAX))
    }
}

/// Returns why a call has failed, with all causes. The message alone doesn't show errors of TLS.
#[must_use]
pub fn failure_reason(status: &Status) -> String {
    let mut reason = status.message().to_owned();
    for cause in causes(status).map(ToString::to_string) {
        if !reason.contains(&cause) {
            reason = format!("{reason}: {cause}");
        }
    }
    reason
}

/// Returns the local errors that have led to a status. A status that the peer has sent has none.
pub(crate) fn causes(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |&error| error.source())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn plaintext_never_replaces_tls() {
        let connector = |allows_plaintext| PeerConnector {
            tls: None,
            allows_plaintext,
            server_name: None,
            timeout: TIMEOUT_MIN,
            step: Step::default(),
        };
        assert!(connector(true).client("http://a:2380").is_ok());
        assert!(connector(true).client("https://a:2380").is_err());
        assert!(connector(false).client("http://a:2380").is_err());
        assert!(connector(true).client("unix://a:2380").is_ok());
        assert!(connector(true).client("unixs://a:2380").is_err());
        assert!(connector(false).client("unix:///a").is_err());
    }

    #[test]
    fn only_a_managed_node_needs_a_plain_port_to_send_plaintext() {
        let mut config = NodeConfig::default();
        config.listen_peer_urls.clear();
        assert!(PeerConnector::new(&config, None).allows_plaintext);
        config.start = ClusterStart::Managed;
        assert!(!PeerConnector::new(&config, None).allows_plaintext);
    }

    #[test]
    fn a_reason_names_each_cause_once() {
        for message in ["transport error", "transport error: expired"] {
            let mut status = Status::unknown(message);
            status.set_source(Arc::new(std::io::Error::other("expired")));
            assert_eq!(failure_reason(&status), "transport error: expired");
        }
    }
}

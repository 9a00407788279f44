//! How a node without data becomes a member of a cluster.

use std::collections::BTreeMap;

use crate::error::ConfigError;
use crate::options::Options;
use crate::url::host_of;
use crate::values::ClusterState;

const CLUSTER_TOKEN_DEFAULT: &str = "etcd-cluster";

/// How a node without data becomes a member of a cluster. A node with data resumes as the same
/// member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClusterStart {
    /// The node creates or joins the cluster that its flags describe, like etcd.
    Static {
        /// Whether to create a cluster or join an existing one.
        state: ClusterState,
        /// Distinguishes clusters that were created with the same addresses.
        token: String,
        /// Peer URLs by member name, including this node.
        initial_cluster: BTreeMap<String, Vec<String>>,
    },
    /// An operator assigns the node's identity through the admin service.
    Managed,
}

impl ClusterStart {
    /// Returns the name under which people know the cluster: `NAMESPACE/NAME` for a RaftCluster, and
    /// otherwise its token, unless that is the default.
    ///
    /// The operator's peer URLs have the host `POD.NAME-peers.NAMESPACE.svc`. A setting would have to
    /// be written again when the pods are restored into another namespace.
    #[must_use]
    pub fn cluster_name(&self, own_peer_urls: &[String]) -> Option<String> {
        match self {
            Self::Static { token, .. } => {
                (!token.is_empty() && token != CLUSTER_TOKEN_DEFAULT).then(|| token.clone())
            }
            Self::Managed => {
                let host = host_of(own_peer_urls.first()?)?.strip_suffix(".svc")?;
                let (name, namespace) = host.split_once('.')?.1.split_once("-peers.")?;
                Some(format!("{namespace}/{name}"))
            }
        }
    }

    pub(crate) fn from_options(
        options: &Options,
        name: &str,
        peer_urls: &[String],
    ) -> Result<Self, ConfigError> {
        let Options {
            initial_cluster,
            initial_cluster_state,
            initial_cluster_token,
            force_new_cluster,
            ..
        } = options;
        if options.managed != Some(true) {
            let token = initial_cluster_token.as_deref();
            return Ok(Self::Static {
                state: initial_cluster_state.unwrap_or(ClusterState::New),
                token: token.unwrap_or(CLUSTER_TOKEN_DEFAULT).to_owned(),
                initial_cluster: initial_cluster.as_ref().map_or_else(
                    || BTreeMap::from([(name.to_owned(), peer_urls.to_vec())]),
                    |members| members.0.clone(),
                ),
            });
        }
        for (flag, is_given) in [
            ("initial-cluster", initial_cluster.is_some()),
            ("initial-cluster-state", initial_cluster_state.is_some()),
            ("initial-cluster-token", initial_cluster_token.is_some()),
            ("force-new-cluster", *force_new_cluster == Some(true)),
        ] {
            if is_given {
                return Err(ConfigError::ManagedAndStatic { flag });
            }
        }
        Ok(Self::Managed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_named_by_its_service_or_token() {
        let with_token = |token: &str| ClusterStart::Static {
            state: ClusterState::New,
            token: token.to_owned(),
            initial_cluster: BTreeMap::new(),
        };
        for (start, host, name) in [
            (
                ClusterStart::Managed,
                "demo-0.demo-peers.shop.svc",
                Some("shop/demo"),
            ),
            (
                ClusterStart::Managed,
                "a-peers-0.a-peers-peers.b-peers.svc",
                Some("b-peers/a-peers"),
            ),
            (ClusterStart::Managed, "127.0.0.1", None),
            (
                with_token("shop"),
                "demo-0.demo-peers.other.svc",
                Some("shop"),
            ),
            (with_token(CLUSTER_TOKEN_DEFAULT), "a", None),
            (with_token(""), "a", None),
        ] {
            let urls = [format!("https://{host}:2380")];
            assert_eq!(start.cluster_name(&urls).as_deref(), name, "{host}");
        }
    }
}

//! What only a node without data checks. Such faults don't stop a member: its cluster may need it.

use raftery_config::{ClusterStart, ClusterState, ConfigError, NodeConfig};
use raftery_replica::data::arrival::Arrival;
use raftery_replica::data::foreign_data::has_source;
use tracing::warn;

use crate::bootstrap::Beginning;
use crate::discovery::{discover, peer_server_name};
use crate::error::RunError;
use crate::import::{Source, adopt_members, open_source};

/// How a node without data takes part in a new cluster.
#[derive(Debug)]
pub(crate) struct FirstStart {
    /// The node's settings, with the members of etcd if it takes over etcd's data directory, or with those
    /// in DNS.
    pub(crate) config: NodeConfig,
    pub(crate) beginning: Beginning,
    pub(crate) source: Option<Source>,
    /// The name that the certificates of discovered peers must have, if it is not their host.
    pub(crate) peer_server_name: Option<String>,
}

/// Checks the settings and the data to import once it is known whether the node has data, and before it
/// writes any. This blocks.
pub(crate) async fn check(config: &NodeConfig, has_data: bool) -> Result<FirstStart, RunError> {
    let mut first = FirstStart {
        config: config.clone(),
        beginning: Beginning::without_source(config),
        source: None,
        peer_server_name: None,
    };
    if has_data {
        if config.import.bump_revision > 0 && !config.force_new_cluster && !has_source(config) {
            warn!(
                "--bump-revision is ignored: on a member with data, it needs --force-new-cluster"
            );
        }
        return Ok(first);
    }
    let joins = matches!(
        config.start,
        ClusterStart::Static {
            state: ClusterState::Existing,
            ..
        }
    );
    if joins && config.import.file.is_some() {
        let why = "--import-file needs --initial-cluster-state=new; a node that joins gets the data from its cluster";
        return Err(ConfigError::Import(why).into());
    }
    first.source = open_source(config, None)?;
    let is_elsewhere = first.source.as_ref().is_some_and(|it| !it.is_in_data_dir);
    if is_elsewhere && Arrival::find(&config.data_dir).is_some() {
        warn!("--import-file takes precedence: nothing is imported from etcd's data in --data-dir");
    }
    match &first.source {
        Some(_) if config.import.is_awaited => {
            let why = "--wait-for-import needs a --data-dir without etcd's data";
            return Err(ConfigError::Import(why).into());
        }
        Some(source) => {
            if let Some(warning) = source.quota_warning(config) {
                warn!("{}", warning.trim_start_matches("Warning: "));
            }
            if let Some(etcd) = &source.own_cluster {
                first.config = adopt_members(config, etcd)?;
            }
            first.beginning = Beginning::Imports {
                source: source.description(),
                users_hash: source.prepared.users_hash(),
                is_of_member: source.own_cluster.is_some(),
            };
        }
        None if config.import.bump_revision > 0 || config.import.drop_users => {
            warn!(
                "--bump-revision and --drop-users have no effect, since this node has nothing to import. With \
                 --wait-for-import, pass them to `raftery import` instead"
            );
        }
        None => {}
    }
    let has_members = (first.source.as_ref()).is_some_and(|source| source.own_cluster.is_some());
    if let Some(discovery) = config.discovery.as_ref().filter(|_| !has_members) {
        first.config = discover(config, discovery).await?;
        first.peer_server_name = peer_server_name(&first.config);
    }
    if !has_members {
        raftery_config::check_new_name(&config.name)?;
    }
    first.config.check_first_start()?;
    Ok(first)
}

//! Finds and checks the data that a node imports at its first start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use raftery_api::import_source;
use raftery_config::{ClusterStart, ClusterState, NodeConfig, modernize_url};
use raftery_etcd_file::{DataDir, EtcdMembers};
use raftery_import::{Options, PrepareError, Prepared, Unpacker, quota_warning};
use raftery_replica::data::foreign_data::own_data_dir;
use raftery_replica::memory::container_limit_bytes;
use raftery_replica::user_table;
use raftery_state::auth::Auth;
use raftery_state::{Import, ImportError, ImportSource, ImportStep};
use tracing::info;

use super::REPORT_PERIOD;

/// Data that was read completely.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) prepared: Prepared,
    /// Set if the data is etcd's in this node's own data directory.
    pub(crate) own_cluster: Option<EtcdMembers>,
    /// Also true if `--import-file` names that directory.
    pub(crate) is_in_data_dir: bool,
}

/// Why a node refuses to import.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportStartError {
    #[error("cannot import {}; nothing was changed", .path.display())]
    File {
        path: PathBuf,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error(
        "cannot import {}; nothing was changed. If a majority of the members has migrated already, start this node \
         with an empty --data-dir and --initial-cluster-state=existing instead", .path.display()
    )]
    Member { path: PathBuf, source: PrepareError },
    #[error(
        "cannot take over etcd's data directory: {0}; nothing was changed. Correct that in etcd, or start \
         a new cluster with --import-file"
    )]
    Members(String),
    #[error(
        "{} contains etcd's data, and --import-in-place is off; nothing was changed. Raftery cannot join a running \
         etcd cluster, so switch this host back to etcd now. To migrate, stop etcd on all hosts, and start all \
         members with --import-in-place=true", .0.display()
    )]
    InPlaceIsOff(PathBuf),
}

impl Source {
    pub(crate) fn description(&self) -> ImportSource {
        import_source(self.prepared.source)
    }

    pub(crate) fn quota_warning(&self, config: &NodeConfig) -> Option<String> {
        quota_warning(
            self.description().logical_bytes(),
            config.quota_backend_bytes,
        )
    }

    /// Checks that a new cluster with this quota takes the source.
    fn check(&self, quota_bytes: u64) -> Result<(), ImportError> {
        ImportStep::Begin(self.description()).validate()?;
        if let Some(users) = self.prepared.users.clone() {
            Import::check_users(&Auth::default(), &user_table::from_etcd(users)?)?;
        }
        self.description().check_quota(quota_bytes)
    }
}

/// Reads all of the source, if there is one. `begun` is what the cluster imports already. This blocks.
pub(crate) fn open_source(
    config: &NodeConfig,
    begun: Option<ImportSource>,
) -> Result<Option<Source>, ImportStartError> {
    let options = Options {
        bump_revision: config.import.bump_revision,
        drop_users: config.import.drop_users,
        skip_hash_check: false,
    };
    let mut reported_at = Instant::now();
    let report = |done: u64, total: u64| {
        if reported_at.elapsed() >= REPORT_PERIOD {
            reported_at = Instant::now();
            info!(
                percent = done * 100 / total.max(1),
                "checking the data to import"
            );
        }
    };
    let (path, prepared) = match (&config.import.file, own_data_dir(config)) {
        (Some(file), _) => (
            file.clone(),
            Prepared::open_with(file, &unpacker(config), options, report),
        ),
        (None, Some(dir)) if !config.import_in_place && begun.is_none() => {
            return Err(ImportStartError::InPlaceIsOff(dir.member));
        }
        (None, Some(dir)) => (
            dir.member.clone(),
            Prepared::open_data_dir(&dir, options, report),
        ),
        (None, None) => return Ok(None),
    };
    let limit_bytes = container_limit_bytes().unwrap_or(u64::MAX);
    let prepared = prepared.and_then(|whole| {
        let found = import_source(whole.source);
        let fits = found.check_quota(config.quota_backend_bytes).is_ok();
        match begun.map_or(fits, |begun| begun == found) {
            true => Ok(whole),
            false => Ok(whole.without_history(limit_bytes)?.unwrap_or(whole)),
        }
    });
    let refuse = |source| ImportStartError::File {
        path: path.clone(),
        source,
    };
    let prepared = match prepared {
        Ok(prepared) => prepared,
        Err(source) if config.import.file.is_none() => {
            return Err(ImportStartError::Member { path, source });
        }
        Err(source) => return Err(refuse(source.into())),
    };
    let own_cluster = prepared
        .members
        .clone()
        .filter(|_| config.import.file.is_none());
    let place = |dir: Option<DataDir>| dir?.member.canonicalize().ok();
    let own_place = place(own_data_dir(config));
    let mut source = Source {
        prepared,
        own_cluster,
        is_in_data_dir: own_place.is_some() && own_place == place(DataDir::find(&path)),
    };
    (source.check(config.quota_backend_bytes)).map_err(|error| refuse(error.into()))?;
    // An import that has begun keeps its source, and waits for a higher limit if it must.
    if let Some(limit_bytes) = container_limit_bytes().filter(|_| begun.is_none()) {
        let fitting = source.prepared.fit_into(limit_bytes);
        source.prepared = fitting.map_err(|error| refuse(error.into()))?;
    }
    let found = source.description();
    info!(
        path = %path.display(),
        revision = found.revision,
        writes = found.writes,
        leases = found.leases,
        users = (source.prepared.users.as_ref()).map_or(0, |all| all.users.len()),
        "found data to import"
    );
    Ok(Some(source))
}

/// Unpacks on the volume of the data. A container may have no other, and `/tmp` may count as its memory.
fn unpacker(config: &NodeConfig) -> Unpacker {
    let existing = config.data_dir.ancestors().find(|dir| dir.is_dir());
    Unpacker {
        dir: existing.unwrap_or(Path::new(".")).to_owned(),
        ..Unpacker::default()
    }
}

/// Returns the settings with which the members of etcd's cluster found the new one. As in etcd, the data
/// directory overrules `--initial-cluster`, which often lists only the members of an earlier time.
pub(crate) fn adopt_members(
    config: &NodeConfig,
    etcd: &EtcdMembers,
) -> Result<NodeConfig, ImportStartError> {
    let refuse = |why: String| Err(ImportStartError::Members(why));
    let start = |initial_cluster| ClusterStart::Static {
        state: ClusterState::New,
        token: format!("etcd-{:x}", etcd.cluster_id),
        initial_cluster,
    };
    // A directory that etcd 3.4 has just restored lists the wrong members, but shows their number.
    if let ClusterStart::Static {
        initial_cluster, ..
    } = &config.start
        && initial_cluster.len() as u64 == etcd.applied_index
        && etcd.members.iter().all(|member| member.id != etcd.own_id)
    {
        let start = start(initial_cluster.clone());
        return Ok(NodeConfig {
            start,
            ..config.clone()
        });
    }
    let (mut initial_cluster, mut own) = (BTreeMap::new(), None);
    for member in &etcd.members {
        if member.is_learner && !config.force_new_cluster {
            return refuse(format!(
                "member {:x} is a learner, and must be promoted or removed",
                member.id
            ));
        }
        // Members of etcd may share a name, or have none.
        let namesakes = etcd
            .members
            .iter()
            .filter(|other| other.name == member.name);
        let name = match !member.name.is_empty() && namesakes.count() == 1 {
            true => member.name.clone(),
            false => format!("{:x}", member.id),
        };
        let peer_urls = Vec::from_iter(member.peer_urls.iter().map(|url| modernize_url(url)));
        if member.id == etcd.own_id {
            own = Some((name.clone(), peer_urls.clone()));
        }
        initial_cluster.insert(name, peer_urls);
    }
    if own.is_none() && config.force_new_cluster {
        let itself = (
            config.name.clone(),
            config.initial_advertise_peer_urls.clone(),
        );
        initial_cluster = BTreeMap::from([itself.clone()]);
        own = Some(itself);
    }
    let Some((name, peer_urls)) = own else {
        return refuse(format!(
            "its owner, member {:x}, was removed, or the cluster was once restored by etcd 3.4",
            etcd.own_id
        ));
    };
    info!(
        members = ?initial_cluster,
        "taking the members from etcd's data directory; --initial-cluster, its state and its token are ignored"
    );
    Ok(NodeConfig {
        name,
        initial_advertise_peer_urls: peer_urls,
        start: start(initial_cluster),
        ..config.clone()
    })
}

#[cfg(test)]
mod tests {
    use raftery_etcd_file::EtcdMember;

    use super::*;

    fn cluster(names: &[&str]) -> EtcdMembers {
        let member = |(id, name): (u64, &&str)| EtcdMember {
            id,
            name: (*name).to_owned(),
            peer_urls: vec![format!("http://m{id}:2380")],
            is_learner: false,
        };
        EtcdMembers {
            cluster_id: 0xc,
            own_id: 2,
            applied_index: 9,
            members: (1..).zip(names).map(member).collect(),
        }
    }

    #[test]
    fn each_member_of_etcd_gets_a_place() {
        let config =
            adopt_members(&NodeConfig::default(), &cluster(&["a", "same", "same", ""])).unwrap();
        let ClusterStart::Static {
            initial_cluster,
            token,
            ..
        } = &config.start
        else {
            panic!("{:?}", config.start);
        };
        assert_eq!(
            initial_cluster.keys().collect::<Vec<_>>(),
            ["2", "3", "4", "a"]
        );
        assert_eq!((&**token, &*config.name), ("etcd-c", "2"));
        assert_eq!(config.check_first_start(), Ok(()));
    }

    #[test]
    fn the_flags_name_the_members_after_a_restore_by_etcd_3_4() {
        let restored = |applied_index| EtcdMembers {
            applied_index,
            ..cluster(&["old"])
        };
        let config = adopt_members(&NodeConfig::default(), &restored(1)).unwrap();
        assert_eq!(
            (&*config.name, config.check_first_start()),
            ("default", Ok(()))
        );
        assert!(adopt_members(&NodeConfig::default(), &restored(3)).is_err());
    }

    #[test]
    fn peer_urls_in_etcds_data_lose_their_brackets() {
        let mut etcd = cluster(&["a", "b"]);
        etcd.members[1].peer_urls = vec!["https://[192.0.2.1]:2380".to_owned()];
        let config = adopt_members(&NodeConfig::default(), &etcd).unwrap();
        assert_eq!(
            config.initial_advertise_peer_urls,
            ["https://192.0.2.1:2380"]
        );
        assert_eq!(config.check_first_start(), Ok(()));
    }

    #[test]
    fn importers_and_clusters_agree_on_the_limit_of_users() {
        use raftery_proto::authpb::{Permission, Role, User};
        // All but the key counts for 328 bytes.
        for (key_bytes, fits) in [((4 << 20) - 328, true), ((4 << 20) - 327, false)] {
            let permission = Permission {
                key: vec![b'k'; key_bytes].into(),
                range_end: "l".into(),
                ..Permission::default()
            };
            let users = raftery_proto::imports::Users {
                users: vec![User {
                    name: "u".into(),
                    password: "hash".into(),
                    roles: vec!["r".to_owned()],
                    options: None,
                }],
                roles: vec![Role {
                    name: "r".into(),
                    key_permission: vec![permission],
                }],
                ..Default::default()
            };
            assert_eq!(raftery_import::Obstacle::of_users(&users).is_none(), fits);
            let table = user_table::from_etcd(users).unwrap();
            assert_eq!(Import::check_users(&Auth::default(), &table).is_ok(), fits);
        }
    }

    #[test]
    fn learners_and_removed_members_are_refused_unless_forced() {
        let mut with_learner = cluster(&["a", "b", "c"]);
        with_learner.members[2].is_learner = true;
        for (etcd, expected) in [
            (with_learner, "3 is a learner"),
            (cluster(&["a"]), "2, was removed"),
        ] {
            let error = adopt_members(&NodeConfig::default(), &etcd)
                .unwrap_err()
                .to_string();
            assert!(error.contains(expected), "{error}");
            let forced = NodeConfig {
                force_new_cluster: true,
                ..NodeConfig::default()
            };
            let config = adopt_members(&forced, &etcd).unwrap();
            assert_eq!(config.check_first_start(), Ok(()));
        }
    }
}

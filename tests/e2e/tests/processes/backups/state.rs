//! The keys, leases and users of a cluster or of a snapshot file.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use etcd_client::{Client, GetOptions};
use raftery_e2e::bare::Cluster;
use raftery_etcd_file::{Buckets, EtcdFile};
use serde::{Deserialize, Serialize};

/// Bytes that aren't ASCII are escaped.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) keys: BTreeMap<String, Pair>,
    /// The granted times to live, by ID.
    pub(super) leases: BTreeMap<i64, i64>,
    /// The roles of each user.
    pub(super) users: BTreeMap<String, Vec<String>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Pair {
    pub(super) value: String,
    pub(super) create_revision: i64,
    pub(super) mod_revision: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
}

impl State {
    pub(super) fn of_file(path: &Path) -> Result<Self> {
        let (file, mut state) = (EtcdFile::open(path)?, Self::default());
        file.verify_checksum(|_| {})?;
        for record in file.records() {
            let record = record?;
            let key = text(&record.key);
            // The record that raises the revision has no key.
            match record.put.filter(|_| !key.is_empty()) {
                Some(put) => state.keys.insert(
                    key,
                    Pair {
                        value: text(&put.value),
                        create_revision: put.create_revision,
                        mod_revision: record.revision,
                        version: put.version,
                        lease: put.lease,
                    },
                ),
                None => state.keys.remove(&key),
            };
        }
        for lease in file.leases() {
            let lease = lease?;
            state.leases.insert(lease.id, lease.ttl_seconds);
        }
        for user in file.users()?.users {
            state.users.insert(text(&user.name), user.roles);
        }
        Ok(state)
    }

    pub(super) async fn of_cluster(cluster: &Cluster) -> Result<Self> {
        Ok(Self::read(&mut cluster.nodes[0].client().await?).await?.1)
    }

    /// Also returns the revision.
    pub(super) async fn read(client: &mut Client) -> Result<(i64, Self)> {
        let mut state = Self::default();
        let all = client
            .get("", Some(GetOptions::new().with_all_keys()))
            .await?;
        for pair in all.kvs() {
            state.keys.insert(
                text(pair.key()),
                Pair {
                    value: text(pair.value()),
                    create_revision: pair.create_revision(),
                    mod_revision: pair.mod_revision(),
                    version: pair.version(),
                    lease: pair.lease(),
                },
            );
        }
        for lease in client.leases().await?.leases() {
            let answer = client.lease_time_to_live(lease.id(), None).await?;
            state.leases.insert(lease.id(), answer.granted_ttl());
        }
        for name in client.user_list().await?.users() {
            let user = client.user_get(name.as_str()).await?;
            state.users.insert(name.clone(), user.roles().to_vec());
        }
        Ok((all.header().context("no header")?.revision(), state))
    }
}

fn text(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}

//! Warns if the cluster has other peer URLs for this member than its settings. Peers connect only to the stored ones.

use std::time::Duration;

use futures::future::join_all;
use raftery_config::{ClusterStart, NodeConfig, Remedy, shell_quote};
use raftery_proto::peer as proto;
use raftery_raft::MemberId;
use tokio::time::{sleep, timeout};

use super::MemberChanges;
use super::overview::Overview;
use crate::availability::Availability;
use crate::running::RunningMember;

const TITLE: &str = "stale peer URL";
const CHECK_PERIOD: Duration = Duration::from_secs(2);
/// A peer with a quorum responds much sooner.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// This member's registered peer URLs, and the endpoints that can change them.
struct Registration {
    peer_urls: Vec<String>,
    /// The client URLs of the voters that can update the member now.
    endpoints: Vec<String>,
}

impl MemberChanges<'_> {
    /// Shows a notice while this member's stored peer URLs are stale, until the member stops.
    pub async fn report_stale_peer_urls(self) {
        let Some(running) = self.running_cell().get().filter(|_| !self.is_managed()) else {
            return;
        };
        // The stored URLs that were compared last, and whether they are this member's.
        let (mut compared, mut are_own) = (Vec::<String>::new(), true);
        loop {
            sleep(CHECK_PERIOD).await;
            let Some(found) = self.registration(running).await else {
                self.view().withdraw_notice(TITLE);
                continue;
            };
            if found.peer_urls != compared {
                compared.clone_from(&found.peer_urls);
                let (handle, urls) = (self.0.clone(), compared.clone());
                let compare = move || !handle.config().own_peer_urls(&urls).is_empty();
                are_own = tokio::task::spawn_blocking(compare).await.unwrap_or(true);
            }
            if are_own {
                self.view().withdraw_notice(TITLE);
            } else {
                let advertised = &self.config().initial_advertise_peer_urls;
                self.view()
                    .raise_notice(TITLE, describe(running.me.id, advertised, &found));
            }
        }
    }

    /// Returns `None` if it is unknown, or if the peers reach this member. Then the settings are merely out of date.
    async fn registration(&self, running: &RunningMember) -> Option<Registration> {
        let (me, config, local) = (
            running.me.id,
            self.config(),
            self.view().local_overview().ok()?,
        );
        let own = local.members.get(&me);
        if self.availability() != Availability::Leaderless {
            // The only voter serves at any address, but a member that is added would not reach it.
            let is_alone =
                (local.members.keys()).all(|id| *id == me || local.learners.contains(id));
            let default = NodeConfig::default().initial_advertise_peer_urls;
            let matters =
                is_alone && running.is_leader() && config.initial_advertise_peer_urls != default;
            return own.filter(|_| matters).map(|own| Registration {
                peer_urls: own.peer_urls.clone(),
                endpoints: config.advertise_client_urls.clone(),
            });
        }
        let urls = match &config.start {
            // A member that no leader has ever reached has no list of members.
            ClusterStart::Static {
                initial_cluster, ..
            } if local.members.is_empty() => {
                let others = initial_cluster
                    .iter()
                    .filter(|(name, _)| **name != config.name);
                Vec::from_iter(others.flat_map(|(_, urls)| urls.clone()))
            }
            ClusterStart::Static { .. } | ClusterStart::Managed => {
                let others = local.members.iter().filter(|(id, _)| **id != me);
                Vec::from_iter(others.flat_map(|(_, record)| record.peer_urls.clone()))
            }
        };
        let mut calls = Vec::new();
        for url in &urls {
            calls.push(ask(running, url));
        }
        let responses = join_all(calls).await;
        if self.availability() != Availability::Leaderless {
            return None;
        }
        let current = responses.iter().flatten().next().unwrap_or(&local);
        let mut endpoints = Vec::new();
        for (id, record) in &current.members {
            let mut asked = urls.iter().zip(&responses);
            let has_responded =
                asked.any(|(url, it)| it.is_some() && record.peer_urls.contains(url));
            if has_responded && !current.learners.contains(id) {
                endpoints.extend_from_slice(&record.client_urls);
            }
        }
        Some(Registration {
            peer_urls: current.members.get(&me)?.peer_urls.clone(),
            endpoints,
        })
    }
}

/// Only a peer with a quorum responds.
async fn ask(running: &RunningMember, url: &str) -> Option<Overview> {
    let request = proto::GetOverviewRequest {
        cluster_id: running.me.cluster_id,
        lineage: running.me.lineage,
    };
    let mut client = running.connector.client(url).ok()?;
    let response = timeout(RESPONSE_TIMEOUT, client.get_overview(request)).await;
    postcard::from_bytes(&response.ok()?.ok()?.into_inner().overview).ok()
}

fn describe(id: MemberId, advertised: &[String], found: &Registration) -> String {
    let (stored, advertised) = (found.peer_urls.join(","), advertised.join(","));
    let fact = format!(
        "Other members connect to member {id} at {stored}, but its --initial-advertise-peer-urls is {advertised}. If \
         it has not moved, correct its settings."
    );
    let update = format!(
        "etcdctl member update {id} --peer-urls={}",
        shell_quote(&advertised)
    );
    if found.endpoints.is_empty() {
        return format!(
            "{fact} Otherwise send `{update}` to another member. That needs a quorum, which no other member has \
             confirmed, so first start any stopped members, or start this one at its old address."
        );
    }
    // etcdctl refuses the flag --endpoints if the user has set the environment variable.
    let endpoints = shell_quote(&found.endpoints.join(","));
    let remedy = Remedy::to("register the new address")
        .run(format!("ETCDCTL_ENDPOINTS={endpoints} {update}"));
    format!("{fact} {remedy}")
}

//! The members of a cluster, and which of them run. Remedies take their names, IDs and endpoints from it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raftery_api::BootstrapInfo;
use raftery_config::shell_quote;
use raftery_proto::peer::{GetBootstrapInfoRequest, GetBootstrapInfoResponse, KnownMember};
use raftery_replica::handle::Handle;
use raftery_replica::transport::PeerConnector;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A peer that needs longer counts as stopped.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Roster {
    pub(crate) cluster_id: Option<u64>,
    /// The member whose data this node has.
    pub(crate) own_id: Option<u64>,
    pub(crate) members: Vec<KnownMember>,
    /// The members that have answered at their peer URLs. Empty until [`Roster::find_running`].
    pub(crate) running: BTreeSet<u64>,
}

impl Roster {
    /// Returns the members that this node has applied.
    pub(crate) fn of(handle: &Handle) -> Self {
        let Ok(overview) = handle.view().local_overview() else {
            return Self::default();
        };
        let header = handle.header();
        Self {
            cluster_id: Some(header.cluster_id),
            own_id: Some(header.member_id),
            members: BootstrapInfo::list_members(&overview.members, &overview.learners),
            running: BTreeSet::new(),
        }
    }

    pub(crate) async fn find_running(&mut self, connector: &PeerConnector) {
        let answers = ask(connector, self.peer_urls()).await;
        let cluster_id = self.cluster_id;
        let has_answered = |url: &String| {
            let answer = answers.get(url);
            answer.is_some_and(|it| Some(it.cluster_id) == cluster_id)
        };
        let running = (self.members.iter()).filter(|it| it.peer_urls.iter().any(has_answered));
        self.running = running.map(|it| it.id).collect();
    }

    pub(crate) fn peer_urls(&self) -> Vec<String> {
        Vec::from_iter(self.members.iter().flat_map(|it| it.peer_urls.clone()))
    }

    pub(crate) fn own(&self) -> Option<&KnownMember> {
        self.members.iter().find(|it| Some(it.id) == self.own_id)
    }

    pub(crate) fn is_running(&self, member: &KnownMember) -> bool {
        self.running.contains(&member.id)
    }

    pub(crate) fn others(&self) -> Vec<&KnownMember> {
        Vec::from_iter(self.members.iter().filter(|it| Some(it.id) != self.own_id))
    }

    pub(crate) fn other_voters(&self) -> Vec<&KnownMember> {
        Vec::from_iter(self.others().into_iter().filter(|it| !it.is_learner))
    }

    /// Returns the names of the other voters that have not answered.
    pub(crate) fn stopped_voters(&self) -> Vec<String> {
        let mut stopped = self.other_voters();
        stopped.retain(|it| !self.is_running(it));
        // A member may stop before it has published its name.
        let name = |it: &KnownMember| match it.name.is_empty() {
            true => format!("the member at {}", it.peer_urls.join(",")),
            false => it.name.clone(),
        };
        Vec::from_iter(stopped.into_iter().map(name))
    }

    pub(crate) fn is_quorum(&self, count: usize) -> bool {
        count > self.members.iter().filter(|it| !it.is_learner).count() / 2
    }

    pub(crate) fn has_running_quorum(&self) -> bool {
        let voters = self.members.iter().filter(|it| !it.is_learner);
        self.is_quorum(voters.filter(|it| self.is_running(it)).count())
    }

    /// Returns the client URLs of the other voters as one word of a command, those of running ones first.
    pub(crate) fn other_endpoints(&self) -> String {
        let mut voters = self.other_voters();
        voters.sort_by_key(|it| !self.is_running(it));
        url_list(voters.into_iter().flat_map(|it| &it.client_urls))
    }
}

/// Returns the answers of the peers at these URLs, by URL.
pub(crate) async fn ask(
    connector: &PeerConnector,
    urls: Vec<String>,
) -> BTreeMap<String, GetBootstrapInfoResponse> {
    let mut calls = JoinSet::new();
    for url in urls {
        let Ok(mut client) = connector.client(&url) else {
            continue;
        };
        let request = GetBootstrapInfoRequest {
            keeps_agreements: true,
            ..Default::default()
        };
        calls.spawn(async move {
            let answer = timeout(ANSWER_TIMEOUT, client.get_bootstrap_info(request)).await;
            Some((url, answer.ok()?.ok()?.into_inner()))
        });
    }
    let mut answers = BTreeMap::new();
    while let Some(ended) = calls.join_next().await {
        if let Ok(Some((url, answer))) = ended {
            answers.insert(url, answer);
        }
    }
    answers
}

/// Returns URLs as one word of a command.
pub(crate) fn url_list<'a>(urls: impl IntoIterator<Item = &'a String>) -> String {
    Vec::from_iter(urls.into_iter().map(|url| shell_quote(url))).join(",")
}

#[cfg(test)]
impl Roster {
    /// Returns the voters `m1` to `mN` with the IDs 1 to N, as `m1` knows them.
    pub(crate) fn of_size(size: u64, running: &[u64]) -> Self {
        let member = |id| KnownMember {
            id,
            name: format!("m{id}"),
            peer_urls: vec![format!("http://10.0.0.{id}:2380")],
            client_urls: vec![format!("http://10.0.0.{id}:2379")],
            is_learner: false,
        };
        Self {
            cluster_id: Some(7),
            own_id: Some(1),
            members: (1..=size).map(member).collect(),
            running: running.iter().copied().collect(),
        }
    }
}

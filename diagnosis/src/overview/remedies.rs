//! Writes the steps that bring a member or a quorum back if no operator manages the cluster.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;

use raftery_behaviour::MemberId;
use raftery_config::{Remedy, shell_quote};
use raftery_proto::insight::{MemberResponse, Peer};

use super::histories::is_quarantined;
use super::{Sightings, own_name};
use crate::finding::{Finding, Level};

const JOIN: &str = "--initial-cluster-state=existing";
pub(super) const DOWN_RUNBOOK: &str = "RafteryMemberDown";

impl Sightings {
    /// Returns what to do about a member that the others cannot reach.
    pub(super) fn advice_on_absence(&self, id: u64) -> String {
        let has_operator = self.supervision.has_operator || !self.supervision.remedy.is_empty();
        if self.is_given_up(id) {
            let remedy = self.replacement(id, "replace it").filter(|_| !has_operator);
            return format!(
                "The cluster has given up its writes with accept-loss. Do not start it with its data, because its return \
                 can quarantine the other members. {}",
                remedy.map_or(self.supervision.remedy.to_owned(), |it| it.to_string())
            );
        }
        if has_operator {
            return self.supervision.remedy.to_owned();
        }
        let (check, first, second) = match (self.view(id), self.listed(id)) {
            // The member's own notice has the remedy.
            (Some(own), _) if self.has_changed_peer_url(own) => {
                return format!(
                    "Its settings name {} instead.",
                    own.advertised_peer_urls.join(",")
                );
            }
            (Some(_), _) => (
                "Check the network and the peer certificates.",
                None,
                self.replacement(id, "replace it if they are not the cause"),
            ),
            (None, Some(peer)) if peer.name.is_empty() => {
                let host = format!("the member at {}", peer.peer_urls.join(","));
                let remove = self.member_command(&format!("remove {}", MemberId(id)));
                (
                    "It needs the settings that were printed when it was added.",
                    Some(Remedy::to("let it join").start_with(&host, JOIN)),
                    remove.map(|it| Remedy::to("remove it instead").run(it)),
                )
            }
            (None, peer) => (
                "Check its process, its log and its network.",
                peer.map(|it| Remedy::to("bring it back").start([&it.name])),
                self.replacement(id, "replace it if its data or its host is gone"),
            ),
        };
        let remedies = first.into_iter().chain(second);
        remedies.fold(check.to_owned(), |text, next| format!("{text} {next}"))
    }

    /// Returns true if the cluster has continued without this absent member, which may have had newer data.
    pub(super) fn is_given_up(&self, id: u64) -> bool {
        self.view(id).is_none() && self.views().any(|it| it.given_up_members.contains(&id))
    }

    /// Returns the choices for a quarantined member. Each saves its data first.
    pub(super) fn advice_on_quarantine(&self, view: &MemberResponse) -> String {
        // The operator's advice has its own commands.
        if self.supervision.has_operator {
            return format!(
                "Save its data with {}. Then decide which history continues; the operator keeps the volume until then.",
                self.save_snapshot(view)
            );
        }
        let force = self.forced_recovery(view, "discards the history of the majority");
        let goal = "keep the history of the majority, and replace this member";
        match self.replacement(view.id, goal) {
            Some(replace) => format!("{replace} {force}"),
            None => format!("It can be replaced once the other members have a leader. {force}"),
        }
    }

    /// Reports members that the leader doesn't list. A member that was removed exits, so usually the other members
    /// were restored from copies that are older than its addition.
    pub(super) fn unlisted_members(&self) -> Vec<Finding> {
        if self.supervision.has_operator || self.leader().is_none() {
            return Vec::new();
        }
        let mut views = self.members_that_respond();
        views.retain(|it| self.listed(it.id).is_none() && !is_quarantined(it));
        Vec::from_iter(views.into_iter().map(|view| {
            let remedy = self.replacement(view.id, "save its data, and add it again");
            let text = format!(
                "It runs, but the cluster does not list it. If the other members were restored from older copies, it \
                 may hold the only copy of acknowledged writes.{}",
                remedy.map(|it| format!(" {it}")).unwrap_or_default()
            );
            let title = format!("{}: not a member", own_name(view));
            Finding::new(Level::Warning, title, text).with_runbook(DOWN_RUNBOOK)
        }))
    }

    /// Returns true if the other members try in vain to reach this one at a URL that is not in its settings.
    /// Different URLs alone are harmless, because `member update` leaves the settings as they are.
    pub(super) fn has_changed_peer_url(&self, view: &MemberResponse) -> bool {
        let (Some(peer), own) = (self.listed(view.id), &view.advertised_peer_urls) else {
            return false;
        };
        let differs = !own.is_empty() && !peer.peer_urls.iter().any(|url| own.contains(url));
        let is_called = self.views().any(|other| other.id != view.id)
            || view.members.iter().any(|it| it.name.is_empty());
        let mut links = self.views().flat_map(|other| &other.members);
        let is_reached = links.any(|it| it.id == view.id && it.round_trip_micros.is_some());
        differs && is_called && !is_reached
    }

    /// Without a quorum, the member's own notice has no steps. If it is the only voter, its learners seem to be at fault,
    /// so this finding must precede the advice to replace them.
    pub(super) fn changed_peer_urls(&self) -> Vec<Finding> {
        let mut views = self.members_that_respond();
        views.retain(|it| !self.supervision.has_operator && self.has_changed_peer_url(it));
        let describe = |view: &MemberResponse| {
            let (name, listed) = (own_name(view), &self.listed(view.id)?.peer_urls);
            let (old, new) = (listed.join(","), view.advertised_peer_urls.join(","));
            let remedy = match self.confirmed() {
                Some(cluster) if cluster.leader == view.id => {
                    let (id, url) = (MemberId(view.id), shell_quote(&new));
                    let update = format!("member update {id} --peer-urls={url}");
                    let command = self
                        .invocation
                        .etcdctl_command(&update, self.address(view.id)?);
                    Remedy::to("register the new URL").run(command)
                }
                None if listed.iter().all(|url| can_listen_at(url)) => {
                    let url = shell_quote(&old);
                    let flags =
                        format!("--listen-peer-urls={url} --initial-advertise-peer-urls={url}");
                    let goal =
                        "regain the quorum at the old URL, if its host still has that address";
                    Remedy::to(goal).stop([&name]).start_with(&name, flags)
                }
                Some(_) | None => return None,
            };
            let text = format!(
                "Its settings name {new}, but the other members try to reach it at {old}. {remedy}"
            );
            let title = format!("{name}: its peer URL has changed");
            Some(Finding::new(Level::Bad, title, text).with_runbook(DOWN_RUNBOOK))
        };
        Vec::from_iter(views.into_iter().filter_map(describe))
    }

    /// Returns the sentences that let this member continue alone. `loss` completes the words "which keeps ... and".
    pub(super) fn forced_recovery(&self, view: &MemberResponse, loss: &str) -> String {
        let name = own_name(view);
        // Their revisions belong to another history, so the survivor's revision says nothing about them.
        let mut quarantined = self.members_that_respond();
        quarantined.retain(|it| is_quarantined(it) && it.id != view.id);
        let others = (quarantined.iter())
            .map(|it| format!(", and loses the writes that only {} has", own_name(it)));
        let goal = format!(
            "continue from {name}, which keeps its writes up to revision {} and {loss}{}",
            view.revision,
            String::from_iter(others)
        );
        // A member that doesn't respond may still run behind a network partition.
        // The list of a restored member lacks those that joined later.
        let listed = self.views().flat_map(|it| &it.members);
        let named = listed.map(|peer| &peer.name).chain([&name]);
        let all = BTreeSet::from_iter(named.filter(|it| !it.is_empty()));
        let mut remedy = Remedy::to(goal).run(self.snapshot_command(view));
        let majority = self.confirmed().filter(|it| it.id != view.id);
        for other in majority.into_iter().chain(quarantined) {
            remedy = remedy.run(self.snapshot_command(other));
        }
        let remedy = remedy.stop(all);
        format!(
            "{} Use these flags only once. With authentication, the snapshot needs the role root. Afterwards, each other \
             member exits at its start, and logs how to rejoin.",
            remedy.force_new_cluster(&name, Path::new(&view.data_dir))
        )
    }

    /// Returns the steps that give a member a new ID and an empty data directory. They need a quorum.
    fn replacement(&self, id: u64, goal: &str) -> Option<Remedy> {
        let (own, listed) = (self.view(id), self.listed(id));
        let names = listed.map(|it| &it.name).into_iter();
        let name = (names.chain(own.map(|it| &it.name))).find(|it| !it.is_empty())?;
        let urls = match listed {
            Some(peer) => &peer.peer_urls,
            None => &own?.advertised_peer_urls,
        };
        if urls.is_empty() {
            return None;
        }
        let mut remedy = Remedy::to(goal);
        if let Some(own) = own {
            if is_quarantined(own) || listed.is_none() {
                remedy = remedy.run(self.snapshot_command(own));
            }
            remedy = remedy.stop([name]);
        }
        if listed.is_some() {
            remedy = remedy.run(self.member_command(&format!("remove {}", MemberId(id)))?);
        }
        let host = match own.filter(|it| !it.data_dir.is_empty()) {
            Some(own) => {
                remedy = remedy.set_data_aside(Path::new(&own.data_dir));
                name.clone()
            }
            None => format!("{name} on an empty data directory"),
        };
        let others = self.confirmed()?.members.iter();
        let others = others.filter(|it| !it.name.is_empty() && it.name != *name);
        let members = others
            .map(|it| (&it.name, &it.peer_urls))
            .chain([(name, urls)]);
        let members =
            members.flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
        let members = shell_quote(&Vec::from_iter(members).join(","));
        let urls = shell_quote(&urls.join(","));
        let add = self.member_command(&format!("add {} --peer-urls={urls}", shell_quote(name)))?;
        let flags =
            format!("{JOIN} --initial-cluster={members} --initial-advertise-peer-urls={urls}");
        Some(remedy.run(add).start_with(&host, flags))
    }

    /// Returns the command for a member that has a quorum.
    fn member_command(&self, arguments: &str) -> Option<String> {
        let address = self.address(self.confirmed()?.id)?;
        Some(self.invocation.member_command(arguments, address))
    }

    /// Returns what the cluster knows about a member.
    fn listed(&self, id: u64) -> Option<&Peer> {
        let view = self.leader().or(self.newest.as_deref())?;
        view.members.iter().find(|peer| peer.id == id)
    }
}

/// A listen URL cannot contain a host name.
fn can_listen_at(url: &str) -> bool {
    (url.split_once("://")).is_some_and(|(_, address)| address.parse::<SocketAddr>().is_ok())
}

//! The diagnosis for `status`, `report` and the console: whether clients can write, how each member is, and what to do
//! next. It is a pure function of [`Sightings`].

mod availability;
mod causes;
mod conduct;
mod data;
mod histories;
mod links;
mod quotas;
mod remedies;
mod restores;
mod split;
mod states;
mod symptoms;
mod verdicts;
mod versions;
mod vitals;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use raftery_behaviour::MemberId;
use raftery_client::is_denial;
use raftery_proto::insight::{MemberResponse, Peer, Shedding};
use serde::Serialize;
use tonic::Status;

pub use self::quotas::{Quota, QuotaFill};
pub use self::states::{POD_REFUSES, describe_shedding, explain_shedding};
pub use self::symptoms::{
    LATE_TIMER_MICROS, SLOW_REQUEST_MICROS, SLOW_SYNC_MICROS, THROTTLED_PERCENT,
};
pub use self::versions::trial_end;
pub use self::vitals::{Vitals, format_bytes, format_date, format_percentile};
use crate::advice::{Invocation, Step};
use crate::finding::{Finding, Level, Supervision};
use crate::text;

/// All that is known about a cluster.
#[derive(Debug, Default)]
pub struct Sightings {
    /// The name of the cluster.
    pub title: String,
    /// One for each address.
    pub contacts: Vec<Contact>,
    /// The answer with the highest commit index, however old it is. That of a quarantined member is the last resort.
    pub newest: Option<Rc<MemberResponse>>,
    /// The time since the highest commit index last rose.
    pub since_commit: Duration,
    /// Another cluster has taken the place of the one that the console started with.
    pub is_replaced: bool,
    /// The view of the operator and of the backup.
    pub supervision: Supervision,
    /// The quotas by prefix.
    pub quotas: Vec<Quota>,
    /// The reason why the last request for the quotas has failed.
    pub quotas_error: Option<String>,
    /// How the suggested commands reach the cluster.
    pub invocation: Invocation,
    /// This host's clock.
    pub now_unix_ms: u64,
}

/// The last attempt to ask one address.
#[derive(Clone, Debug)]
pub struct Contact {
    /// A client URL, or the name of a pod.
    pub address: String,
    /// The member that answered there last.
    pub id: Option<u64>,
    /// The error is `None` during the first attempt.
    pub view: Result<Rc<MemberResponse>, Option<Status>>,
    /// The responses of all members that were known when this attempt began.
    pub earlier: Vec<Rc<MemberResponse>>,
    /// A later attempt is under way.
    pub is_asked_again: bool,
}

/// The first page.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Overview {
    /// The name of the cluster.
    pub title: String,
    /// Members have different histories. That is then the only finding.
    pub is_split: bool,
    /// Whether clients can write.
    pub writes: Finding,
    /// In the order of their names.
    pub members: Vec<MemberRow>,
    /// `None` until a member has answered, and in a split cluster.
    pub storage: Option<Storage>,
    /// The quotas by prefix, in the order of their names.
    pub quotas: Vec<Quota>,
    /// `None` if no backup is known.
    pub backup: Option<Finding>,
    /// The worst first.
    pub findings: Vec<Finding>,
    /// The name of the responding voter with the newest data, if the quorum is lost. It is never a quarantined member.
    pub best_survivor: Option<String>,
    /// The keys of values that no member has. Only root learns them, and only the terminal shows them.
    #[serde(skip)]
    pub lost_keys: BTreeSet<Vec<u8>>,
}

/// One member.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberRow {
    /// Its ID in Raft.
    pub id: MemberId,
    /// Its name, or else its ID.
    pub name: String,
    /// `Leader`, `Follower` or `Learner`.
    pub role: &'static str,
    /// How it is. The text is the evidence.
    pub state: Finding,
    /// Its slow score, which people read as "Score". Scores and the verdict are `None` while no leader judges.
    pub score: Option<i32>,
    /// Its fast score, which people read as "Slowness".
    pub fast_score: Option<i32>,
    /// The points and the reason of the last verdict on it.
    pub verdict: Option<(i32, String)>,
    /// The entries of the leader that it lacks.
    pub lag_entries: Option<u64>,
    /// The free bytes, and all bytes.
    pub disk: Option<(u64, u64)>,
    /// The version of its program.
    pub version: Option<String>,
    /// The URL or the pod at which it has answered, or else its first client URL.
    pub address: Option<String>,
    /// Whether it sends its clients away; `None` if it doesn't answer.
    pub is_shedding: Option<bool>,
    /// The age of its process.
    pub uptime_seconds: Option<u64>,
    /// The memory of its process.
    pub resident_bytes: Option<u64>,
    /// When the first of its certificates expires, since 1970.
    pub certificate_expiry_ms: Option<u64>,
    /// In microseconds, to each member in the order of the rows.
    pub round_trips: Vec<Option<u64>>,
    /// `None` if it doesn't respond, or reports no figures.
    pub vitals: Option<Vitals>,
}

/// The size of the data.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// With the history, as the quota counts it.
    pub total_bytes: u64,
    /// Without the history.
    pub live_bytes: u64,
    /// The size at which puts are refused.
    pub quota_bytes: u64,
    /// The keys that exist.
    pub keys: u64,
    /// The newest revision.
    pub revision: i64,
}

impl Overview {
    /// Returns true if anything needs attention.
    #[must_use]
    pub fn has_problem(&self) -> bool {
        (self.findings.iter().chain([&self.writes])).any(|it| it.level >= Level::Warning)
            // A script that restarts the members one by one must wait for this one.
            || self.members.iter().any(MemberRow::is_stopped)
    }

    /// Returns roles, states and scores for a terminal.
    #[must_use]
    pub fn table(&self) -> String {
        let number = |value: Option<i32>| value.map(|it| it.to_string()).unwrap_or_default();
        let rows = self.members.iter().map(|row| {
            let verdict =
                (row.verdict.as_ref()).map(|(points, reason)| format!("{points:+} {reason}"));
            vec![
                text::printable(&row.name),
                row.role.to_owned(),
                row.state.title.clone(),
                number(row.score),
                number(row.fast_score),
                verdict.unwrap_or_default(),
            ]
        });
        text::format_table(
            &["NAME", "ROLE", "STATE", "SCORE", "SLOWNESS", "LAST VERDICT"],
            rows,
        )
    }
}

impl MemberRow {
    /// Returns true if it has announced its stop, and has been absent for only a short time.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.state.is_caused_by("planned_stop")
    }
}

impl Sightings {
    /// Forgets each response that claims a quorum for a member which the leader no longer hears, and which has not
    /// responded since. Such a member is usually frozen.
    #[must_use]
    pub fn without_outdated(mut self) -> Self {
        let peers = self.leader().into_iter().flat_map(|it| &it.members);
        let unheard = peers.filter(|it| self.is_heard(it) == Some(false));
        let unheard = Vec::from_iter(unheard.map(|it| it.id));
        for contact in &mut self.contacts {
            let view = contact
                .view
                .as_ref()
                .ok()
                .filter(|_| contact.is_asked_again);
            if view.is_some_and(|it| it.has_quorum && unheard.contains(&it.id)) {
                let cause = format!("{}: no response", contact.address);
                contact.view = Err(Some(Status::unavailable(cause)));
            }
        }
        self
    }

    /// Returns the diagnosis.
    pub fn overview(&self) -> Overview {
        if let Some(split) = self.split() {
            return self.overview_of_split(split);
        }
        let reference = self.leader().or(self.newest.as_deref());
        let mut peers = Vec::from_iter(reference.iter().flat_map(|view| &view.members));
        peers.sort_by_key(|peer| (peer.name.len(), &peer.name, peer.id));
        let members = Vec::from_iter(peers.iter().map(|peer| self.row(peer, &peers)));
        let writes = self.writes();
        let mut findings = self.operators_findings(&writes);
        findings.extend(self.changed_peer_urls());
        findings.extend(self.withheld_votes().or_else(|| self.lost_quorum()));
        findings.extend(self.overwritten_writes());
        findings.extend(self.quarantines());
        findings.extend(self.unlisted_members());
        findings.extend(self.corruption());
        let current = self.views().next().and(reference);
        findings.extend(current.and_then(|view| self.quota(view)));
        findings.extend(self.stored_memory());
        findings.extend(self.symptoms());
        findings.extend(current.and_then(|view| self.history_on_full_disks(view)));
        findings.extend(self.links(&peers));
        for (peer, row) in peers.iter().zip(&members) {
            let own =
                (self.faults(peer).into_iter().chain(self.advise(row))).chain(self.events(peer.id));
            findings.extend(own.map(|it| it.about(&[&row.name])));
        }
        findings.extend(self.notices());
        findings.extend(self.prefix_quotas(&writes));
        findings.extend(self.unverified_peer_names());
        findings.extend(self.trial());
        findings.extend(self.forgotten_upgrade());
        findings.extend(self.strangers(&peers));
        findings.extend(self.is_replaced.then(|| {
            let text = "The cluster that this command first connected to is gone. Another one responds now, as after a restore or a forced recovery.";
            Finding::new(Level::Warning, "This is another cluster", text)
        }));
        findings.extend(current.into_iter().flat_map(|view| self.export(view)));
        let backup = self.supervision.backup.iter();
        findings.extend(
            backup
                .filter(|it| it.level >= Level::Warning)
                .map(|it| Finding {
                    title: format!("Backup: {}", it.title.to_lowercase()),
                    ..it.clone()
                }),
        );
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
        Overview {
            title: self.title.clone(),
            is_split: false,
            writes,
            members,
            storage: reference.map(|view| Storage {
                total_bytes: view.total_bytes,
                live_bytes: view.live_bytes,
                quota_bytes: view.quota_bytes,
                keys: view.keys,
                revision: view.revision,
            }),
            quotas: self.quotas.clone(),
            backup: self.supervision.backup.clone(),
            findings,
            best_survivor: self.best_survivor().map(own_name),
            lost_keys: (self.views().flat_map(|view| &view.lost_keys))
                .map(|key| key.to_vec())
                .collect(),
        }
    }

    /// Returns the command for a step. It goes to the leader if that responds.
    pub fn command(&self, step: Step<'_>) -> String {
        match self.leader().or_else(|| self.views().next()) {
            Some(view) => self.command_for(view, step),
            None => {
                let address = self.contacts.first().map_or("", |it| &it.address);
                self.invocation.command(step, address)
            }
        }
    }

    fn command_for(&self, view: &MemberResponse, step: Step<'_>) -> String {
        let address = self.address(view.id).map_or("", String::as_str);
        self.invocation.command(step, address)
    }

    /// Returns the address at which this member has responded.
    fn address(&self, id: u64) -> Option<&String> {
        let has_responded = |it: &&Contact| it.view.as_ref().is_ok_and(|view| view.id == id);
        Some(&self.contacts.iter().find(has_responded)?.address)
    }

    /// Returns each member once, in the order of their names.
    fn members_that_respond(&self) -> Vec<&MemberResponse> {
        let mut views = Vec::from_iter(self.views());
        views.sort_by_key(|view| (own_name(view).len(), own_name(view), view.id));
        views.dedup_by_key(|view| view.id);
        views
    }

    /// The operator's status is some seconds old. Advice that assumes a quorum, such as a replacement, is unsafe without one.
    fn operators_findings(&self, writes: &Finding) -> Vec<Finding> {
        if self.supervision.is_writable
            && writes.level == Level::Bad
            && self.views().next().is_some()
        {
            let text = "Its status still says that clients can write. If that persists, check that the operator is running.";
            return vec![Finding::new(
                Level::Plain,
                "The operator has not noticed yet",
                text,
            )];
        }
        self.supervision.findings.clone()
    }

    /// Returns the warnings that members give about themselves.
    fn notices(&self) -> impl Iterator<Item = Finding> {
        self.members_that_respond().into_iter().flat_map(|view| {
            view.notices.iter().map(move |notice| {
                let title = format!("{}: {}", own_name(view), notice.title);
                Finding {
                    members: vec![own_name(view)],
                    runbook: (notice.title.contains("peer certificate"))
                        .then_some(causes::CERTIFICATE_RUNBOOK),
                    ..Finding::new(Level::Warning, title, &notice.text)
                }
            })
        })
    }

    /// Returns the words with which a member has refused the console's user.
    pub fn refusal(&self) -> Option<String> {
        let mut failures = self.contacts.iter().filter_map(Contact::failure);
        Some(
            failures
                .find(|status| is_denial(status))?
                .message()
                .to_owned(),
        )
    }

    fn views(&self) -> impl Iterator<Item = &MemberResponse> {
        self.contacts
            .iter()
            .filter_map(|contact| contact.view.as_deref().ok())
    }

    fn view(&self, id: u64) -> Option<&MemberResponse> {
        self.views().find(|view| view.id == id)
    }

    /// Returns the view that a majority has confirmed in the highest term.
    fn confirmed(&self) -> Option<&MemberResponse> {
        self.views()
            // A hand-over may begin between the confirmation and the answer.
            .filter(|view| view.has_quorum && view.leader != 0)
            .max_by_key(|view| (view.term, view.id == view.leader))
    }

    fn leader(&self) -> Option<&MemberResponse> {
        self.confirmed().filter(|view| view.id == view.leader)
    }

    /// Returns true if a member responds that the leader does not hear. It may just have resumed.
    #[must_use]
    pub fn has_unheard_member(&self) -> bool {
        let mut peers = self.leader().into_iter().flat_map(|it| &it.members);
        peers.any(|it| self.view(it.id).is_some() && self.is_heard(it) == Some(false))
    }

    /// Returns whether the leader hears this follower, if the leader responds.
    fn is_heard(&self, peer: &Peer) -> Option<bool> {
        self.leader().and(peer.progress).map(|it| it.is_active)
    }

    fn row(&self, peer: &Peer, peers: &[&Peer]) -> MemberRow {
        let own = self.view(peer.id);
        let is_leader = self.confirmed().is_some_and(|view| view.leader == peer.id);
        let round_trip = |to: &&Peer| {
            own?.members
                .iter()
                .find(|it| it.id == to.id)?
                .round_trip_micros
        };
        // Without a leader, nobody is judged.
        let standing = self.confirmed().and(peer.standing.as_ref());
        let verdict = standing.and_then(|standing| standing.last_verdict.as_ref());
        let process = own.and_then(|view| view.process);
        MemberRow {
            id: MemberId(peer.id),
            name: name(peer),
            role: match (is_leader, peer.is_learner) {
                (true, _) => "Leader",
                (false, true) => "Learner",
                (false, false) => "Follower",
            },
            state: self.state(peer),
            score: standing.map(|standing| standing.slow),
            fast_score: standing.map(|standing| standing.fast),
            verdict: verdict.map(|verdict| (verdict.points, verdict.reason.clone())),
            // A leader that has never heard a member assumes that it lacks the whole log.
            lag_entries: (self.leader().zip(peer.progress))
                .filter(|(leader, it)| it.is_active || it.lag_entries < leader.last_index)
                .map(|(_, it)| it.lag_entries),
            disk: own
                .filter(|view| view.volume_bytes > 0)
                .map(|view| (view.volume_free_bytes, view.volume_bytes)),
            version: own.map(|view| view.version.clone()),
            address: self.address(peer.id).or(peer.client_urls.first()).cloned(),
            is_shedding: own.map(|view| shedding(view).is_some()),
            uptime_seconds: process.map(|it| it.uptime_seconds),
            resident_bytes: process.and_then(|it| it.resident_bytes),
            certificate_expiry_ms: process.and_then(|it| it.certificate_expiry_unix_ms),
            round_trips: peers.iter().map(round_trip).collect(),
            vitals: own.and_then(Vitals::of),
        }
    }

    /// Reports the addresses that fail, and belong to no member.
    fn strangers(&self, peers: &[&Peer]) -> impl Iterator<Item = Finding> {
        let strangers = (self.contacts.iter())
            .filter(|contact| !peers.iter().any(|peer| contact.leads_to(peer)))
            // An operator lists pods before they join and after they leave.
            .filter(|_| !self.supervision.has_operator || peers.is_empty());
        strangers.filter_map(|contact| {
            let cause = contact.failure()?.message();
            Some(Finding::new(
                Level::Warning,
                format!("Cannot use {}", contact.address),
                format!("{cause}."),
            ))
        })
    }
}

impl Contact {
    fn failure(&self) -> Option<&Status> {
        self.view.as_ref().err()?.as_ref()
    }

    fn leads_to(&self, peer: &Peer) -> bool {
        self.id == Some(peer.id)
            || self.address == peer.name
            || peer.client_urls.contains(&self.address)
    }
}

fn shedding(view: &MemberResponse) -> Option<Shedding> {
    view.members.iter().find(|it| it.id == view.id)?.shedding
}

fn name(peer: &Peer) -> String {
    match peer.name.as_str() {
        "" => format!("member {}", MemberId(peer.id)),
        name => name.to_owned(),
    }
}

fn own_name(view: &MemberResponse) -> String {
    let own = view.members.iter().find(|peer| peer.id == view.id);
    // A new member is listed without a name until it has reached a leader.
    let mut names = own.map(|peer| &peer.name).into_iter().chain([&view.name]);
    let found = names.find(|name| !name.is_empty()).cloned();
    found.unwrap_or_else(|| format!("member {}", MemberId(view.id)))
}

#[cfg(test)]
mod causes_test;
#[cfg(test)]
mod diagnosis_test;
#[cfg(test)]
mod overview_test;
#[cfg(test)]
mod remedies_test;
#[cfg(test)]
mod split_test;

//! Decides what the first page says: whether clients can write, how each member is, and what to do next.

mod conduct;

use std::rc::Rc;
use std::time::Duration;

use raftery_behaviour::MemberId;
use raftery_client::is_denial;
use raftery_proto::insight::{MemberResponse, Peer, Shedding};
use serde::Serialize;
use tonic::{Code, Status};

use crate::cluster::{Finding, Level, Supervision};
use crate::{served, text};

/// A leader commits verdicts in each window, or every 10 s if it is idle. Without any commit for so long, and for three
/// windows, writes hang.
const COMMIT_PAUSE_MAX: Duration = Duration::from_secs(15);
const QUOTA_WARNING_SHARE: f64 = 0.8;
const DISK_FREE_WARNING_SHARE: f64 = 0.1;

/// All that is known about a cluster.
#[derive(Debug, Default)]
pub(crate) struct Sightings {
    pub(crate) title: String,
    pub(crate) contacts: Vec<Contact>,
    /// The answer with the highest commit index, however old it is.
    pub(crate) newest: Option<Rc<MemberResponse>>,
    pub(crate) since_commit: Duration,
    /// Another cluster has taken the place of the one that the console started with.
    pub(crate) is_replaced: bool,
    pub(crate) supervision: Supervision,
}

/// The last attempt to ask one address.
#[derive(Clone, Debug)]
pub(crate) struct Contact {
    pub(crate) address: String,
    /// The member that answered there last.
    pub(crate) id: Option<u64>,
    /// The error is `None` during the first attempt.
    pub(crate) view: Result<Rc<MemberResponse>, Option<Status>>,
}

/// The first page.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Overview {
    /// The name of the cluster.
    pub title: String,
    /// Whether clients can write.
    pub writes: Finding,
    /// In the order of their names.
    pub members: Vec<MemberRow>,
    /// `None` until a member has answered.
    pub storage: Option<Storage>,
    /// `None` if no backup is known.
    pub backup: Option<Finding>,
    /// The worst first.
    pub findings: Vec<Finding>,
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
    /// Its slow score, which people read as "Score".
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

impl Sightings {
    pub(crate) fn overview(&self) -> Overview {
        let reference = self.leader().or(self.newest.as_deref());
        let mut peers = Vec::from_iter(reference.iter().flat_map(|view| &view.members));
        peers.sort_by_key(|peer| (peer.name.len(), &peer.name, peer.id));
        let members = Vec::from_iter(peers.iter().map(|peer| self.row(peer, &peers)));
        let writes = self.writes();
        let mut findings = self.operators_findings(&writes);
        findings.extend(members.iter().flat_map(|row| self.advise(row)));
        findings.extend(self.strangers(&peers));
        findings.extend(self.is_replaced.then(|| {
            let text = "The cluster that the console started with has ended. Another one answers now, as after a restore or a recovery.";
            Finding::new(Level::Warning, "This is another cluster", text)
        }));
        findings.extend(
            self.views()
                .next()
                .and(reference)
                .into_iter()
                .flat_map(advise_on_data),
        );
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
        Overview {
            title: self.title.clone(),
            writes,
            members,
            storage: reference.map(|view| Storage {
                total_bytes: view.total_bytes,
                live_bytes: view.live_bytes,
                quota_bytes: view.quota_bytes,
                keys: view.keys,
                revision: view.revision,
            }),
            backup: self.supervision.backup.clone(),
            findings,
        }
    }

    /// The operator's status is some seconds old. Advice that assumes a quorum, such as a replacement, is unsafe without one.
    fn operators_findings(&self, writes: &Finding) -> Vec<Finding> {
        if self.supervision.is_writable
            && writes.level == Level::Bad
            && self.views().next().is_some()
        {
            let text = "Its status still says that clients can write. If that stays so, check that it runs.";
            return vec![Finding::new(
                Level::Plain,
                "The operator has not noticed yet",
                text,
            )];
        }
        self.supervision.findings.clone()
    }

    /// Returns the words with which a member has refused the console's user.
    pub(crate) fn refusal(&self) -> Option<String> {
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

    fn writes(&self) -> Finding {
        let cannot = |text: &str| Finding::new(Level::Bad, "Clients cannot write", text);
        let Some(view) = self.confirmed() else {
            return match (self.views().next(), self.refusal()) {
                (None, Some(refusal)) => Finding::new(
                    Level::Warning,
                    "The cluster refuses the login",
                    format!(
                        "Start the console again with valid credentials. Any figures below are the last ones that it saw. The cause: {refusal}."
                    ),
                ),
                (None, None) => Finding::new(
                    Level::Bad,
                    "The cluster does not answer",
                    "The console reaches no member. Any figures below are the last ones that it saw.",
                ),
                (Some(_), _) => cannot(
                    "No leader has a majority. If this lasts longer than an election, bring members back.",
                ),
            };
        };
        let has_alarm = |name: &str| view.alarms.iter().any(|alarm| alarm == name);
        if !view.is_open {
            cannot("The cluster is not open yet. It is being founded, or waits for an import.")
        } else if has_alarm("CORRUPT") {
            cannot(
                "The alarm CORRUPT is raised: members have different data. Compare them with `etcdctl endpoint hashkv --cluster`.",
            )
        } else if has_alarm("NOSPACE") {
            cannot(
                "The alarm NOSPACE is raised: the quota is reached or disks are full. Deletes and compactions still work.",
            )
        } else if self.since_commit
            > COMMIT_PAUSE_MAX.max(3 * Duration::from_millis(view.window_ms))
        {
            cannot(&format!(
                "Nothing was committed for {} s. The disks of a majority hang or are full.",
                self.since_commit.as_secs()
            ))
        } else {
            let leader = view.members.iter().find(|peer| peer.id == view.leader);
            let text = format!(
                "{} leads in term {}, and a majority confirms it.",
                leader.map_or_else(|| format!("member {}", MemberId(view.leader)), name),
                view.term
            );
            Finding::new(Level::Good, "Clients can write", text)
        }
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
        let standing = peer.standing.as_ref();
        let verdict = standing.and_then(|standing| standing.last_verdict.as_ref());
        let process = own.and_then(|view| view.process);
        let contact =
            (self.contacts.iter()).find(|it| it.view.as_ref().is_ok_and(|view| view.id == peer.id));
        MemberRow {
            id: MemberId(peer.id),
            name: name(peer),
            role: match (is_leader, peer.is_learner) {
                (true, _) => "Leader",
                (false, true) => "Learner",
                (false, false) => "Follower",
            },
            state: match self.state(peer) {
                // The operator adds a learner before its pod runs, and reports it if that takes too long.
                state
                    if peer.is_learner
                        && self.supervision.has_operator
                        && state.level >= Level::Warning =>
                {
                    Finding::new(Level::Plain, "Joining", "")
                }
                state => state,
            },
            score: standing.map(|standing| standing.slow),
            fast_score: standing.map(|standing| standing.fast),
            verdict: verdict.map(|verdict| (verdict.points, verdict.reason.clone())),
            lag_entries: self
                .leader()
                .and(peer.progress)
                .map(|progress| progress.lag_entries),
            disk: own
                .filter(|view| view.volume_bytes > 0)
                .map(|view| (view.volume_free_bytes, view.volume_bytes)),
            version: own.map(|view| view.version.clone()),
            address: (contact.map(|it| &it.address))
                .or(peer.client_urls.first())
                .cloned(),
            is_shedding: own.map(|view| shedding(view).is_some()),
            uptime_seconds: process.map(|it| it.uptime_seconds),
            resident_bytes: process.and_then(|it| it.resident_bytes),
            certificate_expiry_ms: process.and_then(|it| it.certificate_expiry_unix_ms),
            round_trips: peers.iter().map(round_trip).collect(),
        }
    }

    fn state(&self, peer: &Peer) -> Finding {
        let is_heard = self
            .leader()
            .and(peer.progress)
            .map(|progress| progress.is_active);
        let Some(own) = self.view(peer.id) else {
            return self.state_without_answer(peer, is_heard);
        };
        if is_heard == Some(false) {
            Finding::new(
                Level::Bad,
                "Cut off",
                "The leader does not hear it, although it has answered this machine in the last seconds.",
            )
        } else if self.confirmed().is_none() {
            Finding::new(Level::Warning, "No quorum", "")
        } else if peer.is_learner && !own.is_serving {
            conduct::joining(peer)
        } else if let Some(shedding) = shedding(own) {
            let text = served::explain(shedding) + " Check its network, CPU and disk.";
            Finding::new(Level::Warning, "Sheds clients", text)
        } else if !own.is_serving {
            Finding::new(
                Level::Warning,
                "Catching up",
                "It holds or refuses the calls of clients until it has caught up.",
            )
        } else {
            conduct::judge(peer, own, self.leader())
        }
    }

    fn state_without_answer(&self, peer: &Peer, is_heard: Option<bool>) -> Finding {
        let contacts = self.contacts.iter();
        let failure = contacts
            .filter(|contact| contact.leads_to(peer))
            .find_map(Contact::failure);
        // A follower with a quorum hears its leader.
        let leads = self.confirmed().is_some_and(|view| view.leader == peer.id);
        let is_pinged = self
            .views()
            .flat_map(|view| &view.members)
            .any(|it| it.id == peer.id && it.round_trip_micros.is_some());
        let plain = |title: &str, text: &str| Finding::new(Level::Plain, title, text);
        match (is_heard.unwrap_or(leads || is_pinged), failure) {
            (_, Some(status)) if is_denial(status) => plain("Refuses the login", ""),
            (_, Some(status)) if status.code() == Code::Unimplemented => plain(
                "Older version",
                "Only members of version 0.8.0 or later describe themselves.",
            ),
            (true, None) => plain("Not asked", "This machine has not reached it yet."),
            (true, Some(status)) => plain(
                "Out of reach",
                &format!(
                    "The other members hear it, but this machine does not: {}.",
                    status.message()
                ),
            ),
            // A member announces its name at its first start.
            (false, _) if peer.name.is_empty() => Finding::new(
                Level::Warning,
                "Not started",
                "It was added to the cluster, and has not run yet.",
            ),
            (false, failure) => {
                let cause = failure.map(|status| without_advice(status.message()));
                Finding::new(Level::Bad, "Does not answer", cause.unwrap_or_default())
            }
        }
    }

    fn advise(&self, row: &MemberRow) -> Vec<Finding> {
        let (name, state) = (&row.name, &row.state);
        let mut findings = Vec::new();
        if !state.text.is_empty() || state.level == Level::Bad {
            let remedy = if state.level == Level::Bad {
                self.supervision.remedy
            } else {
                ""
            };
            let title = format!("{name}: {}", state.title.to_lowercase());
            findings.push(Finding::new(
                state.level,
                title,
                format!("{} {remedy}", state.text).trim(),
            ));
        }
        if let Some((free, all)) = row
            .disk
            .filter(|(free, all)| (*free as f64) < DISK_FREE_WARNING_SHARE * *all as f64)
        {
            let text = format!(
                "Only {} % of its volume is free. Enlarge the volume, or free space on it.",
                100 * free / all
            );
            findings.push(Finding::new(
                Level::Warning,
                format!("{name}: little disk space"),
                text,
            ));
        }
        findings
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

/// The advice to check an address doesn't suit a member that nobody hears.
fn without_advice(cause: &str) -> String {
    format!("{}.", cause.split("; check ").next().unwrap_or(cause))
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

fn advise_on_data(view: &MemberResponse) -> Vec<Finding> {
    let mut findings = Vec::new();
    let share = |bytes: u64| bytes as f64 / view.quota_bytes.max(1) as f64;
    if share(view.total_bytes) >= QUOTA_WARNING_SHARE {
        let advice = match share(view.live_bytes) < QUOTA_WARNING_SHARE {
            true => {
                "A compaction frees the history. Run `etcdctl compaction REVISION`, or turn on automatic compaction."
            }
            false => {
                "A compaction would free too little. Delete keys or raise the quota; `raftery usage` shows what is largest."
            }
        };
        let title = format!(
            "The data takes {:.0} % of the quota",
            100.0 * share(view.total_bytes)
        );
        let text = format!("A write that doesn't fit into the rest is refused. {advice}");
        findings.push(Finding::new(Level::Warning, title, text));
    }
    if let Some(export) = view
        .export
        .as_ref()
        .filter(|export| !export.error.is_empty())
    {
        let text = format!(
            "{}. {} windows wait; the members keep twelve hours of them.",
            export.error, export.pending
        );
        findings.push(Finding::new(
            Level::Warning,
            "MongoDB gets no verdicts",
            text,
        ));
    }
    if let Some(export) = view.export.as_ref().filter(|export| export.lost > 0) {
        let text = format!(
            "{} windows were dropped before their export. `raftery ledger verify` lists the gaps.",
            export.lost
        );
        findings.push(Finding::new(Level::Plain, "MongoDB lacks verdicts", text));
    }
    findings
}

#[cfg(test)]
mod overview_test;

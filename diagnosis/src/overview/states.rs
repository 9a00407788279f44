//! Decides the state of each member, and what to do about it.

use raftery_behaviour::MemberId;
use raftery_client::is_denial;
use raftery_proto::insight::{MemberResponse, Peer, Shedding};
use tonic::Status;

use super::histories::ROLLBACK_RUNBOOK;
use super::remedies::DOWN_RUNBOOK;
use super::symptoms::{DAMAGED_STORE, DISK_FULL};
use super::{Contact, MemberRow, Sightings, conduct, shedding};
use crate::advice::Step;
use crate::finding::{Finding, Level};

/// The cause of a failed connection through a port-forward that nothing listens behind.
pub const POD_REFUSES: &str = "its pod refuses the connection";
/// The limit of the alert RafteryScoreLow.
const LOW_SCORE: i32 = -500;

impl Sightings {
    pub(super) fn state(&self, peer: &Peer) -> Finding {
        let is_heard = self
            .leader()
            .and(peer.progress)
            .map(|progress| progress.is_active);
        if let Some(state) = (self.view(peer.id)).and_then(|own| self.state_of_history(own)) {
            return state;
        }
        let state = match self.view(peer.id) {
            Some(own) => self.state_with_response(peer, own, is_heard),
            None => self.state_without_response(peer, is_heard),
        };
        // The operator adds a learner before its pod runs, and reports it if that takes too long.
        match peer.is_learner && self.supervision.has_operator && state.level >= Level::Warning {
            true => Finding::new(Level::Plain, "Joining", ""),
            false => state,
        }
    }

    fn state_with_response(
        &self,
        peer: &Peer,
        own: &MemberResponse,
        is_heard: Option<bool>,
    ) -> Finding {
        let symptom = self.first_symptom(own);
        if self.is_corrupt(peer.id) {
            Finding::new(Level::Bad, "Corrupt", "").with_runbook("RafteryDataCorrupt")
        } else if let Some(cause) = symptom
            .clone()
            .filter(|it| [DISK_FULL, DAMAGED_STORE].contains(&&*it.title))
        {
            cause
        } else if is_heard == Some(false) {
            let text = format!(
                "It responds to this command, but the leader cannot reach it{}.",
                at_peer_url(peer)
            );
            Finding::new(Level::Bad, "Partitioned", text).with_runbook(DOWN_RUNBOOK)
        } else if self.confirmed().is_none() {
            Finding::new(Level::Warning, "No quorum", "")
        } else if peer.is_learner && !own.is_serving {
            conduct::joining(peer)
        } else if let Some(shedding) = shedding(own) {
            let text = explain_shedding(shedding) + " Check its network, CPU and disk.";
            let runbook = match shedding.is_behind {
                true => "RafteryMemberBehind",
                false => "RafteryMemberShedding",
            };
            Finding::new(Level::Warning, "Sheds clients", text).with_runbook(runbook)
        } else if !own.is_serving {
            let text =
                "It delays or rejects client requests until it has caught up with the leader.";
            Finding::new(Level::Warning, "Catching up", text).with_runbook("RafteryMemberBehind")
        } else {
            let judged = conduct::judge(peer, own, self.leader());
            symptom
                .filter(|it| it.level > judged.level)
                .unwrap_or(judged)
        }
    }

    fn state_without_response(&self, peer: &Peer, is_heard: Option<bool>) -> Finding {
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
        // A refused connection usually means that the process has exited, which the others notice only after a timeout.
        let is_gone = failure.is_some_and(is_refused)
            && !(self.confirmed().is_some() && (leads || is_pinged));
        match (is_heard.unwrap_or(leads || is_pinged) && !is_gone, failure) {
            (_, Some(status)) if is_denial(status) => plain("Refuses the login", ""),
            (true, None) => plain("Not queried", "This command has not reached it yet."),
            (true, Some(status)) => plain(
                "No access",
                &format!(
                    "The other members can reach it, but this host cannot: {}.",
                    status.message()
                ),
            ),
            // A member announces its name at its first start.
            (false, _) if peer.name.is_empty() => {
                let text = format!(
                    "It was added to the cluster, but has never connected. Check that it runs and listens{}.",
                    at_peer_url(peer)
                );
                Finding::new(Level::Warning, "Not started", text).with_runbook(DOWN_RUNBOOK)
            }
            (false, failure) => {
                let cause = failure.map(|status| without_advice(status.message()) + " ");
                let text = format!(
                    "{}No member can reach it{}.",
                    cause.unwrap_or_default(),
                    at_peer_url(peer)
                );
                Finding::new(Level::Bad, "Unreachable", text).with_runbook(DOWN_RUNBOOK)
            }
        }
    }

    /// A state without a text is explained by a finding about the whole cluster.
    pub(super) fn advise(&self, row: &MemberRow) -> impl Iterator<Item = Finding> {
        let (name, state) = (&row.name, &row.state);
        let why = self.command(Step::ExplainScore(&self.argument_for(row.id, name)));
        let about_state = (!state.text.is_empty()).then(|| {
            let advice = match state.level {
                // Without a quorum, no member can be replaced, and nobody is judged.
                Level::Bad if self.confirmed().is_none() && self.views().next().is_some() => {
                    String::new()
                }
                Level::Bad => format!(
                    "{} {why} shows since when it fails.",
                    self.advice_on_absence(row.id.0)
                ),
                Level::Warning if state.runbook == Some(DOWN_RUNBOOK) => {
                    self.advice_on_absence(row.id.0)
                }
                Level::Warning
                    if row.score.is_some() && state.runbook != Some(ROLLBACK_RUNBOOK) =>
                {
                    format!("{why} shows the measurements.")
                }
                Level::Warning | Level::Plain | Level::Good => String::new(),
            };
            Finding {
                title: format!("{name}: {}", state.title.to_lowercase()),
                text: format!("{} {}", state.text, advice.trim())
                    .trim()
                    .to_owned(),
                ..state.clone()
            }
        });
        let low = (row.score).filter(|score| *score <= LOW_SCORE && state.level < Level::Bad);
        let about_score = low.map(|score| {
            let text = format!("Its score is {score}, because it was often slow, unreachable or restarted. {why} lists the penalties.");
            Finding::new(Level::Warning, format!("{name}: low score"), text).with_runbook("RafteryScoreLow")
        });
        about_state.into_iter().chain(about_score)
    }

    /// Returns the name of a member, or its ID if a command would not understand the name.
    fn argument_for(&self, id: MemberId, name: &str) -> String {
        let peers = self.newest.iter().flat_map(|view| &view.members);
        let is_plain = name.starts_with(char::is_alphanumeric)
            && name
                .chars()
                .all(|c| c.is_alphanumeric() || "-_.".contains(c));
        match is_plain && peers.filter(|peer| peer.name == name).count() == 1 {
            true => name.to_owned(),
            false => id.to_string(),
        }
    }
}

/// Says why a member sends its clients away.
#[must_use]
pub fn explain_shedding(shedding: Shedding) -> String {
    let cause = match shedding.is_behind {
        true => "The member lags behind the leader".to_owned(),
        false => format!(
            "The member's request latency is {:.0} ms, compared with {:.1} ms on the other members",
            shedding.delay_micros as f64 / 1e3,
            shedding.usual_micros as f64 / 1e3
        ),
    };
    format!("{cause}, so it asks clients to reconnect until it has recovered.")
}

fn is_refused(status: &Status) -> bool {
    let texts = ["Connection refused", POD_REFUSES];
    texts.iter().any(|text| status.message().contains(text))
}

fn at_peer_url(peer: &Peer) -> String {
    (peer.peer_urls.first()).map_or_else(String::new, |url| format!(" at its peer URL {url}"))
}

/// The advice to check an address doesn't suit a member that nobody hears.
fn without_advice(cause: &str) -> String {
    format!("{}.", cause.split("; check ").next().unwrap_or(cause))
}

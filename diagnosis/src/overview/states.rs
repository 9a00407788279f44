//! Decides the state of each member, and what to do about it.

use std::time::Duration;

use raftery_behaviour::{MemberId, PLANNED_ABSENCE_MAX};
use raftery_client::is_denial;
use raftery_proto::insight::connection_failure::Obstacle;
use raftery_proto::insight::{MemberResponse, Peer, Shedding};
use tonic::Status;

use super::histories::ROLLBACK_RUNBOOK;
use super::remedies::DOWN_RUNBOOK;
use super::symptoms::{DAMAGED_STORE, DISK_FULL};
use super::{Contact, MemberRow, Sightings, conduct, shedding};
use crate::advice::Step;
use crate::finding::{Finding, Level};
use crate::text::{format_age, format_duration};

/// The cause of a failed connection through a port-forward that nothing listens behind.
pub const POD_REFUSES: &str = "its pod refuses the connection";
const PARTITIONED: &str = "Partitioned";
/// The limit of the alert RafteryScoreLow.
const LOW_SCORE: i32 = -500;

impl Sightings {
    pub(super) fn state(&self, peer: &Peer) -> Finding {
        let is_heard = self.is_heard(peer);
        if let Some(state) = (self.view(peer.id)).and_then(|own| self.state_of_history(own)) {
            return state;
        }
        let state = match self.view(peer.id) {
            Some(own) => self.state_with_response(peer, own, is_heard),
            None => self.state_without_response(peer, is_heard),
        };
        let state = self.with_fault(peer, state);
        // The operator adds a learner before its pod runs, and reports it if that takes too long.
        match peer.is_learner && self.supervision.has_operator && state.level >= Level::Warning {
            true => Finding::new(Level::Plain, "Joining", ""),
            false => state,
        }
    }

    /// Replaces a state by the fault that explains it, which has a finding of its own.
    fn with_fault(&self, peer: &Peer, state: Finding) -> Finding {
        let is_partitioned = state.title == PARTITIONED;
        let explains = |fault: &Finding| match fault.cause.as_deref() {
            Some("certificate_refused" | "peer_port_blocked") => {
                state.level < Level::Bad || state.runbook == Some(DOWN_RUNBOOK)
            }
            Some("packet_loss" | "cpu_starved") => is_partitioned || state.level < Level::Bad,
            _ => state.level < Level::Warning && !state.is_caused_by("planned_stop"),
        };
        let leader = self.leader().map(|it| it.id);
        let cause = match self.faults(peer).into_iter().find(explains) {
            Some(fault) => fault,
            None if is_partitioned && leader.is_some_and(|it| self.is_cut([peer.id, it])) => state,
            None => return state,
        };
        Finding {
            text: String::new(),
            evidence: None,
            remedy: None,
            ..cause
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
            Finding::new(Level::Bad, PARTITIONED, text).with_runbook(DOWN_RUNBOOK)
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
            let text = "It is behind the leader, and delays or rejects client requests until it has caught up.";
            Finding::new(Level::Warning, "Catching up", text).with_runbook("RafteryMemberBehind")
        } else {
            let judged = self.judge(peer, own);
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
        let stop = (self.failure_to(peer.id, Obstacle::PlannedStop)).filter(|_| !is_pinged);
        let announced =
            stop.map(|it| format!("It announced its stop {} ago. ", format_age(it.for_ms)));
        let announced = announced.unwrap_or_default();
        // Without a quorum, the cluster cannot spare the member.
        let excuse = stop.filter(|it| {
            self.confirmed().is_some() && u128::from(it.for_ms) < PLANNED_ABSENCE_MAX.as_millis()
        });
        match (is_heard.unwrap_or(leads || is_pinged) && !is_gone, failure) {
            (_, Some(status)) if is_denial(status) => plain("Refuses the login", ""),
            _ if let Some(stop) = excuse => plain("Stopped on purpose", announced.trim_end())
                .with_cause("planned_stop", Some(stop.for_ms)),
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
                    "{announced}{}No member can reach it{}.",
                    cause.unwrap_or_default(),
                    at_peer_url(peer)
                );
                let lost = stop.or(self.failure_to(peer.id, Obstacle::Unspecified));
                Finding::new(Level::Bad, "Unreachable", text)
                    .with_cause("unreachable", lost.map(|it| it.for_ms))
                    .with_runbook(DOWN_RUNBOOK)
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
                Level::Plain if row.is_stopped() => {
                    "Stop no other member until it is back.".to_owned()
                }
                Level::Warning | Level::Plain | Level::Good => String::new(),
            };
            state.clone().with_remedy(advice.trim())
        });
        let low = (row.score).filter(|score| *score <= LOW_SCORE && state.level < Level::Bad);
        let about_score = low.map(|score| {
            let text = format!("Its score is {score}, because it was often slow, unreachable or restarted. {why} lists the penalties.");
            Finding::new(Level::Warning, "Low score", text).with_runbook("RafteryScoreLow")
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
    let waits = [shedding.delay_micros, shedding.usual_micros].map(Duration::from_micros);
    let cause = describe_shedding((!shedding.is_behind).then_some(waits));
    format!("Because {cause}, it asks clients to reconnect until it has recovered.")
}

/// Returns the cause of shedding as a clause. `waits` are the latencies at this member and at the others, unless it lags.
#[must_use]
pub fn describe_shedding(waits: Option<[Duration; 2]>) -> String {
    match waits.map(|both| both.map(|it| format_duration(it.as_micros() as u64))) {
        Some([own, usual]) => {
            format!("clients wait {own} at this member, and {usual} at the others")
        }
        None => "it lags behind the leader".to_owned(),
    }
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

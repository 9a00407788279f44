//! Diagnoses the links between two voters that both work.

use raftery_behaviour::{MemberId, Reason, has_electable_voter};
use raftery_proto::insight::connection_failure::Obstacle;
use raftery_proto::insight::{ConnectionFailure, Peer};

use super::causes::{
    CERTIFICATE_REMEDY, CERTIFICATE_RUNBOOK, NETWORK_RUNBOOK, is_starting, reaches,
};
use super::histories::is_quarantined;
use super::{Sightings, name};
use crate::finding::{Finding, Level};
use crate::text::format_age;

/// A connection that has failed for a shorter time may only be opened again.
const FAILURE_MS_MIN: u64 = 3_000;

impl Sightings {
    /// Returns one finding for each link that is down or lossy.
    pub(super) fn links(&self, peers: &[&Peer]) -> Vec<Finding> {
        let voters = Vec::from_iter(peers.iter().copied().filter(|it| !it.is_learner));
        let mut findings = Vec::new();
        for (at, one) in voters.iter().enumerate() {
            for other in &voters[at + 1..] {
                let ends = [one.id, other.id];
                // Packet loss can silence a link for some seconds, so it is the better explanation.
                let found = self
                    .lossy_link(ends)
                    .or_else(|| self.cut_link(ends, &voters));
                findings.extend(found.map(|it| it.about(&[&name(one), &name(other)])));
            }
        }
        findings
    }

    /// Returns true if two members that reach a third one cannot reach each other, in one direction or in both.
    pub(super) fn is_cut(&self, ends @ [one, other]: [u64; 2]) -> bool {
        let has_other_cause = |id| {
            (self.view(id)).is_some_and(|it| is_starting(it) || is_quarantined(it))
                || self.lasting_ms(id, "packet_loss").is_some()
        };
        let has_witness = (self.views()).any(|it| reaches(it, one) && reaches(it, other));
        if one == other || !has_witness || ends.into_iter().any(has_other_cause) {
            return false;
        }
        let works = |from, to| Some(reaches(self.view(from)?, to));
        let is_recorded = self
            .verdict_ms(ends, |peer| Reason::LinkDown { peer })
            .is_some();
        match (works(one, other), works(other, one)) {
            (Some(false), Some(false)) => true,
            (Some(true), Some(true)) => false,
            (Some(_), Some(_)) => is_recorded || self.failure_of(ends).is_some(),
            (None, _) | (_, None) => is_recorded,
        }
    }

    fn cut_link(&self, ends: [u64; 2], voters: &[&Peer]) -> Option<Finding> {
        if !self.is_cut(ends) {
            return None;
        }
        let failure = self.failure_of(ends);
        let recorded_ms = self.verdict_ms(ends, |peer| Reason::LinkDown { peer });
        let age_ms = failure.map(|it| it.for_ms).max(recorded_ms);
        let mut text = "They cannot reach each other, although both are running.".to_owned();
        text.extend(age_ms.map(|ms| format!(" This began {} ago.", format_age(ms))));
        text.extend(failure.map(|it| format!(" The last error is: {}.", it.error)));
        let is_up = |id| self.views().any(|it| reaches(it, id));
        for voter in voters {
            let ids = voters.iter().map(|it| it.id);
            let rest = Vec::from_iter(ids.filter(|id| *id != voter.id && is_up(*id)));
            let is_between = !ends.contains(&voter.id);
            // With too few voters, every one of them is indispensable, and another finding says why.
            if is_between
                && rest.len() > voters.len() / 2
                && !has_electable_voter(&rest, voters.len(), |a, b| self.is_cut([a, b]))
            {
                let leads = self.confirmed().is_some_and(|it| it.leader == voter.id);
                let role = if leads { "its leader " } else { "" };
                text += &format!(
                    " The cluster depends on {role}{}: if that member stops, all writes fail.",
                    name(voter)
                );
            }
        }
        let (cause, remedy, runbook) = match failure.map(ConnectionFailure::obstacle) {
            Some(Obstacle::Certificate) => (
                "certificate_refused",
                CERTIFICATE_REMEDY,
                CERTIFICATE_RUNBOOK,
            ),
            _ => (
                "link_down",
                "Check the firewalls, NetworkPolicies and routes between their peer URLs, in both directions. Stop no member until then.",
                NETWORK_RUNBOOK,
            ),
        };
        let finding = Finding::new(Level::Warning, "Link down", text).with_cause(cause, age_ms);
        Some(finding.with_remedy(remedy).with_runbook(runbook))
    }

    fn lossy_link(&self, ends: [u64; 2]) -> Option<Finding> {
        let age_ms = self.verdict_ms(ends, |peer| Reason::LinkLossy { peer })?;
        let text = format!(
            "The link between them loses packets, and their other links do not. This began {} ago.",
            format_age(age_ms)
        );
        let finding =
            Finding::new(Level::Warning, "Lossy link", text).with_cause("link_lossy", Some(age_ms));
        let remedy = "Check the network path between their hosts for congestion and errors.";
        Some(finding.with_remedy(remedy).with_runbook(NETWORK_RUNBOOK))
    }

    /// Returns for how long the ledger has had this verdict on a link. Both ends get it.
    fn verdict_ms(&self, [one, other]: [u64; 2], reason: fn(MemberId) -> Reason) -> Option<u64> {
        let found = self
            .lasting(one)
            .find(|(it, _)| *it == reason(MemberId(other)));
        found.map(|(_, seen)| seen.streak_ms)
    }

    fn failure_of(&self, [one, other]: [u64; 2]) -> Option<&ConnectionFailure> {
        let failures = [(one, other), (other, one)].map(|(from, to)| {
            let peer = self.view(from)?.members.iter().find(|it| it.id == to)?;
            peer.connection_failure.as_ref()
        });
        let failures = failures.into_iter().flatten();
        (failures.filter(|it| it.for_ms >= FAILURE_MS_MIN))
            .max_by_key(|it| (it.obstacle() == Obstacle::Certificate, it.for_ms))
    }
}

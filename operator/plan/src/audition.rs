//! A new image proves itself: its canary must have the same data as the members with the old one.
//!
//! A difference fails the rollout. The canary's disk is only given up if a majority of the voters
//! agrees on other data. A comparison without a result passes after a deadline.

use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::health::START_TIMEOUT;
use crate::ids::MemberId;
use crate::notes::{Audition, Difference};
use crate::observed::Comparison;
use crate::step::Step;
use crate::view::{ClusterView, PlacedMember, Presence};

/// Asks a canary for the comparison after half of its trial. By then it has applied entries, and the
/// other half leaves time for the hashes.
pub(crate) fn compare(view: &ClusterView<'_>) -> Option<Decision> {
    let canary = view.members.iter().copied().find(|&placed| {
        let is_due = |pod| view.uptime(pod) >= view.settling_time(pod) / 2;
        view.awaits_audition(placed)
            && view.is_up_to_date(placed)
            && view.pod(placed.ordinal).is_some_and(is_due)
            && (view.time_compared(placed).is_none()
                || view.comparison(placed) == Some(&Comparison::NotAsked))
    })?;
    let step = Step::Compare {
        ordinal: canary.ordinal,
        with: view.references(canary),
    };
    let summary =
        format!("compare the data of {canary}, which runs a new image, with that of the others");
    Some(Decision::step(step, summary))
}

/// Waits for the result, if this member needs one.
pub(crate) fn wait_for<'a>(view: &ClusterView<'a>, placed: PlacedMember<'a>) -> Option<Decision> {
    view.awaits_audition(placed).then(|| {
        let summary = format!(
            "the data of {}, which runs a new image, has not been compared yet",
            placed.member.name
        );
        Decision::wait(summary).stalls_after(START_TIMEOUT + view.time_for_data())
    })
}

/// Reports a member with other data that the operator does not replace by itself.
pub(crate) fn report_difference(view: &ClusterView<'_>) -> Option<Decision> {
    let (voter, difference) = view
        .voters()
        .filter(|voter| !view.is_outvoted(*voter) && view.spec.replace != Some(voter.member.id))
        .find_map(|voter| Some((voter, view.difference(voter)?)))?;
    let name = &voter.member.name;
    let summary = format!(
        "{}; no majority of the voters shows which data is right",
        difference.describe(name)
    );
    let wait = Decision::wait(summary).because(Obstacle::RolloutFailed);
    Some(wait.stalls_after(Duration::ZERO).advise(format!(
        "{name} still serves clients. Save a snapshot of each member. To keep the data of the others, \
         run {}. Correct or undo the change with {}.",
        view.replace_command(voter.ordinal),
        view.edit_command()
    )))
}

impl Difference {
    pub(crate) fn describe(&self, pod: &str) -> String {
        format!(
            "with a new image, {pod} had data that differs from the other members: {}",
            self.evidence
        )
    }
}

impl<'a> ClusterView<'a> {
    /// Returns whether this member runs a new image that has not passed yet.
    pub(crate) fn awaits_audition(&self, placed: PlacedMember<'a>) -> bool {
        !self.references(placed).is_empty() && self.audition(placed).is_none()
    }

    /// Returns how this member has passed; `None` if it has not, or need not.
    pub(crate) fn audition(&self, placed: PlacedMember<'a>) -> Option<Audition> {
        if self.references(placed).is_empty() {
            return None;
        }
        let image = self.observed.images.get(&self.spec.template);
        let is_trusted = image.is_some() && image == self.spec.trusted_image.as_ref();
        let is_overdue =
            self.time_compared(placed) >= Some(self.spec.patience() + self.time_for_data());
        let (is_equal, evidence) = match self.comparison(placed)? {
            Comparison::Equal(evidence) => (true, evidence.as_str()),
            Comparison::NotAsked | Comparison::Unknown(_) if is_trusted => (
                false,
                "the annotation raftery.dev/skip-comparison names its image",
            ),
            Comparison::NotAsked if is_overdue => (false, "it does not accept the request"),
            Comparison::Unknown(evidence) if is_overdue => (false, evidence.as_str()),
            Comparison::NotAsked | Comparison::Unknown(_) | Comparison::Different(..) => {
                return None;
            }
        };
        let summary = if is_equal {
            format!("{placed} has the same data with the new image: {evidence}")
        } else {
            format!(
                "the rollout continues although the data of {placed} was not compared: {evidence}"
            )
        };
        Some(Audition {
            template: self.spec.template.clone(),
            is_equal,
            summary,
        })
    }

    pub(crate) fn difference(&self, placed: PlacedMember<'_>) -> Option<&Difference> {
        self.note(placed)?.difference.as_ref()
    }

    /// Returns the difference to note. The data of a last member is that of the cluster.
    pub(crate) fn refreshed_difference(&self, placed: PlacedMember<'a>) -> Option<Difference> {
        self.other_voters(placed).next()?;
        match (self.comparison(placed), self.pod(placed.ordinal)) {
            (Some(Comparison::Equal(_)), _) => None,
            (Some(Comparison::Different(evidence, witnesses)), Some(pod))
                if self
                    .voters()
                    .any(|voter| witnesses.contains(&voter.member.id)) =>
            {
                Some(Difference {
                    template: pod.template.clone(),
                    evidence: evidence.clone(),
                    witnesses: witnesses.clone(),
                })
            }
            _ => self.difference(placed).cloned(),
        }
    }

    /// Returns the ordinal of a member whose data differed with the template of the spec.
    pub(crate) fn differing_canary(&self) -> Option<(u32, &Difference)> {
        let members = self.notes.members.iter();
        members
            .filter_map(|note| Some((note.ordinal, note.difference.as_ref()?)))
            .find(|(_, difference)| difference.template == self.spec.template)
    }

    /// Returns whether a majority of the present voters has agreed on other data than this member's.
    pub(crate) fn is_outvoted(&self, placed: PlacedMember<'_>) -> bool {
        self.difference(placed).is_some_and(|difference| {
            let witnesses = self.voters().filter(|voter| {
                difference.witnesses.contains(&voter.member.id) && self.difference(*voter).is_none()
            });
            witnesses.count() > self.voters().count() / 2
        })
    }

    /// Names one run of the container at this ordinal.
    pub(crate) fn process(&self, ordinal: u32) -> Option<String> {
        self.pod(ordinal)
            .map(|pod| format!("{}/{}", pod.version.uid, pod.restarts))
    }

    /// Returns the voters with another image than this canary. There are none for any other member.
    fn references(&self, canary: PlacedMember<'a>) -> Vec<MemberId> {
        let (wanted, images) = (&self.spec.template, &self.observed.images);
        let is_canary = self.notes.proven_template.as_ref() != Some(wanted)
            && self.leader.is_some_and(|leader| leader.identity.open)
            && self
                .pod(canary.ordinal)
                .is_some_and(|pod| pod.template == *wanted);
        let is_reference = |other: &PlacedMember<'_>| {
            let template = self
                .pod(other.ordinal)
                .map_or(self.safe_template(), |pod| &pod.template);
            is_canary && images.get(template) != images.get(wanted)
        };
        self.other_voters(canary)
            .filter(is_reference)
            .map(|other| other.member.id)
            .collect()
    }

    fn comparison(&self, placed: PlacedMember<'_>) -> Option<&'a Comparison> {
        match self.presence(placed) {
            Presence::ExpectedMember(own) => Some(&own.comparison),
            Presence::Unassigned | Presence::OtherDisk | Presence::NoResponse => None,
        }
    }

    fn time_compared(&self, placed: PlacedMember<'_>) -> Option<Duration> {
        Some(self.time_since(self.note(placed)?.compared.as_ref()?.since))
    }
}

//! The links between the voters. The leader's view alone hides those between its followers.

use raftery_behaviour::has_electable_voter;

use crate::decision::Decision;
use crate::view::{ClusterView, PlacedMember, Presence};

impl<'a> ClusterView<'a> {
    /// Names the voters that the leader hears, but that cannot reach each other.
    pub fn describe_cut_links(&self) -> Option<String> {
        let heard = Vec::from_iter(self.voters().filter(|it| self.is_heard(*it)));
        let mut links = Vec::new();
        for (at, one) in heard.iter().enumerate() {
            for other in heard[at + 1..].iter().filter(|it| self.is_cut(*one, **it)) {
                let (one, other) = (&one.member.name, &other.member.name);
                links.push(format!("{one} and {other} cannot reach each other"));
            }
        }
        (!links.is_empty()).then(|| links.join(", "))
    }

    /// Returns false unless one of the two says that it cannot reach the other.
    pub(crate) fn is_cut(&self, one: PlacedMember<'a>, other: PlacedMember<'a>) -> bool {
        [(one, other), (other, one)].into_iter().any(|(from, to)| {
            matches!(self.presence(from), Presence::ExpectedMember(own)
                if own.members.iter().any(|it| it.id == to.member.id && it.is_cut_off))
        })
    }

    /// Returns a wait if none of the other voters would reach a majority without this one. The leader must hear them all.
    pub(crate) fn wait_for_links(&self, voter: PlacedMember<'a>) -> Option<Decision> {
        let rest = Vec::from_iter(self.other_voters(voter));
        let (positions, count) = (Vec::from_iter(0..rest.len()), rest.len() + 1);
        let is_cut = |one: usize, other: usize| self.is_cut(rest[one], rest[other]);
        // Without a follower, the leader still has all others. One or two voters have no majority to keep.
        if !self.is_leader(voter) || count < 3 || has_electable_voter(&positions, count, is_cut) {
            return None;
        }
        let wait = Decision::wait(format!(
            "{}, so no voter would reach a majority without {}",
            self.describe_cut_links()?,
            voter.member.name
        ));
        let status = self
            .spec
            .kubectl(&format!("raftery status {}", self.spec.name));
        Some(wait.advise(format!(
            "Check DNS, NetworkPolicies and port 2380 between these pods; {status} shows the error."
        )))
    }
}

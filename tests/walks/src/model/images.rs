//! Images that apply entries differently, and the comparison that finds them.

use std::collections::BTreeMap;

use raftery_plan::{Comparison, MemberId, Plan, Step};

use super::Model;

/// Templates with an image of their own. `wrong` spoils its member's data, `mute` never finishes a
/// comparison, and `deaf` never begins one.
pub(crate) const NEW_IMAGES: [&str; 5] = [
    "image-wrong",
    "image-good",
    "image-mute",
    "image-deaf",
    "image-other",
];

impl Model {
    pub(super) fn images(&self) -> BTreeMap<String, String> {
        let image = |template: &String| {
            let own = NEW_IMAGES.into_iter().find(|image| image == template);
            (template.clone(), own.unwrap_or_default().to_owned())
        };
        self.config_maps.iter().map(image).collect()
    }

    pub(super) fn start_comparison(&mut self, ordinal: u32, with: &[MemberId]) {
        if let Some(pod) = self.pods.get_mut(&ordinal) {
            pod.comparison
                .get_or_insert_with(|| (with.to_vec(), unknown()));
        }
    }

    pub(super) fn comparison(&self, ordinal: u32) -> Comparison {
        let pod = self.pods.get(&ordinal);
        match pod.map(|pod| (pod.object.template.as_str(), &pod.comparison)) {
            Some(("image-deaf", _) | (_, None)) | None => Comparison::NotAsked,
            Some(("image-mute", _)) => unknown(),
            Some((_, Some((_, result)))) => result.clone(),
        }
    }

    pub(super) fn run_images(&mut self) {
        if self.raft.leader.is_none() || !self.raft.open {
            return;
        }
        let pods = self.pods.iter();
        let busy = pods
            .filter(|(_, pod)| pod.comparison.is_some() || pod.object.template == "image-wrong");
        for ordinal in Vec::from_iter(busy.map(|(ordinal, _)| *ordinal)) {
            let Some(id) = self.member_at(ordinal).filter(|id| self.is_live(*id)) else {
                continue;
            };
            if self.pods[&ordinal].object.template == "image-wrong" {
                self.raft.members.entry(id).and_modify(|it| it.hash = id.0);
            }
            if let Some((with, known)) = self.pods[&ordinal].comparison.clone()
                && !matches!(known, Comparison::Equal(_))
                && !matches!(&known, Comparison::Different(_, witnesses) if *witnesses == with)
                && let Some(found) = self.compare(id, &with)
            {
                self.pods
                    .entry(ordinal)
                    .and_modify(|pod| pod.comparison = Some((with, found)));
            }
        }
    }

    fn compare(&self, id: MemberId, with: &[MemberId]) -> Option<Comparison> {
        let mut groups: BTreeMap<u64, Vec<MemberId>> = BTreeMap::new();
        for other in with
            .iter()
            .filter(|it| **it != id && self.is_caught_up(**it))
        {
            groups
                .entry(self.raft.members[other].hash)
                .or_default()
                .push(*other);
        }
        if groups.contains_key(&self.raft.members[&id].hash) {
            return Some(Comparison::Equal("same hash".to_owned()));
        }
        let witnesses = groups.into_values().max_by_key(Vec::len)?;
        Some(Comparison::Different("other hash".to_owned(), witnesses))
    }

    pub(super) fn differs_from_majority(&self, id: MemberId) -> bool {
        let hash = |id| self.raft.members[&id].hash;
        self.voters()
            .filter(|other| hash(*other) != hash(id))
            .count()
            > self.voters().count() / 2
    }

    /// Checks a plan that was made from current objects.
    pub(super) fn check_image(&self, plan: &Plan) {
        let Some(Step::EvictPod { ordinal, .. }) = plan.step else {
            return;
        };
        let victim = self.member_at(ordinal);
        let is_known_to_differ = self.voters().any(|id| {
            let at = self.raft.members[&id].ordinal;
            matches!(self.comparison(at), Comparison::Different(_, witnesses) if victim.is_some_and(|it| witnesses.contains(&it)))
                && self.pods[&at].object.template == self.spec.template
        });
        self.require(
            !is_known_to_differ,
            "an image with other data reaches no further pod",
        );
    }
}

fn unknown() -> Comparison {
    Comparison::Unknown("no answer".to_owned())
}

//! Follows the links between histories, and finds those that nothing has replaced. No clock takes part.

use std::collections::BTreeSet;

use crate::catalog::Catalog;
use crate::history::History;
use crate::label::{Bond, Label, Link, Owner};
use crate::name::HistoryId;

impl Catalog {
    /// Returns the histories that may have an owner's newest data, oldest first. Several are a fork, or belong to
    /// several other owners.
    #[must_use]
    pub fn candidates(&self, owner: Option<&Owner>) -> Vec<&History> {
        let replaced = self.replaced(owner);
        let mut family = self.family(owner);
        // Links that were written at the same time may form a circle.
        if family.iter().any(|it| !replaced.contains(&it.id)) {
            family.retain(|it| !replaced.contains(&it.id));
        }
        family
    }

    /// Returns the histories because of which its owner's plain restore wouldn't take this one.
    #[must_use]
    pub fn rivals(&self, history: &History) -> Vec<&History> {
        let mut candidates = self.candidates(history.owner());
        candidates.retain(|it| history.has_begun() && it.id != history.id);
        candidates
    }

    /// Returns two histories between which a person must choose, if there are any.
    #[must_use]
    pub fn conflict(&self) -> Option<(&History, &History)> {
        let owners = BTreeSet::from_iter(self.begun().map(History::owner));
        owners
            .into_iter()
            .find_map(|owner| match self.candidates(owner)[..] {
                [.., a, b] if a.owner() == owner || b.owner() == owner => Some((a, b)),
                _ => None,
            })
    }

    /// Returns the labels with which a person prefers a history to all others of its owner, as they are now.
    #[must_use]
    pub fn choice_of(&self, history: &History) -> Vec<Label> {
        let links = self.choice_over(history.owner(), |it| it.id != history.id);
        links.into_iter().map(Label::Link).collect()
    }

    pub(crate) fn choice_over(
        &self,
        owner: Option<&Owner>,
        is_meant: impl Fn(&History) -> bool,
    ) -> Vec<Link> {
        let round = self.round().saturating_add(1);
        let others = self
            .begun()
            .filter(|it| it.may_belong_to(owner) && is_meant(it));
        let link = |it: &History| Link {
            history: it.id,
            revision: it.highest_revision(),
            bond: Bond::Chosen,
            round,
        };
        others.map(link).collect()
    }

    /// Returns an owner's histories with their ancestors that have no owner. For an unknown owner, returns all.
    pub(crate) fn family(&self, owner: Option<&Owner>) -> Vec<&History> {
        let own = Vec::from_iter(
            self.begun()
                .filter(|it| owner.is_some() && it.owner() == owner),
        );
        if own.is_empty() {
            return self.begun().collect();
        }
        let ancestors = self.reach(own, |_, link, it| {
            link.bond != Bond::Chosen && it.may_belong_to(owner)
        });
        self.begun()
            .filter(|it| it.owner() == owner || ancestors.contains(&it.id))
            .collect()
    }

    /// Returns the histories of the same cluster that lead to this one across gaps.
    pub(crate) fn before_gaps(&self, history: &History) -> BTreeSet<HistoryId> {
        self.reach(vec![history], |child, link, it| {
            link.bond == Bond::Gap && it.may_belong_to(history.owner()) && covers(child, link, it)
        })
    }

    /// Returns the history that this one, or one before its gaps, was found not to continue.
    pub(crate) fn forked_from(&self, history: &History) -> Option<HistoryId> {
        let line = self.before_gaps(history).into_iter().chain([history.id]);
        let links = line.filter_map(|id| self.directory(id)?.parent());
        let forks = links.filter(|link| link.bond == Bond::Fork);
        forks.map(|link| link.history).max()
    }

    /// Returns the histories to which the links lead that `follows` accepts. It gets each with both its ends.
    pub(crate) fn reach<'a>(
        &'a self,
        mut open: Vec<&'a History>,
        follows: impl Fn(&History, Link, &History) -> bool,
    ) -> BTreeSet<HistoryId> {
        let mut reached = BTreeSet::new();
        while let Some(child) = open.pop() {
            for &link in &child.links {
                if !reached.contains(&link.history)
                    && let Some(other) = self.directory(link.history)
                    && follows(child, link, other)
                {
                    reached.insert(other.id);
                    open.push(other);
                }
            }
        }
        reached
    }

    fn replaced(&self, viewer: Option<&Owner>) -> BTreeSet<HistoryId> {
        self.reach(self.begun().collect(), |child, link, other| {
            // Anybody can restore a history without an owner. That doesn't make it theirs in the eyes of others.
            let inherits = matches!(link.bond, Bond::Gap | Bond::Inferred)
                || viewer == child.owner()
                || (viewer.is_none() && other.writer().is_none());
            let is_entitled =
                child.owner() == other.owner() || (other.owner().is_none() && inherits);
            is_entitled && covers(child, link, other)
        })
    }
}

impl History {
    pub(crate) fn may_belong_to(&self, owner: Option<&Owner>) -> bool {
        self.owner().is_none() || self.owner() == owner
    }
}

/// Returns true if `other` has nothing that the link doesn't account for, and no person has chosen it since.
pub(crate) fn covers(child: &History, link: Link, other: &History) -> bool {
    let is_overruled = other.links.iter().any(|it| {
        it.bond == Bond::Chosen
            && (it.round > link.round || (it.round == link.round && link.bond == Bond::Chosen))
    });
    let is_behind = link.bond == Bond::Gap
        && child.bases().next().is_some()
        && child.highest_revision() < link.revision;
    other.highest_revision() <= link.revision && !is_overruled && !is_behind
}

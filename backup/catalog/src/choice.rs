//! Chooses what a restore reads. In doubt, a person chooses.

use anyhow::{Context, Result, bail, ensure};

use crate::catalog::Catalog;
use crate::history::{BUMP, History};
use crate::label::{Bond, Owner};
use crate::moment::Moment;
use crate::name::HistoryId;

/// The choice between a cluster's own backup and another one that its manifest names as its source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Preference {
    /// The own backup descends from the source, or the source is gone.
    Own,
    /// There is no own backup, or it doesn't descend from the source.
    Source,
    /// A person must name a history, or remove the source from the manifest.
    Unclear,
}

impl Catalog {
    /// Returns the history from which a moment is restored: the owner's, or else that of the only owner.
    pub fn choose(
        &self,
        owner: Option<&Owner>,
        named: Option<HistoryId>,
        moment: Moment,
    ) -> Result<&History> {
        if self.histories.is_empty() {
            match (self.vacant.first(), self.others.first()) {
                (Some(it), _) => bail!(
                    "the history {} has labels, but no data. If none is expected, pass this URL and --all to `raftery backup delete`",
                    it.id
                ),
                (None, Some(other)) => {
                    bail!("it has no backup, but other objects such as {other:?}; check the URL")
                }
                (None, None) => bail!("it has no backup; check the URL"),
            }
        }
        let mut found = match named {
            Some(id) => vec![
                self.history(id)
                    .with_context(|| format!("it has no such history. It has:\n{self}"))?,
            ],
            None => self.candidates(owner),
        };
        let is_own = |it: &&History| owner.is_some() && it.owner() == owner;
        ensure!(
            found.iter().any(is_own) || found.is_sorted_by(|a, b| a.owner() == b.owner()),
            "it has the data of several owners. Choose a history with --history:\n{}",
            listed(&found)
        );
        if moment != Moment::Latest {
            found = match named {
                Some(_) => found
                    .into_iter()
                    .filter(|it| it.base_for(moment).is_some())
                    .collect(),
                None => self.holders(owner, moment),
            };
        }
        match found[..] {
            [only] => Ok(only),
            [] => bail!("{moment} can't be restored. These can:\n{self}"),
            _ if moment != Moment::Latest => {
                bail!(
                    "several histories have {moment}. Choose one with --history:\n{}",
                    listed(&found)
                )
            }
            _ => bail!(
                "these histories don't continue each other: either a cluster was rolled back or lost its data, or \
                 they belong to different clusters. Choose one with --history:\n{}",
                listed(&found)
            ),
        }
    }

    /// Returns true if no history can be this owner's. One without an owner can.
    #[must_use]
    pub fn has_nothing_of(&self, owner: &Owner) -> bool {
        !(self.histories.iter()).any(|it| it.may_belong_to(Some(owner)))
            && !self.vacant.iter().any(|it| it.owner() == Some(owner))
    }

    /// Like [`Catalog::choose`], but never returns another owner's history. One without an owner must be named.
    pub fn choose_own(
        &self,
        owner: &Owner,
        named: Option<HistoryId>,
        moment: Moment,
    ) -> Result<&History> {
        let history = self.choose(Some(owner), named, moment)?;
        match history.owner() {
            Some(theirs) => ensure!(
                theirs == owner,
                "the history {} belongs to {theirs}, and {owner} has none with {moment}:\n{self}",
                history.id
            ),
            None => ensure!(
                named.is_some(),
                "the history {0} has no owner, so it may be another cluster's. To restore it, set --history to {0}",
                history.id
            ),
        }
        Ok(history)
    }

    /// Compares this backup, which a cluster writes, with the one that its manifest tells it to restore.
    #[must_use]
    pub fn prefer_to(&self, source: &Self, owner: Option<&Owner>) -> Preference {
        let (mut own, theirs) = (self.candidates(owner), source.candidates(owner));
        let descends = |histories: &[&History], from: &Self| {
            histories
                .iter()
                .filter_map(|it| it.seed())
                .any(|seed| from.source_of(seed).is_some())
        };
        let is_foreign = !own.iter().any(|it| it.may_belong_to(owner));
        // Without labels, only the distance shows a restore.
        let is_above = |it: &&History| {
            it.seed().is_none() && theirs.iter().all(|of| of.may_precede(it.lowest_revision()))
        };
        if own.is_empty() || descends(&theirs, self) {
            return Preference::Source;
        }
        if theirs.is_empty() || descends(&own, source) || own.iter().all(is_above) {
            return if is_foreign {
                Preference::Unclear
            } else {
                Preference::Own
            };
        }
        own.retain(|it| it.highest_revision() >= BUMP);
        if own.is_empty() {
            Preference::Source
        } else {
            Preference::Unclear
        }
    }

    /// Returns true if this backup shows that a person has restored the owner's cluster to this `revision` of a history
    /// in `source`; `None` stands for any. A manifest that still names it would discard all later writes.
    #[must_use]
    pub fn has_gone_on_from(
        &self,
        owner: Option<&Owner>,
        source: &Self,
        named: HistoryId,
        revision: Option<i64>,
    ) -> bool {
        let restored_revision = |it: &History| {
            let is_chosen = it.links.iter().any(|link| link.bond == Bond::Chosen);
            let link = (it.parent())
                .filter(|link| is_chosen && link.bond == Bond::Successor && link.history == named);
            let seed = (it.seed().and_then(|seed| source.source_of(seed)))
                .filter(|it| it.is_named && it.history.id == named);
            link.map(|it| it.revision).or(seed.map(|it| it.revision))
        };
        let own = self.directories().filter(|it| it.owner() == owner);
        (own.filter_map(restored_revision)).any(|it| revision.is_none_or(|wanted| wanted == it))
    }

    /// Returns the histories that have different data for an earlier moment.
    fn holders(&self, owner: Option<&Owner>, moment: Moment) -> Vec<&History> {
        let has_it = |it: &&History| it.base_for(moment).is_some();
        let family = self.family(owner);
        let mut found = Vec::from_iter(family.iter().copied().filter(has_it));
        if found.is_empty() {
            // Up to the restored revision, another owner's past is also this one's.
            let past = self.reach(family, |_, link, it| {
                let is_before = match moment {
                    Moment::Time(time) => {
                        it.highest_revision() <= link.revision
                            || it.revision_by(time) < link.revision
                    }
                    Moment::Revision(revision) => revision <= link.revision,
                    Moment::Latest => false,
                };
                is_before && !matches!(link.bond, Bond::Fork | Bond::Chosen)
            });
            found.extend(
                self.begun()
                    .filter(|it| past.contains(&it.id))
                    .filter(has_it),
            );
        }
        if let Some(&newest) = found.last() {
            let same = self.before_gaps(newest);
            // Two processes that follow one lineage at the same time store the same writes. Copies of
            // a cluster also have one lineage, but a fork separates their histories.
            let is_twin = |it: &History| {
                it.id != newest.id
                    && it.lineage().is_some()
                    && it.lineage() == newest.lineage()
                    && it.overlaps(newest)
                    && self.forked_from(it) == self.forked_from(newest)
                    && newest.parent().is_none_or(|link| link.bond != Bond::Fork)
            };
            found.retain(|it| !same.contains(&it.id) && !is_twin(it));
        }
        found
    }
}

fn listed(histories: &[&History]) -> String {
    Vec::from_iter(histories.iter().map(ToString::to_string)).join("\n")
}

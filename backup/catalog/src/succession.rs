//! Decides which history a cluster continues or begins.

use std::collections::BTreeMap;

use crate::catalog::Catalog;
use crate::family::covers;
use crate::history::{BUMP, History};
use crate::label::{Bond, Label, Link, Owner, Raise, stable_hash};
use crate::name::HistoryId;

/// A cluster that is to be backed up.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// Copies of a cluster have the same ID, and so has an etcd that is founded again with the same flags.
    pub id: u64,
    /// `None` for etcd.
    pub lineage: Option<u64>,
    /// It was read after the listing.
    pub revision: i64,
    /// Its import. For etcd, its last compaction.
    pub raise: Option<Raise>,
    /// As the user has named it.
    pub owner: Option<Owner>,
}

/// The result of comparing a cluster's data with a history's newest revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kinship {
    /// The cluster has that revision, and can send the later ones.
    Continues,
    /// The cluster has gone on from that revision, but can't send the next one.
    Skips,
    /// Like `Skips`, but the history's newest keys are gone. They may have been deleted, or lost.
    Likely,
    /// The cluster lacks writes of the history, or has none of its keys.
    Differs,
    /// The history can't be read.
    Unknown,
}

/// The next step of a process that starts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Start {
    /// Find the [`Kinship`] with this history, and ask again.
    Compare(HistoryId),
    /// Write a history.
    Write(Plan),
    /// The URL is that of an unrelated cluster, which has this history.
    Refuse(HistoryId),
    /// The cluster has the data of this history, whose owner was left out or mistyped. Restores for that owner
    /// would miss a history under another name.
    WrongOwner(HistoryId),
}

/// The history that a process writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// It is continued if it has objects.
    pub id: HistoryId,
    /// To be written in this order, before any data. After a claim, list again and ask [`Catalog::is_sole_claim`].
    pub labels: Vec<Label>,
    /// The history whose retention may make room before anything is written.
    pub tended: Option<HistoryId>,
}

struct Inquiry<'a> {
    catalog: &'a Catalog,
    cluster: &'a Cluster,
    owner: Option<&'a Owner>,
    known: &'a BTreeMap<HistoryId, Kinship>,
}

impl Catalog {
    /// Decides with the comparisons that are `known` so far.
    #[must_use]
    pub fn start(&self, cluster: &Cluster, known: &BTreeMap<HistoryId, Kinship>) -> Start {
        // A second process for the same cluster need not name the owner again.
        let same = self
            .begun()
            .rfind(|it| it.lineage().is_some() && cluster.lineage == it.lineage());
        let owner = cluster.owner.as_ref().or(same.and_then(History::owner));
        if let Some(same) = same.filter(|it| !it.may_belong_to(owner)) {
            return Start::WrongOwner(same.id);
        }
        let inquiry = Inquiry {
            catalog: self,
            cluster,
            owner,
            known,
        };
        inquiry.plan().map_or_else(|other| other, Start::Write)
    }

    /// Of two processes that claim a directory and then list it, at least one sees the other and starts again.
    #[must_use]
    pub fn is_sole_claim(&self, id: HistoryId, claim: &Label) -> bool {
        let labels = self.directory(id).into_iter().flat_map(|it| &it.labels);
        labels
            .filter(|it| matches!(it, Label::Claim(_)))
            .all(|it| it == claim)
    }
}

impl Plan {
    /// Removes and returns the links that cover revisions after `head`, which is 0 for a new history.
    ///
    /// A copy of the cluster may still fill the history with other writes. Such a link is therefore written only when
    /// `Standing::may_link` allows it.
    pub fn defer_links(&mut self, head: i64) -> Vec<Link> {
        let (cluster_id, mut deferred) = (self.id.cluster_id, Vec::new());
        self.labels.retain(|label| match *label {
            Label::Link(link)
                if matches!(link.bond, Bond::Gap | Bond::Successor)
                    && link.history.cluster_id == cluster_id
                    && link.revision > head =>
            {
                deferred.push(link);
                false
            }
            _ => true,
        });
        deferred
    }
}

impl Cluster {
    /// Returns true if only its data can tell this cluster from a history's writer.
    #[must_use]
    pub fn may_have_written(&self, history: &History) -> bool {
        history.id.cluster_id == self.id
            && history
                .lineage()
                .zip(self.lineage)
                .is_none_or(|(a, b)| a == b)
    }
}

impl<'a> Inquiry<'a> {
    fn plan(&self) -> Result<Plan, Start> {
        let own = self.own_histories();
        for (at, history) in own.iter().enumerate() {
            if self.is_fork_of_copy(history, &own[at + 1..])? {
                continue;
            }
            let kinship = self.kinship(history)?;
            let bond = match kinship {
                Kinship::Continues | Kinship::Skips => Bond::Gap,
                Kinship::Likely => Bond::Successor,
                // Raftery never comes back empty under its old ID. Without proof, the history is kept.
                Kinship::Unknown if self.cluster.lineage.is_some() => Bond::Successor,
                Kinship::Unknown | Kinship::Differs => continue,
            };
            let mut links = self.twins(history, &own[at + 1..])?;
            if kinship == Kinship::Continues
                && let Some(plan) = self.continued(history, &links)
            {
                return Ok(plan);
            }
            if history.has_begun() {
                links.push(self.link(history, bond));
                let tended = (bond == Bond::Gap).then_some(history.id);
                return Ok(Plan {
                    tended,
                    ..self.begun(Some(history), links)
                });
            }
        }
        let plan = self.restored().map_or_else(|| self.branched(), Ok)?;
        let owned_parent = plan.labels.iter().find_map(|label| match label {
            Label::Link(link) if self.owner.is_none() => self
                .catalog
                .history(link.history)
                .filter(|it| it.owner().is_some()),
            _ => None,
        });
        owned_parent.map_or(Ok(plan), |it| Err(Start::WrongOwner(it.id)))
    }

    /// Returns the histories that this cluster may have written last, newest first.
    fn own_histories(&self) -> Vec<&'a History> {
        let ended = self
            .catalog
            .reach(self.catalog.begun().collect(), |child, link, it| {
                let is_taken = it.writer().is_none() && !self.cluster.may_have_written(child);
                matches!(link.bond, Bond::Gap | Bond::Inferred)
                    && (is_taken || covers(child, link, it))
            });
        let is_own = |it: &&History| {
            // Without a lineage, a new owner may as well be a copy.
            let may_adopt =
                it.owner().is_none() && (it.writer().is_none() || it.lineage().is_some());
            self.cluster.may_have_written(it) && (it.owner() == self.owner || may_adopt)
        };
        self.catalog
            .histories
            .iter()
            .rev()
            .filter(|it| is_own(it) && !ended.contains(&it.id))
            .collect()
    }

    /// Returns true if a history was begun by a copy that lags behind this cluster. This cluster has all of the copy's
    /// writes, but if it took the history over, the copy would have to begin another one, and so on without end.
    fn is_fork_of_copy(&self, history: &History, older: &[&History]) -> Result<bool, Start> {
        let Some(rejected) = self.catalog.forked_from(history) else {
            return Ok(false);
        };
        let progress = |it: &History| (it.highest_revision(), it.newest_stamp());
        for other in older {
            if other.id <= rejected
                && other.has_begun()
                && progress(other) > progress(history)
                && self.kinship(other)? == Kinship::Continues
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Two processes of one cluster can come to write two histories. The newer one takes the place of the older.
    fn twins(&self, newer: &History, older: &[&History]) -> Result<Vec<Link>, Start> {
        let mut links = Vec::new();
        for history in self.catalog.candidates(self.owner) {
            let is_preferred = history.links.iter().any(|it| it.history == newer.id);
            if older.iter().any(|it| it.id == history.id) && !is_preferred {
                match self.kinship(history)? {
                    Kinship::Continues | Kinship::Skips => {
                        links.push(self.link(history, Bond::Gap));
                    }
                    Kinship::Likely => links.push(self.link(history, Bond::Successor)),
                    Kinship::Differs | Kinship::Unknown => {}
                }
            }
        }
        Ok(links)
    }

    fn continued(&self, history: &History, links: &[Link]) -> Option<Plan> {
        let mut labels = Vec::new();
        if history.writer().is_none() {
            let links = history
                .parent()
                .into_iter()
                .chain(self.inferred_links(history).skip(1));
            labels = self.labels(links.collect(), None, history.since());
            self.catalog
                .is_sole_claim(history.id, &labels[0])
                .then_some(())?;
        } else if history.owner() != self.owner {
            labels.extend(self.owner.cloned().map(Label::Owner));
        }
        labels.extend(links.iter().copied().map(Label::Link));
        Some(Plan {
            id: history.id,
            labels,
            tended: Some(history.id),
        })
    }

    /// Plans the first history after a restore from this backup.
    fn restored(&self) -> Option<Plan> {
        let is_new = |raise: &Raise| self.same_id().all(|it| it.highest_revision() < raise.to);
        let raise = self.cluster.raise.filter(is_new)?;
        let source = self.catalog.source_of(raise)?;
        let mut links = vec![Link {
            revision: source.revision,
            ..self.link(source.history, Bond::Successor)
        }];
        if source.is_named {
            // The person has not seen the histories of later restores.
            links.extend(
                self.catalog
                    .choice_over(self.owner, |it| it.may_precede(raise.to)),
            );
        }
        Some(self.begun(Some(source.history), links))
    }

    /// Plans the history of a cluster that is new, recovered or copied, or has lost data.
    fn branched(&self) -> Result<Plan, Start> {
        let (catalog, cluster) = (self.catalog, self.cluster);
        let Some(newest) = catalog.begun().next_back() else {
            return Ok(self.begun(None, Vec::new()));
        };
        let own = self.same_id().rfind(|it| it.may_belong_to(self.owner));
        let is_new_lineage =
            cluster.lineage.is_some() && self.same_id().all(|it| it.lineage() != cluster.lineage);
        // Only a person's recovery raises the revision as it begins a lineage. A copy of a recovered cluster is no
        // higher than that cluster's history.
        // After a fork, nothing shows which side the recovery has continued.
        let is_recovered = is_new_lineage
            && catalog.candidates(self.owner).len() <= 1
            && (self.same_id().filter(|it| it.may_belong_to(self.owner)))
                .all(|it| it.may_precede(cluster.revision));
        if let Some(parent) = own.filter(|it| is_new_lineage || it.owner() != self.owner)
            && (is_recovered
                || matches!(
                    self.kinship(parent)?,
                    Kinship::Continues | Kinship::Skips | Kinship::Likely
                ))
        {
            return Ok(self.begun(own, vec![self.link(parent, Bond::Successor)]));
        }
        let parent = own
            .or_else(|| {
                catalog
                    .begun()
                    .rfind(|it| self.owner.is_some() && it.owner() == self.owner)
            })
            .or_else(|| self.same_id().next_back())
            .or_else(|| catalog.begun().rfind(|it| it.may_precede(cluster.revision)))
            .ok_or(Start::Refuse(newest.id))?;
        Ok(self.begun(Some(parent), vec![Link::fork(parent.id, catalog.round())]))
    }

    fn begun(&self, parent: Option<&History>, mut links: Vec<Link>) -> Plan {
        let (catalog, cluster) = (self.catalog, self.cluster);
        let has = |bond| links.iter().any(|it| it.bond == bond);
        let since = parent
            .filter(|_| has(Bond::Gap))
            .map_or(catalog.now.as_second(), History::since);
        let seed = match parent.filter(|it| !has(Bond::Fork) || it.id.cluster_id == cluster.id) {
            Some(parent) => parent.seed(),
            None => cluster.raise.filter(|it| it.to >= BUMP),
        };
        links.extend(parent.into_iter().flat_map(|it| self.inferred_links(it)));
        let labels = self.labels(links, seed, since);
        // A number is not used again while a link names it.
        let linked = catalog
            .directories()
            .flat_map(|it| &it.links)
            .map(|it| it.history.number);
        let used = linked
            .chain(catalog.histories.iter().map(|it| it.id.number))
            .max()
            .unwrap_or(0);
        let mut id = HistoryId {
            number: used.saturating_add(1),
            cluster_id: cluster.id,
        };
        // An earlier attempt, or a second process, may have prepared the same history.
        let is_taken = |it: &History| {
            !it.labels.contains(&labels[0]) || !catalog.is_sole_claim(it.id, &labels[0])
        };
        while id.number < u32::MAX && catalog.directory(id).is_some_and(is_taken) {
            id.number += 1;
        }
        Plan {
            id,
            labels,
            tended: None,
        }
    }

    /// Returns the links between the ancestors of format 1. They are written down, since these may be deleted.
    fn inferred_links<'b>(&'b self, history: &'b History) -> impl Iterator<Item = Link> {
        let of = |it: &History| it.parent().filter(|_| it.writer().is_none());
        let links = std::iter::successors(of(history), move |link| {
            of(self.catalog.history(link.history)?)
        });
        links.map(|link| match link.bond {
            Bond::Gap => Link {
                bond: Bond::Inferred,
                ..link
            },
            Bond::Successor | Bond::Inferred | Bond::Fork | Bond::Chosen => link,
        })
    }

    fn labels(&self, links: Vec<Link>, seed: Option<Raise>, since: i64) -> Vec<Label> {
        let lineage = self.cluster.lineage.unwrap_or(0);
        let mut labels = Vec::from_iter(links.into_iter().map(Label::Link));
        labels.extend(self.owner.cloned().map(Label::Owner));
        labels.extend(seed.map(Label::Seed));
        let text = labels
            .iter()
            .fold(lineage.to_string(), |text, label| match label {
                // Two processes of one lineage share a history, even if each has seen another end of its parent.
                Label::Link(link)
                    if lineage != 0 && matches!(link.bond, Bond::Gap | Bond::Successor) =>
                {
                    format!("{text} {}", link.history)
                }
                _ => format!("{text} {label}"),
            });
        let since = since.max(0).unsigned_abs();
        labels.extend([
            Label::Claim(stable_hash(&text)),
            Label::Writer { lineage, since },
        ]);
        labels.sort_unstable();
        labels
    }

    fn kinship(&self, history: &History) -> Result<Kinship, Start> {
        let revision = self.cluster.revision;
        if revision < history.highest_revision() || history.may_precede(revision) {
            return Ok(Kinship::Differs);
        }
        self.known
            .get(&history.id)
            .copied()
            .ok_or(Start::Compare(history.id))
    }

    fn link(&self, to: &History, bond: Bond) -> Link {
        Link {
            history: to.id,
            revision: to.highest_revision(),
            bond,
            round: self.catalog.round(),
        }
    }

    fn same_id(&self) -> impl DoubleEndedIterator<Item = &'a History> {
        self.catalog
            .begun()
            .filter(|it| it.id.cluster_id == self.cluster.id)
    }
}

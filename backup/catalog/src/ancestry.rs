//! Finds the histories that hold the past of a running cluster. In doubt, a person chooses.

use anyhow::{Result, bail, ensure};

use crate::catalog::Catalog;
use crate::history::History;
use crate::label::Bond;
use crate::moment::Moment;
use crate::succession::Cluster;

/// A history that has led to a cluster's present data.
#[derive(Clone, Copy, Debug)]
pub struct Ancestor<'a> {
    /// The history.
    pub history: &'a History,
    /// The cluster never had the history's later revisions, for example because a restore has discarded them.
    pub last_revision: i64,
}

impl Catalog {
    /// Returns the history that a cluster writes, and then those that it continues across gaps and restores.
    pub fn ancestry(&self, cluster: &Cluster) -> Result<Vec<Ancestor<'_>>> {
        if self.histories.is_empty() {
            self.choose(None, None, Moment::Latest)?;
        }
        let is_own =
            |it: &&History| cluster.may_have_written(it) && !it.may_precede(cluster.revision);
        let own = Vec::from_iter(self.begun().filter(is_own));
        let is_tip = |it: &&&History| {
            self.candidates(it.owner())
                .iter()
                .any(|tip| tip.id == it.id)
        };
        let tips = Vec::from_iter(own.iter().filter(is_tip));
        ensure!(
            tips.len() <= 1,
            "it has a fork, and either side may belong to this cluster. Choose one with --history:\n{self}"
        );
        let Some(&history) = tips.first().copied().or(own.last()) else {
            bail!(
                "it has no history of cluster {:x} since that was created or restored. Check the URL. To use \
                 another cluster's data, name it with --history:\n{self}",
                cluster.id
            );
        };
        let mut child = Ancestor {
            history,
            last_revision: i64::MAX,
        };
        let mut line = vec![child];
        while let Some(link) = child.history.parent()
            && matches!(link.bond, Bond::Gap | Bond::Successor)
            && let Some(history) = self.directory(link.history)
            && line.iter().all(|it| it.history.id != history.id)
        {
            child = Ancestor {
                history,
                last_revision: link.revision.min(child.last_revision),
            };
            line.push(child);
        }
        Ok(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{BUMP, Object};
    use crate::label::{Label, Link};
    use crate::name::{HistoryId, Kind, Name};

    /// History 1 of cluster 1 ends at revision 9. History 2 follows its revision `linked`.
    fn limits(
        bond: Bond,
        linked: i64,
        second: (u64, i64),
        cluster: (u64, i64),
    ) -> Option<Vec<i64>> {
        let time = jiff::Timestamp::UNIX_EPOCH;
        let ids =
            [(1, 1), (2, second.0)].map(|(number, cluster_id)| HistoryId { number, cluster_id });
        let objects = [(ids[0], 9), (ids[1], second.1)].map(|(history, revision)| Object {
            name: Name {
                history,
                kind: Kind::Base { revision },
                time,
                is_encrypted: false,
            },
            bytes: 1,
            stored_at: time,
        });
        let mut labels = Vec::from(ids.map(|id| {
            (
                id,
                Label::Writer {
                    lineage: 0,
                    since: 0,
                },
            )
        }));
        labels.push((
            ids[1],
            Label::Link(Link {
                history: ids[0],
                revision: linked,
                bond,
                round: 0,
            }),
        ));
        let catalog = Catalog::new(objects.to_vec(), labels, Vec::new(), time);
        let (id, revision) = cluster;
        let line = catalog.ancestry(&Cluster {
            id,
            lineage: None,
            revision,
            raise: None,
            owner: None,
        });
        Some(line.ok()?.iter().map(|it| it.last_revision).collect())
    }

    #[test]
    fn the_past_ends_at_forks_and_restored_revisions() {
        let (all, same, restored) = (i64::MAX, (1, 20), (2, BUMP));
        assert_eq!(limits(Bond::Gap, 9, same, same), Some(vec![all, 9]));
        assert_eq!(
            limits(Bond::Successor, 5, restored, restored),
            Some(vec![all, 5])
        );
        assert_eq!(limits(Bond::Successor, 9, restored, same), Some(vec![all]));
        assert_eq!(limits(Bond::Fork, 0, restored, restored), Some(vec![all]));
        assert_eq!(limits(Bond::Fork, 0, same, same), None);
        assert_eq!(limits(Bond::Gap, 9, same, (3, 20)), None);
        assert_eq!(limits(Bond::Gap, 9, same, (1, BUMP)), None);
    }
}

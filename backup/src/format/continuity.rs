//! Checks that the objects of a history belong to one sequence of writes.

use std::collections::VecDeque;

use super::fingerprint::Fingerprint;
use crate::fault::Fault;
use crate::name::Name;

/// Takes objects in the order of the revisions that they continue. It keeps only the digests that later objects can
/// overlap, and starts afresh after missing revisions.
#[derive(Default)]
pub(crate) struct Continuity {
    revision: i64,
    /// The fingerprints of `revision`, one for each origin.
    known: Vec<Fingerprint>,
    /// The digests of the revisions after `revision`.
    digests: VecDeque<u32>,
}

impl Continuity {
    /// Fails if the earlier objects lead to another fingerprint.
    pub(crate) fn check(&mut self, name: Name, fingerprint: Fingerprint) -> Result<(), Fault> {
        self.advance(fingerprint.revision);
        let revision = self.revision;
        match self.known.iter().find(|it| it.is_comparable(fingerprint)) {
            _ if fingerprint.revision < revision => {}
            Some(known) if *known != fingerprint => return Err(Fault::Mixed { name, revision }),
            Some(_) => {}
            None => self.known.push(fingerprint),
        }
        Ok(())
    }

    /// Adds the revisions from `first` on. Fails if they continue other writes, or differ from those that they overlap.
    pub(crate) fn add_changes(
        &mut self,
        name: Name,
        first: i64,
        continues: Option<Fingerprint>,
        digests: &[u32],
    ) -> Result<(), Fault> {
        self.advance(first - 1);
        continues.map_or(Ok(()), |it| self.check(name, it))?;
        let mut pairs = (first..).zip(self.digests.iter().zip(digests));
        if let Some((revision, _)) = pairs.find(|(_, (known, new))| known != new) {
            return Err(Fault::Mixed { name, revision });
        }
        let overlap = self.digests.len();
        self.digests.extend(digests.iter().skip(overlap));
        Ok(())
    }

    fn advance(&mut self, revision: i64) {
        while self.revision < revision {
            let Some(digest) = self.digests.pop_front() else {
                self.revision = revision;
                self.known.clear();
                return;
            };
            self.revision += 1;
            for known in &mut self.known {
                *known = known.next(digest);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each piece has its first revision, its fingerprint and its digests. Returns the revision of the first fault.
    fn fault_in(pieces: &[(i64, Option<Fingerprint>, &[u32])]) -> Option<i64> {
        let name = "0001-0000000000000001/point-000000000001-20270105T100000.000Z.zst";
        let (name, mut continuity) = (Name::parse(name).unwrap(), Continuity::default());
        pieces.iter().find_map(|&(first, continues, digests)| {
            match continuity.add_changes(name, first, continues, digests) {
                Err(Fault::Mixed { revision, .. }) => Some(revision),
                _ => None,
            }
        })
    }

    #[test]
    fn only_pieces_of_another_cluster_are_refused() {
        let begun = |seed| Fingerprint {
            seed: Some(seed),
            ..Fingerprint::at_origin(1)
        };
        let first = (2, Some(begun(0)), &[10, 11][..]);
        let after = |seed, a, b| Some(begun(seed).next(a).next(b));
        for (second, expected) in [
            ((4, after(0, 10, 11), &[12][..]), None),
            ((3, Some(begun(0).next(10)), &[11, 12]), None),
            // The last write is the same, but an earlier one or the initial data is not.
            ((4, after(0, 20, 11), &[12]), Some(3)),
            ((4, after(1, 10, 11), &[12]), Some(3)),
            // Pieces without a fingerprint are compared where they overlap.
            ((3, None, &[21]), Some(3)),
            ((4, None, &[22]), None),
            ((4, Some(Fingerprint::at_origin(3)), &[12]), None),
            // Revision 4 is missing.
            ((5, Some(begun(0).next(10).next(11).next(12)), &[13]), None),
        ] {
            assert_eq!(fault_in(&[first, second]), expected, "{second:?}");
        }
    }
}

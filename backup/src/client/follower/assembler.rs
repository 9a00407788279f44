//! Puts the events of watches together, and checks that they continue the last revision.

use std::collections::VecDeque;

use raftery_proto::mvccpb::Event;

use crate::format::{OpenRevision, Revision};

/// A revision is late unless a read shows that it didn't exist so long before its arrival.
const LATE_AFTER_MS: i64 = 2_000;
/// Earlier reads are older than that.
const READS_MAX: usize = 4;

/// The last whole revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Cursor {
    pub(crate) revision: i64,
    /// Its [`Revision::digest`], if that is known.
    pub(crate) digest: Option<u32>,
}

/// Each error says why the cluster can't continue the revisions.
#[derive(Debug)]
pub(super) struct Assembler {
    pub(super) last: Cursor,
    pub(super) revision_bytes_max: usize,
    /// The last revision has come from the cluster, and not only from the caller.
    has_received: bool,
    /// The present watch has delivered no whole revision yet, so the last one may come again.
    is_at_start: bool,
    /// The watch began at the compact revision, which may have lost writes: older versions of etcd drop its deletes.
    began_at_compaction: bool,
    /// The revision whose end hasn't arrived yet.
    open: Option<OpenRevision>,
    /// The newest reads, each with its revision and its time.
    reads: VecDeque<(i64, i64)>,
}

impl Assembler {
    pub(super) fn new(last: Cursor, revision_bytes_max: usize) -> Self {
        Self {
            last,
            revision_bytes_max,
            has_received: false,
            is_at_start: true,
            began_at_compaction: false,
            open: None,
            reads: VecDeque::new(),
        }
    }

    /// Prepares for a new watch of a cluster with these revisions.
    pub(super) fn begin(&mut self, revision: i64, compact: i64) -> Result<(), String> {
        let last = self.last.revision;
        if revision < last {
            return Err(format!(
                "the cluster was rolled back from revision {last} to {revision}"
            ));
        }
        if compact > last {
            return Err(self.compacted(compact));
        }
        (self.is_at_start, self.began_at_compaction, self.open) = (true, compact == last, None);
        if self.began_at_compaction && self.has_received {
            self.last.digest = None;
        }
        Ok(())
    }

    /// Notes that all later revisions were acknowledged after this time.
    pub(super) fn on_read(&mut self, revision: i64, unix_ms: i64) {
        self.reads.push_front((revision, unix_ms));
        self.reads.truncate(READS_MAX);
    }

    /// Returns true while the digest of the last revision remains to be compared.
    pub(super) fn awaits_repeat(&self) -> bool {
        self.is_at_start && self.last.digest.is_some()
    }

    /// Returns true if that comparison may never come.
    pub(super) fn may_lack_repeat(&self) -> bool {
        self.awaits_repeat() && self.began_at_compaction
    }

    /// Takes one message, and returns the new revisions. Unless it `is_fragment`, it ends with a whole one.
    pub(super) fn add(
        &mut self,
        events: &[Event],
        is_fragment: bool,
        now_unix_ms: i64,
    ) -> Result<Vec<Revision>, String> {
        let mut whole = Vec::new();
        for event in events {
            let number = event.kv.as_ref().map_or(0, |pair| pair.mod_revision);
            if self
                .open
                .as_ref()
                .is_some_and(|open| open.number() != number)
            {
                whole.extend(self.close()?);
            }
            let open = self.open.get_or_insert_with(|| {
                let shows_it_new = |&(revision, unix_ms): &(i64, i64)| {
                    revision < number && (0..=LATE_AFTER_MS).contains(&(now_unix_ms - unix_ms))
                };
                OpenRevision::new(number, now_unix_ms, !self.reads.iter().any(shows_it_new))
            });
            if number > self.last.revision {
                open.push(event);
            } else {
                open.skip(event);
            }
            if open.bytes() > self.revision_bytes_max {
                return Err(format!(
                    "the writes of revision {number} take more than {} MiB",
                    self.revision_bytes_max >> 20
                ));
            }
        }
        if !is_fragment {
            whole.extend(self.close()?);
        }
        Ok(whole)
    }

    /// Ends the open revision, and returns it if it is new.
    fn close(&mut self) -> Result<Option<Revision>, String> {
        let Some(revision) = self.open.take().map(OpenRevision::finish) else {
            return Ok(None);
        };
        let cursor = Cursor {
            revision: revision.number,
            digest: Some(revision.digest),
        };
        if self.awaits_repeat() && cursor != self.last {
            return Err(self.differs());
        }
        let is_repeat = self.is_at_start && revision.number == self.last.revision;
        if !is_repeat && revision.number != self.last.revision + 1 {
            return Err(format!(
                "the cluster has sent revision {} after {}",
                revision.number, self.last.revision
            ));
        }
        (self.last, self.is_at_start, self.has_received) = (cursor, false, true);
        Ok((!is_repeat).then_some(revision))
    }

    pub(super) fn differs(&self) -> String {
        let last = self.last.revision;
        if self.began_at_compaction {
            format!(
                "the cluster was compacted at revision {last}, and doesn't show the stored writes of that revision"
            )
        } else {
            format!("the cluster now has other writes at revision {last}")
        }
    }

    pub(super) fn compacted(&self, compact: i64) -> String {
        format!(
            "the cluster was compacted at revision {compact} before the revisions after {} were read",
            self.last.revision
        )
    }
}

#[cfg(test)]
mod tests {
    use raftery_proto::mvccpb::KeyValue;

    use super::*;
    use crate::format::PieceReader;

    fn events(writes: &[(i64, &'static str)]) -> Vec<Event> {
        let event = |&(mod_revision, key): &(i64, &'static str)| Event {
            kv: Some(KeyValue {
                key: key.into(),
                mod_revision,
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        writes.iter().map(event).collect()
    }

    fn after_revision_4(compact: i64) -> Assembler {
        let mut stored = OpenRevision::new(4, 0, false);
        stored.push(&events(&[(4, "a")])[0]);
        let mut assembler = Assembler::new(
            Cursor {
                revision: 4,
                digest: Some(stored.finish().digest),
            },
            100,
        );
        assembler.begin(5, compact).unwrap();
        assembler.on_read(5, 0);
        assembler
    }

    #[test]
    fn fragments_become_whole_revisions_that_know_their_lateness() {
        let mut assembler = after_revision_4(-1);
        let mut add = |writes, is_fragment, now| {
            let whole = assembler.add(&events(writes), is_fragment, now).unwrap();
            let read = |it: &Revision| PieceReader::new(&it.frame[..]).read().unwrap().unwrap();
            Vec::from_iter(
                whole
                    .iter()
                    .map(read)
                    .map(|it| (it.number, it.is_late, it.into_records().count())),
            )
        };
        assert_eq!(add(&[(4, "a"), (5, "a")], true, 0), []);
        assert_eq!(add(&[(5, "b")], true, 0), []);
        assert_eq!(
            add(&[(5, "c"), (6, "a")], false, 0),
            [(5, true, 3), (6, false, 1)]
        );
        assert_eq!(add(&[(7, "a")], true, LATE_AFTER_MS + 1), []);
        assert_eq!(add(&[], false, LATE_AFTER_MS + 1), [(7, true, 1)]);
    }

    #[test]
    fn a_gap_or_another_past_breaks_the_history() {
        for writes in [
            &[(4, "b")][..],
            &[(4, "a"), (6, "a")],
            &[(5, "a"), (4, "a")],
            &[(5, "a")],
        ] {
            for compact in [-1, 4] {
                let mut assembler = after_revision_4(compact);
                assert!(assembler.awaits_repeat());
                assert!(assembler.add(&events(writes), false, 0).is_err());
                assert_eq!(assembler.last.revision, 4);
            }
        }
    }

    #[test]
    fn a_compaction_may_drop_deletes_that_have_arrived() {
        let mut assembler = after_revision_4(-1);
        assembler.add(&events(&[(4, "a")]), false, 0).unwrap();
        assembler.begin(5, 4).unwrap();
        assert_eq!(
            assembler.add(&events(&[(5, "a")]), false, 0).unwrap().len(),
            1
        );
    }

    #[test]
    fn only_a_new_revision_can_be_too_large() {
        let mut assembler = Assembler::new(
            Cursor {
                revision: 4,
                digest: None,
            },
            100,
        );
        assert!(assembler.add(&events(&[(4, "a"); 50]), false, 0).is_ok());
        assert!(assembler.add(&events(&[(5, "a"); 50]), true, 0).is_err());
    }
}

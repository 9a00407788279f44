//! Sends the selected changes of a cluster's histories. This needs no base backup.

use anyhow::Result;
use futures::TryStreamExt;
use jiff::Timestamp;

use super::items::{AHEAD_BYTES_MAX, Conclusion, Run, Sink};
use crate::bucket::Bucket;
use crate::catalog::{Ancestor, Moment, Object};
use crate::format::{self, Continuity, Piece};
use crate::workplace::{Unit, Workplace};

struct Reader {
    sink: Sink,
    since_unix_ms: i64,
    /// The newest revision that is too early.
    after: i64,
    runs: Vec<Run>,
}

pub(super) async fn write(
    bucket: &Bucket,
    place: &Workplace,
    line: &[Ancestor<'_>],
    after: i64,
    since: Option<Timestamp>,
    sink: &Sink,
) -> Result<Conclusion> {
    let by_then = line
        .iter()
        .filter_map(|it| Some(it.history.revision_by(since?).min(it.last_revision)));
    let mut reader = Reader {
        sink: sink.clone(),
        since_unix_ms: since.map_or(i64::MIN, Timestamp::as_millisecond),
        after: by_then.fold(after, i64::max),
        runs: Vec::new(),
    };
    for ancestor in line.iter().rev() {
        let (objects, last) = (
            objects_after(ancestor, reader.revision()),
            ancestor.last_revision,
        );
        let (mut done, total) = (0, objects.iter().map(|it| it.bytes).sum());
        let mut contents = std::pin::pin!(bucket.get_each(&objects, AHEAD_BYTES_MAX));
        let mut continuity = Continuity::default();
        while let Some((Object { name, bytes, .. }, sealed)) = contents.try_next().await? {
            let keys = bucket.keys.clone();
            let read = move |_: &Workplace| {
                let plain = keys.open(name, &sealed[..])?;
                let (header, digests) =
                    format::read_with_digests(name, plain, |it| reader.add(it, last))?;
                let first = name.kind.revision().unwrap_or_default() + 1 - digests.len() as i64;
                continuity.add_changes(name, first, header.continues, &digests)?;
                Ok((reader, continuity))
            };
            (reader, continuity) = place.blocking(read).await?;
            done += bytes;
            place.report("Reading the changes", Unit::Bytes, done, total);
        }
    }
    Ok(Conclusion {
        revision: reader.after,
        runs: reader.runs,
        ..Conclusion::default()
    })
}

/// Continues after missing objects.
fn objects_after(ancestor: &Ancestor<'_>, mut revision: i64) -> Vec<Object> {
    let mut objects = Vec::new();
    for (first, last, _) in ancestor.history.changes() {
        if last > revision && revision < ancestor.last_revision {
            let end = Moment::Revision(ancestor.last_revision - 1);
            objects.extend(ancestor.history.changes_after(revision.max(first - 1), end));
            revision = objects
                .last()
                .and_then(|it| it.name.kind.revision())
                .unwrap_or(last);
        }
    }
    objects
}

impl Reader {
    fn revision(&self) -> i64 {
        self.runs.last().map_or(self.after, |run| run.last)
    }

    fn add(&mut self, piece: &Piece, last_revision: i64) -> Result<()> {
        let revision = piece.number;
        if revision <= self.revision() || revision > last_revision {
            return Ok(());
        }
        if self.runs.is_empty() && piece.arrived_unix_ms < self.since_unix_ms {
            self.after = revision;
            return Ok(());
        }
        match self.runs.last_mut() {
            _ if piece.is_continued => {}
            Some(run) if run.last + 1 == revision => run.last = revision,
            Some(_) | None => self.runs.push(Run {
                first: revision,
                last: revision,
            }),
        }
        let unix_ms = (!piece.is_late).then_some(piece.arrived_unix_ms);
        piece
            .clone()
            .into_records()
            .try_for_each(|record| self.sink.send_change(record, unix_ms))
    }
}

//! Sends the selected writes that lead to one moment.

use std::io::{self, Read};

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes};
use futures::TryStreamExt;
use raftery_etcd_file::RecordStream;
use tokio::sync::mpsc;

use super::items::{AHEAD_BYTES_MAX, Conclusion, Item, Sink};
use crate::bucket::Bucket;
use crate::catalog::{Ancestor, Catalog, History, Moment, Object};
use crate::fault::Fault;
use crate::format::Piece;
use crate::replay::{Pieces, collect};
use crate::restore::around_faults;
use crate::workplace::{Unit, Workplace};

const PART_BYTES: u64 = 2 << 20;

pub(super) async fn write(
    bucket: &Bucket,
    place: &Workplace,
    catalog: &Catalog,
    line: &[Ancestor<'_>],
    moment: Moment,
    sink: &Sink,
) -> Result<Conclusion> {
    let holder = line.iter().find(|it| it.history.base_for(moment).is_some());
    let &Ancestor { history, last_revision } = holder.with_context(|| {
        format!(
            "neither the history {} nor one that it continues has {moment}. Choose another --time or --revision, or \
             name a history with --history:\n{catalog}",
            line[0].history.id
        )
    })?;
    let read = async |history: &History, base: Object| {
        sink.send(&Item {
            starts_over: true,
            ..Item::default()
        })?;
        write_base(bucket, place, base, sink).await?;
        collect(bucket, place, history, base, moment, sink.clone()).await
    };
    let reached = around_faults(place, catalog, history.clone(), moment, read).await?;
    let (id, revision) = (history.id, reached.revision);
    ensure!(
        revision <= last_revision,
        "the cluster was restored from the history {id}, and may never have had its revision {revision}. To use that \
         data anyway, add --history {id}"
    );
    let is_disordered =
        matches!(moment, Moment::Time(time) if history.revision_by(time) > revision);
    ensure!(
        !reached.is_next_late() && !is_disordered,
        "it has no exact times around {moment}, because it was behind the cluster or a clock went back. Its last \
         certain write is revision {revision} at {}. Find the revision with `raftery history`, and use --revision",
        reached.time
    );
    Ok(Conclusion {
        revision,
        base_revision: reached.base_revision,
        ..Conclusion::default()
    })
}

impl Pieces for Sink {
    const AHEAD_BYTES_MAX: u64 = AHEAD_BYTES_MAX;

    fn push(&mut self, _: &Workplace, piece: &Piece) -> Result<()> {
        piece
            .clone()
            .into_records()
            .try_for_each(|record| self.send_write(record))
    }
}

async fn write_base(bucket: &Bucket, place: &Workplace, base: Object, sink: &Sink) -> Result<()> {
    if stream_base(bucket, place, base, sink.clone()).await? {
        return Ok(());
    }
    ensure!(
        place.has_files(),
        "{} is a snapshot of etcd, and unpacking it could fill the volume of the running backup. Read the backup \
         directly with --backup URL",
        base.name
    );
    let (file, sink) = (bucket.get_base(place, base).await?, sink.clone());
    place
        .blocking(move |_| {
            file.records()
                .try_for_each(|record| sink.send_write(record?))
        })
        .await
}

/// Returns false if the base can only be read from a file.
async fn stream_base(bucket: &Bucket, place: &Workplace, base: Object, sink: Sink) -> Result<bool> {
    let (name, keys) = (base.name, bucket.keys.clone());
    let (sender, receiver) = mpsc::channel(1);
    let download = async move {
        let (mut parts, mut done) = (std::pin::pin!(bucket.get_parts(base, PART_BYTES)), 0);
        while let Some(part) = parts.try_next().await? {
            done += part.len() as u64;
            place.report("Reading the base backup", Unit::Bytes, done, base.bytes);
            if sender.send(part).await.is_err() {
                break;
            }
        }
        anyhow::Ok(())
    };
    let scan = place.blocking(move |_| {
        let damaged = |error| Fault::damaged(name, error);
        let plain = keys.open(
            name,
            Parts {
                receiver,
                part: Bytes::new(),
            },
        )?;
        let Some(records) = RecordStream::open(plain).map_err(damaged)? else {
            return Ok(false);
        };
        for record in records {
            let record = record.map_err(damaged)?;
            ensure!(
                Some(record.revision) <= name.kind.revision(),
                Fault::damaged(name, "its contents don't match its name")
            );
            sink.send_write(record)?;
        }
        Ok(true)
    });
    // To the scan, a failed download looks like a truncated object.
    let (downloaded, scanned) = futures::join!(download, scan);
    downloaded.and(scanned)
}

/// Lets a thread read an object while it is downloaded.
struct Parts {
    receiver: mpsc::Receiver<Bytes>,
    part: Bytes,
}

impl Read for Parts {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.is_empty() {
            self.part = self.receiver.blocking_recv().unwrap_or_default();
        }
        (&mut self.part).reader().read(buffer)
    }
}

//! Reads a source on another thread, and cuts its records into steps.

use std::sync::Arc;

use raftery_etcd_file::Record;
use raftery_proto::imports::{self as pb, Position};
use tokio::sync::mpsc;
use tonic::Status;

use crate::error::{SendError, SourceError};
use crate::obstacles::Obstacle;
use crate::source::{Description, RecordSource, Stopped, Tally};
use crate::step_size::StepSize;

/// The maximum size of a record in a step, without its key and value.
pub const RECORD_OVERHEAD_BYTES: usize = 64;

/// One read of a source. It stops when this value is dropped.
pub(crate) struct Batches<E>(mpsc::Receiver<Result<Batch, SourceError<E>>>);

pub(crate) enum Batch {
    /// The records of a step, and their size.
    Records(pb::Records, usize),
    /// Has a description if the read has a tally.
    End(Option<Description>),
}

impl<E: Send + 'static> Batches<E> {
    /// Delivers the records that follow `after`. The tally also gets those before.
    pub(crate) fn read(
        source: Arc<impl RecordSource<Error = E>>,
        after: Option<Position>,
        mut tally: Option<Tally>,
        size: Arc<StepSize>,
        step_bytes_max: usize,
    ) -> Self {
        let (batches, receiver) = mpsc::channel(1);
        tokio::task::spawn_blocking(move || {
            let deliver = |batch| batches.blocking_send(batch).map_err(|_| Stopped);
            let refuse = |obstacle| deliver(Err(SourceError::Obstacle(obstacle))).and(Err(Stopped));
            let (records, mut bytes) = (Vec::new(), 0);
            let mut batch = pb::Records { after, records };
            let ending = source.read(&mut |record| {
                if batches.is_closed() {
                    return Err(Stopped);
                }
                if let Some(tally) = &mut tally {
                    Obstacle::of_record(&record).map_or(Ok(()), refuse)?;
                    tally.add(&record);
                }
                if after.is_some_and(|at| (record.revision, record.sub) <= (at.revision, at.sub)) {
                    return Ok(());
                }
                let added = record.bytes() + RECORD_OVERHEAD_BYTES;
                if bytes + added > size.bytes().min(step_bytes_max)
                    && let Some(&pb::Record { revision, sub, .. }) = batch.records.last()
                {
                    let next = pb::Records {
                        after: Some(Position { revision, sub }),
                        records: Vec::with_capacity(batch.records.len()),
                    };
                    let full = std::mem::replace(&mut batch, next);
                    deliver(Ok(Batch::Records(full, std::mem::take(&mut bytes))))?;
                }
                batch.records.push(encode(record));
                bytes += added;
                Ok(())
            });
            let ending = match ending {
                Ok(ending) => ending,
                Err(error) => return deliver(Err(SourceError::Read(error))),
            };
            Obstacle::of_leases(ending.leases.len()).map_or(Ok(()), refuse)?;
            if !batch.records.is_empty() {
                deliver(Ok(Batch::Records(batch, bytes)))?;
            }
            deliver(Ok(Batch::End(tally.map(|tally| tally.finish(ending)))))
        });
        Self(receiver)
    }

    /// Can be cancelled without loss.
    pub(crate) async fn next(&mut self) -> Result<Batch, SourceError<E>> {
        let ended = || SendError::Stalled(Status::internal("the reading thread has ended"));
        self.0.recv().await.ok_or_else(ended)?
    }
}

/// Converts a record for a step.
#[must_use]
pub fn encode(
    Record {
        revision,
        sub,
        key,
        put,
    }: Record,
) -> pb::Record {
    let is_delete = put.is_none();
    let put = put.unwrap_or_default();
    pb::Record {
        revision,
        sub,
        key,
        is_delete,
        create_revision: put.create_revision,
        version: put.version,
        lease: put.lease,
        value: put.value,
    }
}

//! Sends the data of a chain to a cluster while it is read.
//!
//! Each chain that reaches a revision gives the same records. So an import that has begun can be finished from another
//! base, and by another release.

use std::hash::{DefaultHasher, Hasher};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use raftery_etcd_file::Record;
use raftery_import::{
    Description, Ending, Obstacle, RecordSource, SendError, Sender, SourceError, Stopped, Tally,
};
use raftery_proto::imports::{self as pb, Progress, Source, Stage};
use tonic::Code;

use crate::client::Session;
use crate::replay::{Fetched, VERIFYING, Written};
use crate::workplace::Workplace;

pub(super) struct Outgoing {
    place: Workplace,
    fetched: Fetched,
    bump: u64,
    stage: Stage,
    /// Set by the first complete read.
    written: OnceLock<Written>,
    description: OnceLock<Description>,
}

struct NoData;

impl Outgoing {
    pub(super) fn new(place: &Workplace, fetched: Fetched, bump: u64) -> Arc<Self> {
        // Another chain gets another stage, because damaged records are sent before a checksum shows the damage.
        let mut id = DefaultHasher::new();
        id.write_i64(fetched.revision);
        id.write_i64(fetched.compacted_at());
        for object in fetched.objects() {
            id.write(object.name.to_string().as_bytes());
        }
        let stage = Stage {
            id: id.finish(),
            revision: fetched.revision,
            total_bytes: fetched.estimated_bytes(),
            records: None,
        };
        Arc::new(Self {
            place: place.clone(),
            fetched,
            bump,
            stage,
            written: OnceLock::new(),
            description: OnceLock::new(),
        })
    }

    /// Reads all data without sending it.
    pub(super) async fn check(self: &Arc<Self>) -> Result<(Source, Written)> {
        let this = Arc::clone(self);
        let check = move |place: &Workplace| {
            let (mut tally, mut obstacle) = (Tally::default(), None);
            let ending = this.pass(place, VERIFYING, &mut |record| {
                obstacle = obstacle.take().or_else(|| Obstacle::of_record(&record));
                tally.add(&record);
                Ok(())
            })?;
            if let Some(obstacle) = obstacle.or(Obstacle::of_leases(ending.leases.len())) {
                bail!(obstacle);
            }
            Ok(this.description.get_or_init(|| tally.finish(ending)).source)
        };
        Ok((self.place.blocking(check).await?, self.written()?))
    }

    /// The outer error concerns the backup, and the inner one the cluster.
    pub(super) async fn send(self: &Arc<Self>, cluster: &Session) -> Result<Result<Written>> {
        let report = |at: &Progress| {
            if self.written.get().is_some() && at.done_bytes >= at.total_bytes {
                self.place
                    .wait("Waiting for the cluster to verify the data");
            }
        };
        let call = |step| cluster.import_step_noting(step, |text| self.place.note(text));
        let mut sender = Sender::new(Arc::clone(self), call, report);
        let mut sent = sender.send_staged().await;
        if matches!(sent, Err(SourceError::NeedsLog)) {
            self.fetched.base.expect_several_reads(&self.place);
            sent = sender.send().await;
        }
        match sent {
            Ok(_) => self.written().map(Ok),
            Err(SourceError::Read(error)) => Err(error),
            Err(SourceError::Send(SendError::Refused(status)))
                if status.code() == Code::InvalidArgument =>
            {
                // The cluster may have met a damaged record before the checksum was reached.
                self.check().await?;
                Ok(Err(SendError::Refused(status).into()))
            }
            Err(SourceError::Send(error)) => Ok(Err(error.into())),
            Err(error @ (SourceError::Obstacle(_) | SourceError::NeedsLog)) => bail!("{error}"),
        }
    }

    fn pass(
        &self,
        place: &Workplace,
        label: &'static str,
        each: &mut dyn FnMut(Record) -> Result<()>,
    ) -> Result<Ending> {
        let (contents, written) = self.fetched.restore(place, label, each)?;
        self.written.get_or_init(|| written);
        let leases = contents.leases.into_iter().map(|it| pb::Lease {
            id: it.id,
            ttl_seconds: it.ttl_seconds.max(1).unsigned_abs(),
        });
        Ok(Ending {
            revision: self.fetched.revision,
            compact_revision: contents.compact_revision,
            leases: leases.collect(),
            users: Some(contents.users),
            bump: self.bump,
        })
    }

    fn written(&self) -> Result<Written> {
        self.written
            .get()
            .copied()
            .context("the backup has not been read")
    }
}

impl RecordSource for Outgoing {
    type Error = anyhow::Error;

    fn stage(&self) -> Stage {
        self.stage.clone()
    }

    fn description(&self) -> Option<Description> {
        self.description.get().cloned()
    }

    fn read(&self, push: &mut dyn FnMut(Record) -> Result<(), Stopped>) -> Result<Ending> {
        self.pass(&self.place, "Restoring", &mut |mut record| {
            // A slice would keep a whole leaf in memory until its step is sent, and the rest may be history.
            record.key = Bytes::copy_from_slice(&record.key);
            if let Some(put) = &mut record.put {
                put.value = Bytes::copy_from_slice(&put.value);
            }
            Ok(push(record)?)
        })
    }
}

/// Lets a cluster serve clients without data.
pub(super) async fn open_empty(cluster: &Session) -> Result<()> {
    let mut sender = Sender::new(Arc::new(NoData), |step| cluster.import_step(step), |_| {});
    sender
        .send()
        .await
        .map(drop)
        .context("cannot open the cluster without data")
}

impl RecordSource for NoData {
    type Error = Stopped;

    fn stage(&self) -> Stage {
        Stage::default()
    }

    fn description(&self) -> Option<Description> {
        Some(Tally::default().finish(self.read(&mut |_| Ok(())).ok()?))
    }

    fn read(&self, _: &mut dyn FnMut(Record) -> Result<(), Stopped>) -> Result<Ending, Stopped> {
        Ok(Ending {
            revision: 1,
            compact_revision: -1,
            leases: Vec::new(),
            users: None,
            bump: 0,
        })
    }
}

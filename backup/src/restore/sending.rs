//! Sends the data of a chain to a cluster while it is read.
//!
//! Each chain that reaches a revision gives the same records. So an import that has begun can be finished from another
//! base, and by another release. Users and compactions have no revisions, so it takes those that it began with.

use std::hash::{DefaultHasher, Hasher};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use raftery_client::Session;
use raftery_etcd_file::Record;
use raftery_import::{
    Description, Ending, ImportMemory, Obstacle, RecordSource, SendError, Sender, SourceError,
    Stopped, Tally,
};
use raftery_proto::Failure;
use raftery_proto::imports::{self as pb, Progress, Source, Stage, Users};
use tonic::{Code, Status};

use crate::bucket::Bucket;
use crate::fault::Fault;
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

/// A chain doesn't give the data of the import that has begun.
#[derive(Debug, thiserror::Error)]
#[error(
    "this cluster has already imported other data: revision {}, hash {}, bump {}. Repeat that import with the same \
     options, or use a new cluster", .begun.revision, .begun.hash, .begun.bump
)]
pub(super) struct OtherData {
    begun: Source,
    /// The base may have been taken since. Then it may lack the history or the users, which an older one has.
    pub(super) base_may_be_newer: bool,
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
        let (tally, ending, _) = self.tally().await?;
        let source = self.description.get_or_init(|| tally.finish(ending)).source;
        Ok((source, self.written()?))
    }

    /// Reads all data without sending it, and chooses the users with which it is the source of the `begun` import.
    /// Fails with [`OtherData`] if there are none.
    pub(super) async fn resume(self: &Arc<Self>, bucket: &Bucket, begun: Source) -> Result<()> {
        let (tally, ending, of_base) = self.tally().await?;
        let with = |users: Option<Users>| {
            let mut ending = ending.clone();
            ending.users = users;
            tally.clone().finish(ending)
        };
        let mut found = with(ending.users.clone());
        let leases_hash = begun.leases_hash;
        let same_but_for_users = Source {
            leases_hash,
            ..found.source
        };
        if found.source != begun && same_but_for_users == begun {
            let (mut known, mut names) =
                (vec![Some(of_base), None], self.fetched.users_names.clone());
            while found.source != begun {
                if let Some(users) = known.pop() {
                    found = with(users);
                    continue;
                }
                let Some(name) = names.pop() else { break };
                match bucket.header(&self.place, name).await {
                    Ok(header) => found = with(header.users),
                    // The import may not need this object.
                    Err(error) if error.is::<Fault>() => {}
                    Err(error) => return Err(error),
                }
            }
            if found.source == begun {
                self.place.note(
                    "Resuming with the users and roles that this restore began with; their later changes are not \
                     restored",
                );
            }
        }
        if found.source != begun {
            return Err(OtherData {
                begun,
                base_may_be_newer: self.fetched.base.revision == begun.revision,
            }
            .into());
        }
        self.description.get_or_init(|| found);
        Ok(())
    }

    /// Reads all data. Also returns the users of the base.
    async fn tally(self: &Arc<Self>) -> Result<(Tally, Ending, Users)> {
        let this = Arc::clone(self);
        let read = move |place: &Workplace| {
            let (mut tally, mut obstacle) = (Tally::default(), None);
            let ending = this.pass(place, VERIFYING, &mut |record| {
                obstacle = obstacle.take().or_else(|| Obstacle::of_record(&record));
                tally.add(&record);
                Ok(())
            })?;
            if let Some(obstacle) = obstacle.or(Obstacle::of_leases(ending.leases.len())) {
                bail!(obstacle);
            }
            Ok((tally, ending, this.fetched.base.users()?))
        };
        self.place.blocking(read).await
    }

    /// The outer error concerns the backup, and the inner one the cluster. Also returns whether the data exceeds the quota.
    pub(super) async fn send(
        self: &Arc<Self>,
        cluster: &Session,
    ) -> Result<Result<(Written, bool)>> {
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
            Ok(last) => Ok(Ok((self.written()?, last.exceeds_quota))),
            Err(SourceError::Read(error)) => Err(error),
            Err(SourceError::Send(SendError::Refused(status)))
                if status.code() == Code::InvalidArgument =>
            {
                // The cluster may have met a damaged record before the checksum was reached.
                self.check().await?;
                Ok(Err(SendError::Refused(status).into()))
            }
            Err(SourceError::Send(SendError::Refused(status)))
                if Failure::of(&status) == Failure::ImportExceedsMemory =>
            {
                let explained = self.explain_lack_of_memory(&status).await;
                Ok(Err(
                    explained.unwrap_or_else(|| SendError::Refused(status).into())
                ))
            }
            Err(SourceError::Send(error)) => Ok(Err(error.into())),
            Err(error @ (SourceError::Obstacle(_) | SourceError::NeedsLog)) => bail!("{error}"),
        }
    }

    /// Reads all data again to name a sufficient limit. Doing this beforehand would slow down every restore.
    async fn explain_lack_of_memory(self: &Arc<Self>, refusal: &Status) -> Option<anyhow::Error> {
        let this = Arc::clone(self);
        let measure = move |place: &Workplace| {
            ImportMemory::of_stream(|add| {
                let ending = this.pass(place, "Calculating the memory", &mut |record| {
                    add(record);
                    Ok(())
                })?;
                Ok(ending.leases.len() as u64)
            })
        };
        let memory = self.place.blocking(measure).await.ok()?;
        // The rest of the message advises on snapshots.
        let cause = refusal.message().split(". ").next().unwrap_or_default();
        Some(anyhow!(
            "{cause}. {memory} Raise the limit of all members, and repeat the restore"
        ))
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
        let mut written = *self.written.get().context("the backup has not been read")?;
        if let Some(description) = self.description.get() {
            written.users = (description.users.as_ref()).map_or(0, |all| all.users.len() as u64);
        }
        Ok(written)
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

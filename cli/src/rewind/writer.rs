//! Writes the keys of a plan one after another, each in a revision of its own.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use raftery_client::Session;
use tonic::Code;

use super::plan::Plan;
use super::replay::catch_up;
use super::requests::{OUTAGE_MAX, REQUEST_TIMEOUT, explain, guarded_write, send};
use crate::output::escape_key;
use crate::progress::{Progress, Unit};

const REPLAY_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_millis(100);

struct Writer<'a> {
    session: &'a Session,
    plan: &'a mut Plan,
    progress: &'a Progress,
    /// The revision in the latest response to a write.
    revision: i64,
}

pub(super) async fn write_all(
    session: &Session,
    plan: &mut Plan,
    progress: &Progress,
) -> Result<()> {
    let mut writer = Writer {
        session,
        plan,
        progress,
        revision: 0,
    };
    let mut done = 0;
    progress.wait("Reading the changes since the preview");
    loop {
        writer.catch_up().await?;
        let (pending, began) = (writer.plan.pending(), Instant::now());
        if pending.is_empty() {
            break;
        }
        let total = done + pending.len() as u64;
        for at in pending {
            progress.report("Writing the keys", Unit::Steps, done, total);
            writer.write(at).await?;
            done += 1;
            if began.elapsed() >= REPLAY_INTERVAL {
                break;
            }
        }
    }
    // These writes have not arrived, so a later run must not take another client's write for them.
    for at in plan.unanswered() {
        plan.set_sent_after(at, None)?;
    }
    plan.sync()
}

impl Writer<'_> {
    async fn write(&mut self, at: usize) -> Result<()> {
        let began = Instant::now();
        while self.plan.entries[at].state.needs_write(self.plan.goal) {
            let Some(failure) = self.attempt(at).await? else {
                break;
            };
            if began.elapsed() >= OUTAGE_MAX {
                return Err(failure);
            }
            self.progress.note(&format!("{failure}; retrying"));
            tokio::time::sleep(RETRY_AFTER).await;
            self.catch_up().await?;
        }
        Ok(())
    }

    /// Returns the failure if another attempt may succeed.
    async fn attempt(&mut self, at: usize) -> Result<Option<anyhow::Error>> {
        let entry = &self.plan.entries[at];
        let (key, state) = (entry.key.clone(), entry.state);
        let [_, value] = self.plan.values(at)?;
        let is_put = value.is_some();
        let txn = guarded_write(&key, state.expected_mod_revision(), value);
        let is_repeated = state.sent_after.is_some();
        if !is_repeated {
            let newest = self.revision.max(self.plan.replayed_revision);
            self.plan.set_sent_after(at, Some(newest))?;
        }
        let sent = self
            .session
            .try_once(REQUEST_TIMEOUT, async |it| send(it, &txn).await);
        let response = match sent.await {
            Ok(response) => response,
            Err(status) => {
                let failure = explain(&format!("write {}", escape_key(&key)), &status);
                if status.code() == Code::Unavailable {
                    return Ok(Some(failure));
                }
                // etcd executes the write that exceeds its quota, although it returns an error.
                if self.catch_up().await.is_ok() && !is_repeated {
                    self.plan.set_sent_after(at, None)?;
                }
                return Err(failure);
            }
        };
        self.revision = response
            .header
            .context("a response has no header")?
            .revision;
        if response.succeeded {
            self.plan
                .set_state(at, state.after_own_write(self.revision, is_put))?;
            // A cluster without other writers needs no replay.
            if self.revision == self.plan.replayed_revision + 1 {
                self.plan.replayed_revision = self.revision;
            }
            return Ok(None);
        }
        // The earlier attempt may have arrived late.
        if is_repeated {
            self.catch_up().await?;
        }
        if self.plan.entries[at].state.side == state.side {
            self.plan
                .set_state(at, state.after_foreign_write(self.revision))?;
        }
        Ok(None)
    }

    async fn catch_up(&mut self) -> Result<()> {
        Box::pin(catch_up(self.session, self.plan, self.progress)).await
    }
}

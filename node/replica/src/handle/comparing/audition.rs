//! A member with a new image compares its data with that of members with the old one. It raises no alarm:
//! the operator decides what follows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use raftery_proto::Failure;
use raftery_raft::MemberId;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{error, info};

use super::ask_for_hash;
use crate::error::RequestError;
use crate::handle::Handle;
use crate::transport::failure_reason;

/// The pause doubles, because each attempt reads whole stores. All of them outlast the operator's deadline.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const ATTEMPTS_MAX: u32 = 11;

/// How this member's data compares with that of others. Each text is the evidence, for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Comparison {
    /// No other member could be compared so far.
    Unknown(String),
    /// Another member has the same data.
    Equal(String),
    /// All that could be compared have other data. The IDs are the largest group of them that agrees.
    Different(String, Vec<MemberId>),
}

impl Handle {
    /// Begins to compare this member's data with that of `others`, unless this process has done so before.
    ///
    /// # Errors
    /// If the node runs no member.
    pub fn start_comparison(&self, mut others: BTreeSet<MemberId>) -> Result<(), RequestError> {
        others.remove(&self.running()?.me.id);
        self.shared.comparison.get_or_init(|| {
            let (result, receiver) = watch::channel(Comparison::Unknown(
                "the members are still hashing their keys".to_owned(),
            ));
            tokio::spawn(self.clone().compare_until_certain(others, result));
            receiver
        });
        Ok(())
    }

    /// Returns the result so far; `None` if no comparison was started.
    #[must_use]
    pub fn comparison(&self) -> Option<Comparison> {
        Some(self.shared.comparison.get()?.borrow().clone())
    }

    async fn compare_until_certain(
        self,
        others: BTreeSet<MemberId>,
        result: watch::Sender<Comparison>,
    ) {
        let mut differences = 0;
        for attempt in 0..ATTEMPTS_MAX {
            let found = self.compare_with(&others).await;
            let found = found.unwrap_or_else(|error| {
                Comparison::Unknown(format!("it cannot hash its keys: {error}"))
            });
            let (is_news, is_certain) = match &found {
                Comparison::Unknown(_) => (differences < 2, false),
                Comparison::Equal(evidence) => {
                    info!(evidence, "this member has the same data as another");
                    (true, true)
                }
                Comparison::Different(evidence, witnesses) => {
                    differences += 1;
                    if differences == 1 {
                        continue;
                    }
                    error!(
                        evidence,
                        "this member's data differs from that of the others"
                    );
                    (true, witnesses.len() == others.len())
                }
            };
            if is_news {
                result.send_replace(found);
            }
            if is_certain {
                return;
            }
            sleep(FIRST_PAUSE * (1 << attempt)).await;
        }
    }

    async fn compare_with(&self, others: &BTreeSet<MemberId>) -> Result<Comparison, RequestError> {
        let running = self.running()?;
        self.linearizable_barrier().await?;
        let revision = running.read_state().await.store.revision();
        let mut answers = FuturesUnordered::new();
        for &id in others {
            answers.push(async move { (id, ask_for_hash(running, id, revision).await) });
        }
        // All begin at once, since a hash of much data outlasts the next compaction.
        let (own, first) = tokio::try_join!(self.hash_own_keys(revision), answers.next().map(Ok))?;
        let mut answers = futures::stream::iter(first).chain(answers);
        let mut evidence = vec![format!("its hash at revision {revision} is {}", own.hash)];
        let mut groups: BTreeMap<Option<u32>, Vec<MemberId>> = BTreeMap::new();
        while let Some((id, answer)) = answers.next().await {
            let finding = match answer {
                Ok(other) if other.compact_revision != own.compact_revision => {
                    "has compacted other revisions".to_owned()
                }
                Ok(other) if other.hash == own.hash => {
                    return Ok(Comparison::Equal(format!(
                        "{}, like that of member {id}",
                        evidence[0]
                    )));
                }
                Ok(other) => {
                    groups.entry(Some(other.hash)).or_default().push(id);
                    format!("has {}", other.hash)
                }
                // It has applied at least the same entries, and has made fewer revisions of them.
                Err(status) if Failure::of(&status) == Failure::FutureRevision => {
                    groups.entry(None).or_default().push(id);
                    "has no such revision".to_owned()
                }
                Err(status) => format!("gives none ({})", failure_reason(&status)),
            };
            evidence.push(format!("member {id} {finding}"));
        }
        let evidence = evidence.join(", ");
        Ok(match groups.into_values().max_by_key(Vec::len) {
            Some(witnesses) => Comparison::Different(evidence, witnesses),
            None => Comparison::Unknown(evidence),
        })
    }
}

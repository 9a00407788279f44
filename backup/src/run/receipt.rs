//! The results of the proofs that a process has made while the cluster served clients.
//!
//! The operator passes them to the process that starts once clients are locked out. Each result names the conditions
//! under which it holds, and these can be checked without reading the data.

use anyhow::{Result, ensure};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::bucket::Bucket;
use crate::catalog::History;
use crate::fault::Fault;
use crate::name::{AuthStamp, Kind};
use crate::replay::Written;
use crate::workplace::Workplace;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Receipt {
    pub(super) settings: String,
    /// The time that the test restore was asked for.
    pub(super) time: Option<Timestamp>,
    pub(super) proof: Proof,
    pub(super) inventory: Inventory,
    pub(super) verified: Option<Verified>,
}

/// The result of a test restore.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Proof {
    pub(super) history: String,
    pub(super) revision: i64,
    pub(super) time: Timestamp,
    pub(super) new_revision: i64,
    #[serde(flatten)]
    pub(super) written: Written,
    pub(super) bytes: u64,
    pub(super) warnings: Vec<String>,
}

/// A restore of the inventory had the cluster's hash, and the changes up to `revision` are those that the cluster sent.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Verified {
    pub(super) inventory: Inventory,
    pub(super) revision: i64,
    /// The rolling hash of that revision.
    pub(super) fingerprint: u64,
    /// An entry of the cluster's log that is not before that revision, and the random number of its leader.
    pub(super) index: u64,
    pub(super) leadership: u64,
}

/// Identifies the objects of a history that a restore may have read.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Inventory {
    pub(super) history: String,
    /// Later changes and users are left out, because a running backup keeps adding them.
    revision: i64,
    users: Option<i64>,
    digest: u64,
}

impl Inventory {
    /// The history must come from a listing, which has the times at which the objects were stored.
    pub(super) fn of(history: &History) -> Self {
        let mut inventory = Self {
            history: history.id.to_string(),
            revision: history.highest_revision(),
            users: history.newest_stamp().map(AuthStamp::position),
            digest: 0,
        };
        inventory.digest = inventory.digest_in(history);
        inventory
    }

    /// Fails with a [`Fault`] if any of the objects was added, replaced or deleted, or if later users are unreadable.
    pub(super) async fn check(
        &self,
        bucket: &Bucket,
        place: &Workplace,
        history: &History,
    ) -> Result<()> {
        ensure!(
            self.digest_in(history) == self.digest,
            Fault::Mismatch(format!(
                "the objects of the history {} have changed",
                self.history
            ))
        );
        for name in history.users().filter(|it| !self.covers(it.kind)) {
            bucket.header(place, name).await?;
        }
        Ok(())
    }

    fn covers(&self, kind: Kind) -> bool {
        match kind {
            Kind::Base { .. } | Kind::Mismatch { .. } => true,
            Kind::Changes { first, .. } => first <= self.revision,
            Kind::Users(stamp) => Some(stamp.position()) <= self.users,
            Kind::Point { .. } | Kind::Verified { .. } => false,
        }
    }

    fn digest_in(&self, history: &History) -> u64 {
        let mut digest = Sha256::new();
        for it in history
            .objects
            .iter()
            .filter(|it| self.covers(it.name.kind))
        {
            digest.update(format!("{} {} {}\n", it.name, it.bytes, it.stored_at));
        }
        let start = digest.finalize().into_iter().take(8);
        start.fold(0, |number, byte| (number << 8) | u64::from(byte))
    }
}

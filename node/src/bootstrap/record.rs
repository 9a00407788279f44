//! The file `founding`: what a disk has agreed to while it was blank.

use std::io;
use std::path::Path;

use raftery_fs::{Fs, small};
use serde::{Deserialize, Serialize};

use super::agreement::{Stance, Vote};
use super::plan::Plan;

const FOUNDING_FILE: &str = "founding";

/// The contents of the file, as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    incarnation: u64,
    /// Not used, but release 0.12.0 needs it after a rollback.
    waits_for_all: bool,
    /// One for each plan that the node was started with. A node whose flags are changed and changed back
    /// must not forget its promises.
    attempts: Vec<Attempt>,
}

/// A disk's part in founding one cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Attempt {
    pub(super) token: String,
    pub(super) plan: u64,
    pub(super) place: usize,
    pub(super) stance: Stance,
    /// The cluster that the stance refers to.
    cluster_id: Option<u64>,
}

impl Record {
    pub(super) fn load<F: Fs>(fs: &F, data_dir: &Path, incarnation: u64) -> io::Result<Self> {
        let path = data_dir.join(FOUNDING_FILE);
        let found = small::read_with(fs, &path, |it| serde_json::from_slice::<Self>(it).ok())?;
        let own = found.filter(|record| record.incarnation == incarnation);
        Ok(own.unwrap_or_else(|| Self::empty(incarnation)))
    }

    pub(super) fn stance(&self, plan: &Plan, place: usize) -> Stance {
        match self.position(plan, place) {
            Some(at) => self.attempts[at].stance.clone(),
            None => Stance::Voting(Vote::default()),
        }
    }

    pub(super) fn attempt_for(&self, cluster_id: u64) -> Option<&Attempt> {
        (self.attempts.iter()).find(|attempt| attempt.cluster_id == Some(cluster_id))
    }

    /// Makes a stance durable, unless it is already. After an error the process must end.
    pub(super) fn save<F: Fs>(
        &mut self,
        fs: &F,
        data_dir: &Path,
        (plan, place): (&Plan, usize),
        stance: &Stance,
    ) -> io::Result<()> {
        if self.stance(plan, place) == *stance {
            return Ok(());
        }
        if let Some(at) = self.position(plan, place) {
            self.attempts.remove(at);
        }
        self.attempts.push(Attempt {
            token: plan.token.clone(),
            plan: plan.fingerprint(),
            place,
            stance: stance.clone(),
            cluster_id: match stance {
                Stance::Founds(founders) => Some(plan.cluster_id(founders)),
                Stance::Reached(cluster_id) => Some(*cluster_id),
                Stance::Voting(_) => None,
            },
        });
        self.write(fs, data_dir)
    }

    /// Writes the record. A process that was killed may have left it in the page cache only, so a node
    /// calls this before it shows a stance that it has loaded.
    pub(super) fn write<F: Fs>(&self, fs: &F, data_dir: &Path) -> io::Result<()> {
        let bytes = serde_json::to_vec(self).expect("numbers, strings and lists always encode");
        small::replace(fs, &data_dir.join(FOUNDING_FILE), &bytes)
    }

    /// Returns true if the disk has agreed to nothing yet.
    pub(super) fn is_empty(&self) -> bool {
        self.attempts.is_empty()
    }

    fn empty(incarnation: u64) -> Self {
        Self {
            incarnation,
            waits_for_all: false,
            attempts: Vec::new(),
        }
    }

    fn position(&self, plan: &Plan, place: usize) -> Option<usize> {
        let key = (plan.fingerprint(), place);
        (self.attempts.iter()).position(|attempt| (attempt.plan, attempt.place) == key)
    }
}

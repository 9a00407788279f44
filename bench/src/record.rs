//! The stored results of `publish`, from which the pages are generated.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use crate::case::{Case, Sizes, TrialId};
use crate::noise::Noise;
use crate::readings::TrialResult;
use crate::results::Stamp;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) stamp: Stamp,
    /// The SHA-256 of each binary, by its name.
    pub(crate) binaries: BTreeMap<String, String>,
    pub(crate) sizes: Sizes,
    /// The highest values of all trials that count.
    pub(crate) noise: Noise,
    /// The attempts that were discarded because the machine was busy.
    pub(crate) disturbed: Vec<TrialId>,
    /// The attempts that failed on a quiet machine.
    pub(crate) failed: Vec<TrialId>,
    pub(crate) trials: Vec<TrialResult>,
}

impl Record {
    pub(crate) fn new(stamp: Stamp, binaries: BTreeMap<String, String>, sizes: Sizes) -> Self {
        Self {
            stamp,
            binaries,
            sizes,
            noise: Noise::default(),
            disturbed: Vec::new(),
            failed: Vec::new(),
            trials: Vec::new(),
        }
    }

    /// Adds an attempt at a trial. Fails if the attempt does not count.
    pub(crate) fn add(
        &mut self,
        id: TrialId,
        outcome: Result<TrialResult>,
        noise: Noise,
        noise_max: Noise,
    ) -> Result<()> {
        if noise.exceeds(noise_max) {
            self.disturbed.push(id);
            bail!("the machine was busy");
        }
        self.trials
            .push(outcome.inspect_err(|_| self.failed.push(id))?);
        self.noise = self.noise.max(noise);
        Ok(())
    }

    pub(crate) fn missing(&self, case: Case) -> Vec<TrialId> {
        let mut ids = TrialId::all(case, case.columns(), case.rounds().min(self.stamp.rounds));
        ids.retain(|id| self.trials.iter().all(|it| it.id != *id));
        ids
    }

    pub(crate) fn incomplete_cases(&self) -> Vec<String> {
        let cases = Case::PUBLISHED
            .iter()
            .filter(|it| !self.missing(**it).is_empty());
        cases.map(|it| it.name()).collect()
    }

    /// Returns why the trials of `saved` cannot be a part of this run. The commit may differ if it builds the same binaries.
    pub(crate) fn conflict_with(&self, saved: &Self) -> Option<String> {
        let setup = |it: &Self| {
            let machine = it.stamp.machine.clone();
            (
                machine.processor,
                machine.cores,
                machine.kernel,
                machine.file_system,
                it.sizes,
            )
        };
        match self
            .binaries
            .iter()
            .find(|(name, hash)| saved.binaries.get(*name) != Some(hash))
        {
            Some((name, _)) => Some(format!("{name} has changed")),
            None => (setup(self) != setup(saved))
                .then(|| "the machine or the sizes have changed".to_owned()),
        }
    }

    /// Discards the trials of these cases.
    pub(crate) fn forget(&mut self, cases: &[Case]) {
        self.trials.retain(|it| !cases.contains(&it.id.case));
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::machine::Machine;

    /// Returns a record with all trials, which have no readings.
    pub(crate) fn complete() -> Record {
        let stamp = Stamp {
            date: "2026-01-01".into(),
            machine: Machine::default(),
            commit: Some("abc".into()),
            raftery_version: "raftery-node 1".into(),
            etcd_version: "etcd 3".into(),
            rounds: 3,
        };
        let mut record = Record::new(
            stamp,
            [("etcd".into(), "1".into())].into(),
            Sizes::PUBLISHED,
        );
        let ids = Case::PUBLISHED.iter().flat_map(|it| record.missing(*it));
        record.trials = ids
            .map(|id| TrialResult {
                id,
                readings: Vec::new(),
                timeline: None,
            })
            .collect();
        record
    }

    #[test]
    fn only_the_same_binaries_machine_and_sizes_resume() {
        let conflict = |change: fn(&mut Record)| {
            let mut saved = complete();
            change(&mut saved);
            complete().conflict_with(&saved)
        };
        assert_eq!(conflict(|it| it.stamp.machine.sync_micros = 7.0), None);
        assert_eq!(
            conflict(|it| it.binaries = [("etcd".into(), "2".into())].into()).unwrap(),
            "etcd has changed"
        );
        assert!(conflict(|it| it.stamp.machine.cores = 64).is_some());
        assert!(conflict(|it| it.sizes = Sizes::REHEARSAL).is_some());
    }

    #[test]
    fn disturbed_and_failed_attempts_do_not_count() {
        let mut record = complete();
        let trial = record.trials.remove(0);
        let noise = |foreign_percent, steal_percent| Noise {
            foreign_percent,
            steal_percent,
        };
        let (id, limit, quiet) = (trial.id, noise(5.0, 5.0), noise(1.0, 2.0));
        for busy in [noise(6.0, 0.0), noise(0.0, 6.0)] {
            assert!(record.add(id, Ok(trial.clone()), busy, limit).is_err());
        }
        assert!(
            record
                .add(id, Err(anyhow::anyhow!("timeout")), quiet, limit)
                .is_err()
        );
        assert_eq!(record.missing(id.case), [id]);
        record.add(id, Ok(trial), quiet, limit).unwrap();
        assert_eq!(record.missing(id.case), []);
        assert_eq!(
            (record.disturbed.len(), record.failed.len(), record.noise),
            (2, 1, quiet)
        );
    }

    #[test]
    fn a_resumed_run_measures_only_what_is_missing() {
        let mut record = complete();
        let lost = record.trials.remove(4).id;
        assert_eq!(record.missing(lost.case), [lost]);
        record.forget(&[Case::Zones]);
        assert_eq!(record.incomplete_cases(), ["saturated", "zones"]);
    }
}

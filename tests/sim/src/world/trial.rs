//! Upgrades the members during the random faults, rolls some of them back, and checks the trial period: the cluster
//! version never rises before every member has run the new build for that long, and it rises in the end.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_raft::{Instant, MemberId, Membership};
use raftery_state::{ClusterVersion, Members, TrialClock, VersionConsent};

use super::{BrokenProperty, World};
use crate::queue::Event;

const OLD: ClusterVersion = ClusterVersion::OLDEST_PEER;
const NEW: ClusterVersion = ClusterVersion::HIGHEST;
const PERIOD: Duration = Duration::from_secs(2);
/// Every fourth start of a member takes the old build again, while that is still possible.
const ROLLBACK_EVERY: u64 = 4;

/// The builds of the members, and their trial clocks.
#[derive(Debug, Default)]
pub(super) struct Trials {
    members: BTreeMap<MemberId, MemberTrial>,
    checked_at: Instant,
    has_proposed: bool,
    pub(super) counts: TrialCounts,
}

/// What has happened in runs with a trial.
#[derive(Clone, Copy, Debug, Default)]
pub struct TrialCounts {
    /// Starts that continued a stored clock.
    pub resumed: u64,
    /// Starts of the old build after the new one.
    pub rollbacks: u64,
    /// Runs in which the version rose before the faults ended.
    pub early_ends: u64,
}

#[derive(Debug, Default)]
struct MemberTrial {
    process: u64,
    /// The contents of the file.
    stored: Option<String>,
    /// The clock at the start of a process of the new build.
    clock: Option<TrialClock>,
    uptime: Duration,
    save_at: Duration,
    has_run_old: bool,
    /// How long the new build has really run since the old one last did.
    truth: Duration,
}

impl Trials {
    pub(super) fn consent(&self, id: MemberId) -> Option<VersionConsent> {
        let member = self.members.get(&id)?;
        Some(match member.clock {
            Some(clock) => clock.after(member.uptime).consent(Some(PERIOD)),
            None => VersionConsent::at_once(OLD),
        })
    }

    /// Checks a leader's decision to raise the version from `current` to `to`.
    pub(super) fn check_raise(
        &mut self,
        (current, to): (ClusterVersion, ClusterVersion),
        membership: &Membership,
        records: &Members,
    ) -> Result<(), BrokenProperty> {
        if to <= OLD {
            return Ok(());
        }
        self.has_proposed = true;
        let has_disk = |id: &MemberId| records.get(id).is_none_or(|it| it.incarnation.is_some());
        for id in membership.members().filter(has_disk) {
            let member = &self.members[&id];
            if member.truth < PERIOD && (current == OLD || member.has_run_old) {
                let what = format!("{id} has run the new build for only {:?}", member.truth);
                return Err(("a trial never ends early", what));
            }
        }
        Ok(())
    }
}

impl World<'_> {
    pub(super) fn run_upgrade_trial(&mut self) -> Result<(), BrokenProperty> {
        self.trials = Some(Trials::default());
        self.create_cluster()?;
        for event in [
            Event::Write,
            Event::Operate,
            Event::Crash,
            Event::Split,
            Event::Suspend,
        ] {
            self.schedule_next(event);
        }
        while self.report.events < self.options.events / 8 {
            self.next_event()?;
        }
        self.upgrade_the_rest()?;
        while !self.is_healing() {
            self.next_event()?;
        }
        let has_ended = self.has_version(NEW);
        self.trials.as_mut().expect("set above").counts.early_ends += u64::from(has_ended);
        self.upgrade_the_rest()?;
        self.converge()?;
        let end = self.now + 5 * PERIOD;
        // A member whose log is lost never starts again, and holds the version until it is replaced.
        while !self.has_version(NEW) && !self.awaits_replacement() {
            if self.now >= end {
                let what = "the version stays although all members run the new build";
                return Err(("a trial ends", what.into()));
            }
            self.next_event()?;
        }
        Ok(())
    }

    fn has_version(&self, version: ClusterVersion) -> bool {
        let mut running = self.members.values().filter_map(|it| it.running.as_ref());
        running.any(|it| it.node.state.cluster.settings.cluster_version == version)
    }

    fn awaits_replacement(&self) -> bool {
        let mut members = self
            .latest()
            .into_iter()
            .flat_map(|it| it.membership.members());
        members.any(|id| self.members.get(&id).is_some_and(|it| it.is_log_lost))
    }

    /// Restarts the members that run the old build.
    fn upgrade_the_rest(&mut self) -> Result<(), BrokenProperty> {
        let trials = self.trials.iter().flat_map(|it| &it.members);
        let old = Vec::from_iter(
            trials
                .filter(|(_, it)| it.clock.is_none())
                .map(|(id, _)| *id),
        );
        for id in old {
            if self.members.get(&id).is_some_and(|it| it.running.is_some()) {
                self.crash_now(id);
                self.start(id)?;
            }
        }
        Ok(())
    }

    /// Lets the clocks of the running members advance, and notices their starts.
    pub(super) fn advance_trials(&mut self) {
        let (is_healing, now) = (self.is_healing(), self.now);
        let has_begun = self.report.events >= self.options.events / 8;
        let Some(trials) = &mut self.trials else {
            return;
        };
        let passed = now.since(std::mem::replace(&mut trials.checked_at, now));
        for (id, host) in self.members.iter().filter(|(_, it)| it.running.is_some()) {
            let member = trials.members.entry(*id).or_default();
            if member.process != host.process {
                let may_roll_back = !is_healing && !trials.has_proposed;
                let is_old = !has_begun || (may_roll_back && host.process % ROLLBACK_EVERY == 0);
                trials.counts.rollbacks += u64::from(is_old && member.clock.is_some());
                let clock = TrialClock::resume(member.stored.as_deref(), NEW, host.process - 1);
                trials.counts.resumed += u64::from(!is_old && !clock.has_run().is_zero());
                member.clock = (!is_old).then_some(clock);
                member.has_run_old |= is_old;
                (member.process, member.uptime) = (host.process, Duration::ZERO);
                member.save_at = Duration::ZERO;
            } else {
                member.uptime += passed;
                member.truth += passed;
            }
            match member.clock {
                None => member.truth = Duration::ZERO,
                Some(clock) if member.uptime >= member.save_at => {
                    member.stored = Some(clock.after(member.uptime).encode());
                    member.save_at = member.uptime + TrialClock::save_period(member.uptime);
                }
                Some(_) => {}
            }
        }
    }
}

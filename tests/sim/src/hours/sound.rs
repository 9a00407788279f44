//! An hour in the life of a cluster in which no member is bad.

use std::time::Duration;

use fastrand::Rng;
use raftery_raft::ConfChange;

use super::{Cluster, Machine, Noise, id};
use crate::faults::micros;

/// The scores are looked at so often.
const STEP_SECONDS: u64 = 5;
/// A member returns from a restart with the scores of its absence. So, as for the operator, they must last.
const DEFECTIVE_SECONDS: u64 = 60;

#[derive(Clone, Copy, Debug)]
enum Change {
    Noise,
    Zones,
    Join,
    Rollout,
    Overload,
    SharedDisk,
    Resets,
}

/// Runs at least an hour of jitter, zones, joins, rollouts, overload, a shared slow disk and reset connections.
/// Returns the number of hand-overs.
///
/// # Errors
/// If a member is called defective or sheds clients, or if a change causes more hand-overs than it may.
pub fn sound_hour(seed: u64) -> Result<u32, String> {
    let mut rng = Rng::with_seed(seed);
    let size = if rng.u8(..4) == 0 { 5 } else { 3 };
    let machines = (0..size).map(|_| somewhere(&mut rng)).collect();
    let mut cluster = Cluster::new(seed, machines, Noise::Syncs(1));
    let mut hand_overs = 0;
    let mut change = Change::Zones;
    while cluster.now.0 < Duration::from_hours(1) {
        cluster.call_every = (rng.u8(..4) > 0).then(|| micros(&mut rng, 100_000, 1_000_000));
        let checked = cluster.go_through(change).and_then(|hand_overs_max| {
            cluster.check_for(rng.u64(120..240))?;
            match cluster.seen.hand_overs {
                count if count > hand_overs_max => Err(format!("{count} hand-overs")),
                count => Ok(count),
            }
        });
        let seen = std::mem::take(&mut cluster.seen);
        hand_overs += checked.map_err(|what| {
            let (now, noise, verdicts) = (cluster.now.0, cluster.noise, seen.verdicts);
            let delays = Vec::from_iter(cluster.machines.iter().map(|it| it.delay));
            format!("seed {seed} at {now:.0?}: {what} after {change:?}; {noise:?}, {delays:.0?}, {verdicts:?}")
        })?;
        change = [
            Change::Noise,
            Change::Zones,
            Change::Join,
            Change::Rollout,
            Change::Overload,
            Change::SharedDisk,
            Change::Resets,
        ][rng.usize(..7)];
    }
    Ok(hand_overs)
}

/// Returns a machine in a zone of the region, or sometimes in another region.
fn somewhere(rng: &mut Rng) -> Machine {
    Machine {
        delay: match rng.u8(..5) {
            0 => micros(rng, 10_000, 80_000),
            _ => micros(rng, 0, 1_000),
        },
        ..Machine::default()
    }
}

impl Cluster {
    /// Returns how often the network has changed for the leader.
    fn go_through(&mut self, change: Change) -> Result<u32, String> {
        let members = self.running();
        let any = members[self.rng.usize(..members.len())];
        match change {
            Change::Noise => {
                let noises = [
                    Noise::Syncs(self.rng.u8(..10)),
                    Noise::Jitter,
                    Noise::Stalls,
                ];
                self.noise = noises[self.rng.usize(..3)];
            }
            Change::Zones => {
                for machine in &mut self.machines {
                    if machine.delay < Duration::from_millis(10) {
                        machine.delay = micros(&mut self.rng, 0, 2_000);
                    }
                }
            }
            Change::Join => self.replace(any)?,
            Change::Rollout => {
                for member in &members {
                    self.stop(*member);
                    let away = self.rng.u64(5..60);
                    self.check_for(away)?;
                    self.start(*member);
                    self.check_for(40)?;
                }
                // Each absence changes who reaches a majority soonest.
                return Ok(members.len() as u32);
            }
            Change::Overload => {
                let rate = 125_000.0 * 10_f64.powf(self.rng.f64());
                self.on_all(|machine| machine.bytes_per_second = Some(rate));
                let bytes = (rate * (0.01 + self.rng.f64() / 20.0)) as usize;
                let callers = self.rng.usize(2..64);
                self.write_greedily(any, callers, bytes, Duration::from_secs(40));
                self.check_for(60)?;
                self.on_all(|machine| machine.bytes_per_second = None);
                return Ok(0);
            }
            Change::SharedDisk => {
                let sync = micros(&mut self.rng, 10_000, 200_000);
                self.on_all(|machine| machine.sync = sync);
                self.check_for(120)?;
                self.on_all(|machine| machine.sync = Duration::ZERO);
                return Ok(0);
            }
            Change::Resets => {
                for _ in 0..10 {
                    let member = members[self.rng.usize(..members.len())];
                    self.reset_connections(member);
                    self.check_for(10)?;
                }
                // On slow links, a reset may cause an election, which a distant member may win.
                return Ok(self.seen.elections.saturating_sub(self.seen.hand_overs));
            }
        }
        Ok(1)
    }

    fn replace(&mut self, old: usize) -> Result<(), String> {
        let machine = somewhere(&mut self.rng);
        let new = self.add_learner(machine);
        self.check_for(40)?;
        self.start(new);
        self.check_for(60)?;
        self.change(ConfChange::Promote { id: id(new) });
        self.stop(old);
        self.run(Duration::from_secs(3));
        self.change(ConfChange::Remove { id: id(old) });
        Ok(())
    }

    fn on_all(&mut self, change: impl Fn(&mut Machine)) {
        self.machines.iter_mut().for_each(change);
    }

    fn check_for(&mut self, seconds: u64) -> Result<(), String> {
        for _ in 0..seconds / STEP_SECONDS {
            self.run(Duration::from_secs(STEP_SECONDS));
            if let Some(member) = self.seen.shedding.first() {
                return Err(format!("{member} sheds clients"));
            }
            for member in self.running() {
                let is_defective = self.score(member).is_defective();
                let seconds = &mut self.nodes[member].defective_seconds;
                *seconds = (*seconds + STEP_SECONDS) * u64::from(is_defective);
                if *seconds >= DEFECTIVE_SECONDS {
                    return Err(format!("{member} is defective"));
                }
            }
        }
        Ok(())
    }
}

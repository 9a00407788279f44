//! Ends some of the runs with an outage, after which a lease must have its whole time again, and no more.

use std::time::Duration;

use raftery_raft::MemberId;

use super::crash::Crash;
use super::leases::{LAST_TTL, OUTLIVES_MAX};
use super::{BrokenProperty, HEALING_MAX, World};
use crate::faults::micros;

/// One in this many of the remaining runs ends with an outage.
const RUNS_PER_OUTAGE: u8 = 4;
/// A lease may be this much shorter: clocks run apart by one hundredth.
const DRIFT_MAX: Duration = Duration::from_millis(50);

/// The ways in which nobody can renew a lease.
#[derive(Clone, Copy, Debug)]
enum Outage {
    FollowersCrash,
    AllCrash,
    FollowersFreeze,
    AllFreeze,
}

impl World<'_> {
    /// After all members agree, a client is granted a lease that it never renews, and an outage follows.
    /// Returns false if this run ends without that.
    pub(super) fn outlast_final_outage(&mut self) -> Result<bool, BrokenProperty> {
        if self.rng.u8(..RUNS_PER_OUTAGE) > 0 {
            return Ok(false);
        }
        let Some(leader) = self.leader().filter(|leader| self.can_lose(*leader)) else {
            return Ok(false);
        };
        let Some(lease) = self.grant_final_lease(leader)? else {
            return Ok(false);
        };
        let used = micros(&mut self.rng, 1_000_000, 3_000_000);
        self.run_for(used)?;
        if !self.leads(leader) {
            return Ok(false);
        }
        let lasts = micros(&mut self.rng, 2_200_000, 5_000_000);
        let ended_at = self.now + lasts;
        self.begin_outage(leader, lasts);
        self.run_for(lasts)?;

        let mut led_at = self.now;
        while !self.is_led() || !self.is_revoked(lease) {
            if !self.is_led() {
                led_at = self.now;
            }
            if self.now > (led_at + LAST_TTL + OUTLIVES_MAX).min(ended_at + HEALING_MAX) {
                let what = format!("lease {lease} still exists; the outage ended at {ended_at:?}");
                return Err(("no lease outlives its holder", what));
            }
            self.next_event()?;
        }
        let lived = self.now.since(ended_at);
        if lived + DRIFT_MAX < LAST_TTL {
            let what = format!("lease {lease} has expired {lived:?} after the outage");
            return Err(("leases survive an outage", what));
        }
        Ok(true)
    }

    fn begin_outage(&mut self, leader: MemberId, lasts: Duration) {
        use Outage::{AllCrash, AllFreeze, FollowersCrash, FollowersFreeze};
        let outage = [FollowersCrash, AllCrash, FollowersFreeze, AllFreeze][self.rng.usize(..4)];
        self.print(format_args!("an outage of {lasts:?} begins: {outage:?}"));
        // Members whose clocks all stand still can't notice an outage. It then doesn't count for leases.
        self.settings.may_clocks_stop = false;
        let away = u64::try_from(lasts.as_micros()).expect("a few seconds");
        let crash = Crash {
            loses_all: true,
            damages_sector: false,
            away: away..away + 300_000,
        };
        let running = self.members.iter().filter(|(_, it)| it.running.is_some());
        for id in running.map(|(id, _)| *id).collect::<Vec<_>>() {
            match outage {
                FollowersCrash | FollowersFreeze if id == leader => {}
                FollowersCrash | AllCrash => self.crash_with(id, crash.clone()),
                FollowersFreeze | AllFreeze => self.suspend_for(id, lasts),
            }
        }
    }

    /// Whether the leader has applied all that is committed, and the lease is gone.
    fn is_revoked(&self, lease: i64) -> bool {
        let leader = self
            .leader()
            .and_then(|id| self.members[&id].running.as_ref());
        leader.is_some_and(|leader| {
            leader.node.state.applied().index == leader.raft().commit()
                && leader.node.state.cluster.leases.get(lease).is_none()
        })
    }
}

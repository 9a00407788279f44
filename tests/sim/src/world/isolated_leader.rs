//! Ends some of the runs with an isolated leader. After all members agree, the leader requests that
//! nobody campaigns for an hour, and is then isolated for good. Such requests only delay campaigns,
//! so another leader must soon be elected.

use std::time::Duration;

use super::{BrokenProperty, World};
use crate::invariants::Observation;

/// One in this many runs ends like this.
const RUNS_PER_ISOLATION: u8 = 8;
/// Time for the request to reach all members.
const PROPAGATION_TIME: Duration = Duration::from_millis(300);
/// The requested delay.
const REQUESTED_DELAY: Duration = Duration::from_secs(3600);

impl World<'_> {
    pub(super) fn isolate_final_leader(&mut self) -> Result<(), BrokenProperty> {
        let Some((leader, others)) = self.calm_cluster() else {
            return Ok(());
        };
        if others.len() < 2 || self.rng.u8(..RUNS_PER_ISOLATION) > 0 {
            return Ok(());
        }
        self.print(format_args!("{leader} requests that nobody campaigns"));
        let wishes = others.iter().map(|id| (*id, REQUESTED_DELAY)).collect();
        self.input(leader, |it, _| it.raft_mut().set_election_delays(wishes))?;
        let spread = self.now + PROPAGATION_TIME;
        while self.now < spread {
            self.next_event()?;
        }
        self.print(format_args!("{leader} is isolated for good"));
        self.faults().last_wishes += 1;
        self.isolate(leader);
        let cut_at = self.now;
        while !others.iter().any(|id| self.leads(*id)) {
            self.next_event()?;
            let leaderless = self.now.since(cut_at);
            self.invariants
                .observe(&Observation::Healed { leaderless })?;
        }
        Ok(())
    }
}

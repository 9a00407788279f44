//! Histories with random combinations of faults.

use std::time::Duration;

use anyhow::Result;
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::Link;
use raftery_e2e::slowfs::Fault;
use raftery_e2e::wait;

use super::disks::EXIT_SYNC_FAILED;
use super::{ANSWERS_MIN, MEMBERS, PRODUCTION_MEMBERS, TIMEOUT, Trial};

const READS: usize = 10;
/// How often members that have exited are looked for while no write is acknowledged.
const RESTART_INTERVAL: Duration = Duration::from_secs(2);
/// Time in which the members must have taken each shortcut for followers.
const SHORTCUT_TIMEOUT: Duration = Duration::from_secs(180);

#[tokio::test(flavor = "multi_thread")]
async fn histories_are_linearizable_while_anything_happens_to_anyone() -> Outcome {
    combine_faults(MEMBERS).await
}

#[tokio::test(flavor = "multi_thread")]
async fn five_members_are_linearizable_while_anything_happens_to_anyone() -> Outcome {
    combine_faults(PRODUCTION_MEMBERS).await
}

async fn combine_faults(members: usize) -> Outcome {
    let mut trial = Trial::with_disks(members).await?;
    let lasts = Duration::from_secs(if is_soak() { 240 } else { 20 });
    while trial.progress.elapsed() < lasts || trial.is_too_short() {
        // Inject up to as many faults at a time as there are members. The quorum may be lost until they are healed.
        for _ in 0..trial.rng.usize(1..=members) {
            trial.inject_random_fault().await?;
            trial.wait(0..400).await;
        }
        trial.wait(0..1500).await;
        trial.heal().await?;
        trial.wait_until_recovered(None).await?;
    }
    for index in 0..trial.members() {
        trial.wait_until_recovered(Some(index)).await?;
    }
    Ok(trial.finish().await?)
}

/// Followers commit before their leader here. Uneven links let a read overtake their acknowledgements.
#[tokio::test(flavor = "multi_thread")]
async fn history_is_linearizable_across_zones() -> Outcome {
    let mut trial = Trial::with_disks(MEMBERS).await?;
    trial.spread_over_zones();
    let lasts = Duration::from_secs(if is_soak() { 240 } else { 20 });
    // Members take no shortcut while the machine is so busy that round trips are long.
    let mut unseen = vec![
        "raftery_early_commits_total",
        "raftery_follower_reads_without_round_total",
    ];
    while trial.progress.elapsed() < lasts || trial.is_too_short() || !unseen.is_empty() {
        trial.wait(1_000..4_000).await;
        trial.remove_counted(&mut unseen).await;
        let is_in_time = unseen.is_empty() || trial.progress.elapsed() < SHORTCUT_TIMEOUT;
        assert!(is_in_time, "no member has counted {unseen:?}");
        trial.inject_random_fault().await?;
        trial.wait(0..1_000).await;
        trial.heal().await?;
        trial.wait_until_recovered(None).await?;
    }
    for index in 0..trial.members() {
        trial.wait_until_recovered(Some(index)).await?;
    }
    Ok(trial.finish().await?)
}

impl Trial {
    /// The faults continue until enough operations are answered, which takes longer on a busy machine.
    fn is_too_short(&self) -> bool {
        self.recorder.answered() < ANSWERS_MIN
    }

    /// Removes the counters that are above zero at some member. A member that is restarting doesn't answer.
    async fn remove_counted(&self, counters: &mut Vec<&str>) {
        for node in &self.cluster.nodes {
            for counter in counters.clone() {
                if node.metric(counter).await.is_ok_and(|count| count > 0) {
                    counters.retain(|other| *other != counter);
                }
            }
        }
    }

    /// Gives each link a delay of its own, also after each healing.
    fn spread_over_zones(&mut self) {
        self.has_zones = true;
        for from in 0..MEMBERS {
            for to in (0..MEMBERS).filter(|to| *to != from) {
                let delay = Duration::from_millis(self.rng.u64(1..15));
                self.network.set(from, to, Link::delayed(delay));
            }
        }
    }

    /// Injects a random fault, with a preference for the leader if there is one.
    async fn inject_random_fault(&mut self) -> Result<()> {
        let victim = match self.rng.bool() {
            true => self.rng.usize(0..self.members()),
            false => {
                let leader = self.cluster.leader(Duration::from_millis(200)).await;
                leader.map_or(0, |(index, _)| index)
            }
        };
        let other = self.other_than(victim);
        let link = match self.rng.u8(0..3) {
            0 => Link::Cut,
            1 => Link::Holds,
            _ => Link::delayed(Duration::from_millis(self.rng.u64(10..500))),
        };
        match self.rng.u8(0..8) {
            0 => {
                self.print("killed", victim);
                self.cluster.nodes[victim].kill()?;
            }
            1 | 2 => {
                self.print("frozen", victim);
                self.cluster.nodes[victim].freeze()?;
            }
            3 => {
                self.print(&format!("isolated ({link:?})"), victim);
                self.network.isolate(victim, link);
            }
            4 => {
                self.print(&format!("outbound links ({link:?})"), victim);
                self.network.set_outbound(victim, link);
            }
            5 => {
                self.print(&format!("link to another ({link:?})"), victim);
                self.network.set(victim, other, link);
            }
            6 => {
                let delay = Duration::from_millis(self.rng.u64(10..300));
                self.print(&format!("syncs take {delay:?} longer"), victim);
                self.disks[victim].inject(Fault::SlowSyncs(delay))?;
            }
            _ => {
                self.print("syncs fail", victim);
                self.disks[victim].inject(Fault::FailingSyncs)?;
            }
        }
        Ok(())
    }

    /// Waits until a member (`None`: any) acknowledges a write. After a failed sync, a member takes a
    /// second or two to close its connections and exit, so `heal` may not have restarted it.
    async fn wait_until_recovered(&mut self, index: Option<usize>) -> Result<()> {
        wait::until("the cluster has recovered", TIMEOUT, async || {
            for node in &mut self.cluster.nodes {
                let status = node.process()?.exit_status()?;
                if status.is_some_and(|status| status.code() == Some(EXIT_SYNC_FAILED)) {
                    node.start()?;
                }
            }
            self.recorder.serves(index, RESTART_INTERVAL).await
        })
        .await?;
        Ok(())
    }

    /// Heals all faults. Reads are sent to every member first, so that frozen members find them
    /// when they continue.
    async fn heal(&mut self) -> Result<()> {
        for index in 0..self.members() {
            self.recorder.send_reads(index, READS).await?;
        }
        self.network.heal();
        if self.has_zones {
            self.spread_over_zones();
        }
        for disk in &mut self.disks {
            disk.heal()?;
        }
        for node in &mut self.cluster.nodes {
            node.thaw()?;
        }
        // Give nodes time to notice a failed sync and to exit.
        self.wait(100..300).await;
        for node in &mut self.cluster.nodes {
            if node.process()?.exit_status()?.is_some() {
                node.start()?;
            }
        }
        Ok(())
    }
}

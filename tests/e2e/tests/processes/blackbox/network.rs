//! Histories with cut, held and slow links.

use std::time::Duration;

use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::Link;

use super::{ANSWERS_MIN, TIMEOUT, Trial};

const READS: usize = 30;

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_cut_off_from_all_others_serves_no_stale_read() -> Outcome {
    let mut trial = Trial::start().await?;
    for link in [Link::Cut, Link::Holds, Link::Cut, Link::Holds] {
        let old = trial.leader().await?;
        trial.print(&format!("isolated ({link:?}), the leader"), old);
        trial.network.isolate(old, link);
        trial.wait_until_others_serve(old).await?;
        // The old leader gets reads while it may still believe that it leads.
        trial.recorder.send_reads(old, READS).await?;
        trial.wait(0..1000).await;
        trial.network.heal();
        trial.wait_until_all_ready().await?;
    }
    Ok(trial.finish().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn histories_are_linearizable_while_links_are_cut_one_way() -> Outcome {
    let mut trial = Trial::start().await?;
    for round in 0..6 {
        let leader = trial.leader().await?;
        let follower = trial.follower().await?;
        let link = match trial.rng.bool() {
            true => Link::Cut,
            false => Link::Holds,
        };
        match round {
            0 | 3 => {
                trial.print(&format!("outbound links ({link:?}) of the leader"), leader);
                trial.network.set_outbound(leader, link);
            }
            1 | 4 => {
                trial.print(&format!("inbound links ({link:?}) of the leader"), leader);
                trial.network.set_inbound(leader, link);
            }
            2 => {
                trial.print(&format!("inbound links ({link:?}) of a follower"), follower);
                trial.network.set_inbound(follower, link);
            }
            _ => {
                // Both still reach the third member.
                trial.print(&format!("link to the leader ({link:?})"), follower);
                trial.network.set(leader, follower, link);
                trial.network.set(follower, leader, link);
            }
        }
        trial.recorder.serves(None, TIMEOUT).await?;
        trial.wait(1500..3000).await;
        trial.recorder.serves(None, TIMEOUT).await?;
        trial.network.heal();
        trial.wait_until_all_ready().await?;
    }
    Ok(trial.finish().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_follower_comes_back_without_disturbing_the_leader() -> Outcome {
    let mut trial = Trial::with(
        Vec::new(),
        Cluster::with_fixed_timers(super::MEMBERS, "asserts that the term is unchanged")?,
    )
    .await?;
    for link in [Link::Cut, Link::Holds] {
        let (leader, before) = trial.cluster.leader(TIMEOUT).await?;
        let follower = trial.follower().await?;
        trial.print(&format!("isolated ({link:?}), a follower"), follower);
        trial.network.isolate(follower, link);
        // Without pre-vote, the follower would campaign several times in this time.
        trial.wait(4000..5000).await;
        trial.recorder.serves(Some(leader), TIMEOUT).await?;
        trial.network.heal();
        trial.wait_until_all_ready().await?;
        let (after, status) = trial.cluster.leader(TIMEOUT).await?;
        assert_eq!((after, status.term), (leader, before.term), "{link:?}");
    }
    Ok(trial.finish().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn histories_are_linearizable_over_links_that_are_slow_in_different_ways() -> Outcome {
    let mut trial = Trial::start().await?;
    // On a busy machine, five rounds have too few answers.
    for round in 0..50 {
        if round >= 5 && trial.recorder.answered() >= ANSWERS_MIN {
            break;
        }
        for from in 0..super::MEMBERS {
            for to in (0..super::MEMBERS).filter(|to| *to != from) {
                let delay = Duration::from_millis(trial.rng.u64(0..100));
                trial.network.set(from, to, Link::delayed(delay));
            }
        }
        trial.wait(1500..2500).await;
        trial.recorder.serves(None, TIMEOUT).await?;
    }
    trial.network.heal();
    Ok(trial.finish().await?)
}

impl Trial {
    /// Waits until every other member acknowledges a write.
    async fn wait_until_others_serve(&self, gone: usize) -> anyhow::Result<()> {
        let others = (0..super::MEMBERS).filter(|index| *index != gone);
        for index in others {
            self.recorder.serves(Some(index), TIMEOUT).await?;
        }
        Ok(())
    }
}

//! Histories with members paused by SIGSTOP and continued by SIGCONT. A paused process doesn't
//! notice that time passes.

use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;

use super::{TIMEOUT, Trial};

/// Number of reads that wait in the socket of a paused member.
const READS: usize = 30;

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_slept_until_another_led_serves_no_stale_read() -> Outcome {
    pause_until_another_leads(Trial::start().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn with_leases_a_leader_that_slept_serves_no_stale_read_either() -> Outcome {
    pause_until_another_leads(Trial::with_leases().await?).await
}

async fn pause_until_another_leads(mut trial: Trial) -> Outcome {
    for _ in 0..5 {
        let old = trial.leader().await?;
        trial.print("frozen, the leader", old);
        trial.cluster.nodes[old].freeze()?;
        // The other members have acknowledged writes, so the paused member's data is old.
        trial.recorder.serves(None, TIMEOUT).await?;
        trial.wait(0..500).await;
        trial.recorder.send_reads(old, READS).await?;
        trial.cluster.nodes[old].thaw()?;
        trial.recorder.serves(Some(old), TIMEOUT).await?;
    }
    Ok(trial.finish().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn histories_are_linearizable_while_members_sleep_about_as_long_as_a_lease_lasts() -> Outcome
{
    let mut trial = Trial::start().await?;
    for round in 0..if is_soak() { 100 } else { 9 } {
        let paused = match round % 3 {
            2 => trial.follower().await?,
            _ => trial.leader().await?,
        };
        trial.cluster.nodes[paused].freeze()?;
        // Covers the election timeout of 1 s and the duration of lease promises, 1 to 2 s.
        trial.wait(600..2200).await;
        trial.recorder.send_reads(paused, READS).await?;
        trial.cluster.nodes[paused].thaw()?;
        trial.wait(0..300).await;
    }
    Ok(trial.finish().await?)
}

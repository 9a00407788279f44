//! Histories with members killed by SIGKILL.

use raftery_e2e::outcome::Outcome;

use super::{MEMBERS, TIMEOUT, Trial};

const ROUNDS: usize = 8;

#[tokio::test(flavor = "multi_thread")]
async fn histories_are_linearizable_while_members_are_killed_and_restarted() -> Outcome {
    let mut trial = Trial::start().await?;
    for round in 0..ROUNDS {
        // Kill leaders more often than followers, and sometimes a majority.
        let leader = trial.leader().await?;
        let mut victims = vec![match trial.rng.bool() {
            true => leader,
            false => trial.rng.usize(0..MEMBERS),
        }];
        if round % 4 == 3 {
            victims.push((victims[0] + 1) % MEMBERS);
        }
        for victim in &victims {
            trial.print("killed", *victim);
            trial.cluster.nodes[*victim].kill()?;
        }
        trial.wait(0..1500).await;
        if victims.len() == 1 {
            trial.recorder.serves(None, TIMEOUT).await?;
        }
        for victim in victims {
            trial.cluster.nodes[victim].start()?;
        }
        trial.recorder.serves(None, TIMEOUT).await?;
        if trial.rng.bool() {
            trial.wait_until_all_ready().await?;
        }
    }
    Ok(trial.finish().await?)
}

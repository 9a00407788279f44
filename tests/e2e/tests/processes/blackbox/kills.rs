//! Histories with members killed by SIGKILL.

use raftery_e2e::outcome::Outcome;

use super::{MEMBERS, PRODUCTION_MEMBERS, TIMEOUT, Trial};

const ROUNDS: usize = 8;

#[tokio::test(flavor = "multi_thread")]
async fn histories_are_linearizable_while_members_are_killed_and_restarted() -> Outcome {
    kill_and_restart(MEMBERS).await
}

#[tokio::test(flavor = "multi_thread")]
async fn five_members_are_linearizable_while_they_are_killed_and_restarted() -> Outcome {
    kill_and_restart(PRODUCTION_MEMBERS).await
}

async fn kill_and_restart(members: usize) -> Outcome {
    let mut trial = Trial::with_members(members).await?;
    for round in 0..ROUNDS {
        // Kill leaders more often than followers, and the largest minority or sometimes a majority.
        let leader = trial.leader().await?;
        let first = match trial.rng.bool() {
            true => leader,
            false => trial.rng.usize(0..members),
        };
        let is_majority = round % 4 == 3;
        let count = members / 2 + usize::from(is_majority);
        let victims = Vec::from_iter((first..first + count).map(|index| index % members));
        for victim in &victims {
            trial.print("killed", *victim);
            trial.cluster.nodes[*victim].kill()?;
        }
        trial.wait(0..1500).await;
        if !is_majority {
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

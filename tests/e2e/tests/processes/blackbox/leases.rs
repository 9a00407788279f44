//! Histories with leases, while members are killed, frozen and cut off.

use raftery_e2e::environment::is_soak;
use raftery_e2e::linear::leases::{self, Reply, Request};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::Link;
use raftery_e2e::recorder::leases::LeaseRecorder;

use super::{TIMEOUT, Trial};

const CLIENTS: usize = 16;
/// The fewest answered revocations of a meaningful run.
const REVOCATIONS_MIN: usize = 20;

#[tokio::test(flavor = "multi_thread")]
async fn histories_with_leases_are_linearizable_with_all_revisions() -> Outcome {
    let mut trial = Trial::start().await?;
    let urls = trial.cluster.client_urls();
    let recorder = LeaseRecorder::start(&urls, CLIENTS, &mut trial.rng).await?;
    for round in 0..if is_soak() { 60 } else { 4 } {
        trial.wait(500..1000).await;
        let victim = match round % 4 {
            3 => trial.follower().await?,
            _ => trial.leader().await?,
        };
        match round % 3 {
            0 => {
                trial.print("killed", victim);
                trial.cluster.nodes[victim].kill()?;
                trial.recorder.serves(None, TIMEOUT).await?;
                trial.cluster.nodes[victim].start()?;
            }
            1 => {
                trial.print("frozen", victim);
                trial.cluster.nodes[victim].freeze()?;
                trial.recorder.serves(None, TIMEOUT).await?;
                trial.cluster.nodes[victim].thaw()?;
            }
            _ => {
                trial.print("isolated", victim);
                trial.network.isolate(victim, Link::Holds);
                trial.recorder.serves(None, TIMEOUT).await?;
                trial.network.heal();
            }
        }
        trial.wait_until_all_ready().await?;
    }
    let member = trial.cluster.nodes[0].client().await?;
    let (calls, events) = recorder.stop(member).await?;
    let done = calls
        .iter()
        .filter(|call| matches!(call.reply, Reply::Done(_)));
    let revocations = done
        .filter(|call| matches!(call.request, Request::Revoke(_)))
        .count();
    println!(
        "{} calls with {revocations} revocations, {} events",
        calls.len(),
        events.len()
    );
    leases::check(&calls, &events)?;
    assert!(revocations >= REVOCATIONS_MIN, "too few revocations");
    Ok(trial.finish().await?)
}

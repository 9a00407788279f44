//! Go's client with its recipes: see hack/tools/concurrency.go.

use raftery_e2e::environment;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::SideBySide;
use tokio::process::Command;

use super::run_with_both;

#[tokio::test(flavor = "multi_thread")]
async fn gos_sessions_locks_elections_and_stm_work() -> Outcome {
    let mut both = SideBySide::start(3).await?;
    run_with_both(&mut both, "client/v3/concurrency", |system| {
        let mut command = Command::new(environment::tool("etcd-concurrency")?);
        // One member: transactions read at one revision, which others may not have applied yet.
        command.arg(system.cluster.nodes[0].client_url());
        Ok(command)
    })
    .await;
    Ok(())
}

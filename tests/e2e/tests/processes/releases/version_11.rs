//! The samples of 0.13.0, which have cluster version 11.

use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process, wait};

use super::{PASSING, Sample, TIMEOUT, check_equal_hashes, check_opens_whole, check_snapshot};
use crate::snapshots::{isolated, start_waiting};

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_3616ba1_keeps_passwords_and_rights() -> Outcome {
    let mut sample = Sample::unpack("3616ba1/users", 3).await?;
    check_snapshot(&sample).await?;
    Ok(check_opens_whole(&mut sample).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_3616ba1_with_a_repair_and_planned_stops_opens_whole() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("3616ba1/repaired", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_that_3616ba1_has_sealed_is_finished() -> Outcome {
    let mut sample = Sample::unpack("3616ba1/sealed", 3).await?;
    start_waiting(&mut sample.cluster).await?;
    let urls = Vec::from_iter(sample.cluster.nodes.iter().map(|it| it.client_url())).join(",");
    wait::until("the migration is finished", TIMEOUT, async || {
        let mut finish = isolated(&environment::raftery()?);
        finish.args(["move", "--finish", "--to", &urls]);
        process::run(&mut finish.into()).await
    })
    .await?;
    sample.cluster.wait_until_all_ready(TIMEOUT).await?;
    // The answers are those of etcd.
    let passing = [&PASSING[..], &["cluster_id"]].concat();
    for node in &sample.cluster.nodes {
        sample.check_answers(node, &passing).await?;
    }
    Ok(check_equal_hashes(&mut sample.cluster).await?)
}

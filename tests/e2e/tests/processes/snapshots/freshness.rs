//! What a member that lags, or has lost its quorum, puts into a snapshot.

use std::time::Duration;

use anyhow::Context;
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment;
use raftery_e2e::outcome::Outcome;
use raftery_proto::etcdserverpb::SnapshotRequest;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::quotas::quotas_client::QuotasClient;
use raftery_proto::quotas::{ListRequest, Rule};

use super::history::write_large;
use super::{TIMEOUT, channel, isolated, run};

#[tokio::test(flavor = "multi_thread")]
async fn a_lagging_member_shows_all_acknowledged_changes() -> Outcome {
    let mut cluster = Cluster::started_with_fixed_timers(3, "a follower must lag").await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let follower = (leader + 1) % 3;
    let mut snapshots = MaintenanceClient::new(channel(&cluster.nodes[follower])?);
    let mut quotas = QuotasClient::new(channel(&cluster.nodes[follower])?);
    quotas.list(ListRequest::default()).await?;
    cluster.nodes[follower].freeze()?;
    let written = write_large(&cluster.nodes[leader], "large", 16).await?;
    let rule = Rule {
        name: "shop".to_owned(),
        prefix: "/shop/".into(),
        keys_max: Some(1),
        ..Rule::default()
    };
    QuotasClient::new(channel(&cluster.nodes[leader])?)
        .set(rule)
        .await?;

    // The requests wait in the follower's sockets, beside the entries that it lacks.
    let thaw = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        cluster.nodes[follower].thaw()
    };
    let (snapshot, report, thawed) = tokio::join!(
        snapshots.snapshot(SnapshotRequest {}),
        quotas.list(ListRequest::default()),
        thaw
    );
    thawed?;
    let first = snapshot?.into_inner().message().await?;
    let header = first.and_then(|it| it.header).context("no header")?;
    assert_eq!(
        (header.revision, report?.into_inner().rules.len()),
        (written, 1)
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_the_command_needs_a_member() -> Outcome {
    let mut cluster = Cluster::started(2).await?;
    let written = write_large(&cluster.nodes[0], "large", 1).await?;
    cluster.nodes[1].kill()?;
    let (url, file) = (
        cluster.nodes[0].client_url(),
        cluster.directory().join("a.db"),
    );
    let save = async |flag: &str| {
        let mut command = isolated(&environment::raftery()?);
        command.args(["snapshot", "save", flag, &url]).arg(&file);
        run(command).await
    };
    let error = save("--endpoint").await.err().context("it was saved")?;
    assert!(
        format!("{error:#}").contains(&format!("add --member {url}")),
        "{error:#}"
    );
    assert!(!file.exists());
    let summary = save("--member").await?;
    assert!(
        summary.contains(&format!("at revision {written} ")),
        "{summary}"
    );

    // etcdctl has no such option.
    let mut client = cluster.nodes[0].client().await?;
    assert!(client.snapshot().await?.message().await?.is_some());
    Ok(())
}

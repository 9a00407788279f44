//! `--check` names each obstacle and changes nothing. A move with an obstacle doesn't begin.

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, LOOPBACK};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::profile;
use raftery_proto::etcdserverpb::alarm_request::AlarmAction;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::etcdserverpb::{AlarmRequest, AlarmType};
use raftery_proto::imports::move_state::Phase;
use raftery_tls::Usage;

use super::rig::Rig;
use crate::snapshots::etcds::Etcd;
use crate::snapshots::history::{compact, write_large};
use crate::snapshots::view::Digest;
use crate::snapshots::{channel, start_waiting};

/// Fails unless both `--check` and a move end with this text, and the switch command doesn't run.
async fn expect_obstacle(rig: &Rig, text: &str) -> Result<()> {
    let file = rig.etcd.directory().join("has-run");
    let switch = format!("--switch=touch '{}'", file.display());
    let (check, whole) = (["--check", &switch], [switch.as_str()]);
    let outputs = tokio::try_join!(rig.run(&check, 1), rig.run(&whole, 1))?;
    for output in [outputs.0, outputs.1] {
        ensure!(output.contains(text), "expected {text:?}: {output}");
        ensure!(!output.contains("Step 2") && !file.exists(), "{output}");
    }
    Ok(())
}

async fn set_alarm(rig: &Rig, action: AlarmAction, member_id: u64) -> Result<()> {
    let request = AlarmRequest {
        action: action.into(),
        member_id,
        alarm: AlarmType::Corrupt.into(),
    };
    let mut client = MaintenanceClient::new(channel(&rig.etcd.nodes[0])?);
    client.alarm(request).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_members_and_foreign_alarms_are_obstacles() -> Outcome {
    let mut rig = Rig::plain(&Etcd::pinned()?, 3).await?;
    write_large(&rig.etcd.nodes[0], "large", 1).await?;
    let before = (Digest::of(&rig.etcd.nodes[0]).await?, rig.state().await?);
    let findings = rig.json(&["--check", "--switch=true"]).await?;
    assert!(findings["obstacles"][0].is_null() && findings["warnings"][0].is_null());
    let facts = findings["facts"].to_string();
    assert!(facts.contains("A limit of 64 MiB is enough"), "{facts}");
    assert!(!rig.is_fenced().await?);
    let output = rig.run(&["--check", "--switch=echo 'open"], 1).await?;
    assert!(output.contains("the switch command is invalid"));

    let unnamed = rig.from.pop().context("no member")?;
    expect_obstacle(&rig, "no URL in --from reaches the member \"m3\"").await?;
    rig.from.push(unnamed);
    std::mem::swap(&mut rig.from, &mut rig.to);
    expect_obstacle(&rig, "it is a member of Raftery").await?;
    std::mem::swap(&mut rig.from, &mut rig.to);

    let status = rig.etcd.nodes[0].client().await?.status().await?;
    let own = status.header().context("no header")?.member_id();
    for (id, text) in [(own, "repair that member"), (7, "none of its members")] {
        set_alarm(&rig, AlarmAction::Activate, id).await?;
        expect_obstacle(&rig, text).await?;
        // The alarm isn't this move's fence.
        let output = rig.run(&["--abort"], 1).await?;
        assert!(output.contains("CORRUPT") && rig.is_fenced().await?);
        set_alarm(&rig, AlarmAction::Deactivate, id).await?;
    }

    rig.target.nodes[2].kill()?;
    expect_obstacle(&rig, &format!("cannot use {}", rig.to[2])).await?;
    rig.target.nodes[2].start()?;
    rig.etcd.nodes[2].kill()?;
    expect_obstacle(&rig, &format!("cannot use {}", rig.from[2])).await?;
    rig.etcd.nodes[0].serves(super::TIMEOUT).await?;
    let after = (Digest::of(&rig.etcd.nodes[0]).await?, rig.state().await?);
    assert!(after == before && after.1.phase() == Phase::Waiting);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_that_is_small_or_used_is_an_obstacle() -> Outcome {
    let (etcd, mut small) = (Etcd::pinned()?, Cluster::new(1)?);
    small.set("quota-backend-bytes", "1000000");
    let mut rig = Rig::start(etcd.cluster(1)?, small).await?;
    write_large(&rig.etcd.nodes[0], "large", 4).await?;
    // etcd reports the new size after its next commit, which a snapshot causes.
    let file = rig.etcd.directory().join("snapshot.db");
    etcd.save(&rig.etcd.nodes[0], &file).await?;
    expect_obstacle(&rig, "raise the quota").await?;

    let open = Cluster::started(1).await?;
    open.nodes[0].client().await?.put("own", "", None).await?;
    rig.to = open.client_urls();
    expect_obstacle(&rig, "the target serves clients already").await?;
    assert_eq!(Digest::of(&open.nodes[0]).await?.revision, 2);

    let mut other = Rig::plain(&etcd, 1).await?;
    other.run(&["--switch=false"], 1).await?;
    rig.to = std::mem::take(&mut other.to);
    expect_obstacle(&rig, "has begun a migration from the cluster").await?;
    assert!(!rig.is_fenced().await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_value_is_named_until_it_is_compacted() -> Outcome {
    let mut etcd = Etcd::pinned()?.cluster(1)?;
    etcd.set("max-request-bytes", "33554432");
    let mut rig = Rig::start(etcd, Cluster::new(1)?).await?;
    let mut client = rig.etcd.nodes[0].client().await?;
    client.put("/schema/all", vec![0; 12 << 20], None).await?;
    let deleted = client.delete("/schema/all", None).await?;
    for option in ["--check", "--switch=false"] {
        let output = rig.run(&[option], 1).await?;
        assert!(output.contains("\"/schema/all\"") && output.contains("etcdctl compact"));
        assert!(!output.contains("Step 3") && !rig.is_fenced().await?);
    }
    compact(
        &mut client,
        deleted.header().context("no header")?.revision(),
    )
    .await?;
    rig.run(&["--check"], 0).await?;

    // This leaves a copy in the target, so the next value arrives through a watch.
    assert!(rig.run(&["--switch=false"], 1).await?.contains("Step 5"));
    client.put("/later", vec![0; 12 << 20], None).await?;
    let switch = rig.switch()?;
    let output = rig.run(&[&switch], 1).await?;
    assert!(output.contains("\"/later\"") && output.contains("a new target"));
    assert!(!rig.is_fenced().await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_that_clients_would_refuse_are_an_obstacle() -> Outcome {
    let (etcd, target) = Rig::clusters_with_tls()?;
    let mut rig = Rig::start(etcd, target).await?;
    let findings = rig.json(&["--check"]).await?;
    assert!(findings["obstacles"][0].is_null() && findings["warnings"][0].is_null());

    // Only etcd has the name that its clients use.
    for node in &rig.etcd.nodes {
        let names = profile(&node.name, &[LOOPBACK, "localhost"], Usage::Server);
        rig.etcd.pki().client.issue(&names)?;
    }
    rig.from[0] = rig.from[0].replace(LOOPBACK, "localhost");
    let output = rig.run(&["--check"], 0).await?;
    assert!(output.contains("aren't valid for localhost"));

    let mut foreign = Cluster::with_tls(1)?;
    start_waiting(&mut foreign).await?;
    rig.to = foreign.client_urls();
    expect_obstacle(&rig, "check --to-cacert, --to-cert and --to-key").await?;
    let files = foreign.pki().user();
    let options = [
        ("cacert", files.ca),
        ("cert", files.cert),
        ("key", files.key),
    ];
    rig.options = Vec::from(options.map(|(name, at)| format!("--to-{name}={}", at.display())));
    expect_obstacle(
        &rig,
        "a client with the CA and the certificate for etcd can't",
    )
    .await?;
    rig.run(&["--check", "--skip-certificate-check"], 0).await?;
    Ok(())
}

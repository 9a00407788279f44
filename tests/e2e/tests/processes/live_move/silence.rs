//! The target holds its clients, and opens only when etcd is silent.

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, found};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::Process;
use raftery_e2e::{http, wait};
use raftery_proto::admin::AwaitImportRequest;
use raftery_proto::imports::move_state::Phase;

use super::TIMEOUT;
use super::rig::Rig;
use super::tap::{Moment, Tap};
use crate::snapshots::etcds::Etcd;

/// Fails unless the mover says that it waits for etcd, and the target is still sealed then.
async fn expect_waiting(rig: &Rig, mover: &Process) -> Result<()> {
    wait::until("the mover waits for etcd", TIMEOUT, async || {
        let output = mover.output();
        ensure!(output.contains("to stop. Clients can't write"), "{output}");
        Ok(())
    })
    .await?;
    ensure!(rig.state().await?.phase() == Phase::Sealed);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_address_alone_does_not_silence_etcd() -> Outcome {
    let mut rig = Rig::plain(&Etcd::pinned()?, 1).await?;
    rig.from = rig.addresses.clone();
    let mut mover = rig.start_mover(&[&format!("--switch={}", rig.redirect())])?;
    expect_waiting(&rig, &mover).await?;
    rig.etcd.nodes[0].kill()?;
    assert!(mover.ended(TIMEOUT).await?.success(), "{}", mover.output());
    rig.target.nodes[0].serves(TIMEOUT).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_frozen_member_keeps_the_target_closed() -> Outcome {
    let mut rig = Rig::plain(&Etcd::pinned()?, 3).await?;
    let mut switch = rig.switch()?;
    let last = switch.rfind("KILL").unwrap();
    switch.replace_range(last..last + "KILL".len(), "STOP");
    let mut mover = rig.start_mover(&[&switch])?;
    expect_waiting(&rig, &mover).await?;
    rig.etcd.nodes[2].kill()?;
    assert!(mover.ended(TIMEOUT).await?.success(), "{}", mover.output());
    Ok(())
}

/// A Service leads only to ready pods, so they must be ready when the switch command changes its selector.
#[tokio::test(flavor = "multi_thread")]
async fn a_sealed_pod_is_ready_and_holds_its_clients() -> Outcome {
    let mut rig = Rig::plain(&Etcd::pinned()?, 1).await?;
    rig.target = Cluster::new(1)?;
    rig.target.start_blank()?;
    found(&rig.target.nodes).await?;
    let mut admin = rig.target.nodes[0].admin()?.client();
    let awaits = async || Ok(admin.await_import(AwaitImportRequest {}).await?);
    wait::until("the leader waits for an import", TIMEOUT, awaits).await?;
    let tap = Tap::insert(&mut rig).await?;
    let mut client = rig.etcd.nodes[0].client().await?;
    client.put("key", "from etcd", None).await?;

    let (mut mover, _) = tap.hold(&mut rig, Moment::Sealed).await?;
    let mut client = rig.target.nodes[0].client().await?;
    let read = tokio::spawn(async move { client.get("key", None).await });
    let probe = format!("{}/readyz", rig.target.nodes[0].metrics_url());
    let (status, page) = http::get(&probe).await?;
    assert!(status == 200 && !read.is_finished(), "{page}");
    tap.release();
    assert_eq!(read.await??.kvs()[0].value(), b"from etcd");
    assert!(mover.ended(TIMEOUT).await?.success(), "{}", mover.output());
    Ok(())
}

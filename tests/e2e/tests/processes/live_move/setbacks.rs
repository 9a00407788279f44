//! One mover gets past large revisions and outages while it copies.

use anyhow::{Result, ensure};
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::Process;
use raftery_e2e::wait;

use super::TIMEOUT;
use super::rig::Rig;
use super::tap::{Moment, Tap};
use crate::large_revisions::{KEYS, delete_all, fill};
use crate::snapshots::etcds::Etcd;
use crate::snapshots::start_waiting;

#[tokio::test(flavor = "multi_thread")]
async fn a_large_delete_during_the_copy_is_moved() -> Outcome {
    let mut rig = Rig::plain(&Etcd::pinned()?, 1).await?;
    fill(
        &rig.etcd.nodes[0],
        if is_soak() { 100_000 } else { KEYS },
        0,
    )
    .await?;
    let tap = Tap::insert(&mut rig).await?;
    let (mut mover, _) = tap.hold(&mut rig, Moment::InBase).await?;
    let revision = delete_all(&rig.etcd.nodes[0]).await?;
    tap.release();
    assert!(mover.ended(TIMEOUT).await?.success(), "{}", mover.output());
    assert_eq!(rig.compare_with_fenced_etcd().await?, revision);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copy_outlasts_an_outage() -> Outcome {
    let mut rig = Rig::plain(&Etcd::pinned()?, 1).await?;
    let revision = fill(&rig.etcd.nodes[0], 10, 0).await?;
    let tap = Tap::insert(&mut rig).await?;
    let (mut mover, _) = tap.hold(&mut rig, Moment::InBase).await?;
    rig.etcd.nodes[0].freeze()?;
    tap.release();
    until_said(&mover, "cannot read the compact revision").await?;
    // The mover needs 15 s to miss the target.
    if is_soak() {
        rig.target.nodes[0].kill()?;
    }
    rig.etcd.nodes[0].thaw()?;
    if is_soak() {
        until_said(&mover, "cannot read the target's hash").await?;
        start_waiting(&mut rig.target).await?;
    }
    assert!(mover.ended(TIMEOUT).await?.success(), "{}", mover.output());
    assert_eq!(rig.compare_with_fenced_etcd().await?, revision);
    Ok(())
}

async fn until_said(mover: &Process, text: &str) -> Result<()> {
    let has_said = async || {
        ensure!(mover.output().contains(text), "{}", mover.output());
        Ok(())
    };
    wait::until(text, TIMEOUT, has_said).await.map(drop)
}

//! A restore says what to do if it exceeds the memory limit or the quota.

use anyhow::Context;
use etcd_client::{GetOptions, Txn, TxnOp};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;

use super::program::Backup;
use super::{back_up, quick_cluster, single};
use crate::shares::control_group::ControlGroup;
use crate::snapshots::history::write_large;
use crate::snapshots::{TIMEOUT, start_waiting};

/// With 1,000 bytes each, they exceed a limit of 64 MiB.
const KEYS: i64 = 45_000;

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_limit_completes_a_restore() -> Outcome {
    let (source, backup) = (single().await?, Backup::in_directory()?);
    let mut client = source.nodes[0].client().await?;
    for first in (0..KEYS).step_by(100) {
        let put = |number| TxnOp::put(format!("/{number:0999}"), "", None);
        let puts = Vec::from_iter((first..first + 100).map(put));
        client.txn(Txn::new().and_then(puts)).await?;
    }
    back_up(&backup, &source, 0..1).await?;
    drop(source);

    let group = ControlGroup::limited("restore", 64 << 20)?;
    let mut target = quick_cluster(1)?;
    target.nodes[0].control_group = Some(group.directory().into());
    start_waiting(&mut target).await?;
    let refusal = backup.restore_into(&target, &[]).await.err();
    let refusal = format!("{:#}", refusal.context("the backup fits")?);
    assert!(refusal.contains("memory limit of 64 MiB"), "{refusal}");
    let (_, advice) = refusal.split_once("A limit of ").context(refusal.clone())?;
    let limit_mib: u64 = advice.split(' ').next().unwrap_or_default().parse()?;
    assert!(limit_mib < 100, "{refusal}");

    group.set_limit(limit_mib << 20)?;
    let restore = async || backup.restore_into(&target, &[]).await;
    wait::until("the member follows its limit", TIMEOUT, restore).await?;
    let count = GetOptions::new().with_prefix().with_count_only();
    let mut client = target.nodes[0].client().await?;
    assert_eq!(client.get("/", Some(count)).await?.count(), KEYS);
    assert_eq!(group.oom_kills()?, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_restore_above_the_quota_fails() -> Outcome {
    let (source, backup) = (single().await?, Backup::in_directory()?);
    write_large(&source.nodes[0], "large", 8).await?;
    back_up(&backup, &source, 0..1).await?;
    for (quota, is_full) in [("3000000", true), ("5000000", false)] {
        let mut target = quick_cluster(1)?;
        target.set("quota-backend-bytes", quota);
        start_waiting(&mut target).await?;
        let error = backup.restore_into(&target, &[]).await.err();
        let error = error.map(|it| format!("{it:#}"));
        let lacks_space = error.as_ref().map(|it| it.contains("NOSPACE"));
        assert_eq!(lacks_space, is_full.then_some(true), "{error:?}");
        assert_eq!(
            target.nodes[0]
                .client()
                .await?
                .get("large/7", None)
                .await?
                .count(),
            1
        );
        let mut client = target.nodes[0].client().await?;
        assert_eq!(client.put("key", "value", None).await.is_err(), is_full);
    }
    Ok(())
}

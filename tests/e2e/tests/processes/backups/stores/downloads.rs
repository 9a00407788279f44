//! A restore downloads its base once, and needs little or no scratch space.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raftery_e2e::outcome::Outcome;
use raftery_e2e::volume::Volume;

use super::faults::behind_gate;
use super::gate::{Action, refuse};
use super::{check_restore, with_large_base};
use crate::backups::program::Backup;
use crate::backups::state::State;
use crate::backups::{assert_refused, back_up, check_unbound, s3, waiting};
use crate::snapshots::etcds::Etcd;
use crate::snapshots::history::write_large;

const MIB: u64 = 1 << 20;

/// Returns the first and the last byte that a request wants of a base.
fn range_of_base(head: &str) -> Option<(u64, u64)> {
    let range = head.lines().find_map(|it| it.strip_prefix("range: bytes="));
    let (first, last) = range.filter(|_| head.contains("/base-"))?.split_once('-')?;
    first.parse().ok().zip(last.parse().ok())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_base_is_downloaded_once_and_needs_no_scratch() -> Outcome {
    let ((_directory, server), source, target) =
        tokio::try_join!(s3(), with_large_base(), waiting())?;
    // The base exceeds the cache in memory.
    for _ in 0..20 {
        write_large(&source.nodes[0], "large", 1).await?;
    }
    let (gate, mut backup) = behind_gate(&server, Backup::in_bucket(&server, "demo")?)?;
    backup.use_new_key()?;
    back_up(&backup, &source, 0..3).await?;
    let stored = backup.list().await?[0].bytes;

    gate.set(|head| match range_of_base(head) {
        Some((1.., _)) => refuse(403, "AccessDenied", "Expired"),
        _ => Action::Pass,
    });
    assert_refused(
        backup.restore_into(&target, &[]).await,
        &["cannot read", "Expired"],
    );
    check_unbound(&target).await?;

    let downloaded = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&downloaded);
    gate.set(move |head| {
        let bytes = range_of_base(head).map_or(0, |(first, last)| last + 1 - first);
        counter.fetch_add(bytes, Ordering::Relaxed);
        Action::Pass
    });
    let assert_one_download = |into| {
        let bytes = downloaded.swap(0, Ordering::Relaxed);
        println!("figure: a restore into a {into} downloads {bytes} of {stored} bytes");
        assert!(bytes.abs_diff(stored) < MIB / 2);
    };
    check_restore(&backup, &source).await?;
    assert_one_download("file");

    let volume = Volume::mount(&backup.path(""), "scratch", 8 * MIB)?;
    volume.leave_free(0)?;
    backup
        .variables
        .push(("TMPDIR", volume.directory().display().to_string()));
    backup.restore_into(&target, &[]).await?;
    assert_one_download("cluster");
    assert!(State::of_cluster(&target).await? == State::of_cluster(&source).await?);
    assert_eq!(backup.verify(&[]).await?, 1);
    Ok(check_restore(&backup, &source).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_base_of_etcd_needs_room_for_one_copy() -> Outcome {
    let (source, mut backup) = (Etcd::pinned()?.single(None).await?, Backup::in_directory()?);
    write_large(&source.nodes[0], "large", 6).await?;
    back_up(&backup, &source, 0..3).await?;
    let snapshot = zstd::decode_all(&std::fs::read(&backup.objects("base")?[0])?[..])?;
    let volume = Volume::mount(&backup.path(""), "scratch", 32 * MIB)?;
    backup
        .variables
        .push(("TMPDIR", volume.directory().display().to_string()));

    let target = waiting().await?;
    volume.leave_free(MIB)?;
    assert_refused(
        backup.restore_into(&target, &[]).await,
        &["No space left", "--scratch-dir"],
    );
    check_unbound(&target).await?;
    volume.leave_free(snapshot.len() as u64 + MIB / 2)?;
    backup.restore_into(&target, &[]).await?;
    assert!(State::of_cluster(&target).await? == State::of_cluster(&source).await?);
    Ok(())
}

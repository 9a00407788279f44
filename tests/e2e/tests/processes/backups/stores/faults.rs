//! Stores that lose answers, refuse changes, are away or are slow.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::s3::S3Server;

use super::gate::{Action, Gate, refuse};
use super::servers::{as_gcs, ask_s3};
use super::{check_restore, delete_all, with_large_base};
use crate::backups::program::Backup;
use crate::backups::{QUICK, assert_refused, put, s3, single};

pub(super) fn behind_gate(server: &S3Server, mut backup: Backup) -> Result<(Gate, Backup)> {
    let gate = Gate::start(Some(server.address()), None)?;
    backup.variables[0].1.clone_from(&gate.endpoint);
    Ok((gate, backup))
}

fn locked() -> Action {
    refuse(403, "RetentionPolicyNotMet", "Too young")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_once_store_may_lose_each_answer() -> Outcome {
    let ((_directory, server), cluster) = tokio::try_join!(s3(), with_large_base())?;
    let (gate, mut backup) = behind_gate(&server, as_gcs(&server).await?)?;
    backup.use_new_key()?;
    let mut attempts = BTreeMap::<String, u32>::new();
    gate.set(move |head| {
        let is_multipart = head.contains("uploadId=");
        if !head.starts_with(if is_multipart { "POST" } else { "PUT" }) {
            return Action::Pass;
        }
        let path = head.split([' ', '?']).nth(1).unwrap();
        match *attempts
            .entry(path.to_owned())
            .and_modify(|it| *it += 1)
            .or_insert(1)
        {
            1 => Action::LoseAnswer,
            // The process gives up, and encrypts the object anew.
            2..=6 if path.contains("changes") => Action::Disconnect,
            _ => locked(),
        }
    });
    let runner = backup.follow(&cluster, &[QUICK, "--keep-trying"]).await?;
    put(&cluster, 0..1).await?;
    backup.wait().await?;
    runner.stop().await?;
    assert_eq!(gate.count("POST", "?uploads"), 1);
    assert_eq!(gate.count("PUT", "changes"), 7);
    Ok(check_restore(&backup, &cluster).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_goes_on_past_locked_objects() -> Outcome {
    let ((_directory, server), cluster) = tokio::try_join!(s3(), single())?;
    let (gate, backup) = behind_gate(&server, as_gcs(&server).await?)?;
    backup.follow(&cluster, &[QUICK]).await?.stop().await?;
    gate.set(|head| match head.starts_with("DELETE") {
        true => refuse(403, "AccessDenied", "No right"),
        false => Action::Pass,
    });
    assert_refused(delete_all(&backup).await, &["cannot delete", "No right"]);
    gate.set(
        |head| match head.starts_with("DELETE") && head.contains("base") {
            true => locked(),
            false => Action::Pass,
        },
    );
    assert_refused(delete_all(&backup).await, &["1 of ", "locked", "Too young"]);
    let left = ask_s3(&server.variables(), "GET", "", "").await?;
    assert!(
        left.contains("/base-") && !left.contains("/point-"),
        "{left}"
    );
    Ok(())
}

/// Amazon has this rule for buckets with a default retention. MinIO doesn't.
#[tokio::test(flavor = "multi_thread")]
async fn checksums_are_sent_once_the_store_demands_them() -> Outcome {
    const HEADER: &str = "x-amz-checksum-sha256";
    let ((_directory, server), cluster) = tokio::try_join!(s3(), with_large_base())?;
    let (gate, backup) = behind_gate(&server, Backup::in_bucket(&server, "demo")?)?;
    gate.set(
        |head| match head.starts_with("PUT") && !head.contains(HEADER) {
            true => refuse(400, "InvalidRequest", "Send Content-MD5 or a checksum"),
            false => Action::Pass,
        },
    );
    backup.follow(&cluster, &[QUICK]).await?.stop().await?;
    let refused = gate.count("PUT", "") - gate.count("PUT", HEADER);
    assert!((1..=3).contains(&refused), "{refused}");
    Ok(check_restore(&backup, &cluster).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_base_and_a_restore_outlast_an_outage() -> Outcome {
    let ((_directory, server), cluster) = tokio::try_join!(s3(), with_large_base())?;
    let (gate, mut backup) = behind_gate(&server, Backup::in_bucket(&server, "demo")?)?;
    let outage = |text: &'static str, seconds| {
        let (mut began, mut count) = (None, 0);
        gate.set(move |head| {
            if !head.contains(text)
                || began.get_or_insert_with(Instant::now).elapsed() > Duration::from_secs(seconds)
            {
                return Action::Pass;
            }
            count += 1;
            match count % 3 {
                0 => Action::Disconnect,
                1 => refuse(503, "SlowDown", "Busy"),
                _ => refuse(429, "TooManyRequests", "Busy"),
            }
        });
    };
    outage("partNumber=2", 3);
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    put(&cluster, 0..1).await?;
    runner.stop().await?;
    assert_eq!(gate.count("POST", "?uploads"), 1);
    outage("/changes-", if is_soak() { 50 } else { 3 });
    check_restore(&backup, &cluster).await?;

    gate.set(|head| match head.contains("/base-") {
        true => Action::Hang,
        false => Action::Pass,
    });
    backup.variables.push(("AWS_TIMEOUT", "500ms".to_owned()));
    assert_refused(backup.restore(&[]).await, &["no progress", "AWS_TIMEOUT"]);
    Ok(())
}

/// A part takes at least 3.8 s in each direction.
#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_that_advances_has_no_time_limit() -> Outcome {
    let ((_directory, server), cluster) = tokio::try_join!(s3(), with_large_base())?;
    let (gate, mut backup) = behind_gate(&server, Backup::in_bucket(&server, "demo")?)?;
    backup.variables.push(("AWS_TIMEOUT", "3s".to_owned()));
    gate.set(|_| Action::PassSlowly);
    let _runner = backup.follow(&cluster, &[QUICK, "--keep-trying"]).await?;
    assert!(backup.list().await?[0].bytes > 8 << 20);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_download_continues_where_its_connection_broke() -> Outcome {
    let ((_directory, server), cluster) = tokio::try_join!(s3(), with_large_base())?;
    let (gate, backup) = behind_gate(&server, Backup::in_bucket(&server, "demo")?)?;
    backup.follow(&cluster, &[QUICK]).await?.stop().await?;
    gate.set(|_| Action::CutAfter(3 << 20));
    Ok(check_restore(&backup, &cluster).await?)
}

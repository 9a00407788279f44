//! A command that lacks an option loses no data, leaks none, and takes no other cluster's.

use std::fs;

use anyhow::{Context, Result, ensure};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process, wait};
use serde_json::Value;

use super::program::{Backup, Runner};
use super::state::State;
use super::{QUICK, TIMEOUT, assert_refused, back_up, check_unbound, put, single, waiting};
use crate::snapshots::isolated;

/// The options of the backup pod of a new RaftCluster without `spec.bootstrap`.
const BY_DEFAULT: [&str; 3] = ["--start-empty", "--only-own", "--owner=shop/kv"];

async fn until_error(runner: &Runner, text: &str) -> Result<Value> {
    let has_it = |status: &Value| status["errors"].to_string().contains(text);
    runner.until(text, has_it).await
}

async fn until_restored(runner: &Runner) -> Result<Value> {
    (runner.until("it has ended", |it| it["phase"] == "Restored")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_retention_outlasts_restarts_and_restores() -> Outcome {
    let (old, new) = tokio::try_join!(single(), waiting())?;
    let backup = Backup::in_directory()?;
    let check = async |cluster, flags: &[&str], expected: &str| {
        let runner = backup.follow(cluster, &[&[QUICK], flags].concat()).await?;
        let log = runner.process.output();
        ensure!(
            log.contains(&format!("retention period is {expected}")),
            "{log}"
        );
        runner.stop().await
    };
    check(&old, &[], "7days").await?;
    check(&old, &["--retention=30d"], "30days").await?;
    check(&old, &[], "30days").await?;
    backup.restore_into(&new, &[]).await?;
    check(&new, &[], "30days").await?;
    check(&new, &["--retention=1s"], "1s").await?;

    let first = backup.objects("base")?.pop().context("no base")?;
    let _runner = backup.follow(&new, &[QUICK, "--base-interval=1s"]).await?;
    wait::until("the stored retention deletes a base", TIMEOUT, async || {
        ensure!(!first.exists());
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_backup_continues_in_plaintext_only_by_choice() -> Outcome {
    let (old, new) = tokio::try_join!(single(), waiting())?;
    let mut backup = Backup::in_directory()?;
    backup.use_new_key()?;
    back_up(&backup, &old, 0..3).await?;
    backup.restore_into(&new, &[]).await?;
    let key = backup.key_file.take();
    let texts = ["--key-file", "--allow-plaintext"];
    assert_refused(backup.run("run", Some(&new), &[]).await, &texts);
    assert_eq!(backup.objects_directory().read_dir()?.count(), 1);

    backup.variables = vec![("RAFTERY_BACKUP_ALLOW_PLAINTEXT", "true".to_owned())];
    let runner = backup.follow(&new, &[QUICK]).await?;
    runner.until_current().await?;
    runner.stop().await?;

    // Release 0.12.0 began such histories without being asked. They continue, also across a gap.
    backup.variables.clear();
    let revision = put(&new, 3..6).await?;
    new.nodes[0].client().await?.compact(revision, None).await?;
    let runner = backup.follow(&new, &[QUICK]).await?;
    let status = until_error(&runner, "is stored in plaintext").await?;
    assert!(
        status["current"] == false && status["revision"] == revision,
        "{status}"
    );
    runner.stop().await?;

    backup.key_file = key;
    let runner = backup.follow(&new, &[QUICK]).await?;
    put(&new, 6..7).await?;
    runner.until_current().await?;
    let (listing, _) = backup.run("list", None, &[]).await?;
    assert!(listing.contains("partly"), "{listing}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_is_still_written_must_be_named() -> Outcome {
    let (old, named, new) = tokio::try_join!(single(), waiting(), waiting())?;
    let backup = Backup::in_directory()?;
    put(&old, 0..3).await?;
    let writer = backup.follow(&old, &[QUICK, "--owner=shop/kv"]).await?;
    let restorer = backup.listen("restore", &new, &BY_DEFAULT)?;
    until_error(&restorer, "another cluster still writes the history 0001-").await?;
    check_unbound(&new).await?;

    let history = format!("--history={}", backup.list().await?[0].id);
    let flags = [&BY_DEFAULT[..], &[&history]].concat();
    until_restored(&backup.listen("restore", &named, &flags)?).await?;

    put(&old, 3..6).await?;
    writer.stop().await?;
    until_restored(&restorer).await?;
    assert_eq!(
        State::of_cluster(&new).await?,
        State::of_cluster(&old).await?
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_of_another_owner_is_no_backup() -> Outcome {
    let (old, new) = tokio::try_join!(single(), waiting())?;
    let backup = Backup::in_directory()?;
    put(&old, 0..3).await?;
    let writer = backup.follow(&old, &[QUICK, "--owner=bank/kv"]).await?;
    writer.stop().await?;
    let unreadable = backup.objects_directory().join("0002-00000000000000ab");
    std::os::unix::fs::symlink("unmounted", &unreadable)?;
    let restorer = backup.listen("restore", &new, &BY_DEFAULT)?;
    until_error(&restorer, "cannot list").await?;
    check_unbound(&new).await?;

    fs::remove_file(unreadable)?;
    assert!(until_restored(&restorer).await?["restored"].is_null());
    assert!(State::of_cluster(&new).await?.keys.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advice_after_a_fork_works_as_printed() -> Outcome {
    let (old, new) = tokio::try_join!(single(), single())?;
    let mut backup = Backup::in_directory()?;
    backup.url = backup.path("Ann's $HOME").display().to_string();
    let flags = [QUICK, "--owner=shop/kv"];
    put(&old, 0..3).await?;
    backup.follow(&old, &flags).await?.stop().await?;
    let runner = backup.follow(&new, &flags).await?;
    let status = until_error(&runner, "backup choose").await?;
    let mut parts = status["errors"][0].as_str().unwrap_or_default().split('`');
    let advice = parts.find_map(|it| it.strip_prefix("raftery "));
    let mut shell = isolated("/bin/sh".as_ref());
    shell.args(["-c", &format!("\"$0\" {}", advice.context("no command")?)]);
    shell.arg(environment::raftery()?);
    process::run(&mut shell.into()).await?;
    runner.until_current().await?;
    Ok(())
}

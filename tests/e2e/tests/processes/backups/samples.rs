//! Backups that earlier releases have written (`tests/releases/backups`) are restored whole.

use std::path::Path;

use anyhow::{Result, ensure};
use raftery_e2e::environment::checkout;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process;
use tokio::process::Command;

use super::program::Backup;
use super::state::State;
use super::story::{self, Moment};
use super::waiting;

#[tokio::test(flavor = "multi_thread")]
async fn backups_of_each_format_are_restored_whole() -> Outcome {
    for sample in [
        "format-1-plain",
        "format-1-encrypted",
        "format-5-plain",
        "format-5-encrypted",
    ] {
        let mut backup = Backup::in_directory()?;
        let archive = checkout(&format!("tests/releases/backups/{sample}.tar.gz"));
        tar(&backup, "--extract", &archive, &[]).await?;
        backup.key_file = Some(backup.path("key")).filter(|path| path.exists());
        let moments: Vec<Moment> =
            serde_json::from_slice(&std::fs::read(backup.path("expected.json"))?)?;
        check(&backup, &moments).await?;
    }
    Ok(())
}

/// With `RAFTERY_SAMPLE=PATH`, also writes `PATH-plain.tar.gz` and `PATH-encrypted.tar.gz`.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_backup_restores_each_moment_of_its_story() -> Outcome {
    for form in ["plain", "encrypted"] {
        let (mut backup, mut files) = (Backup::in_directory()?, vec!["objects", "expected.json"]);
        if form == "encrypted" {
            backup.use_new_key()?;
        }
        let moments = story::record(&mut backup).await?;
        check(&backup, &moments).await?;
        let Ok(start) = std::env::var("RAFTERY_SAMPLE") else {
            continue;
        };
        let archive = checkout(&format!("{start}-{form}.tar.gz"));
        assert!(!archive.exists(), "a sample is never written again");
        if let Some(key) = &backup.key_file {
            std::fs::copy(key, backup.path("key"))?;
            files.push("key");
        }
        std::fs::write(
            backup.path("expected.json"),
            serde_json::to_vec_pretty(&moments)?,
        )?;
        tar(&backup, "--create", &archive, &files).await?;
    }
    Ok(())
}

async fn check(backup: &Backup, moments: &[Moment]) -> Result<()> {
    ensure!(
        backup.verify(&[]).await? == 2,
        "each of two bases has a hash"
    );
    for moment in moments {
        let (restored, state) = backup.restore(&moment.flags()).await?;
        assert_eq!(
            (restored.revision, &state),
            (moment.revision, &moment.state),
            "{:?}",
            moment.option
        );
    }
    let cluster = waiting().await?;
    backup.restore_into(&cluster, &[]).await?;
    let (_, state) = State::read(&mut story::log_in(&cluster, "root").await?).await?;
    assert_eq!(Some(&state), moments.last().map(|it| &it.state));
    let mut reader = story::log_in(&cluster, "app").await?;
    reader.get("key/1", None).await?;
    ensure!(
        reader.get("txn", None).await.is_err(),
        "a user has gained a right"
    );
    Ok(())
}

pub(super) async fn tar(backup: &Backup, verb: &str, archive: &Path, files: &[&str]) -> Result<()> {
    let mut command = Command::new("tar");
    command
        .args([
            verb,
            "--gzip",
            "--numeric-owner",
            "--no-same-owner",
            "--file",
        ])
        .arg(archive);
    command.arg("--directory").arg(backup.path("")).args(files);
    process::run(&mut command).await.map(drop)
}

//! Damaged and missing objects, and wrong keys, are found and named.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use raftery_e2e::outcome::Outcome;

use super::program::Backup;
use super::state::State;
use super::story::{self, Moment};
use super::{QUICK, assert_refused, put, single};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Damage {
    ChangedBytes,
    LastByteCut,
    Emptied,
    Missing,
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_to_each_plain_object_is_named() -> Outcome {
    Ok(damage_each_object(Backup::in_directory()?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_to_each_encrypted_object_is_named() -> Outcome {
    let mut backup = Backup::in_directory()?;
    backup.use_new_key()?;
    Ok(damage_each_object(backup).await?)
}

async fn damage_each_object(mut backup: Backup) -> Result<()> {
    let moments = story::record(&mut backup).await?;
    // These need the first base with two `changes`, and the second base with the third.
    let moments = [&moments[4], &moments[moments.len() - 1]];
    let (mut refused, mut bypassed) = (0, 0);
    for path in backup.objects_with_contents()? {
        let intact = std::fs::read(&path)?;
        for damage in [
            Damage::ChangedBytes,
            Damage::LastByteCut,
            Damage::Emptied,
            Damage::Missing,
        ] {
            let (middle, mut bytes) = (intact.len() / 2, intact.clone());
            match damage {
                Damage::ChangedBytes => bytes[middle..middle + 16]
                    .iter_mut()
                    .for_each(|byte| *byte = !*byte),
                Damage::LastByteCut => bytes.truncate(intact.len() - 1),
                Damage::Emptied | Damage::Missing => bytes.clear(),
            }
            match damage {
                Damage::Missing => std::fs::remove_file(&path)?,
                _ => std::fs::write(&path, bytes)?,
            }
            let (case, complaint) = (
                format!("{damage:?}: {}", path.display()),
                complaint(&path, damage)?,
            );
            let verified = backup.verify(&[]).await;
            let is_named = |error: anyhow::Error| {
                complaint
                    .as_ref()
                    .is_some_and(|it| error.to_string().contains(it))
            };
            let shown = format!("{case}: {verified:?}");
            ensure!(
                verified.map_or_else(is_named, |_| complaint.is_none()),
                "{shown}"
            );
            for moment in moments {
                match restore(&backup, moment).await {
                    Ok(has_warned) => bypassed += usize::from(has_warned),
                    Err(error) => {
                        let shown = format!("{case}: {error}");
                        ensure!(is_named(error), "{shown}");
                        refused += 1;
                    }
                }
            }
        }
        std::fs::write(&path, intact)?;
    }
    ensure!(
        refused >= 20 && bypassed >= 3,
        "{refused} restores were refused, and {bypassed} used other objects"
    );
    Ok(())
}

/// Returns the text that names the damage. Nothing needs a point or the note of a verification.
fn complaint(path: &Path, damage: Damage) -> Result<Option<String>> {
    let name = path
        .file_name()
        .and_then(|it| it.to_str())
        .context("no name")?;
    let words = Vec::from_iter(name.split('-').map(|word| word.trim_start_matches('0')));
    Ok(match (damage, words[0]) {
        (Damage::Missing, "point" | "verified") => None,
        (Damage::Missing, "base") => Some(format!("the base of revision {} is missing", words[1])),
        (Damage::Missing, "changes") => Some(format!(
            "revisions {} to {} are missing",
            words[1], words[2]
        )),
        _ => Some(name.to_owned()),
    })
}

/// Panics if a restore succeeds with other data. Returns whether it has warned.
async fn restore(backup: &Backup, moment: &Moment) -> Result<bool> {
    let (restored, state) = backup.restore(&moment.flags()).await?;
    assert_eq!(
        (restored.revision, &state),
        (moment.revision, &moment.state),
        "{}",
        restored.notes
    );
    Ok(restored.notes.contains("Warning"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_key_is_named_and_two_keys_rotate() -> Outcome {
    let (cluster, mut backup) = (single().await?, Backup::in_directory()?);
    backup.use_new_key()?;
    let old_key = std::fs::read(backup.key_file.as_ref().context("no key")?)?;
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    put(&cluster, 0..5).await?;
    runner.stop().await?;
    let objects = backup.objects("")?;

    backup.key_file = None;
    for expected in ["is encrypted", "no key in --key-file opens"] {
        assert_refused(backup.restore(&[]).await, &[expected, "base-"]);
        assert_refused(backup.verify(&[]).await, &[expected]);
        assert_refused(backup.run("run", Some(&cluster), &[]).await, &[expected]);
        assert_eq!(backup.objects("")?, objects);
        backup.use_new_key()?;
    }

    let path = backup.key_file.as_ref().context("no key")?;
    std::fs::write(path, [std::fs::read(path)?, old_key].concat())?;
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    put(&cluster, 3..9).await?;
    runner.stop().await?;
    backup.verify(&[]).await?;
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_backup_replaces_a_chain_with_a_hole() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    let runner = backup.follow(&cluster, &[QUICK, "--retention=8s"]).await?;
    put(&cluster, 0..5).await?;
    backup.wait().await?;
    let since = jiff::Timestamp::now();
    std::fs::remove_file(&backup.objects("changes")?[0])?;
    let status = runner.until_later("verifiedAt", since).await?;
    assert!(
        status["errors"]
            .to_string()
            .contains("the changes of revisions 2 to"),
        "{status}"
    );
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );
    Ok(())
}

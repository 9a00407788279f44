//! Directories with foreign files, with missing rights, and without space.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use raftery_e2e::outcome::Outcome;
use raftery_e2e::volume::Volume;

use super::{BASE, check_restore, delete_all, start_empty};
use crate::backups::program::Backup;
use crate::backups::{QUICK, assert_refused, put, single, waiting};

fn directory_with_mode(path: &Path, mode: u32) -> std::io::Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_files_are_no_obstacle_and_stay() -> Outcome {
    let (cluster, mut backup) = (single().await?, Backup::in_directory()?);
    backup.is_unprivileged = true;
    let root = backup.objects_directory();
    directory_with_mode(&root.join("lost+found"), 0)?;
    backup.follow(&cluster, &[QUICK]).await?.stop().await?;
    let places = [root.join(&backup.list().await?[0].id), root.clone()];
    for place in &places {
        directory_with_mode(&place.join("private"), 0)?;
        for name in [&b"caf\xe9"[..], b"two\nlines", b"notes#1"] {
            fs::write(place.join(OsStr::from_bytes(name)), "foreign")?;
        }
        for (target, name) in [(".", "here"), ("nowhere", "broken"), ("loop", "loop")] {
            symlink(target, place.join(name))?;
        }
    }
    put(&cluster, 0..5).await?;
    backup.follow(&cluster, &[QUICK]).await?.stop().await?;
    check_restore(&backup, &cluster).await?;
    let said = delete_all(&backup).await?;
    assert!(said.contains("Kept 14 objects"), "{said}");
    // Only root could delete the temporary directory with these in it.
    for place in places {
        fs::remove_dir(place.join("private"))?;
    }
    Ok(fs::remove_dir(root.join("lost+found"))?)
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_examined_is_never_empty() -> Outcome {
    let (target, mut backup) = (waiting().await?, Backup::in_directory()?);
    backup.is_unprivileged = true;
    let root = backup.objects_directory();
    let (base, moved) = (root.join(BASE), root.join("moved"));
    let history = base.parent().unwrap();
    fs::create_dir_all(history)?;
    fs::write(&base, "data")?;
    for (path, mode) in [(history, 0o400), (history, 0), (&root, 0o400)] {
        directory_with_mode(path, mode)?;
        assert_refused(start_empty(&backup, &target).await, &["Permission denied"]);
        directory_with_mode(path, 0o700)?;
    }
    fs::rename(history, &moved)?;
    directory_with_mode(&moved, 0)?;
    assert_refused(start_empty(&backup, &target).await, &["moved"]);

    fs::rename(moved, root.join("lost+found"))?;
    symlink("unmounted", history)?;
    assert_refused(start_empty(&backup, &target).await, &["cannot list"]);
    fs::remove_file(history)?;
    start_empty(&backup, &target).await?;
    // Otherwise only root could delete the temporary directory.
    Ok(directory_with_mode(&root.join("lost+found"), 0o700)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_emptied_with_its_unfinished_files() -> Outcome {
    let (cluster, mut backup) = (single().await?, Backup::in_directory()?);
    let volume = Volume::mount(&backup.path(""), "small", 8 << 20)?;
    let root = volume.directory().join("backup");
    backup.url = root.display().to_string();
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    let unfinished = root.join(format!("{BASE}#1"));
    fs::create_dir(unfinished.parent().unwrap())?;
    fs::write(unfinished, "data")?;
    let filler = volume.directory().join("others");
    assert!(std::io::copy(&mut std::io::repeat(1), &mut fs::File::create(filler)?).is_err());
    // ext4 gives some reserved blocks back later, which small objects would take minutes to fill.
    crate::snapshots::history::write_large(&cluster.nodes[0], "large", 4).await?;
    runner
        .until("the disk is full", |it| {
            it["errors"].to_string().contains("No space left")
        })
        .await?;
    drop(runner);

    (backup.variables).push(("TMPDIR", volume.directory().display().to_string()));
    delete_all(&backup).await?;
    assert_eq!(root.read_dir()?.count(), 0);
    Ok(())
}

//! Runs `raftery import` and `raftery snapshot` with endpoints.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use raftery_tls::{Settings, Tls};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use crate::member::{Imported, large_snapshot, saving, snapshot, snapshot_with_users};
use crate::mock::{certificates, complaint, printed, serve, serve_tls};

const CLOSED: &str = "http://127.0.0.1:1";

/// Returns a directory in which `a.db` has this content.
fn directory(content: &[u8]) -> Result<TempDir> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("a.db"), content)?;
    Ok(dir)
}

async fn run(dir: &TempDir, endpoints: &[&str], line: &str) -> Result<Output> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftery"));
    command
        .env_clear()
        .env("ETCDCTL_ENDPOINTS", endpoints.join(","));
    Ok(command
        .current_dir(dir)
        .args(line.split(' '))
        .output()
        .await?)
}

#[tokio::test]
async fn an_import_continues_on_the_next_endpoint() -> Result<()> {
    let (dir, cluster) = (directory(&large_snapshot())?, Imported::default());
    let (failing, well) = (
        serve(cluster.member(1)).await?,
        serve(cluster.member(9)).await?,
    );
    let line = "import a.db --bump-revision 1e9";
    let summary = " a.db: 3 writes (4.5Mi) up to revision 4, and 1 lease. \
                   The cluster serves clients at revision 1000000004.\n";
    let output = run(&dir, &[CLOSED, &failing, &well], line).await?;
    assert_eq!(printed(output)?, format!("Imported{summary}"));
    assert_eq!(cluster.keys(), ["a", "b", "c"]);
    assert_eq!(
        printed(run(&dir, &[&well], line).await?)?,
        format!("Already imported{summary}")
    );
    Ok(())
}

#[tokio::test]
async fn an_import_bumps_the_revision_exactly_once_by_default() -> Result<()> {
    // The second file has the compaction and the Raft index of `backup restore -o`.
    let (served, bumped) = (snapshot(&[(b"a", 1), (b"b", 1)]), snapshot(&[(b"a", 1)]));
    for (file, line, expected) in [
        (&served, "import a.db", 1_000_000_000..=i64::MAX),
        (&served, "import a.db --keep-revision", 3..=3),
        (&bumped, "import a.db", 2..=2),
    ] {
        let member = serve(Imported::default().member(9)).await?;
        let summary = printed(run(&directory(file)?, &[&member], line).await?)?;
        let last_word = summary.trim_end().rsplit(' ').next().unwrap_or_default();
        let revision: i64 = last_word.trim_end_matches('.').parse()?;
        assert!(expected.contains(&revision), "{line}: {summary}");
    }
    Ok(())
}

#[tokio::test]
async fn an_importer_that_its_import_locks_out_reports_the_end() -> Result<()> {
    let (dir, cluster) = (directory(&snapshot_with_users())?, Imported::default());
    let member = serve(cluster.member(9)).await?;
    let summary = printed(run(&dir, &[&member], "import a.db --bump-revision 10").await?)?;
    let end = "at revision 12. It got 1 user and 0 roles, and clients must log in.\n";
    assert!(
        summary.starts_with("Imported ") && summary.ends_with(end),
        "{summary}"
    );
    let error = complaint(run(&dir, &[&member], "import a.db").await?)?;
    assert!(
        error.contains("has finished") && error.contains("--user"),
        "{error}"
    );
    Ok(())
}

/// The cluster says that it waits, and then denies the first step.
#[tokio::test]
async fn a_restore_that_another_import_overtakes_fails() -> Result<()> {
    let (dir, cluster) = (tempfile::tempdir()?, Imported::default());
    let member = serve(cluster.member(9)).await?;
    cluster.open_with_other_data();
    let error = complaint(run(&dir, &[&member], "backup restore ./ --start-empty").await?)?;
    assert!(error.contains("another import has finished"), "{error}");
    Ok(())
}

#[tokio::test]
async fn an_import_whose_cluster_is_replaced_halfway_fails() -> Result<()> {
    let (dir, cluster) = (directory(&large_snapshot())?, Imported::default());
    let members = [&*serve(cluster.member(1)).await?];
    tokio::spawn(async move {
        while cluster.keys().is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        cluster.open_with_other_data();
    });
    let error = complaint(run(&dir, &members, "import a.db").await?)?;
    assert!(error.contains("another import has finished"), "{error}");
    Ok(())
}

#[tokio::test]
async fn a_wrong_guess_is_told_the_right_words() -> Result<()> {
    let (dir, restoring) = (directory(b"")?, ["backup restore", "raftery import"]);
    for (line, expected) in [
        ("restore", restoring),
        ("snapshot restore a.db --data-dir new", restoring),
        ("ledger tail demo -n shop", ["windows", "--namespace"]),
    ] {
        let output = run(&dir, &[CLOSED], line).await?;
        let error = String::from_utf8(output.stderr)?;
        assert_eq!(output.status.code(), Some(2), "{error}");
        assert!(expected.iter().all(|it| error.contains(it)), "{error}");
        assert!(!error.contains("recover"), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn neither_help_nor_errors_show_a_password() -> Result<()> {
    let dir = directory(b"")?;
    for (line, expected) in [
        ("import --help", "ETCDCTL_PASSWORD"),
        ("snapshot save --help", "ETCDCTL_USER"),
        (
            "import a.db --password -s3cret --endpoint 127.0.0.1:1",
            "cannot use",
        ),
        (
            "import a.db --user root --password=",
            "set $ETCDCTL_PASSWORD",
        ),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raftery"));
        command.env_clear().current_dir(&dir).args(line.split(' '));
        command.envs([
            ("ETCDCTL_USER", "root:s3cret"),
            ("ETCDCTL_PASSWORD", "s3cret"),
        ]);
        let output = command.stdin(Stdio::null()).output().await?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        assert!(
            text.contains(expected) && !text.contains("s3cret"),
            "{line}: {text}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_wrong_target_is_reported_before_the_file_is_read() -> Result<()> {
    let (dir, cluster) = (directory(b"no snapshot")?, Imported::default());
    let tls = Tls::new(Settings {
        identity: Some((&certificates()?.1).into()),
        ..Settings::default()
    })?;
    fs::write(dir.path().join("other.crt"), certificates()?.0)?;
    let secure = format!("127.0.0.1:{}", serve_tls(cluster.member(9), tls).await?);
    let (well, etcd) = (serve(cluster.member(9)).await?, serve(Router::new()).await?);
    for (endpoint, line, expected) in [
        (CLOSED, "import a.db", "check that --endpoint"),
        (&etcd, "import a.db", "it is etcd, or not a client port"),
        (&secure, "import a.db", "A port with TLS needs https://"),
        (&secure, "import a.db --cacert other.crt", "check --cacert"),
        (&well, "import a.db", "cannot import a.db: it is"),
        (&well, "import b.db", "cannot import b.db: No such file"),
        (&well, "import a.db -n shop", "need two arguments"),
        (&well, "import demo a.db --endpoint 127.0.0.1:1", "not both"),
    ] {
        let error = complaint(run(&dir, &[endpoint], line).await?)?;
        assert!(error.contains(expected), "{line}: {error}");
    }
    Ok(())
}

#[tokio::test]
async fn only_a_verified_snapshot_replaces_the_file() -> Result<()> {
    let (dir, file) = (directory(b"old")?, snapshot(&[(b"a", 1)]));
    let path = dir.path().join("a.db");
    let longer = large_snapshot();
    let cut = serve(saving(&longer[..longer.len() - 32], 2, true)).await?;
    let error = complaint(run(&dir, &[&cut], "snapshot save a.db").await?)?;
    assert!(error.contains("SHA-256 doesn't match"), "{error}");
    assert_eq!(
        (fs::read(&path)?, dir.path().read_dir()?.count()),
        (b"old".to_vec(), 1)
    );

    let well = serve(saving(&file, 2, true)).await?;
    let summary = printed(run(&dir, &[CLOSED, &cut, &well], "snapshot save a.db").await?)?;
    assert!(summary.ends_with(&format!("from {well}.\n")), "{summary}");
    assert_eq!(
        (fs::read(&path)?, dir.path().read_dir()?.count()),
        (file, 1)
    );
    assert_eq!(path.metadata()?.permissions().mode() & 0o777, 0o600);
    Ok(())
}

#[tokio::test]
async fn without_a_quorum_only_a_named_member_is_saved() -> Result<()> {
    let (dir, file) = (directory(b"old")?, snapshot(&[(b"a", 1)]));
    let (old, new) = (
        serve(saving(&file, 2, false)).await?,
        serve(saving(&file, 3, false)).await?,
    );
    let all = [&*old, &new, &old, CLOSED];
    let error = complaint(run(&dir, &all, "snapshot save a.db").await?)?;
    assert!(error.ends_with(&format!("add --member {new}\n")), "{error}");
    assert_eq!(fs::read(dir.path().join("a.db"))?, b"old");
    let error = complaint(run(&dir, &all, "snapshot save a.db --member b").await?)?;
    assert!(error.contains("client URL"), "{error}");
    let output = run(&dir, &all, &format!("snapshot save a.db --member {new}")).await?;
    assert!(printed(output)?.ends_with(&format!("from {new}.\n")));
    Ok(())
}

#[tokio::test]
async fn the_status_counts_existing_keys_by_prefix() -> Result<()> {
    let mut file = snapshot(&[
        (b"/a/1", 10),
        (b"/a/1", 20),
        (b"/a/2", 5),
        (b"/a/2", 0),
        (b"/\xff/1", 96),
        (b"", 1),
    ]);
    let dir = directory(&file)?;
    let report = printed(run(&dir, &[], "snapshot status a.db -o json").await?)?;
    let report: Value = serde_json::from_str(&report)?;
    let expected = json!({
        "hash": report["hash"], "revision": 7, "totalKey": 2, "totalSize": file.len() - 32,
        "compactRevision": 2, "writes": 5, "leases": 1, "hasChecksum": true, "hasAuthentication": false,
        "users": 0, "roles": 0,
        "prefixes": [
            {"prefix": r"/\xff/", "keys": 1, "bytes": 100, "bytesWithHistory": 100},
            {"prefix": "/a/", "keys": 1, "bytes": 24, "bytesWithHistory": 51},
        ],
    });
    assert_eq!(report, expected);
    let table = printed(run(&dir, &[], "snapshot status a.db --limit 1").await?)?;
    let hash = format!(" {:x}\n", report["hash"].as_u64().unwrap());
    assert!(
        table.contains(&hash) && table.ends_with("(1 more)  1     24B   51B\n"),
        "{table}"
    );

    let cut = directory(&file[..file.len() - 32])?;
    *file.last_mut().unwrap() ^= 1;
    for (dir, expected) in [
        (cut, "no checksum"),
        (directory(&file)?, "SHA-256 doesn't match"),
    ] {
        let error = complaint(run(&dir, &[], "snapshot status a.db").await?)?;
        assert!(error.contains(expected), "{error}");
    }
    Ok(())
}

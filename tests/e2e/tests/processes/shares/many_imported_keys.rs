//! An import whose keys exceed the memory limit is refused, or else continues when the limit has risen.

use std::time::Duration;

use anyhow::ensure;
use etcd_client::GetOptions;
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, wait};
use raftery_etcd_file::{Contents, Put, Record, SnapshotWriter};
use raftery_import::{FitError, Options, Prepared};
use raftery_proto::imports::Users;

use super::control_group::ControlGroup;

/// Exceeds a limit of 80 MiB.
const TOO_MANY_KEYS: i64 = 380_000;
/// Exceeds it by less than the largest step, so that only the attempt shows it.
const KEYS: i64 = 305_000;
const IMPORT_TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread")]
async fn an_import_that_cannot_fit_is_never_begun() -> Outcome {
    let group = ControlGroup::limited("refusal", 80 << 20)?;
    let mut cluster = Cluster::new(1)?;
    let file = cluster.directory().join("keys.db");
    std::fs::write(&file, snapshot(TOO_MANY_KEYS, TOO_MANY_KEYS, 0))?;
    let is_refusal =
        |text: &str| text.contains("memory limit of 80 MiB") && text.contains("is enough");

    let mut alone = Cluster::new(1)?;
    alone.set("import-file", &file.display().to_string());
    let node = &mut alone.nodes[0];
    node.control_group = Some(group.directory().into());
    node.start()?;
    wait::until("the node refuses", IMPORT_TIMEOUT, async || {
        ensure!(is_refusal(&node.log()));
        Ok(())
    })
    .await?;

    cluster.set("wait-for-import", "true");
    let node = &mut cluster.nodes[0];
    node.control_group = Some(group.directory().into());
    node.start()?;
    wait::until("the node waits", IMPORT_TIMEOUT, async || {
        ensure!(node.log().contains("waiting for an import"));
        Ok(())
    })
    .await?;
    let mut import = tokio::process::Command::new(environment::raftery()?);
    import
        .args(["import", "--keep-revision"])
        .arg(&file)
        .kill_on_drop(true);
    import.arg("--endpoints").arg(node.client_url());
    let error = String::from_utf8_lossy(&import.output().await?.stderr).into_owned();
    assert!(is_refusal(&error), "{error}");
    assert!(!node.log().contains("beginning an import"));
    assert_eq!(group.oom_kills()?, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_without_memory_continues_when_the_limit_rises() -> Outcome {
    let group = ControlGroup::limited("import", 80 << 20)?;
    let mut cluster = Cluster::new(1)?;
    let file = cluster.directory().join("keys.db");
    std::fs::write(&file, snapshot(KEYS, KEYS, 0))?;
    cluster.set("import-file", &file.display().to_string());
    cluster.set("bump-revision", "1000");
    let node = &mut cluster.nodes[0];
    node.control_group = Some(group.directory().into());
    node.start()?;
    wait::until("the import ends", IMPORT_TIMEOUT, async || {
        ensure!(group.oom_kills()? > 0 || node.log().contains("the import has failed"));
        Ok(())
    })
    .await?;
    let log = node.log();
    assert_eq!(group.oom_kills()?, 0);
    assert!(log.contains("memory limit of 80 MiB"), "{log}");
    assert!(!log.contains("Delete keys"), "{log}");

    let limits = ["memory.max", "memory.limit_in_bytes"].map(|it| group.directory().join(it));
    for limit in limits.iter().filter(|it| it.exists()) {
        std::fs::write(limit, (256_u64 << 20).to_string())?;
    }
    cluster.wait_until_all_ready(IMPORT_TIMEOUT).await?;
    let mut client = cluster.nodes[0].client().await?;
    let count = GetOptions::new().with_prefix().with_count_only();
    assert_eq!(client.get("/", Some(count)).await?.count(), KEYS);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_little_memory_refuse_no_step_of_an_import() -> Outcome {
    let groups = ["stage-1", "stage-2", "stage-3"].map(|it| ControlGroup::limited(it, 128 << 20));
    let groups = groups.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
    let mut cluster = Cluster::new(3)?;
    let file = cluster.directory().join("values.db");
    std::fs::write(&file, snapshot(40, 40, 1_000_000))?;
    cluster.set("wait-for-import", "true");
    for (node, group) in cluster.nodes.iter_mut().zip(&groups) {
        node.control_group = Some(group.directory().into());
        node.start()?;
    }
    let mut warnings = String::new();
    wait::until("the import succeeds", IMPORT_TIMEOUT, async || {
        let mut import = tokio::process::Command::new(environment::raftery()?);
        import.arg("import").arg(&file).kill_on_drop(true);
        let output = (import
            .arg("--endpoints")
            .arg(cluster.client_urls().join(","))
            .output())
        .await?;
        warnings += &String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{warnings}");
        Ok(())
    })
    .await?;
    cluster.wait_until_all_ready(IMPORT_TIMEOUT).await?;
    for (node, group) in cluster.nodes.iter().zip(&groups) {
        let text = node.log() + &warnings;
        assert!(!text.contains("too many requests"), "{text}");
        assert_eq!(group.oom_kills()?, 0);
    }
    Ok(())
}

#[test]
fn a_search_in_parts_finds_the_same_history() -> Outcome {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, snapshot(2_500, 1_000, 0))?;
    let options = Options {
        bump_revision: 1,
        ..Options::default()
    };
    let whole = Prepared::open(file.path(), options, |_, _| {})?;
    let expected = whole.without_history(u64::MAX)?.map(|it| it.source);
    assert_eq!(expected.map(|it| it.records), Some(1_000));
    for (limit_bytes, expected) in [(400_000, expected), (120_000, expected), (40_000, None)] {
        let live = whole.without_history(limit_bytes)?;
        assert_eq!(live.map(|it| it.source), expected);
    }
    Ok(())
}

#[test]
fn a_long_history_needs_a_higher_limit_or_a_bump() -> Outcome {
    const LIMIT_BYTES: u64 = 64 << 20;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, snapshot(1_000_000, 100, 0))?;
    let open = |bump_revision| {
        let options = Options {
            bump_revision,
            ..Options::default()
        };
        Prepared::open(file.path(), options, |_, _| {})
    };
    let Err(FitError::NoMemory { memory, .. }) = open(0)?.fit_into(LIMIT_BYTES) else {
        panic!("the history fits");
    };
    assert!(memory.max_bytes < memory.min_bytes / 10 * 11, "{memory:?}");
    let whole = open(1)?.fit_into(memory.limit_bytes())?;
    assert_eq!(whole.source.records, 1_000_000);
    assert_eq!(whole.fit_into(LIMIT_BYTES)?.source.records, 100);
    Ok(())
}

/// Returns a snapshot with so many puts to so many short keys.
fn snapshot(puts: i64, keys: i64, value_bytes: usize) -> Vec<u8> {
    let contents = Contents {
        compact_revision: -1,
        index: 1,
        term: 1,
        leases: Vec::new(),
        users: Users::default(),
    };
    let write = |mut writer: SnapshotWriter| {
        for number in 0..puts {
            let record = Record {
                revision: number + 2,
                sub: 0,
                key: format!("/jobs/{:018}", number % keys).into(),
                put: Some(Put {
                    create_revision: number % keys + 2,
                    version: number / keys + 1,
                    value: vec![7; value_bytes].into(),
                    ..Put::default()
                }),
            };
            let (key, value) = record.encode();
            writer.push(&key, &value);
        }
        writer.finish(&contents)
    };
    let (layout, ..) = write(SnapshotWriter::measuring());
    let (_, pages, checksum) = write(SnapshotWriter::new(layout));
    [&pages[..], &checksum].concat()
}

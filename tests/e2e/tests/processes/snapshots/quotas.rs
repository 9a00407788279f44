//! What an import counts against the quota.

use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;

use super::etcds::Etcd;
use super::history::{write_large, write_random};
use super::refusals::check_import_fails;
use super::view::{Digest, View};
use super::{BUMP, import, importer, start, start_waiting, text};

const QUOTA: &str = "quota-backend-bytes";

#[tokio::test(flavor = "multi_thread")]
async fn data_above_the_quota_is_imported_with_an_alarm() -> Outcome {
    let source = Cluster::started(1).await?;
    let file = source.directory().join("full.db");
    write_large(&source.nodes[0], "large", 8).await?;
    Etcd::pinned()?.save(&source.nodes[0], &file).await?;
    let digest = Digest::of(&source.nodes[0]).await?;

    let (mut sent, mut copied) = (Cluster::new(1)?, Cluster::new(1)?);
    sent.set(QUOTA, "1000000");
    start_waiting(&mut sent).await?;
    check_import_fails(&sent.nodes[0], &file, "Raise --quota-backend-bytes").await?;
    sent.nodes[0].kill()?;
    sent.set(QUOTA, "3000000");
    start_waiting(&mut sent).await?;
    let output = tokio::process::Command::from(importer(&sent.nodes[0], &file, &[])?).output();
    let output = output.await?;
    let notes = String::from_utf8(output.stderr)?;
    assert_eq!(output.status.code(), Some(1), "{notes}");
    assert!(notes.contains("rejects writes with NOSPACE"), "{notes}");
    copied.set(QUOTA, "3000000");
    copied.set("import-file", &text(&file));
    start(&mut copied).await?;

    for cluster in [sent, copied] {
        digest.check(&cluster.nodes).await?;
        let etcdctl = cluster.etcdctl();
        assert!(etcdctl.run(&["alarm", "list"]).await?.contains("NOSPACE"));
        let refusal = etcdctl.run(&["put", "key", "value"]).await;
        assert!(refusal.is_err_and(|it| it.to_string().contains("space exceeded")));
        etcdctl.run(&["del", "large", "--prefix"]).await?;
        etcdctl
            .run(&["compaction", &(digest.revision + 1).to_string()])
            .await?;
        etcdctl.run(&["put", "key", "value"]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn history_that_a_bump_drops_does_not_count() -> Outcome {
    let (etcd, source) = (Etcd::pinned()?, Cluster::started(1).await?);
    let (node, file) = (&source.nodes[0], source.directory().join("history.db"));
    write_random(node, 1).await?;
    for _ in 0..7 {
        write_large(node, "large", 2).await?;
    }
    // The newest revision consists of history.
    node.client().await?.delete("large/0", None).await?;
    etcd.save(node, &file).await?;
    let (bump, mut theirs) = (format!("--bump-revision={BUMP}"), etcd.cluster(1)?);
    etcd.restore(&file, &theirs, &[&bump, "--mark-compacted"])
        .await?;
    start(&mut theirs).await?;
    let view = View::of(&theirs.nodes[0]).await?;

    let (mut sent, mut copied) = (Cluster::new(1)?, Cluster::new(1)?);
    sent.set(QUOTA, "2000000");
    start_waiting(&mut sent).await?;
    check_import_fails(&sent.nodes[0], &file, "quota").await?;
    for start in ["Imported", "Already imported"] {
        let summary = import(&sent.nodes[0], &file, &[&bump]).await?;
        assert!(summary.starts_with(start), "{summary}");
    }
    copied.set(QUOTA, "2000000");
    copied.set("import-file", &text(&file));
    copied.set("bump-revision", &BUMP.to_string());
    start(&mut copied).await?;
    for cluster in [sent, copied] {
        view.check(&cluster.nodes).await?;
        cluster.etcdctl().run(&["put", "key", "value"]).await?;
    }
    Ok(())
}

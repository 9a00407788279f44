//! The settings of etcd 3.5 pass `raftery-node check` while etcd runs, and then start a node on its data.

use anyhow::{Context, Result};
use etcd_client::MemberAddOptions;
use raftery_e2e::bare::{LOOPBACK, Node, Program};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::ports::free_port;
use raftery_e2e::{environment, http, wait};

use super::etcds::{Etcd, stop};
use super::{TIMEOUT, isolated, run, start, text};

async fn check(node: &Node, flags: &[&str]) -> Result<String> {
    let mut command = isolated(&environment::node()?);
    command.arg("check").arg("--data-dir").arg(&node.data);
    command.args(node.settings.iter().map(|(k, v)| format!("--{k}={v}")));
    command.args(flags);
    run(command).await
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_directories_and_a_learner_fail_the_check() -> Outcome {
    let etcd = Etcd::pinned()?;
    let mut cluster = etcd.cluster(1)?;
    start(&mut cluster).await?;
    let (node, dir) = (&cluster.nodes[0], cluster.directory());
    let (file, typo) = (dir.join("check.db"), dir.join("typo"));
    let url = format!("http://{LOOPBACK}:{}", free_port());
    let learner = MemberAddOptions::new().with_is_learner();
    node.client()
        .await?
        .member_add([url], Some(learner))
        .await?;
    etcd.save(node, &file).await?;

    let snapshot = format!("--import-file={}", text(&file));
    let data = format!("--data-dir={}", text(&typo));
    let log = format!("--log-outputs={}/log", text(&typo));
    let wal = format!("--wal-dir={}", text(&typo));
    let parent = format!("--data-dir={}/..", text(&node.data));
    for (flag, why) in [
        (&snapshot, "is a learner"),
        (&data, "give --data-dir"),
        (&parent, "etcd's data is in"),
        (&wal, "give --wal-dir"),
        (&log, "the directory of the log file"),
    ] {
        let error = format!("{:#}", check(node, &[flag]).await.expect_err(why));
        assert!(error.contains(why), "{error}");
    }

    // A new cluster takes only the keys of the snapshot.
    std::fs::create_dir(&typo)?;
    check(node, &[&data, &log, &snapshot]).await?;
    let mut snapshot_alone = isolated(&environment::node()?);
    snapshot_alone.args(["check", &snapshot]).current_dir(&typo);
    let printed = run(snapshot_alone).await?;
    assert!(printed.contains("A limit of 64 MiB is enough"), "{printed}");
    assert_eq!(typo.read_dir()?.count(), 0, "a check has left files");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_peer_url_is_reported_before_and_after_migrating() -> Outcome {
    let mut cluster = Etcd::pinned()?.cluster(3)?;
    cluster.start().await?;
    let mut client = cluster.nodes[0].client().await?;
    client.put("kept", "", None).await?;
    drop(client);
    let move_to_new_port = |node: &mut Node| {
        let url = format!("http://{LOOPBACK}:{}", free_port());
        node.set("listen-peer-urls", &url);
        node.set("initial-advertise-peer-urls", &url);
    };
    assert!(
        !check(&cluster.nodes[2], &[])
            .await?
            .contains("member update")
    );

    // etcd serves at the new address without an update.
    stop(&mut cluster.nodes[2..]).await?;
    let moved = &mut cluster.nodes[2];
    move_to_new_port(moved);
    moved.start()?;
    moved.serves(TIMEOUT).await?;
    let error = check(&cluster.nodes[0], &[])
        .await
        .expect_err("another member");
    assert!(
        format!("{error:#}").contains("cannot connect to member"),
        "{error:#}"
    );
    let error = check(&cluster.nodes[2], &[])
        .await
        .expect_err("this member");
    run_remedy(&format!("{error:#}")).await?;
    check(&cluster.nodes[2], &[]).await?;

    stop(&mut cluster.nodes).await?;
    move_to_new_port(&mut cluster.nodes[2]);
    assert!(
        check(&cluster.nodes[2], &[])
            .await?
            .contains("member update")
    );
    for node in &mut cluster.nodes {
        node.switch_to(Program::Raftery);
        node.start()?;
    }
    let moved = &mut cluster.nodes[2];
    wait::until("the remedy works", TIMEOUT, async || {
        run_remedy(&moved.log()).await
    })
    .await?;
    moved.serves(TIMEOUT).await?;
    Ok(())
}

/// Runs the last command that a text prints to register an address.
async fn run_remedy(output: &str) -> Result<()> {
    let found = output.rsplit_once("To register the new address: (1) run `");
    let found = found.and_then(|(_, rest)| rest.split_once('`'));
    let (command, _) = found.with_context(|| format!("no remedy in {output}"))?;
    let etcdctl = environment::tool("etcdctl")?;
    let tools = text(etcdctl.parent().context("no directory")?);
    let mut shell = isolated(std::path::Path::new("bash"));
    shell.args(["-c", command]);
    shell.env("PATH", format!("{tools}:{}", std::env::var("PATH")?));
    run(shell).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn old_settings_are_checked_and_then_take_over() -> Outcome {
    let etcd = Etcd::pinned()?;
    let mut cluster = etcd.cluster(1)?;
    start(&mut cluster).await?;
    let (file, port) = (cluster.directory().join("check.db"), free_port());
    let node = &mut cluster.nodes[0];
    node.client()
        .await?
        .put("kept", vec![0; 1 << 20], None)
        .await?;
    etcd.save(node, &file).await?;
    // Talos sets these flags, and Cilium spells URLs in this way.
    node.set("experimental-initial-corrupt-check", "true");
    node.set("experimental-watch-progress-notify-interval", "5s");
    node.set("experimental-compact-hash-check-enabled", "true");
    node.set(
        "listen-metrics-urls",
        &format!("http://[{LOOPBACK}]:{port}"),
    );

    let snapshot = format!("--import-file={}", text(&file));
    let output = check(node, &[&snapshot]).await?;
    assert_eq!(output.matches("deprecated").count(), 3, "{output}");
    assert!(!output.contains("NOSPACE"), "{output}");
    let output = check(node, &[&snapshot, "--quota-backend-bytes=600000"]).await?;
    assert!(output.contains("rejects writes with NOSPACE"), "{output}");
    let https = format!("--listen-client-urls=https://{LOOPBACK}:1");
    check(node, &[&https, "--auto-tls"]).await?;
    for (flags, why) in [
        (&["--proxy=on"][..], "no v2 proxy"),
        (
            &[&snapshot, "--quota-backend-bytes=100000"],
            "but the quota is",
        ),
        (
            &[&https, "--cert-file=/missing", "--key-file=/missing"],
            "No such file",
        ),
    ] {
        let error = format!("{:#}", check(node, flags).await.expect_err(why));
        assert!(error.contains(why), "{error}");
    }
    assert_eq!(node.data.read_dir()?.count(), 1, "a check has left files");

    stop(&mut cluster.nodes).await?;
    cluster.nodes[0].switch_to(Program::Raftery);
    cluster.nodes[0].set("quota-backend-bytes", "600000");
    start(&mut cluster).await?;
    let node = &cluster.nodes[0];
    assert!(node.log().contains("rejects writes with NOSPACE"));
    assert_eq!(node.client().await?.get("kept", None).await?.count(), 1);
    assert!(node.log().contains("use --watch-progress-notify-interval"));
    let url = format!("http://{LOOPBACK}:{port}/livez");
    assert_eq!(http::get_with(&url, None).await?.0, 200);
    Ok(())
}

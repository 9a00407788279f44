//! `raftery status`, `members`, `transfer` and `report` without Kubernetes, while the quota fills and members die.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{AlarmAction, AlarmType, Client, DeleteOptions};
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process, wait};
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_follows_a_cluster_until_its_quorum_is_lost() -> Outcome {
    let mut cluster = Cluster::with_fixed_timers(3, "asserts who leads")?;
    cluster.set("bcrypt-cost", "4");
    cluster.set("quota-backend-bytes", "8000000");
    // Every request counts as slow, so the members remember some with their keys.
    cluster.set("warning-unary-request-duration", "1us");
    cluster.start().await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    let mut client = cluster.nodes[0].client().await?;
    client.put("/shop/PLANTED", "PLANTED", None).await?;
    exceed_the_quota_and_repair_it(&cluster, &mut client).await?;
    client.user_add("guest", "PLANTED", None).await?;
    client.user_add("root", "PLANTED", None).await?;
    client.user_grant_role("root", "root").await?;
    client.auth_enable().await?;

    says(&cluster, "usage /shop/", &["/shop/PLANTED"]).await?;
    says(&cluster, "status", &["Clients can write", "SLOWNESS"]).await?;
    let (line, other) = (
        format!("members {}", cluster.nodes[1].client_url()),
        cluster.nodes[2].client_url(),
    );
    says(&cluster, &line, &[&other]).await?;
    // The second transfer needs a leader that the variable doesn't name.
    for to in [1, 0] {
        says(&cluster, &format!("transfer m{}", to + 1), &[]).await?;
        assert_eq!(cluster.leader(TIMEOUT).await?.0, to);
    }
    refuses(&cluster, "transfer m9", "the members are m1").await;
    refuses(
        &cluster,
        "compact 1 --user guest:PLANTED",
        "permission denied",
    )
    .await;
    check_reports_after_the_repair(&cluster).await?;

    cluster.nodes[2].kill()?;
    says(
        &cluster,
        "status",
        &["Clients can write", "m3: unreachable", "-20 unreachable"],
    )
    .await?;
    refuses(&cluster, "transfer m3", "m3 cannot lead").await;

    cluster.nodes[1].kill()?;
    let at_once = raftery(&cluster, "status").await?;
    assert!(!at_once.contains("no access"), "{at_once}");
    says(
        &cluster,
        "status",
        &["Clients cannot write", "m2: unreachable"],
    )
    .await?;
    refuses(&cluster, "transfer m1", "No leader has a majority").await;
    raftery(&cluster, "report --file a.tgz").await?;
    refuses(&cluster, "report --file a.tgz", "already exists").await;
    let archive = cluster.directory().join("a.tgz");
    let all = process::run(Command::new("tar").arg("-xzOf").arg(archive)).await?;
    for text in [
        "\nm3 (member ",
        ". The leader has ",
        "It was still unhealthy",
        "The cluster still has no leader with a quorum",
        "No record of requests is available from m2 and m3",
        r#""method": "/etcdserverpb.KV/Put""#,
        "all parts of m2: unreachable",
        "\nraftery_fast_score ",
        r#""reason":"unreachable""#,
    ] {
        assert!(all.contains(text), "{text} is not in {all:.4000}");
    }
    assert!(!all.contains("PLANTED"));
    Ok(())
}

/// Makes exactly three puts fail.
async fn exceed_the_quota_and_repair_it(cluster: &Cluster, client: &mut Client) -> Result<()> {
    let (value, mut failed) = ("PLANTED".repeat(60_000), 0);
    for number in 0..200 {
        let put = client.put(format!("/big/PLANTED{number}"), &*value, None);
        failed += u32::from(put.await.is_err());
        if failed == 3 {
            break;
        }
    }
    ensure!(failed == 3, "the quota did not stop the puts");
    // A member looks at its alarms with each sample, so it can miss one that ends at once.
    let is_recorded = async || {
        let page = raftery(cluster, "report --file c.tgz").await?;
        std::fs::remove_file(cluster.directory().join("c.tgz"))?;
        ensure!(page.contains("was raised"), "{page}");
        Ok(())
    };
    wait::until("the alarm is recorded", TIMEOUT, is_recorded).await?;
    let all = DeleteOptions::new().with_prefix();
    let deleted = client.delete("/big/", Some(all)).await?;
    let revision = deleted.header().context("no header")?.revision();
    client.compact(revision, None).await?;
    let is_cleared = async || {
        let response = (client
            .clone()
            .alarm(AlarmAction::Get, AlarmType::None, None))
        .await?;
        ensure!(response.alarms().is_empty(), "the alarm is still active");
        Ok(())
    };
    wait::until("the alarm is cleared", TIMEOUT, is_cleared)
        .await
        .map(drop)
}

async fn check_reports_after_the_repair(cluster: &Cluster) -> Result<()> {
    let report = async |options: &str, texts: &[&str]| {
        let page = raftery(cluster, &format!("report --file b.tgz{options}")).await?;
        std::fs::remove_file(cluster.directory().join("b.tgz"))?;
        let words = Vec::from_iter(page.split_whitespace()).join(" ");
        let lacking = texts.iter().find(|it| !words.contains(**it));
        ensure!(lacking.is_none(), "{lacking:?} is not in {page}");
        ensure!(!page.contains("could not be collected"), "{page}");
        Ok(())
    };
    let errors = r#""etcdserver: mvcc: database space exceeded" for 3 requests to m1"#;
    let for_root = [
        errors,
        "Likely cause: The NOSPACE alarm",
        "was cleared after",
        "Compact (revision ",
        "failed with PermissionDenied, sent by guest at 127.0.0.1 to m1.",
        "MoveLeader (m1) succeeded, sent by root at 127.",
        "SLOWEST REQUESTS TIME",
    ];
    // A member notices the end of an alarm with its next sample.
    wait::until("the report", TIMEOUT, async || report("", &for_root).await).await?;
    report(
        " --user guest:PLANTED",
        &[errors, "only a user with the role root"],
    )
    .await
}

/// Runs a command that has no kubeconfig, and knows only the first member.
async fn raftery(cluster: &Cluster, line: &str) -> Result<String> {
    let mut command = Command::new(environment::raftery()?);
    command
        .args(line.split(' '))
        .current_dir(cluster.directory())
        .env_clear();
    command
        .env("HOME", cluster.directory())
        .env("ETCDCTL_USER", "root:PLANTED");
    process::run(command.env("ETCDCTL_ENDPOINTS", cluster.nodes[0].client_url())).await
}

async fn says(cluster: &Cluster, line: &str, texts: &[&str]) -> Result<()> {
    let check = async || {
        let output = raftery(cluster, line).await?;
        ensure!(texts.iter().all(|it| output.contains(it)), "{output}");
        Ok(())
    };
    wait::until(line, TIMEOUT, check).await.map(drop)
}

async fn refuses(cluster: &Cluster, line: &str, text: &str) {
    let result = raftery(cluster, line).await.map_err(|it| format!("{it:#}"));
    assert!(
        result.as_ref().is_err_and(|it| it.contains(text)),
        "{line}: {result:?}"
    );
}

/// Returns the output of `raftery status` as one line, with single spaces.
pub(crate) fn unwrapped(output: &str) -> String {
    Vec::from_iter(output.split_whitespace()).join(" ")
}

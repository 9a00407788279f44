//! `raftery status`, `members`, `transfer` and `report` without Kubernetes, while members die.

use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process, wait};
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_follows_a_cluster_until_its_quorum_is_lost() -> Outcome {
    let mut cluster = Cluster::with_fixed_timers(3, "asserts who leads")?;
    cluster.set("bcrypt-cost", "4");
    cluster.start().await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    let mut client = cluster.nodes[0].client().await?;
    client.put("/shop/PLANTED", "PLANTED", None).await?;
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

    cluster.nodes[2].kill()?;
    says(
        &cluster,
        "status",
        &["Clients can write", "m3: unreachable", "-20 unreachable"],
    )
    .await?;
    refuses(&cluster, "transfer m3", "m3 cannot lead").await;

    cluster.nodes[1].kill()?;
    says(
        &cluster,
        "status",
        &["Clients cannot write", "m2: unreachable"],
    )
    .await?;
    refuses(&cluster, "transfer m1", "No leader has a majority").await;
    raftery(&cluster, "report --file a.tgz").await?;
    refuses(&cluster, "report --file a.tgz", "exists already").await;
    let archive = cluster.directory().join("a.tgz");
    let all = process::run(Command::new("tar").arg("-xzOf").arg(archive)).await?;
    for text in [
        "\nm3 (member ",
        "the leader heard nothing from it",
        "It was still bad",
        "Outage until now",
        "all parts of m2: unreachable",
        "\nraftery_fast_score ",
        r#""reason":"unreachable""#,
    ] {
        assert!(all.contains(text), "{text} is not in {all:.4000}");
    }
    assert!(!all.contains("PLANTED"));
    Ok(())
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

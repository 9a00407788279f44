//! `raftery status` names problems that all members share, and the commands that it suggests work as printed.

use std::process::Stdio;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process, wait};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::machines::after_mounts;

const TIMEOUT: Duration = Duration::from_secs(120);
const HOUR: Duration = Duration::from_secs(3_600);

#[tokio::test(flavor = "multi_thread")]
async fn status_names_each_cause_and_its_advice_works() -> Outcome {
    let mut cluster = Cluster::with_tls(3)?;
    let delay = cluster.directory().join("delay");
    cluster.set("test-playground-file", &delay.to_string_lossy());
    cluster.set("quota-backend-bytes", "8000000");
    // The host's disk may be nearly full or slow, which would be a problem of its own.
    for node in &mut cluster.nodes {
        std::fs::create_dir(&node.data)?;
        let data = node.data.display();
        node.launcher = after_mounts(&format!("mount -t tmpfs -o size=2g none '{data}'"));
    }
    cluster.start().await?;
    let healthy = async || shell(&cluster, &status(&cluster, "--exit-code")).await;
    let (text, _) = wait::until("no problem", TIMEOUT, healthy).await?;
    assert!(
        text.contains("FSYNC P99") && !text.contains("Problem:"),
        "{text}"
    );

    std::fs::write(&delay, "150")?;
    let mut client = cluster.nodes[0].client().await?;
    for _ in 0..20 {
        client.put("key", "value", None).await?;
    }
    let slow = finding(&cluster, "Slow disk on all members").await?;
    for node in &cluster.nodes {
        assert!(node.log().contains("slow fdatasync"), "{}", node.log());
    }
    follow(&cluster, &slow).await?;
    assert!(
        shell(&cluster, &status(&cluster, "--exit-code"))
            .await
            .is_err()
    );
    std::fs::write(&delay, "0")?;
    let writable = async || shell(&cluster, &status(&cluster, "--exit-code=unwritable")).await;
    wait::until("writes", TIMEOUT, writable).await?;

    let value = Vec::from_iter(std::iter::repeat_with(|| fastrand::u8(..)).take(400_000));
    let refused = async || {
        let error = cluster.nodes[0]
            .client()
            .await?
            .put("key", value.clone(), None)
            .await
            .err();
        ensure!(error.is_some_and(|it| it.to_string().contains("database space exceeded")));
        ensure!(writable().await.is_err());
        Ok(())
    };
    wait::until("the quota is reached", TIMEOUT, refused).await?;
    follow(&cluster, &finding(&cluster, "of the quota").await?).await?;
    wait::until("writes after the compaction", TIMEOUT, writable).await?;

    let mut profile = cluster.nodes[1].peer_profile();
    profile.validity = SystemTime::now() - 365 * 24 * HOUR..SystemTime::now() + HOUR;
    cluster.pki().peer.issue(&profile)?;
    let expiring = finding(&cluster, "Expiring certificate on m2").await?;
    assert!(expiring.contains("peer port expires at"), "{expiring}");

    // It only knows the first member, which fails.
    let mut watch = command(&cluster, &format!("exec {}", status(&cluster, "--watch")))?;
    let mut watch = watch.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(watch.stdout.take().context("no pipe")?).lines();
    let mut shows = async |text: &str| {
        while !lines
            .next_line()
            .await?
            .context("--watch has exited")?
            .contains(text)
        {}
        anyhow::Ok(())
    };
    tokio::time::timeout(TIMEOUT, shows("Clients can write")).await??;
    cluster.nodes[0].kill()?;
    cluster.nodes[1].kill()?;
    tokio::time::timeout(TIMEOUT, shows("The quorum is lost")).await??;

    cluster.nodes.swap(0, 2);
    let lost = finding(&cluster, "The quorum is lost").await?;
    assert!(lost.contains("the best survivor is m3 (term "), "{lost}");
    follow(&cluster, &lost).await?;
    shell(&cluster, "raftery snapshot status *.db").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_resumes_during_the_status_has_no_network_fault() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let line = format!(
        "raftery status --endpoint {}",
        cluster.client_urls().join(",")
    );
    let mut status = command(&cluster, &line)?;
    cluster.nodes[leader].freeze()?;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let thaw = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        cluster.nodes[leader].thaw()
    };
    let (text, thawed) = tokio::join!(process::run(&mut status), thaw);
    thawed?;
    let text = text?.to_lowercase();
    assert!(
        !text.contains("blocked") && !text.contains("partitioned"),
        "{text}"
    );
    Ok(())
}

/// Returns a command line that names the first member and the certificates in options.
fn status(cluster: &Cluster, options: &str) -> String {
    let (user, url) = (cluster.pki().user(), cluster.nodes[0].client_url());
    let [ca, cert, key] = [&user.ca, &user.cert, &user.key].map(|it| it.display());
    format!("raftery status {options} --endpoint {url} --cacert {ca} --cert {cert} --key {key}")
}

/// Waits for a problem with this title, and returns its text.
pub(crate) async fn finding(cluster: &Cluster, title: &str) -> Result<String> {
    let find = async || {
        let status: Value =
            serde_json::from_str(&shell(cluster, &status(cluster, "-o json")).await?)?;
        let mut all = status["findings"].as_array().into_iter().flatten();
        let found =
            all.find(|it| it["level"] != "plain" && it["title"].to_string().contains(title));
        let text = found.and_then(|it| it["text"].as_str());
        Ok(text.with_context(|| status.to_string())?.to_owned())
    };
    Ok(wait::until(title, TIMEOUT, find).await?.0)
}

/// Runs the first command of a finding.
pub(crate) async fn follow(cluster: &Cluster, finding: &str) -> Result<String> {
    shell(cluster, finding.split('`').nth(1).context("no command")?).await
}

pub(crate) async fn shell(cluster: &Cluster, line: &str) -> Result<String> {
    process::run(&mut command(cluster, line)?).await
}

fn command(cluster: &Cluster, line: &str) -> Result<Command> {
    let raftery = environment::raftery()?;
    let mut command = Command::new("/bin/sh");
    command.args(["-c", line]).current_dir(cluster.directory());
    command.env_clear().env("HOME", cluster.directory());
    command.env("PATH", raftery.parent().context("no directory")?);
    Ok(command)
}

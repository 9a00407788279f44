//! A member is penalised and removed, and the leader changes, all before MongoDB is first reached.

use std::time::Duration;

use anyhow::{Context, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::mongo::{self, MongodbServer};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, wait};
use serde_json::Value;
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn mongodb_names_a_member_that_left_during_its_outage() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    let mut mongodb = MongodbServer::start()?;
    mongodb.kill()?;
    cluster.export_to(&mongodb.uri())?;
    cluster.set("initial-cluster-token", "shop");
    cluster.start().await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let (successor, victim) = ((leader + 1) % 3, (leader + 2) % 3);
    let endpoint = cluster.nodes[successor].client_url();
    let raftery = async |line: &str| {
        let mut command = Command::new(environment::raftery()?);
        command
            .args(line.split(' '))
            .args(["--endpoint", &endpoint]);
        let output = command.output().await?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };
    let name = cluster.nodes[victim].name.clone();
    let why = async || {
        let text = raftery(&format!("ledger why {name} -o json")).await?;
        let why: Value = serde_json::from_str(&text)?;
        let score = why["member"]["standing"]["slow"].as_i64();
        ensure!(score.is_some_and(|score| score <= -60), "{why}");
        Ok(why)
    };
    cluster.nodes[victim].kill()?;
    wait::until("the member is penalised", TIMEOUT, why).await?;
    let remove = format!("member remove {name}");
    wait::until("it is removed", TIMEOUT, async || raftery(&remove).await).await?;
    let transfer = format!("transfer {}", cluster.nodes[successor].name);
    wait::until("the leader changes", TIMEOUT, async || {
        raftery(&transfer).await
    })
    .await?;

    let why = why().await?;
    assert_eq!(why["is_former"], true);
    assert!(
        why["rest"].as_f64().context("no rest")?.abs() < 2.0,
        "{why}"
    );
    let scores: Vec<Value> = serde_json::from_str(&raftery("ledger scores -o json").await?)?;
    assert_eq!(scores.len(), 2, "{scores:?}");

    mongodb.restart_with(&[])?;
    // MongoDB must start, build its indexes and take the whole backlog first.
    let (left, _) = wait::until("MongoDB has the former member", 3 * TIMEOUT, async || {
        let mut members = mongo::rows(&mongodb.uri(), "members").await?;
        members.retain(|member| member.contains_key("left_at"));
        ensure!(members.len() == 1, "{members:?}");
        members.pop().context("no member")
    })
    .await?;
    let id = left.get_document("_id")?.get_str("member")?;
    assert_eq!(why["member"]["id"], id);
    assert_eq!(
        (left.get_str("cluster")?, left.get_str("name")?),
        ("shop", &*name)
    );
    let rewards = mongo::rows(&mongodb.uri(), "rewards").await?;
    let is_own = |row: &&mongodb::bson::Document| row.get_str("member").is_ok_and(|it| it == id);
    let last = rewards.iter().rfind(is_own).context("no verdict")?;
    assert_eq!(last.get_str("reason")?, "unreachable");
    assert_eq!(last.get("at"), left.get("left_at"));
    Ok(())
}

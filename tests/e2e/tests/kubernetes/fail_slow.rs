//! Members that respond but are much slower than the others.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::Process;
use raftery_e2e::report::Progress;
use raftery_e2e::{pods, wait};
use serde_json::{Value, json};

use crate::READY_LIMIT;
use crate::clusters::{self, identities, wait_for_event, wait_for_replacement};
use crate::watched::Watched;

/// The operator trusts the scores of a leader after two minutes. Each election starts them anew.
const NOTICED_LIMIT: Duration = Duration::from_secs(480);
/// The time within which a client of the Service is promised to be on a sound member.
const MOVED_LIMIT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_member_is_replaced_without_losing_a_voter() -> Outcome {
    let sandbox = crate::sandbox("e2e-slow").await?;
    let progress = Progress::default();
    let spec = json!({ "healing": { "failSlow": "Replace" } });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    let watched = Watched::at_rate(&demo, 100).await?;
    let before = identities(&demo).await?;
    let ordinal = (demo.leader(READY_LIMIT).await? + 1) % 3;
    let old = demo.member_id(ordinal).await?;
    demo.annotate(&format!("raftery.dev/veto-fail-slow=demo-{ordinal}"))
        .await?;

    let _slowed = pods::slow_down(&demo, ordinal).await?;
    demo.wait_until("the plan mentions the veto", NOTICED_LIMIT, |status| {
        status.plan_contains(&format!("demo-{ordinal} is slow")) && status.plan_contains("veto")
    })
    .await?;
    progress.print(wait_for_event(&demo, "MemberSlow", &old).await?);
    assert_eq!(identities(&demo).await?, before);

    demo.annotate("raftery.dev/veto-fail-slow-").await?;
    wait_for_replacement(&demo, ordinal, &old).await?;
    progress.print(wait_for_event(&demo, "StartReplacement", "it is slow").await?);
    assert_eq!(watched.finish(3 + 2).await?.history.voters_min(), 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_the_service_leaves_a_stuttering_member() -> Outcome {
    let sandbox = crate::sandbox("e2e-shedding").await?;
    let demo = clusters::create(&sandbox.kube, "demo", &json!({ "healing": {} })).await?;
    let watched = Watched::start(&demo).await?;
    // Go's client keeps one connection, and each event names the member that sent it. Only a watch with progress
    // notifications moves.
    let directory = tempfile::tempdir()?;
    let arguments = [
        "watch",
        "--prefix",
        "writer-",
        "--progress-notify",
        "--write-out=json",
    ];
    let etcdctl = clusters::etcdctl(&demo).await?;
    let client = etcdctl.start(&arguments, &directory.path().join("events"))?;
    let (first, _) = wait::until("the client gets events", READY_LIMIT, async || {
        member_of(&client)
    })
    .await?;
    let mut members = demo.status().await?.members.into_iter();
    let member = members.find(|member| u64::from_str_radix(&member.id, 16) == Ok(first));
    let member = member.context("the status lacks the client's member")?;
    demo.lead((member.ordinal + 1) % 3).await?;

    let slowed = pods::slow_down(&demo, member.ordinal).await?;
    let ((), took) = wait::until("the client has moved", MOVED_LIMIT, async || {
        ensure!(member_of(&client)? != first, "it uses the slow member");
        Ok(())
    })
    .await?;
    println!("the client moved after {took:.1?}");
    demo.wait_until("the status has the reason", READY_LIMIT, |status| {
        status
            .member(member.ordinal)
            .is_some_and(|it| it.shedding["reason"] == "Slow")
    })
    .await?;
    println!(
        "{}",
        wait_for_event(&demo, "SheddingClients", &member.id).await?
    );
    drop(slowed);
    let file = format!(
        "--file={}",
        directory.path().join("report.tar.gz").display()
    );
    let page = clusters::plugin(&demo, &["report", "demo", &file]).await?;
    assert!(page.contains(&format!("demo-{}", member.ordinal)), "{page}");
    println!("{page}");
    watched.finish(3).await?;
    Ok(())
}

/// Returns the ID of the member that sent the last event to `etcdctl watch`.
fn member_of(client: &Process) -> Result<u64> {
    let sender = |line| serde_json::from_str::<Value>(line).ok()?["Header"]["member_id"].as_u64();
    let output = client.output();
    let last = output.lines().rev().find_map(sender);
    last.with_context(|| format!("no event in {output:?}"))
}

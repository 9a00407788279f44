//! Members that hang: their connections stay open, but they don't answer.

use std::time::{Duration, Instant};

use anyhow::ensure;
use raftery_e2e::bare::Cluster;
use raftery_e2e::http;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Figure;
use raftery_e2e::wait;

use crate::behaviour::election_timeout;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_leader_is_replaced_and_serves_no_stale_read_when_it_thaws() -> Outcome {
    let mut replaced = Figure::new("a new leader serves after SIGSTOP", Duration::from_secs(2));
    let mut cluster = Cluster::started(3).await?;
    for round in 0..5 {
        let (old, before) = cluster.leader(TIMEOUT).await?;
        cluster.nodes[old]
            .client()
            .await?
            .put("round", format!("{round} old"), None)
            .await?;
        cluster.nodes[old].freeze()?;
        let frozen = Instant::now();
        let other = &cluster.nodes[(old + 1) % 3];
        // The new leader writes this while the old one still believes that it leads.
        wait::until(
            "the other members acknowledge writes",
            TIMEOUT,
            async || {
                let mut client = other.client().await?;
                let put = client.put("round", format!("{round} new"), None);
                tokio::time::timeout(Duration::from_millis(500), put).await??;
                Ok(())
            },
        )
        .await?;
        replaced.add(frozen.elapsed());

        // The reads wait in the old leader's socket when it continues. At this moment it is most
        // likely to trust its outdated clock.
        let mut reads = Vec::new();
        for _ in 0..20 {
            let mut client = cluster.nodes[old].client().await?;
            reads.push(tokio::spawn(async move { client.get("round", None).await }));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.nodes[old].thaw()?;
        let mut answered = 0;
        for read in reads {
            // The old leader may refuse the read, but must not return the old value.
            if let Ok(answer) = read.await? {
                assert_eq!(
                    answer.kvs()[0].value_str()?,
                    format!("{round} new"),
                    "a stale read"
                );
                answered += 1;
            }
        }
        println!("round {round}: {answered} of 20 reads answered by the thawed leader");
        cluster.wait_until_caught_up(TIMEOUT).await?;
        assert!(cluster.leader(TIMEOUT).await?.1.term > before.term);
    }
    replaced.print();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_notices_a_frozen_follower_and_shows_it_as_inactive() -> Outcome {
    let mut cluster =
        Cluster::started_with_fixed_timers(3, "one leader must judge the follower").await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let follower = (leader + 1) % 3;
    let id = cluster.nodes[follower].admin()?.status().await?.member_id;
    cluster.nodes[follower].freeze()?;
    let reported = async |active: bool| {
        wait::until(
            "the leader reports the follower's new state",
            TIMEOUT,
            async || {
                let status = cluster.nodes[leader].admin()?.status().await?;
                let member = status.members.iter().find(|member| member.id == id);
                let member = member.cloned().unwrap_or_default();
                ensure!(member.active == active, "{member:?}");
                Ok(member)
            },
        )
        .await
    };
    let (member, took) = reported(false).await?;
    println!("reported as inactive after {took:?}");
    assert!(
        member.last_heard_ms.is_some_and(|ms| ms >= 900),
        "{member:?}"
    );
    // At the end of the window, the follower is penalised, with the reason.
    let ((), _) = wait::until("the follower is penalised", TIMEOUT, async || {
        let status = cluster.nodes[leader].admin()?.status().await?;
        let member = status.members.iter().find(|member| member.id == id);
        let verdict = member
            .map(|member| member.last_verdict.clone())
            .unwrap_or_default();
        ensure!(verdict.contains("unreachable"), "last verdict: {verdict:?}");
        Ok(())
    })
    .await?;
    // The leader closes the connection. The follower must learn of its penalty nevertheless.
    tokio::time::sleep(Duration::from_secs(4)).await;
    cluster.nodes[follower].thaw()?;
    wait::until("the follower is active again", TIMEOUT, async || {
        cluster.wait_until_caught_up(Duration::from_secs(1)).await
    })
    .await?;
    // Heartbeats carry the verdicts, so the follower logs the penalty and exports the next one.
    let metrics = format!("{}/metrics", cluster.nodes[follower].metrics_url());
    wait::until("the follower knows its verdicts", TIMEOUT, async || {
        let log = cluster.nodes[follower].log();
        ensure!(log.contains("penalised by the leader"), "no penalty logged");
        let (_, page) = http::get(&metrics).await?;
        ensure!(
            page.lines().any(|line| line == "raftery_verdict_points 1"),
            "the metrics show no reward"
        );
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stall_of_all_members_does_not_change_the_leader() -> Outcome {
    // A stall raises the election timeouts, so each round needs a new cluster.
    let mut changes = 0;
    for _ in 0..3 {
        let mut cluster = Cluster::new(3)?;
        for node in &mut cluster.nodes {
            // The leader steps down after this time. The followers' timers adapt and expire earlier.
            node.override_default(
                "election-timeout",
                "3000",
                "the leader must outlast the stall",
            );
            node.set("adaptive-timers", "true");
        }
        cluster.start().await?;
        let ((leader, before), _) = wait::until("the timeouts fall", 3 * TIMEOUT, async || {
            let (leader, status) = cluster.leader(TIMEOUT).await?;
            for follower in [1, 2] {
                let timeout = election_timeout(&cluster.nodes[(leader + follower) % 3]).await?;
                ensure!(timeout < 0.7, "an election timeout is {timeout} s");
            }
            Ok((leader, status))
        })
        .await?;
        for node in &mut cluster.nodes {
            node.freeze()?;
        }
        tokio::time::sleep(Duration::from_millis(1500)).await;
        for follower in [1, 2] {
            cluster.nodes[(leader + follower) % 3].thaw()?;
        }
        tokio::time::sleep(Duration::from_millis(30)).await;
        cluster.nodes[leader].thaw()?;
        tokio::time::sleep(Duration::from_millis(200)).await;
        changes += usize::from(cluster.leader(TIMEOUT).await?.1.term > before.term);
    }
    // A second stall, of the machine that runs this test, may cause an election.
    assert!(changes <= 1, "{changes} changes of leader");
    Ok(())
}

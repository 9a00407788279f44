//! Leases while leadership moves: none expires early, and none outlives its holder for long.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Client, GetOptions, LeaseGrantOptions, PutOptions, TxnOp};
use futures::channel::mpsc;
use futures::{StreamExt, TryStreamExt};
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Figure;
use raftery_e2e::{etcd, wait};
use raftery_proto::etcdserverpb::LeaseKeepAliveRequest;
use raftery_proto::etcdserverpb::lease_client::LeaseClient;
use tokio::task::JoinSet;

const TIMEOUT: Duration = Duration::from_secs(30);
const LEASES: i64 = 10_000;
/// Time to live of all leases.
const TTL: Duration = Duration::from_secs(6);
/// Prefix of the keys that belong to renewed leases.
const KEPT: &str = "kept/";
const KEYS_PER_TXN: usize = 100;
/// Number of clients. Each renews its share of the leases over a stream of its own.
const HOLDERS: i64 = 4;
/// Clients renew a lease after a third of its time to live.
const RENEWAL_INTERVAL: Duration = TTL.checked_div(3).expect("not zero");
/// How long a leader leads. Nothing expires in its first half second.
const LEADS_FOR: Duration = Duration::from_secs(2);
/// Time limit for the answers to the renewals of one client before it asks another member.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);

#[tokio::test(flavor = "multi_thread")]
async fn leases_survive_changes_of_leader_but_not_their_holders() -> Outcome {
    let changes = if is_soak() { 50 } else { 4 };
    let mut cluster = Cluster::started(3).await?;
    let renewed = Arc::new(AtomicU64::new(0));
    let mut holders = JoinSet::new();
    for holder in 0..HOLDERS {
        let leases: Vec<i64> = (1 + holder..=LEASES).step_by(HOLDERS as usize).collect();
        grant_all(&cluster, &leases).await?;
        holders.spawn(hold(cluster.client_urls(), leases, Arc::clone(&renewed)));
    }
    let mut outlived = Figure::new(
        "time for which a lease outlives its time to live while leaders change",
        Duration::from_secs(2),
    );
    let mut abandoned = JoinSet::new();
    for change in 0..changes {
        tokio::time::sleep(LEADS_FOR).await;
        cluster.wait_until_caught_up(TIMEOUT).await?;
        let lease = LEASES + 1 + change;
        let (client, granted) = abandon(&cluster, lease).await?;
        abandoned.spawn(measure_lifetime(client, lease, granted));
        let (leader, status) = cluster.leader(TIMEOUT).await?;
        if change % 2 == 0 {
            cluster.nodes[leader].kill()?;
            cluster.nodes[leader].start()?;
        } else {
            let other = status.members.iter().find(|m| m.id != status.member_id);
            let other = other.context("the leader has no followers")?;
            cluster.nodes[leader].admin()?.transfer(other.id).await?;
        }
        if let Some(ended) = holders.try_join_next() {
            ended??;
        }
    }
    for lived in abandoned.join_all().await {
        outlived.add(lived?.checked_sub(TTL).context("a lease expired early")?);
    }
    outlived.print();
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let counted = async || count(&cluster.client_urls()).await;
    let (kept, _) = wait::until("the keys are counted", TIMEOUT, counted).await?;
    assert_eq!(kept, LEASES);
    let renewed = renewed.load(Ordering::Relaxed);
    println!("{renewed} renewals during {changes} changes of leader");

    // The holders and the leader end together.
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    if let Some(ended) = holders.try_join_next() {
        ended??;
    }
    holders.shutdown().await;
    cluster.nodes[leader].kill()?;
    let died = Instant::now();
    let mut others = cluster.client_urls();
    others.remove(leader);
    let earliest = TTL - RENEWAL_INTERVAL - RENEWAL_TIMEOUT;
    wait::until("all leases have expired", TIMEOUT, async || {
        let left = count(&others).await?;
        let age = died.elapsed();
        assert!(left == LEASES || age >= earliest, "{left} after {age:?}");
        ensure!(left == 0, "{left} keys are left");
        Ok(())
    })
    .await?;
    let mut outlived = Figure::new(
        "time for which leases outlive their time to live after holders and leader died",
        Duration::from_secs(2),
    );
    outlived.add(died.elapsed().saturating_sub(TTL));
    outlived.print();
    Ok(())
}

/// Grants these leases, each with a key. Nobody renews them meanwhile, so many requests are sent at
/// once: they share their syncs, and a slow disk doesn't use up the time to live.
async fn grant_all(cluster: &Cluster, leases: &[i64]) -> Result<()> {
    let client = etcd::client(&cluster.client_urls()).await?;
    futures::stream::iter(leases.iter().copied())
        .map(async |lease| grant(&client, lease).await)
        .buffer_unordered(256)
        .try_collect::<Vec<()>>()
        .await?;
    let put = |index: usize| {
        let options = PutOptions::new().with_lease(leases[index]);
        TxnOp::put(format!("{KEPT}{}", leases[index]), "", Some(options))
    };
    etcd::fill(&client, leases.len(), KEYS_PER_TXN, usize::MAX, put).await?;
    Ok(())
}

async fn grant(client: &Client, lease: i64) -> Result<()> {
    let options = LeaseGrantOptions::new().with_id(lease);
    let ttl = TTL.as_secs().cast_signed();
    client.lease_client().grant(ttl, Some(options)).await?;
    Ok(())
}

/// Renews these leases until the task is aborted. Fails if one of them has expired.
async fn hold(members: Vec<String>, leases: Vec<i64>, renewed: Arc<AtomicU64>) -> Result<()> {
    for member in members.iter().cycle() {
        let Ok(mut client) = LeaseClient::connect(member.clone()).await else {
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        };
        let (requests, receiver) = mpsc::unbounded();
        let request = |lease: &i64| requests.unbounded_send(LeaseKeepAliveRequest { id: *lease });
        leases.iter().try_for_each(request)?;
        let answers = tokio::time::timeout(RENEWAL_TIMEOUT, client.lease_keep_alive(receiver));
        let Ok(Ok(answers)) = answers.await else {
            continue;
        };
        let mut answers = answers.into_inner();
        'renewals: loop {
            let began = Instant::now();
            for _ in &leases {
                let answer = tokio::time::timeout(RENEWAL_TIMEOUT, answers.message()).await;
                let Ok(Ok(Some(answer))) = answer else {
                    break 'renewals;
                };
                let lease = answer.id;
                ensure!(answer.ttl > 0, "lease {lease} expired although it was held");
                renewed.fetch_add(1, Ordering::Relaxed);
            }
            tokio::time::sleep(RENEWAL_INTERVAL.saturating_sub(began.elapsed())).await;
            if leases.iter().try_for_each(request).is_err() {
                break;
            }
        }
    }
    Ok(())
}

/// Grants a lease with a key, which nobody renews. Returns the time before.
async fn abandon(cluster: &Cluster, lease: i64) -> Result<(Client, Instant)> {
    let mut client = etcd::client(&cluster.client_urls()).await?;
    let options = Some(PutOptions::new().with_lease(lease));
    let granted = Instant::now();
    grant(&client, lease).await?;
    client.put(abandoned_key(lease), "", options).await?;
    Ok((client, granted))
}

fn abandoned_key(lease: i64) -> String {
    format!("abandoned/{lease}")
}

/// Waits until an abandoned key is gone. Returns how long its lease lived.
async fn measure_lifetime(mut client: Client, lease: i64, granted: Instant) -> Result<Duration> {
    while granted.elapsed() < TIMEOUT {
        let read = client.get(abandoned_key(lease), None);
        // Fails while leadership moves.
        if let Ok(Ok(read)) = tokio::time::timeout(RENEWAL_TIMEOUT, read).await
            && read.count() == 0
        {
            return Ok(granted.elapsed());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    bail!("lease {lease} still exists {TIMEOUT:?} after it was granted")
}

/// Returns the number of keys that belong to renewed leases.
async fn count(members: &[String]) -> Result<i64> {
    let mut client = etcd::client(members).await?;
    let options = GetOptions::new().with_prefix().with_count_only();
    let read = client.get(KEPT, Some(options));
    Ok(tokio::time::timeout(RENEWAL_TIMEOUT, read).await??.count())
}

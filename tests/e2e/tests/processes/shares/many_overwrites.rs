//! Overwrites get no member killed, whatever has filled its memory. The short form uses long keys, which fill the
//! memory with less work.

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Client, DeleteOptions, TxnOp};
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{etcd, wait};
use tokio::time::timeout;

use super::TIMEOUT;
use super::limited::LimitedCluster;
use crate::machines::after_mounts;

const BATCH_WRITES: usize = 1_024;
const TXN_WRITES: usize = 128;
/// The gaps that the deleted keys have left, and the buffers of the requests, take the rest.
const REUSED_PERCENT_MIN: u64 = 80;
const KEYS_FULL: &str = "the keys have reached the memory limit";
const PROCESS_FULL: &str = "process has nearly reached its memory limit";

#[tokio::test(flavor = "multi_thread")]
async fn memory_is_reused_after_scattered_deletes() -> Outcome {
    let (limits_mib, key_bytes): (&[u64], _) = match is_soak() {
        true => (&[128, 256, 512], 100),
        false => (&[128], 2_000),
    };
    for limit_mib in limits_mib {
        let mut limited = LimitedCluster::start(Cluster::new(3)?, *limit_mib).await?;
        let outcome = fill_delete_and_overwrite(&mut limited, key_bytes).await;
        limited.check_alive().and(outcome)?;
    }
    Ok(())
}

async fn fill_delete_and_overwrite(limited: &mut LimitedCluster, key_bytes: usize) -> Result<()> {
    let mut clients = connect(&limited.cluster).await?;
    let lease = clients[0].lease_grant(3_600, None).await?.id();
    write(&clients[0], 0, overwrite).await?;
    let short = |number| TxnOp::put(name("/short/", number, key_bytes), "", None);
    let keys = write_until_full(&clients, short, &[KEYS_FULL]).await?;
    limited.finish_step(&format!("{keys} keys fit"))?;

    let seven = |number: usize| {
        let rest = DeleteOptions::new().with_range(name("/short/", 8 * number + 8, 0));
        TxnOp::delete(name("/short/", 8 * number + 1, 0), Some(rest))
    };
    for first in (0..keys / 8).step_by(BATCH_WRITES) {
        if write(&clients[0], first, seven).await.is_err() {
            compact(&mut clients[0]).await?;
            write(&clients[0], first, seven).await?;
        }
    }
    compact(&mut clients[0]).await?;
    limited.finish_step("seven of each eight keys are deleted")?;

    let long = |number| TxnOp::put(name("/long/", number, 3 * key_bytes), "", None);
    // At the end, the process and the keys are both close to their limits, so either refusal may come first.
    let longer = write_until_full(&clients, long, &[KEYS_FULL, PROCESS_FULL]).await?;
    let node = &limited.cluster.nodes[0];
    let percent = 100 * node.metric("raftery_stored_memory_live_bytes").await?
        / node.metric("raftery_stored_memory_max_bytes").await?;
    limited.finish_step(&format!(
        "{longer} longer keys fit, and take {percent} % of the keys' memory"
    ))?;
    ensure!(
        percent >= REUSED_PERCENT_MIN,
        "the freed memory is not used again"
    );
    let overwrites = write_until_full(&clients, overwrite, &[KEYS_FULL, PROCESS_FULL]).await?;
    limited.finish_step(&format!("{overwrites} overwrites fit"))?;

    renew(&mut clients[1], lease).await?;
    compact(&mut clients[2]).await?;
    let all = DeleteOptions::new().with_prefix();
    let deleted = timeout(TIMEOUT, clients[2].delete("/", Some(all))).await??;
    ensure!(deleted.deleted() as usize > keys / 8 + longer);
    limited.cluster.wait_until_caught_up(TIMEOUT).await?;
    limited.finish_step("one request deletes all keys")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_process_holds_back_overwrites_through_all_members() -> Outcome {
    const LIMIT_BYTES: u64 = 128 << 20;
    // The last member reads the files of an imitated control group, in the layouts of both versions.
    let mut cluster = Cluster::new(3)?;
    let group = cluster.directory().join("cgroup");
    let directories = [group.clone(), group.join("memory")];
    let charge_sockets = |bytes: u64| {
        directories.iter().try_for_each(|directory| {
            fs::create_dir_all(directory)?;
            fs::write(directory.join("new"), format!("anon 0\nsock {bytes}\n"))?;
            fs::rename(directory.join("new"), directory.join("memory.stat"))
        })
    };
    charge_sockets(0)?;
    for directory in &directories {
        fs::write(directory.join("memory.max"), LIMIT_BYTES.to_string())?;
    }
    let mount = format!("mount --bind {} /sys/fs/cgroup", group.display());
    cluster.nodes[2].launcher = after_mounts(&mount);
    cluster.start().await?;
    let mut clients = connect(&cluster).await?;
    let lease = clients[0].lease_grant(3_600, None).await?.id();
    let list = clients[2].member_list().await?;
    let full = list.header().context("no header")?.member_id();
    // Some thousand writes pass after each compaction.
    for _ in 0..8 {
        write(&clients[0], 0, overwrite).await?;
    }

    charge_sockets(LIMIT_BYTES)?;
    for (client, node) in clients.iter_mut().zip(&cluster.nodes).take(2) {
        wait::until("overwrites are refused", TIMEOUT, async || {
            let refusal = client.put("/hot/0", "", None).await.err();
            let refusal = refusal.context("the put has passed")?.to_string();
            ensure!(refusal.contains(PROCESS_FULL), "{refusal}");
            let log = node.log();
            let warning = log.lines().find(|line| line.contains("refusing writes"));
            ensure!(warning.is_some_and(|it| it.contains(&format!("{full:x}"))));
            ensure!(node.metric("raftery_stored_memory_full").await? == 1);
            Ok(())
        })
        .await?;
    }
    renew(&mut clients[0], lease).await?;
    assert!(clients[0].delete("/hot/0", None).await.is_err());
    compact(&mut clients[0]).await?;
    wait::until("a delete passes", TIMEOUT, async || {
        Ok(clients[0].delete("/hot/0", None).await?)
    })
    .await?;

    charge_sockets(0)?;
    wait::until("new keys are accepted", TIMEOUT, async || {
        Ok(clients[1].put("/new", "", None).await?)
    })
    .await?;
    Ok(())
}

fn name(prefix: &str, number: usize, bytes: usize) -> String {
    format!("{:k<bytes$}", format!("{prefix}{number:010}"))
}

fn overwrite(number: usize) -> TxnOp {
    TxnOp::put(format!("/hot/{}", number % TXN_WRITES), "", None)
}

/// Returns a client of each member. They have no timeout, because a delete of all keys takes long.
async fn connect(cluster: &Cluster) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for url in cluster.client_urls() {
        clients.push(Client::connect([url], None).await?);
    }
    Ok(clients)
}

/// Sends a batch of writes. While the member is busy, it repeats them with smaller requests.
async fn write(client: &Client, first: usize, op: impl Fn(usize) -> TxnOp) -> Result<()> {
    let send = |per_txn| etcd::fill(client, BATCH_WRITES, per_txn, 4, |it| op(first + it));
    let attempts = async {
        let mut outcome = send(TXN_WRITES).await;
        while (outcome.as_ref()).is_err_and(|it| it.to_string().contains("too many requests")) {
            outcome = send(8).await;
        }
        outcome.map(drop)
    };
    timeout(TIMEOUT, attempts).await?
}

/// Writes through all members in turn until one of the `refusals` comes. Returns the number of writes.
async fn write_until_full(
    clients: &[Client],
    op: impl Fn(usize) -> TxnOp,
    refusals: &[&str],
) -> Result<usize> {
    for (first, client) in (0..1 << 24)
        .step_by(BATCH_WRITES)
        .zip(clients.iter().cycle())
    {
        match write(client, first, &op).await {
            Err(error) if refusals.iter().any(|it| error.to_string().contains(it)) => {
                return Ok(first);
            }
            outcome => outcome.with_context(|| format!("after {first} writes"))?,
        }
    }
    bail!("no write is refused")
}

async fn compact(client: &mut Client) -> Result<()> {
    let response = client.get("/", None).await?;
    let revision = response.header().context("no header")?.revision();
    timeout(TIMEOUT, client.compact(revision, None)).await??;
    Ok(())
}

async fn renew(client: &mut Client, lease: i64) -> Result<()> {
    let (mut keeper, mut responses) = client.lease_keep_alive(lease).await?;
    keeper.keep_alive().await?;
    let response = timeout(TIMEOUT, responses.message()).await??;
    ensure!(response.is_some_and(|it| it.ttl() > 0));
    Ok(())
}

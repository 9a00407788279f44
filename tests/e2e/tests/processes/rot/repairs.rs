//! Members fetch damaged values from each other.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp, WatchOptions};
use futures::TryStreamExt;
use futures::future::try_join_all;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd::{read_locally, unpackable};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process, wait};
use raftery_proto::etcdserverpb::RangeRequest;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use tokio::process::Command;

use super::{
    EXIT_DAMAGED, TIMEOUT, comparing, exited, key, rot, serves_value, start_marked, takes_writes,
    value, wait_for_line,
};
use crate::files::{LOST, segments, wait_for_metric};
use crate::snapshots::channel;

const FETCHED: &str = "raftery_store_repaired_values_total";
const DAMAGED_SEGMENTS: &str = "raftery_store_damaged_segments";
/// Two of three members lose each of them.
const VALUES: usize = 150;

fn many_key(number: usize) -> String {
    format!("many/{number:03}")
}

/// Some values are stored compressed.
fn many_value(number: usize) -> String {
    format!("<{number:03}>") + &"abc".repeat(if number.is_multiple_of(5) { 1_000 } else { 10 })
}

/// Damages the value, the key or the header of the records that this member doesn't keep for the others.
fn rot_many(node: &Node, place: usize) -> Result<()> {
    let mut damaged = 0;
    for path in segments(&node.data.join("store"), "log")? {
        let (bytes, file) = (fs::read(&path)?, File::options().write(true).open(&path)?);
        for at in (0..bytes.len()).step_by(8) {
            let key = bytes[at..].strip_prefix(b"many/");
            let Some(number) = key.and_then(|it| str::from_utf8(&it[..3]).ok()) else {
                continue;
            };
            let number: usize = number.parse()?;
            if number % 3 != place {
                let at = [at + 10, at + 1, at - 40, at - 56][number % 4];
                file.write_all_at(&[!bytes[at]], at as u64)?;
                damaged += 1;
            }
        }
        file.sync_all()?;
    }
    ensure!(damaged == 100, "{damaged} values are damaged");
    Ok(())
}

/// Reads, compares and overwrites values through one member until `is_done`. Only a wrong answer is an error.
async fn use_values(node: &Node, place: usize, is_done: &AtomicBool) -> Result<()> {
    let mut client = node.client().await?;
    for number in (place..VALUES).step_by(7).cycle() {
        if is_done.load(Ordering::Relaxed) {
            break;
        }
        let (key, value) = (many_key(number), many_value(number));
        let compare = Compare::value(&*key, CompareOp::Equal, &*value);
        let put = TxnOp::put(&*key, &*value, Some(PutOptions::new().with_prev_key()));
        let txn = Txn::new().when([compare]).and_then([put]);
        if let Ok(response) = client.txn(txn).await {
            ensure!(response.succeeded(), "{key} has another value");
        }
        if let Ok(response) = client.get(many_key((number + 1) % VALUES), None).await {
            ensure!(response.kvs()[0].value_str()? == many_value((number + 1) % VALUES));
        }
    }
    Ok(())
}

async fn wait_until_hashes_agree(cluster: &Cluster) -> Result<()> {
    wait::until("all hashes agree", TIMEOUT, async || {
        let mut hashes = BTreeSet::new();
        for node in &cluster.nodes {
            hashes.insert(node.client().await?.hash_kv(0).await?.hash());
        }
        ensure!(hashes.len() == 1, "{hashes:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hundred_damaged_values_on_each_member_are_repaired_under_load() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    cluster.set("segment-bytes", "1048576");
    cluster.start().await?;
    let mut client = cluster.nodes[0].client().await?;
    // Two sealed segments and the newest one each get a third.
    for number in 0..VALUES {
        client
            .put(many_key(number), many_value(number), None)
            .await?;
        if number == 50 || number == 100 {
            client.put("filler", unpackable(1_100_000), None).await?;
        }
    }
    client.put("last", "written", None).await?;
    for node in &cluster.nodes {
        let written = async || crate::files::find(&node.data.join("store"), "log", b"lastwritten");
        wait::until("the values are in the files", TIMEOUT, written).await?;
    }
    for (place, node) in cluster.nodes.iter().enumerate() {
        rot_many(node, place)?;
    }

    let is_done = AtomicBool::new(false);
    let users = cluster.nodes.iter().enumerate();
    let users = try_join_all(users.map(|(place, node)| use_values(node, place, &is_done)));
    let repaired = async {
        for node in &cluster.nodes {
            wait_for_metric(node, FETCHED, 100).await?;
            wait_for_metric(node, DAMAGED_SEGMENTS, 0).await?;
        }
        is_done.store(true, Ordering::Relaxed);
        Ok(())
    };
    tokio::try_join!(users, repaired)?;

    let expected = BTreeMap::from_iter((0..VALUES).map(|it| (many_key(it), many_value(it))));
    wait_until_hashes_agree(&cluster).await?;
    assert!(exited(&mut cluster)?.is_empty());
    for node in &mut cluster.nodes {
        let log = node.log();
        assert!(
            !log.contains("lost_key") && !log.contains("restarting"),
            "{log}"
        );
        node.kill()?;
        node.start()?;
        node.serves(TIMEOUT).await?;
        assert!(read_locally(&node.client_url(), "many/").await? == expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_wait_for_a_repair_and_the_ledger_records_it() -> Outcome {
    let cluster = start_marked(Cluster::new(3)?).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let node = &cluster.nodes[(leader + 1) % 3];
    let mut client = node.client().await?;
    let mut fetched = 0;
    // Each time, a new segment has replaced the damaged one.
    let mut damage = async |number| {
        wait_for_metric(node, FETCHED, fetched).await?;
        wait::until("one segment has the value", TIMEOUT, async || {
            let files = segments(&node.data.join("store"), "damaged")?;
            ensure!(files.is_empty() && node.metric(DAMAGED_SEGMENTS).await? == 0);
            ensure!(node.log().matches("repaired the store").count() as u64 == fetched);
            let has_value =
                |path| Ok(String::from_utf8_lossy(&fs::read(path)?).contains(&value(0)));
            let files = segments(&node.data.join("store"), "log")?;
            let found: Result<Vec<bool>> = files.into_iter().map(has_value).collect();
            ensure!(found?.iter().filter(|it| **it).count() == 1);
            Ok(())
        })
        .await?;
        fetched += 1;
        rot(node, number)
    };

    damage(0).await?;
    serves_value(node, 0).await?;

    damage(0).await?;
    let get = Txn::new().and_then([TxnOp::get(key(0), None)]);
    client.txn(get).await?;

    damage(0).await?;
    let request = RangeRequest {
        key: "filler".into(),
        range_end: "n".into(),
        ..RangeRequest::default()
    };
    let stream = KvClient::new(channel(node)?).range_stream(request).await?;
    let chunks: Vec<_> = stream.into_inner().try_collect().await?;
    let pairs = chunks.into_iter().filter_map(|it| it.range_response);
    let pairs = Vec::from_iter(pairs.flat_map(|it| it.kvs));
    assert!(pairs.is_sorted_by(|a, b| a.key < b.key));
    assert_eq!(pairs[pairs.len() - 3].value, value(0));

    damage(0).await?;
    client.hash_kv(0).await?;

    damage(0).await?;
    let from_start = WatchOptions::new().with_start_revision(1);
    let mut watch = client.watch(key(0), Some(from_start)).await?;
    watch.message().await?;
    let response = watch.message().await?.context("the stream ended")?;
    assert_eq!(
        response.events()[0].kv().context("no pair")?.value_str()?,
        value(0)
    );

    let with_previous = WatchOptions::new().with_prev_key();
    let mut watch = client.watch(key(1), Some(with_previous)).await?;
    watch.message().await?;
    damage(1).await?;
    client.delete(key(1), None).await?;
    let response = watch.message().await?.context("the stream ended")?;
    let previous = response.events()[0]
        .prev_kv()
        .context("no previous value")?;
    assert_eq!(previous.value_str()?, value(1));

    damage(2).await?;
    let put = client.put(key(2), "new", Some(PutOptions::new().with_prev_key()));
    assert_eq!(
        put.await?.prev_key().context("no pair")?.value_str()?,
        value(2)
    );

    let (admin, id) = (node.admin()?, node.admin()?.status().await?.member_id);
    wait::until("the ledger has a repair", TIMEOUT, async || {
        let mut rows = admin.ledger().await?;
        rows.retain(|it| it.reason == "values_repaired");
        ensure!(!rows.is_empty() && rows.iter().all(|it| (it.member_id, it.points) == (id, 0)));
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_member_gets_a_snapshot_if_its_peers_have_compacted() -> Outcome {
    let mut cluster = start_marked(Cluster::new(3)?).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let absent = (leader + 1) % 3;
    cluster.nodes[absent].kill()?;
    rot(&cluster.nodes[absent], 0)?;
    let mut client = cluster.nodes[leader].client().await?;
    assert!(client.txn(comparing(0)).await?.succeeded());
    let put = client.put(key(0), "new", None).await?;
    let revision = put.header().context("no header")?.revision();
    let prefix = etcd_client::DeleteOptions::new().with_prefix();
    client.delete("filler", Some(prefix)).await?;
    client.compact(revision + 1, None).await?;
    for node in [leader, (leader + 2) % 3].map(|at| &cluster.nodes[at]) {
        wait::until("the old value is gone", TIMEOUT, async || {
            let (store, old) = (node.data.join("store"), value(0));
            ensure!(crate::files::find(&store, "log", old.as_bytes()).is_err());
            Ok(())
        })
        .await?;
    }

    cluster.nodes[absent].start()?;
    wait_for_line(&cluster.nodes[absent], "cannot apply an entry").await?;
    wait_for_line(&cluster.nodes[absent], "installed the leader's snapshot").await?;
    takes_writes(&cluster.nodes[absent]).await?;
    wait_until_hashes_agree(&cluster).await?;
    assert!(exited(&mut cluster)?.is_empty());

    let node = &mut cluster.nodes[absent];
    node.kill()?;
    node.start()?;
    takes_writes(node).await?;
    assert_eq!(
        read_locally(&node.client_url(), "compared").await?["compared"],
        "equal"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_log_and_root_learn_the_key_of_a_value_that_no_member_has() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    cluster.set("bcrypt-cost", "4");
    let mut cluster = start_marked(cluster).await?;
    let node = &cluster.nodes[0];
    for node in &cluster.nodes {
        rot(node, 0)?;
    }
    rot(node, 1)?;
    let error = read_locally(&node.client_url(), &key(0)).await.err();
    assert!(!format!("{:#}", error.context("it was served")?).contains("marked"));
    serves_value(node, 1).await?;
    for node in &cluster.nodes {
        wait_for_line(node, r#""lost_key":"marked0""#).await?;
        wait_for_metric(node, LOST, 1).await?;
        assert_eq!(node.log().matches("marked").count(), 1, "{}", node.log());
    }

    let mut client = node.client().await?;
    for user in ["guest", "root"] {
        client.user_add(user, "secret", None).await?;
    }
    client.user_grant_role("root", "root").await?;
    client.auth_enable().await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    for (user, is_told) in [("guest", false), ("root", true)] {
        let mut status = Command::new(environment::raftery()?);
        status.args(["status", "--endpoint", &node.client_url(), "--user", user]);
        let shown = process::run(status.env("ETCDCTL_PASSWORD", "secret")).await?;
        assert!(shown.contains("Damaged store"), "{shown}");
        assert_eq!(shown.contains("key \"marked0\""), is_told, "{shown}");
    }

    let login = crate::versions::rollout::connect;
    let mut root = login(&node.client_url(), Some(("root", "secret"))).await?;
    let put = root.put(key(0), "new", None).await?;
    let revision = put.header().context("no header")?.revision();
    root.compact(revision, None).await?;
    for node in &cluster.nodes {
        wait_for_metric(node, DAMAGED_SEGMENTS, 0).await?;
    }
    assert!(exited(&mut cluster)?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_damage_recurs_exits_to_be_replaced() -> Outcome {
    let mut cluster = start_marked(Cluster::new(3)?).await?;
    let node = &mut cluster.nodes[0];
    node.kill()?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let earlier = format!("{}\n{}", now - 7_200, now - 3_600);
    fs::write(node.data.join("damage-history"), earlier)?;
    rot(node, 0)?;
    // The operator replaces a member only after it has exited several times.
    for _ in 0..2 {
        node.start()?;
        let status = node.process()?.ended(TIMEOUT).await?;
        assert_eq!(status.code(), Some(EXIT_DAMAGED), "{}", node.log());
    }
    let log = node.log();
    assert!(log.contains("repaired the store") && log.contains("three times within a day"));
    Ok(takes_writes(&cluster.nodes[1]).await?)
}

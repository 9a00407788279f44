//! Large requests must not delay small writes, must not cost the leader its place, and must not take much
//! memory.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{
    Client, Compare, CompareOp, DeleteOptions, Error, GetOptions, SortOrder, SortTarget, Txn,
    TxnOp, TxnOpResponse,
};
use raftery_e2e::bare::{Cluster, Program};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::{Figure, judge_memory};
use raftery_e2e::{environment, etcd};
use tokio::task::JoinSet;

const TIMEOUT: Duration = Duration::from_secs(20);
const KEYS: usize = 300_000;
/// Nearly as many keys as a transaction may read in one step.
const LIVE_KEYS: usize = 19_000;
const VALUE_BYTES: usize = 256;
/// A divisor of all numbers of keys. etcd allows at most 128.
const PUTS_PER_TXN: usize = 120;
const CLIENTS: usize = 20;
/// How much memory a member may take in addition while it answers large reads.
const GROWTH_MIB: u64 = 256;
/// One client's puts follow each other. If they waited in a queue with the large requests, no more than two
/// could begin and end during one of these.
const OVERTAKING_PUTS_MIN: usize = 5;
const MEASURED: Duration = Duration::from_secs(5);
const MEASURED_SOAK: Duration = Duration::from_secs(60);

const SORTED_KEYS: usize = 180_000;
const SORTED_RANGES_PER_TXN: usize = 20;
const SORTED_TXNS: usize = 3;
/// How much memory a member may take for transactions of sorted ranges, its own data included.
const SORTED_MEMORY_MIB: u64 = 512;

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_reads_let_puts_pass_and_keep_the_leader() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    fill(&cluster.nodes[leader].client().await?, KEYS).await?;
    Ok(put_beside(
        &mut cluster,
        ["large reads", "p99 of puts beside large reads"],
        read,
    )
    .await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_longest_transactions_let_puts_pass_and_keep_the_leader() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let mut client = Client::connect([cluster.nodes[leader].client_url()], None).await?;
    fill(&client, KEYS).await?;
    let most = DeleteOptions::new().with_range("key-1");
    client.delete(key(LIVE_KEYS), Some(most)).await?;
    let names = ["long transactions", "p99 of puts beside long transactions"];
    Ok(put_beside(&mut cluster, names, transact).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_reads_a_huge_answer_stays_leader() -> Outcome {
    // A slow machine needs longer for the larger answer than a request may take. It must deliver the smaller one.
    let is_answered = delete_with_values(3 * KEYS).await? || delete_with_values(KEYS).await?;
    assert!(is_answered, "deleting {KEYS} keys timed out");
    Ok(())
}

/// Deletes this many keys in a new cluster, and checks that the leader stays. Returns true if the answer had all
/// values, and false if the request timed out.
async fn delete_with_values(keys: usize) -> Result<bool> {
    let cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let client = Client::connect([cluster.nodes[leader].client_url()], None).await?;
    fill(&client, keys).await?;
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    let client = Client::connect([cluster.nodes[leader].client_url()], None).await?;
    // Only the member that answers reads the deleted values, so its followers finish much sooner.
    let all = DeleteOptions::new().with_prefix().with_prev_key();
    let mut kv = client.kv_client().max_decoding_message_size(usize::MAX);
    let deleted = match kv.delete("key-", Some(all)).await {
        Ok(answer) => Some(answer.prev_kvs().len()),
        Err(error) if error.to_string().contains("timed out") => None,
        Err(error) => return Err(error.into()),
    };
    println!("deleting {keys} keys returned {deleted:?} values");
    assert!(deleted.is_none_or(|deleted| deleted == keys));
    cluster.wait_until_caught_up(3 * TIMEOUT).await?;
    let (_, after) = cluster.leader(TIMEOUT).await?;
    assert_eq!(after.term, before.term, "the leader changed");
    Ok(deleted.is_some())
}

#[tokio::test(flavor = "multi_thread")]
async fn serializable_reads_continue_during_a_large_delete() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let mut client = Client::connect(cluster.client_urls(), None).await?;
    fill(&client, 2 * KEYS).await?;
    let mut kv = client.kv_client();
    let began = Instant::now();
    let all = DeleteOptions::new().with_prefix();
    let delete = tokio::spawn(async move { kv.delete("key-", Some(all)).await });
    let (mut times, mut seen) = (Vec::new(), Vec::new());
    while !delete.is_finished() {
        let began = Instant::now();
        let local = GetOptions::new().with_serializable();
        let answer = client.get("key-00000000", Some(local)).await?;
        times.push(began.elapsed());
        seen.push((
            answer.header().context("no header")?.revision(),
            answer.count(),
        ));
    }
    let took = began.elapsed();
    let deleted = delete.await??;
    assert_eq!(usize::try_from(deleted.deleted())?, 2 * KEYS);
    let deleted_at = deleted.header().context("no header")?.revision();
    for (revision, count) in seen {
        assert_eq!(
            count,
            i64::from(revision < deleted_at),
            "at revision {revision}"
        );
    }
    let longest = times.iter().max().context("nothing was read")?;
    let reads = times.len();
    println!(
        "figure: deleting {} keys took {took:.0?}; the longest of {reads} reads {longest:.0?}",
        2 * KEYS
    );
    assert!(*longest < took.mul_f64(0.8), "a read waited for the delete");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a benchmark: `make promises` and `make soak` run it"]
async fn sorting_all_keys_is_as_fast_as_in_etcd_and_needs_little_memory() -> Outcome {
    let mut etcd = Cluster::running(Program::Etcd, 1)?;
    etcd.start().await?;
    // Unlike the other clients of these tests, these wait as long as it takes.
    let client = Client::connect(etcd.client_urls(), None).await?;
    fill(&client, SORTED_KEYS).await?;
    // etcd takes a quarter of a minute for each.
    let txns = if environment::is_soak() {
        SORTED_TXNS
    } else {
        1
    };
    let (expected, theirs) = read_sorted(&client, txns).await?;
    let mib = etcd.nodes[0].process()?.peak_memory_mib()?;
    println!("figure: transactions of sorted ranges in etcd: {theirs:?}, memory {mib} MiB");
    drop(etcd);

    let mut cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    fill(&cluster.nodes[leader].client().await?, SORTED_KEYS).await?;
    // Only elections during the reads count.
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    let client = Client::connect([cluster.nodes[leader].client_url()], None).await?;
    let puts = put_until_one_fails(cluster.nodes[leader].client().await?);
    let puts = tokio::spawn(puts);
    let (keys, ours) = read_sorted(&client, SORTED_TXNS).await?;
    if puts.is_finished() {
        panic!("a put failed beside large reads: {}", puts.await?);
    }
    puts.abort();
    assert!(
        keys == expected,
        "the keys are in another order than in etcd"
    );
    let promised = theirs.into_iter().min().context("etcd wasn't measured")?;
    let mut figure = Figure::new(
        "transactions of sorted ranges, compared with etcd",
        promised,
    );
    ours.into_iter().for_each(|time| figure.add(time));
    figure.print();
    for node in &mut cluster.nodes {
        let mib = node.process()?.peak_memory_mib()?;
        judge_memory(&format!("memory of {}", node.name), mib, SORTED_MEMORY_MIB);
    }
    let (_, after) = cluster.leader(TIMEOUT).await?;
    assert_eq!(after.term, before.term, "the leader changed");
    Ok(())
}

/// Measures small puts while many clients repeat `request` on the leader. It returns whether it was answered.
async fn put_beside<F: Future<Output = Result<bool>> + Send + 'static>(
    cluster: &mut Cluster,
    [name, figure]: [&'static str; 2],
    request: fn(Client, usize) -> F,
) -> Result<()> {
    // Only elections during the requests count.
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    let client = cluster.nodes[leader].client().await?;
    let process = cluster.nodes[leader].process()?;
    process.reset_peak_memory()?;
    let memory_before = process.peak_memory_mib()?;
    let end = Instant::now()
        + match environment::is_soak() {
            true => MEASURED_SOAK,
            false => MEASURED,
        };

    let mut readers = JoinSet::new();
    for number in 0..CLIENTS {
        // Unlike the other clients of these tests, this one waits as long as it takes.
        let client = Client::connect([cluster.nodes[leader].client_url()], None).await?;
        readers.spawn(async move {
            let mut answered = Vec::new();
            while Instant::now() < end {
                let began = Instant::now();
                if request(client.clone(), number).await? {
                    answered.push(began..Instant::now());
                }
            }
            Ok::<_, anyhow::Error>(answered)
        });
    }
    let mut puts = Vec::new();
    while Instant::now() < end {
        let began = Instant::now();
        client.kv_client().put("small", "x", None).await?;
        puts.push(began..Instant::now());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let answered = readers.join_all().await.into_iter();
    let answered = answered.collect::<Result<Vec<_>>>()?.concat();
    let overtaking = answered.iter().map(|large| {
        let is_within = |put: &&Range<_>| large.contains(&put.start) && large.contains(&put.end);
        puts.iter().filter(is_within).count()
    });
    let overtaking =
        (overtaking.max()).with_context(|| format!("none of the {name} was answered"))?;
    println!(
        "{} {name}, {} puts, up to {overtaking} during one of them",
        answered.len(),
        puts.len()
    );
    assert!(overtaking >= OVERTAKING_PUTS_MIN, "puts wait for {name}");
    let mut times = Vec::from_iter(puts.iter().map(|put| put.end - put.start));
    times.sort_unstable();
    let mut small_puts = Figure::new(figure, Duration::from_millis(100));
    small_puts.add(times[times.len() * 99 / 100]);
    small_puts.print();
    let process = cluster.nodes[leader].process()?;
    let grown = process.peak_memory_mib()?.saturating_sub(memory_before);
    judge_memory(&format!("growth during {name}"), grown, GROWTH_MIB);
    let (_, after) = cluster.leader(TIMEOUT).await?;
    assert_eq!(after.term, before.term, "the leader changed");
    Ok(())
}

/// Sends transactions that sort all keys by value many times, one after the other. Returns the keys in
/// the order of the answers, and how long each transaction took.
async fn read_sorted(client: &Client, txns: usize) -> Result<(Vec<Vec<u8>>, Vec<Duration>)> {
    // Each range has another end, because equal ranges would be read only once.
    let range = |number| {
        let options = GetOptions::new()
            .with_range(format!("key.{number}"))
            .with_keys_only()
            .with_sort(SortTarget::Value, SortOrder::Descend);
        TxnOp::get("key-", Some(options))
    };
    let ranges: Vec<_> = (0..SORTED_RANGES_PER_TXN).map(range).collect();
    let mut kv = client.kv_client().max_decoding_message_size(usize::MAX);
    let (mut keys, mut times) = (Vec::new(), Vec::new());
    for _ in 0..txns {
        let began = Instant::now();
        let answer = kv.txn(Txn::new().and_then(ranges.clone())).await?;
        times.push(began.elapsed());
        for answer in answer.op_responses() {
            let TxnOpResponse::Get(answer) = answer else {
                bail!("a range was answered with {answer:?}");
            };
            keys = answer.kvs().iter().map(|kv| kv.key().to_vec()).collect();
            ensure!(keys.len() == SORTED_KEYS, "{} keys", keys.len());
        }
    }
    Ok((keys, times))
}

async fn put_until_one_fails(client: Client) -> Error {
    loop {
        if let Err(error) = client.kv_client().put("small", "x", None).await {
            return error;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn key(number: usize) -> String {
    format!("key-{number:08}")
}

/// Writes `keys` keys. All values differ, start alike, and are in another order than their keys.
async fn fill(client: &Client, keys: usize) -> Result<()> {
    let put = |number: usize| {
        let value = format!("{:0VALUE_BYTES$}", number * 7_919 % 1_000_003);
        TxnOp::put(key(number), value, None)
    };
    etcd::fill(client, keys, PUTS_PER_TXN, CLIENTS, put)
        .await
        .map(drop)
}

/// Sends one of the most expensive reads that are allowed. Returns false if it was refused because
/// of too many requests.
async fn read(client: Client, number: usize) -> Result<bool> {
    let all = || GetOptions::new().with_all_keys();
    let by_value = all()
        .with_keys_only()
        .with_sort(SortTarget::Value, SortOrder::Descend);
    let mut kv = client.kv_client().max_decoding_message_size(usize::MAX);
    let found = match number % 4 {
        0 => kv.get("", Some(all())).await.map(|answer| answer.count()),
        1 => kv
            .get("", Some(by_value))
            .await
            .map(|answer| answer.count()),
        2 => {
            let count = all().with_count_only();
            kv.get("", Some(count)).await.map(|answer| answer.count())
        }
        _ => {
            let one = by_value.with_limit(1);
            let ranges = vec![TxnOp::get("", Some(one)); 20];
            let exists = Compare::version("key-00000000", CompareOp::Greater, 0);
            let txn = Txn::new().when(vec![exists]).and_then(ranges);
            kv.txn(txn).await.map(|answer| {
                let counts = answer
                    .op_responses()
                    .into_iter()
                    .map(|answer| match answer {
                        TxnOpResponse::Get(answer) => answer.count(),
                        _ => 0,
                    });
                counts.min().unwrap_or(0)
            })
        }
    };
    match found {
        Ok(count) => {
            ensure!(usize::try_from(count)? >= KEYS);
            Ok(true)
        }
        Err(error) if error.to_string().contains("too many requests") => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Sends one of the most expensive transactions, while all but [`LIVE_KEYS`] keys are deleted.
async fn transact(client: Client, number: usize) -> Result<bool> {
    // Ranges visit deleted keys only at an older revision.
    let early = GetOptions::new().with_revision(1).with_count_only();
    let deleted = |end| TxnOp::get(key(LIVE_KEYS), Some(early.clone().with_range(key(end))));
    // 693,000 deleted keys, of 700,000 that a transaction may skip in this store.
    let deleted = [KEYS, KEYS, 150_000].map(deleted).to_vec();
    let live = Compare::value(key(0), CompareOp::NotEqual, "").with_range(key(LIVE_KEYS));
    let local = TxnOp::get("small", Some(GetOptions::new().with_serializable()));
    let put = TxnOp::put("other", "x", None);
    let (compares, ops) = match number % 3 {
        0 => (vec![live], vec![local]),
        1 => (Vec::new(), [deleted, vec![put]].concat()),
        _ => (vec![live], vec![put]),
    };
    let txn = Txn::new().when(compares).and_then(ops);
    match client.kv_client().txn(txn).await {
        Ok(answer) => Ok(answer.succeeded()),
        Err(error) if error.to_string().contains("too many requests") => Ok(false),
        Err(error) => Err(error.into()),
    }
}

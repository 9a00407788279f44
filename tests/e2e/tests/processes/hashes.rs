//! Tests of HashKV: members have the same hash as each other, and as an etcd that received the same
//! requests.

mod audition;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, CompactionOptions, DeleteOptions, Txn, TxnOp};
use raftery_e2e::bare::{Cluster, Program};
use raftery_e2e::etcd::{self, Etcdctl};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use serde_json::Value;

const REQUESTS: usize = 800;
/// Number of requests between two comparisons.
const COMPARE_EVERY: usize = 40;
/// Number of keys. There are few, so that requests overwrite and delete existing keys.
const KEYS: u8 = 12;

#[tokio::test(flavor = "multi_thread")]
async fn members_have_the_hash_of_an_etcd_with_the_same_history() -> Outcome {
    let mut etcd = Cluster::running(Program::Etcd, 1)?;
    etcd.start().await?;
    let cluster = Cluster::started(3).await?;
    let (theirs, ours) = (etcd.etcdctl(), cluster.etcdctl());
    let mut clients = [
        etcd::client(&etcd.client_urls()).await?,
        etcd::client(&cluster.client_urls()).await?,
    ];

    let mut rng = fastrand::Rng::with_seed(3);
    let mut compacted = vec![0];
    let mut revision = 1;
    for request in 1..=REQUESTS {
        let change = Change::draw(&mut rng, request);
        let [expected, found] = &mut clients;
        revision = change.send(expected).await?;
        assert_eq!(change.send(found).await?, revision, "{change:?}");
        if request % COMPARE_EVERY != 0 {
            continue;
        }
        compare(&theirs, &ours, 0).await?;
        // etcd answers from a cache for revisions to which it has compacted.
        let last = compacted[compacted.len() - 1];
        let older = rng.i64(last + 1..=revision);
        compare(&theirs, &ours, older).await?;
        if rng.bool() {
            for client in &mut clients {
                let physically = CompactionOptions::new().with_physical();
                client.compact(older, Some(physically)).await?;
            }
            compacted.push(older);
            compare(&theirs, &ours, 0).await?;
        }
    }
    assert!(compacted.len() > 5, "{compacted:?}");

    let unreadable = [
        (compacted[compacted.len() - 1] - 1, "has been compacted"),
        (revision + 1, "is a future revision"),
    ];
    for (revision, reason) in unreadable {
        let error = hashes(&ours, revision).await.expect_err("no such revision");
        assert!(error.to_string().contains(reason), "{error:#}");
    }
    Ok(())
}

/// Returns the hashes of all endpoints. Of their headers, only the revision is kept.
async fn hashes(etcdctl: &Etcdctl, revision: i64) -> Result<Vec<Value>> {
    let revision = format!("--rev={revision}");
    let answers = etcdctl.json(&["endpoint", "hashkv", &revision]).await?;
    let answers = answers
        .as_array()
        .context("the answer isn't a list")?
        .iter();
    let hash = |answer: &Value| {
        let mut hash = answer["HashKV"].clone();
        ensure!(
            hash["hash"].is_number(),
            "the answer contains no hash: {answer}"
        );
        hash["header"] = hash["header"]["revision"].clone();
        Ok(hash)
    };
    answers.map(hash).collect()
}

/// Waits until all three members answer like etcd. They may still have to apply some entries.
async fn compare(theirs: &Etcdctl, ours: &Etcdctl, revision: i64) -> Result<()> {
    let expected = hashes(theirs, revision).await?;
    let same = async || {
        let found = hashes(ours, revision).await?;
        ensure!(
            found.len() == 3,
            "only {} of 3 members answered",
            found.len()
        );
        for hash in &found {
            ensure!(*hash == expected[0], "{hash} instead of {}", expected[0]);
        }
        Ok(())
    };
    wait::until("members have etcd's hash", Duration::from_secs(5), same).await?;
    Ok(())
}

#[derive(Debug)]
enum Change {
    Put(String, String),
    Delete(String),
    DeleteAll,
    /// Deletes the first key and puts the others.
    Txn([String; 3], String),
}

impl Change {
    fn draw(rng: &mut fastrand::Rng, number: usize) -> Self {
        let first = rng.u8(..KEYS);
        let key = |offset: u8| format!("key-{:02}", (first + offset) % KEYS);
        let value = "v".repeat(rng.usize(..200)) + &number.to_string();
        match rng.u8(..50) {
            0 => Self::DeleteAll,
            1..10 => Self::Delete(key(0)),
            10..20 => Self::Txn([key(0), key(5), key(3)], value),
            20..23 => Self::Put(key(0), String::new()),
            _ => Self::Put(key(0), value),
        }
    }

    /// Sends the change and returns the revision after it.
    async fn send(&self, client: &mut Client) -> Result<i64> {
        let header = match self {
            Self::Put(key, value) => {
                let answer = client.put(key.as_str(), value.as_str(), None).await?;
                answer.header().cloned()
            }
            Self::Delete(key) => client.delete(key.as_str(), None).await?.header().cloned(),
            Self::DeleteAll => {
                let all = DeleteOptions::new().with_all_keys();
                client.delete("", Some(all)).await?.header().cloned()
            }
            Self::Txn([deleted, first, second], value) => {
                let operations = vec![
                    TxnOp::delete(deleted.as_str(), None),
                    TxnOp::put(first.as_str(), value.as_str(), None),
                    TxnOp::put(second.as_str(), "", None),
                ];
                let txn = Txn::new().and_then(operations);
                client.txn(txn).await?.header().cloned()
            }
        };
        Ok(header.context("the answer has no header")?.revision())
    }
}

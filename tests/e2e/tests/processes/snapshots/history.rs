//! Writes random histories. A seed causes the same requests in all stores that have the same data.

use anyhow::{Context, Result};
use etcd_client::{Client, CompactionOptions, DeleteOptions, PutOptions, Txn, TxnOp};
use etcd_client::{LeaseGrantOptions, PutResponse};
use fastrand::Rng;
use raftery_e2e::bare::Node;

const REQUESTS_MAX: usize = 60;
/// There are few keys, so that requests overwrite and delete existing ones.
const KEYS: u8 = 24;
/// No lease expires during a test.
const TTL_MIN_S: i64 = 3_600;

/// Sends puts, deletes, transactions, compactions, and grants and revokes leases.
pub(crate) async fn write_random(node: &Node, seed: u64) -> Result<()> {
    let mut client = node.client().await?;
    let listed = client.leases().await?;
    let mut leases: Vec<i64> = listed.leases().iter().map(|lease| lease.id()).collect();
    leases.sort_unstable();
    let mut history = History {
        compact_revision: client.hash_kv(0).await?.compact_version(),
        client,
        leases,
        rng: Rng::with_seed(seed),
    };
    for _ in 0..history.rng.usize(1..=REQUESTS_MAX) {
        history.send_one().await?;
    }
    Ok(())
}

/// Puts `count` keys with this prefix and random values of half a MiB. Returns the last revision.
pub(crate) async fn write_large(node: &Node, prefix: &str, count: usize) -> Result<i64> {
    let (mut client, mut value) = (node.client().await?, vec![0; 512 << 10]);
    let mut last = 0;
    for number in 0..count {
        Rng::new().fill(&mut value);
        last = revision_of(
            &client
                .put(format!("{prefix}/{number}"), &*value, None)
                .await?,
        )?;
    }
    Ok(last)
}

pub(crate) fn revision_of(put: &PutResponse) -> Result<i64> {
    Ok(put.header().context("no header")?.revision())
}

/// Compacts, and waits until etcd has removed the history from its file.
pub(crate) async fn compact(client: &mut Client, revision: i64) -> Result<()> {
    let physically = CompactionOptions::new().with_physical();
    client.compact(revision, Some(physically)).await?;
    Ok(())
}

struct History {
    client: Client,
    rng: Rng,
    leases: Vec<i64>,
    compact_revision: i64,
}

impl History {
    async fn send_one(&mut self) -> Result<()> {
        let first = self.rng.u8(..KEYS);
        let key = |offset: u8| key((first + offset) % KEYS);
        match self.rng.u8(..100) {
            0 => {
                let all = DeleteOptions::new().with_all_keys();
                self.client.delete("", Some(all)).await?;
            }
            1..4 => self.compact().await?,
            4..12 => {
                let (id, ttl) = (self.rng.i64(1..), self.rng.i64(TTL_MIN_S..1_000_000));
                let options = LeaseGrantOptions::new().with_id(id);
                self.client.lease_grant(ttl, Some(options)).await?;
                self.leases.push(id);
            }
            12..17 if !self.leases.is_empty() => {
                let id = self.leases.remove(self.rng.usize(..self.leases.len()));
                self.client.lease_revoke(id).await?;
            }
            17..22 => {
                let range = DeleteOptions::new().with_range(key(4));
                self.client.delete(key(0), Some(range)).await?;
            }
            22..32 => drop(self.client.delete(key(0), None).await?),
            32..50 => {
                let count = self.rng.u8(2..8);
                let operations = (0..count).map(|offset| match self.rng.u8(..3) {
                    0 => TxnOp::delete(key(offset), None),
                    _ => TxnOp::put(key(offset), self.value(), self.lease()),
                });
                let txn = Txn::new().and_then(operations.collect::<Vec<_>>());
                self.client.txn(txn).await?;
            }
            _ => {
                let (value, lease) = (self.value(), self.lease());
                self.client.put(key(0), value, lease).await?;
            }
        }
        Ok(())
    }

    /// Compacts at the newest revision, or at any other.
    async fn compact(&mut self) -> Result<()> {
        let read = self.client.get("any", None).await?;
        let newest = read.header().context("no header")?.revision();
        let oldest = self.compact_revision.max(0) + 1;
        if oldest <= newest {
            let any = self.rng.i64(oldest..=newest);
            self.compact_revision = if self.rng.u8(..3) == 0 { newest } else { any };
            compact(&mut self.client, self.compact_revision).await?;
        }
        Ok(())
    }

    /// Returns a value that is empty, short, about one page of etcd's file, or many pages long.
    fn value(&mut self) -> Vec<u8> {
        let bytes = match self.rng.u8(..100) {
            0 => self.rng.usize(30_000..200_000),
            1..10 => self.rng.usize(3_900..4_200),
            10..20 => 0,
            _ => self.rng.usize(1..300),
        };
        let mut value = vec![0; bytes];
        self.rng.fill(&mut value);
        value
    }

    fn lease(&mut self) -> Option<PutOptions> {
        let id = self.rng.choice(&self.leases).filter(|_| self.rng.bool())?;
        Some(PutOptions::new().with_lease(*id))
    }
}

/// Returns a key that is text, binary or long.
fn key(number: u8) -> Vec<u8> {
    match number % 8 {
        0 => vec![0; usize::from(number) + 1],
        1 => vec![0xff, number, 0x80],
        2 => vec![b'a' + number; 2_000],
        _ => format!("/registry/{number:02}").into_bytes(),
    }
}

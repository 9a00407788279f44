//! Clients that compete for locks with short leases, and note when they believe that they hold one.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use etcd_client::{Client, Compare, CompareOp, PutOptions, Txn, TxnOp};
use raftery_e2e::etcd;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The shortest time to live that etcd grants.
pub(super) const TTL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(50);
const CLIENTS_PER_LOCK: usize = 3;
/// Each lock, and how long a holder keeps it.
const LOCKS: [(&str, Duration); 2] = [
    ("lock/short", Duration::from_millis(20)),
    ("lock/long", Duration::from_secs(3_600)),
];

pub(super) struct Locks {
    stop: CancellationToken,
    clients: JoinSet<Vec<Tenure>>,
}

/// The time in which a client may rely on a lock.
#[derive(Debug)]
struct Tenure {
    lock: &'static str,
    from: Instant,
    until: Instant,
    revision: i64,
}

impl Locks {
    pub(super) fn start(addresses: &[String]) -> Self {
        let (stop, mut clients) = (CancellationToken::new(), JoinSet::new());
        for lock in LOCKS {
            for address in addresses.iter().cycle().take(CLIENTS_PER_LOCK) {
                clients.spawn(compete(address.clone(), lock, stop.clone()));
            }
        }
        Self { stop, clients }
    }

    /// Stops the clients. Fails if a lock had two holders, or never had one.
    pub(super) async fn check(self) -> Result<()> {
        self.stop.cancel();
        let mut tenures = Vec::from_iter(self.clients.join_all().await.into_iter().flatten());
        tenures.sort_by_key(|it| (it.lock, it.from));
        for pair in tenures.windows(2).filter(|it| it[0].lock == it[1].lock) {
            let follows = pair[0].until <= pair[1].from && pair[0].revision < pair[1].revision;
            ensure!(follows, "a lock had two holders: {pair:?}");
        }
        for (lock, _) in LOCKS {
            let count = tenures.iter().filter(|it| it.lock == lock).count();
            println!("{lock} was held {count} times");
            ensure!(count > 0, "nobody has held {lock}");
        }
        Ok(())
    }
}

/// A holder stays on its connection while that works. Each attempt opens a new one, so it follows a switch at once.
async fn compete(
    address: String,
    (lock, keeps_for): (&'static str, Duration),
    stop: CancellationToken,
) -> Vec<Tenure> {
    let mut tenures = Vec::new();
    while !stop.is_cancelled() {
        sleep(PAUSE).await;
        let mut expires = Instant::now() + TTL;
        let Ok(Ok((mut client, lease, revision))) = timeout(TTL / 2, take(&address, lock)).await
        else {
            continue;
        };
        let from = Instant::now();
        while from.elapsed() < keeps_for && Instant::now() < expires && !stop.is_cancelled() {
            sleep(PAUSE).await;
            let sent = Instant::now();
            if let Ok(Ok(_)) = timeout(REQUEST_TIMEOUT, client.lease_keep_alive(lease)).await {
                expires = sent + TTL;
            }
        }
        let until = Instant::now().min(expires);
        tenures.extend((from < until).then_some(Tenure {
            lock,
            from,
            until,
            revision,
        }));
        // Otherwise the lease expires.
        drop(timeout(REQUEST_TIMEOUT, client.lease_revoke(lease)).await);
    }
    tenures
}

/// Returns the client, the lease and the revision with which the lock was taken.
async fn take(address: &str, lock: &str) -> Result<(Client, i64, i64)> {
    let mut client = etcd::client(&[address]).await?;
    ensure!(client.get(lock, None).await?.count() == 0, "it is taken");
    let lease = client.lease_grant(TTL.as_secs() as i64, None).await?.id();
    let put = TxnOp::put(lock, "", Some(PutOptions::new().with_lease(lease)));
    let is_free = Compare::create_revision(lock, CompareOp::Equal, 0);
    let answer = client.txn(Txn::new().when([is_free]).and_then([put]));
    let answer = answer.await?;
    ensure!(answer.succeeded(), "it is taken");
    let revision = answer.header().map_or(0, |header| header.revision());
    Ok((client, lease, revision))
}

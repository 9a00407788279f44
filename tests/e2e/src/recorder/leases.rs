//! Clients that grant, attach, revoke, write and read, and record it for [`crate::linear::leases`].

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::{
    Client, EventType, KeyValue, LeaseGrantOptions, LeaseTimeToLiveOptions, PutOptions,
    ResponseHeader, WatchOptions,
};
use fastrand::Rng;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{PAUSE_AFTER_ERROR, PAUSE_MS_MAX, REQUEST_TIMEOUT};
use crate::etcd;
use crate::linear::leases::{Call, Event, Pair, Reply, Request};

const PREFIX: &str = "leased/";
/// The key whose event follows all others.
const END_KEY: &str = "leased/end";
const KEY_COUNT: u32 = 8;
/// Clients use this many of the newest leases, even if their grants aren't answered yet.
const LEASES_IN_USE: i64 = 3;
/// No lease expires during a test.
const TTL_S: i64 = 3_600;

/// Clients that share a few keys and leases. Each uses a single endpoint.
pub struct LeaseRecorder {
    stop: CancellationToken,
    clients: JoinSet<Vec<Call>>,
}

struct Shared {
    began: Instant,
    last_lease: AtomicI64,
    last_value: AtomicU64,
}

impl LeaseRecorder {
    /// Starts this many clients, spread over the endpoints.
    pub async fn start(endpoints: &[String], count: usize, rng: &mut Rng) -> Result<Self> {
        let shared = Arc::new(Shared {
            began: Instant::now(),
            last_lease: AtomicI64::new(LEASES_IN_USE),
            last_value: AtomicU64::new(0),
        });
        let (stop, mut clients) = (CancellationToken::new(), JoinSet::new());
        for endpoint in endpoints.iter().cycle().take(count) {
            let client = etcd::client(&[endpoint]).await?;
            clients.spawn(run(client, Arc::clone(&shared), rng.fork(), stop.clone()));
        }
        Ok(Self { stop, clients })
    }

    /// Stops the clients. Returns their calls, and the events of their keys as `member` reports them.
    pub async fn stop(self, mut member: Client) -> Result<(Vec<Call>, Vec<Event>)> {
        self.stop.cancel();
        let calls = self.clients.join_all().await.concat();
        member.put(END_KEY, "", None).await?;
        let all = WatchOptions::new().with_prefix().with_start_revision(1);
        let mut stream = member.watch(PREFIX, Some(all)).await?;
        let mut events = Vec::new();
        loop {
            let response = stream.message().await?.context("the watch has ended")?;
            ensure!(!response.canceled(), "the watch was cancelled");
            for event in response.events() {
                let kv = event.kv().context("an event has no key")?;
                if kv.key() == END_KEY.as_bytes() {
                    return Ok((calls, events));
                }
                let is_put = event.event_type() == EventType::Put;
                events.push(Event {
                    revision: kv.mod_revision(),
                    key: key_number(kv.key())?,
                    pair: is_put.then(|| pair(kv)).transpose()?,
                });
            }
        }
    }
}

async fn run(
    mut client: Client,
    shared: Arc<Shared>,
    mut rng: Rng,
    stop: CancellationToken,
) -> Vec<Call> {
    let mut calls = Vec::new();
    while !stop.is_cancelled() {
        let request = shared.choose(&mut rng);
        let invoked = shared.began.elapsed();
        let reply = match tokio::time::timeout(REQUEST_TIMEOUT, send(&mut client, request)).await {
            Ok(Ok(reply)) => reply,
            Ok(Err(error)) if error.to_string().contains("requested lease not found") => {
                Reply::NoLease
            }
            Ok(Err(_)) | Err(_) => Reply::Unknown,
        };
        let pause = match reply {
            Reply::Unknown => PAUSE_AFTER_ERROR,
            _ => Duration::from_millis(rng.u64(0..PAUSE_MS_MAX)),
        };
        calls.push(Call {
            request,
            invoked,
            returned: shared.began.elapsed(),
            reply,
        });
        tokio::time::sleep(pause).await;
    }
    calls
}

impl Shared {
    fn choose(&self, rng: &mut Rng) -> Request {
        let lease = self.last_lease.load(Ordering::Relaxed) - rng.i64(0..LEASES_IN_USE);
        let key = rng.u32(..KEY_COUNT);
        let value = self.last_value.fetch_add(1, Ordering::Relaxed);
        match rng.u8(..12) {
            0..2 => Request::Grant(self.last_lease.fetch_add(1, Ordering::Relaxed) + 1),
            2..4 => Request::Revoke(lease),
            4..9 => Request::Put(key, Pair { value, lease }),
            9 => Request::Put(key, Pair { value, lease: 0 }),
            10 => Request::Keys(lease),
            _ => Request::Get(key),
        }
    }
}

async fn send(client: &mut Client, request: Request) -> Result<Reply> {
    Ok(match request {
        Request::Grant(lease) => {
            let options = LeaseGrantOptions::new().with_id(lease);
            Reply::Done(revision(
                client.lease_grant(TTL_S, Some(options)).await?.header(),
            ))
        }
        Request::Revoke(lease) => Reply::Done(revision(client.lease_revoke(lease).await?.header())),
        Request::Keys(lease) => {
            let options = LeaseTimeToLiveOptions::new().with_keys();
            let answer = client.lease_time_to_live(lease, Some(options)).await?;
            if answer.ttl() < 0 {
                return Ok(Reply::NoLease);
            }
            let keys = answer.keys().iter().map(|key| key_number(key));
            Reply::Keys(revision(answer.header()), keys.collect::<Result<_>>()?)
        }
        Request::Put(key, Pair { value, lease }) => {
            let options = PutOptions::new().with_lease(lease);
            let put = client.put(format!("{PREFIX}{key}"), value.to_string(), Some(options));
            Reply::Done(revision(put.await?.header()))
        }
        Request::Get(key) => {
            let answer = client.get(format!("{PREFIX}{key}"), None).await?;
            let found = answer.kvs().first().map(pair).transpose()?;
            Reply::Got(revision(answer.header()), found)
        }
    })
}

/// Returns 0, which no check accepts, if the header is missing.
fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(0, ResponseHeader::revision)
}

fn key_number(key: &[u8]) -> Result<u32> {
    let number = std::str::from_utf8(key)?.strip_prefix(PREFIX);
    Ok(number.context("a key lacks the prefix")?.parse()?)
}

fn pair(kv: &KeyValue) -> Result<Pair> {
    Ok(Pair {
        value: kv.value_str()?.parse()?,
        lease: kv.lease(),
    })
}

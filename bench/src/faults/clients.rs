//! Clients that put keys continuously and record each result.
//!
//! The clients are designed to measure the cluster rather than a retry policy. A put has a short
//! time limit. After a failed put, a client connects to the next member at once. It doesn't retry
//! the put, back off or avoid members that failed before.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::{BufMut, Bytes, BytesMut};
use raftery_proto::etcdserverpb::{PutRequest, RangeRequest};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::record::{PutHistory, PutResult};
use crate::wire::Connection;

/// Number of clients that share a constant rate. Every member gets the same number of clients,
/// whether two or three members are available.
const CLIENT_COUNT: usize = 12;
/// Pause of a client after its puts have failed on every member in turn.
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// Number of keys, which are written in turn. Reusing them limits the amount of data. There are
/// enough of them that a put can still be read back long after it was acknowledged.
const KEY_COUNT: u64 = 50_000;
const KEY_PREFIX: &str = "faults/";
const KEY_RANGE_END: &str = "faults0";
/// Keys per request when the acknowledged puts are read back.
const KEYS_PER_READ: i64 = 5_000;
/// Each value begins with the put's sequence number, which has this length.
const PUT_NUMBER_BYTES: usize = 8;

/// How many puts the clients send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PutLoad {
    /// A constant number of puts per second, regardless of their results.
    Constant(u32),
    /// A number of concurrent callers, each with one put at a time.
    Callers(u32),
}

/// Running clients. They stop when this is dropped.
pub(crate) struct PutClients {
    shared: Rc<SharedState>,
    _tasks: JoinSet<()>,
}

struct SharedState {
    began: Instant,
    endpoints: Vec<String>,
    deadline: Duration,
    value_bytes: usize,
    next: Cell<u64>,
    /// The highest revision of an acknowledged put.
    revision: Rc<Cell<i64>>,
    record: RefCell<PutHistory>,
    clients: Vec<Rc<Client>>,
}

/// A client with its current member and its connection to that member.
struct Client {
    first_member: usize,
    member: Cell<usize>,
    /// Number of switches to another member. When many concurrent puts fail, only the first failure
    /// causes a switch.
    switches: Cell<u64>,
    connection: RefCell<Option<Connection>>,
}

impl PutClients {
    /// Starts the clients, spread evenly over the members.
    pub(crate) fn start(
        endpoints: Vec<String>,
        demand: PutLoad,
        deadline: Duration,
        value_bytes: usize,
        began: Instant,
    ) -> Self {
        let count = match demand {
            PutLoad::Constant(_) => CLIENT_COUNT,
            PutLoad::Callers(callers) => callers as usize,
        };
        let client = |number| {
            Rc::new(Client {
                first_member: number % endpoints.len(),
                member: Cell::new(number % endpoints.len()),
                switches: Cell::new(0),
                connection: RefCell::new(None),
            })
        };
        let shared = Rc::new(SharedState {
            began,
            clients: (0..count).map(client).collect(),
            endpoints,
            deadline,
            value_bytes: value_bytes.max(PUT_NUMBER_BYTES),
            next: Cell::new(0),
            revision: Rc::default(),
            record: RefCell::default(),
        });
        let mut tasks = JoinSet::new();
        match demand {
            PutLoad::Constant(per_second) => {
                tasks.spawn_local(put_at_constant_rate(Rc::clone(&shared), per_second));
            }
            PutLoad::Callers(_) => {
                for client in &shared.clients {
                    tasks.spawn_local(put_in_closed_loop(Rc::clone(&shared), Rc::clone(client)));
                }
            }
        }
        Self {
            shared,
            _tasks: tasks,
        }
    }

    /// Reconnects every client to the member with which it started.
    pub(crate) fn return_to_first_members(&self) {
        for client in &self.shared.clients {
            if client.member.get() != client.first_member {
                client.switch_to(client.first_member);
            }
        }
    }

    /// Returns the results of all puts so far.
    pub(crate) fn put_history(&self) -> std::cell::RefMut<'_, PutHistory> {
        self.shared.record.borrow_mut()
    }

    /// Returns a cell with the highest revision of an acknowledged put, which is updated
    /// continuously.
    pub(crate) fn highest_revision(&self) -> Rc<Cell<i64>> {
        Rc::clone(&self.shared.revision)
    }

    /// Checks whether the puts that were acknowledged between two times can still be read. Returns
    /// the number of lost puts and the number of checked puts. Puts whose keys were overwritten
    /// since aren't checked.
    pub(crate) async fn count_lost_puts(&self, from: Duration, to: Duration) -> Result<(u64, u64)> {
        let overwritten = self.shared.next.get().saturating_sub(KEY_COUNT);
        let checked: Vec<u64> = self
            .put_history()
            .acknowledged_puts(from, to)
            .map(|put| put.sequence)
            .filter(|sequence| *sequence >= overwritten)
            .collect();
        let found = read_put_numbers(&self.shared.endpoints[0]).await?;
        // A later put may have overwritten the key while the keys were read back.
        let is_lost = |sequence: &&u64| {
            let stored = found[(**sequence % KEY_COUNT) as usize];
            stored.is_none_or(|stored| stored < **sequence)
        };
        let lost = checked.iter().filter(is_lost).count();
        Ok((lost as u64, checked.len() as u64))
    }
}

/// Reads all keys. Returns for each key the sequence number of the put that wrote its value.
async fn read_put_numbers(endpoint: &str) -> Result<Vec<Option<u64>>> {
    let mut connection = Connection::open(endpoint, None).await?;
    let mut found = vec![None; KEY_COUNT as usize];
    let mut from = KEY_PREFIX.as_bytes().to_vec();
    loop {
        let request = RangeRequest {
            key: from.into(),
            range_end: KEY_RANGE_END.into(),
            limit: KEYS_PER_READ,
            ..Default::default()
        };
        let page = connection
            .range(&request)
            .await
            .context("cannot read back the acknowledged puts")?;
        for pair in &page.kvs {
            let key = std::str::from_utf8(&pair.key).unwrap_or_default();
            let number = key
                .strip_prefix(KEY_PREFIX)
                .and_then(|key| key.parse().ok());
            let sequence = pair.value.first_chunk().copied().map(u64::from_be_bytes);
            if let Some(entry) = number.and_then(|number: usize| found.get_mut(number)) {
                *entry = sequence;
            }
        }
        match page.kvs.last() {
            Some(last) if page.more => from = [&last.key[..], b"\0"].concat(),
            _ => return Ok(found),
        }
    }
}

async fn put_at_constant_rate(shared: Rc<SharedState>, per_second: u32) {
    let mut clock = tokio::time::interval(Duration::from_secs(1) / per_second);
    // After a delay, missed puts are sent at once, so that the average rate stays constant.
    clock.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let mut pending = JoinSet::new();
    for client in shared.clients.iter().cycle() {
        clock.tick().await;
        let (shared, client) = (Rc::clone(&shared), Rc::clone(client));
        pending.spawn_local(async move { shared.put(&client).await });
        while pending.try_join_next().is_some() {}
    }
}

async fn put_in_closed_loop(shared: Rc<SharedState>, client: Rc<Client>) {
    let mut failed = 0;
    loop {
        failed = match shared.put(&client).await {
            true => 0,
            false => failed + 1,
        };
        if failed >= shared.endpoints.len() {
            failed = 0;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

impl SharedState {
    /// Puts a key and records the result. Returns whether the put was acknowledged.
    async fn put(&self, client: &Client) -> bool {
        let sequence = self.next.get();
        self.next.set(sequence + 1);
        let switches = client.switches.get();
        let request = self.put_request(sequence);
        let sent = self.began.elapsed();
        let put = async {
            let mut connection = client.connect(&self.endpoints).await?;
            let answer = connection.put(&request).await?;
            anyhow::Ok(answer.header.unwrap_or_default().revision)
        };
        let answer = tokio::time::timeout(self.deadline, put).await;
        let is_acknowledged = matches!(answer, Ok(Ok(_)));
        if let Ok(Ok(revision)) = answer {
            self.revision.set(self.revision.get().max(revision));
        }
        if !is_acknowledged && client.switches.get() == switches {
            client.switch_to((client.member.get() + 1) % self.endpoints.len());
        }
        self.record.borrow_mut().add(PutResult {
            sequence,
            sent,
            done: self.began.elapsed(),
            is_acknowledged,
        });
        is_acknowledged
    }

    fn put_request(&self, sequence: u64) -> PutRequest {
        let mut value = BytesMut::zeroed(self.value_bytes);
        value[..PUT_NUMBER_BYTES].copy_from_slice(&sequence.to_be_bytes());
        let mut key = BytesMut::new();
        key.put_slice(format!("{KEY_PREFIX}{:08}", sequence % KEY_COUNT).as_bytes());
        PutRequest {
            key: key.freeze(),
            value: Bytes::from(value),
            ..Default::default()
        }
    }
}

impl Client {
    async fn connect(&self, endpoints: &[String]) -> Result<Connection> {
        if let Some(connection) = &*self.connection.borrow() {
            return Ok(connection.clone());
        }
        let switches = self.switches.get();
        let opened = Connection::open(&endpoints[self.member.get()], None).await?;
        if self.switches.get() == switches {
            *self.connection.borrow_mut() = Some(opened.clone());
        }
        Ok(opened)
    }

    fn switch_to(&self, member: usize) {
        self.member.set(member);
        self.switches.set(self.switches.get() + 1);
        *self.connection.borrow_mut() = None;
    }
}

//! The load generator: callers in a closed loop, each with one request at a time, and what they
//! measured.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use hdrhistogram::Histogram;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, RangeRequest, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use raftery_tls::Tls;
use tokio::task::JoinSet;

use crate::keys::{KEY_PREFIX, KEY_RANGE_END, Keys};
use crate::wire::{CallError, Connection, MessageStream};
use crate::workload::{Answer, Workload, grant, run_operation};
use raftery_rig::procfs;

/// A caller waits this long after an error, so that a stopped member doesn't cause a busy loop.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(20);
/// Requests without an answer this long after the end of the measurement count as errors.
const LAST_ANSWERS_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of concurrent callers that write the initial keys.
const FILL_CALLERS: usize = 256;
/// Writing the initial keys fails after this many errors on one key.
const FILL_RETRIES_MAX: u32 = 50;
/// Keys per request when their revisions are read before a run of transactions.
const KEYS_PER_READ: i64 = 5_000;
/// Number of leases that are renewed.
const LEASE_COUNT: usize = 10_000;
/// Number of watchers of all keys.
const WATCHER_COUNT: usize = 256;
/// Upper limit of the latency histogram, in microseconds. Longer latencies count as this value.
const LATENCY_MAX_MICROS: u64 = 60_000_000;

/// Settings of one run of the load generator.
#[derive(Clone, Copy)]
pub(crate) struct RunSettings {
    /// The operation that all callers repeat.
    pub(crate) workload: Workload,
    /// Number of concurrent callers.
    pub(crate) callers: usize,
    /// Time before the measurement starts.
    pub(crate) warm_up: Duration,
    /// Duration of the measurement.
    pub(crate) measured: Duration,
}

/// Results of one run of the load generator.
pub(crate) struct RunResult {
    /// Actual duration of the measurement.
    pub(crate) elapsed: Duration,
    /// Operations during the measurement: requests, keys of lists, or events of watchers. A list
    /// counts with the share of its time that lies within the measurement.
    pub(crate) operations: u64,
    /// Latencies of the requests answered during the measurement, in microseconds.
    pub(crate) latency: Histogram<u64>,
    /// Transactions during the measurement whose compare failed.
    pub(crate) conflicts: u64,
    /// Number of failed requests, including those during the warm-up.
    pub(crate) errors: u64,
    /// Text of the first error.
    pub(crate) first_error: Option<String>,
    /// Lowest and highest term in the answers, including the warm-up. They differ if there was an
    /// election.
    pub(crate) terms: (u64, u64),
    /// CPU time of the servers during the measurement.
    pub(crate) server_cpu: Duration,
    /// CPU time of the load generator during the measurement.
    pub(crate) load_cpu: Duration,
}

impl RunResult {
    pub(crate) fn per_second(&self) -> f64 {
        self.operations as f64 / self.elapsed.as_secs_f64()
    }

    /// Returns the latency that this share of the operations didn't exceed, in microseconds.
    pub(crate) fn quantile_micros(&self, share: f64) -> f64 {
        self.latency.value_at_quantile(share) as f64
    }

    /// Returns the number of elections during the run: each election raises the term, which every
    /// answer contains.
    pub(crate) fn elections(&self) -> u64 {
        let (lowest, highest) = self.terms;
        highest.saturating_sub(lowest)
    }

    /// Errors and elections, which make the figures unreliable.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.errors > 0 {
            let first = self.first_error.as_deref().unwrap_or_default();
            problems.push(format!("{} errors, the first: {first}", self.errors));
        }
        if self.elections() > 0 {
            problems.push(format!("{} elections", self.elections()));
        }
        problems
    }

    /// CPU time of all servers per operation, in microseconds.
    pub(crate) fn server_cpu_micros_per_operation(&self) -> f64 {
        self.server_cpu.as_secs_f64() * 1e6 / self.operations.max(1) as f64
    }

    /// CPU time of the load generator per operation, in microseconds.
    pub(crate) fn load_cpu_micros_per_operation(&self) -> f64 {
        self.load_cpu.as_secs_f64() * 1e6 / self.operations.max(1) as f64
    }
}

/// Sends requests to a cluster: its connections to the members, and the cluster's keys.
pub(crate) struct LoadGenerator {
    connections: Vec<Connection>,
    keys: Rc<Keys>,
}

impl LoadGenerator {
    /// Opens `connections` connections, spread evenly over the endpoints.
    pub(crate) async fn connect(
        endpoints: &[String],
        tls: Option<&Tls>,
        connections: usize,
        keys: Rc<Keys>,
    ) -> Result<Self> {
        ensure!(!endpoints.is_empty(), "no endpoint given");
        let mut opened = Vec::with_capacity(connections);
        for endpoint in endpoints.iter().cycle().take(connections) {
            opened.push(Connection::open(endpoint, tls).await?);
        }
        Ok(Self {
            connections: opened,
            keys,
        })
    }

    /// Sends this token with all further requests.
    pub(crate) fn send_token(&mut self, token: &http::HeaderValue) {
        for connection in &mut self.connections {
            connection.token = Some(token.clone());
        }
    }

    /// Writes every key once. Returns the number of keys written per second.
    pub(crate) async fn fill(&self) -> Result<f64> {
        let began = Instant::now();
        let next = Rc::new(Cell::new(0));
        let mut loaders = JoinSet::new();
        for number in 0..FILL_CALLERS {
            let mut connection = self.connections[number % self.connections.len()].clone();
            let (keys, next) = (Rc::clone(&self.keys), Rc::clone(&next));
            loaders.spawn_local(async move {
                let mut random = Rng::with_seed(number as u64);
                while next.get() < keys.count() {
                    let number = next.replace(next.get() + 1);
                    fill_key(&mut connection, &keys, number, &mut random).await?;
                }
                anyhow::Ok(())
            });
        }
        while let Some(ended) = loaders.join_next().await {
            ended.context("a task that writes the initial keys panicked")??;
        }
        Ok(self.keys.count() as f64 / began.elapsed().as_secs_f64())
    }

    /// Runs a workload. `servers` are the process IDs whose CPU time is measured.
    pub(crate) async fn run(&self, plan: RunSettings, servers: &[u32]) -> Result<RunResult> {
        let (mut revisions, mut leases) = (Vec::new(), Vec::new());
        match plan.workload {
            Workload::Txn => revisions = self.read_revisions().await?,
            Workload::KeepAlive => leases = self.grant_leases().await?,
            _ => {}
        }
        let counters = Rc::new(RunCounters::new(revisions, leases));
        let mut watchers = JoinSet::new();
        if plan.workload == Workload::Watch {
            for connection in self.connections.iter().cycle().take(WATCHER_COUNT) {
                watchers.spawn_local(count_events(connection.clone(), Rc::clone(&counters)));
            }
        }
        let mut callers = JoinSet::new();
        for number in 0..plan.callers {
            let caller = Caller {
                connections: self.connections_of(number, plan.callers),
                workload: plan.workload,
                keys: Rc::clone(&self.keys),
                counters: Rc::clone(&counters),
                random: Rng::with_seed(number as u64),
                renewals: None,
            };
            callers.spawn_local(caller.repeat_operation());
        }
        tokio::time::sleep(plan.warm_up).await;
        let own = [std::process::id()];
        let (server_before, load_before) = (procfs::cpu_time(servers)?, procfs::cpu_time(&own)?);
        let began = Instant::now();
        counters.began.set(Some(began));
        tokio::time::sleep(plan.measured).await;
        let elapsed = began.elapsed();
        counters.ended.set(Some(began + elapsed));
        let (server_after, load_after) = (procfs::cpu_time(servers)?, procfs::cpu_time(&own)?);

        let all_answered = async { while callers.join_next().await.is_some() {} };
        if tokio::time::timeout(LAST_ANSWERS_TIMEOUT, all_answered)
            .await
            .is_err()
        {
            counters.count_unanswered(callers.len());
        }
        callers.shutdown().await;
        watchers.shutdown().await;
        let counters = Rc::into_inner(counters).context("a caller is still running")?;
        Ok(RunResult {
            elapsed,
            operations: counters.operations.get(),
            latency: counters.latency.into_inner(),
            conflicts: counters.conflicts.get(),
            errors: counters.errors.get(),
            first_error: counters.first_error.into_inner(),
            terms: counters.terms.get(),
            server_cpu: server_after.saturating_sub(server_before),
            load_cpu: load_after.saturating_sub(load_before),
        })
    }

    /// Returns the connections that a caller uses in turn. With at least as many callers as
    /// connections, each caller has one. With fewer callers, each uses all connections, starting at
    /// a different one, so that every member gets requests.
    fn connections_of(&self, caller: usize, callers: usize) -> Vec<Connection> {
        let all = self.connections.len();
        let taken = if callers < all { all } else { 1 };
        let mine = self.connections.iter().cycle().skip(caller % all);
        mine.take(taken).cloned().collect()
    }

    async fn grant_leases(&self) -> Result<Vec<i64>> {
        let mut granting = JoinSet::new();
        for caller in 0..FILL_CALLERS {
            let mut connection = self.connections[caller % self.connections.len()].clone();
            granting.spawn_local(async move {
                let mut leases = Vec::new();
                for _ in (caller..LEASE_COUNT).step_by(FILL_CALLERS) {
                    leases.push(grant(&mut connection).await?.1);
                }
                Ok::<_, CallError>(leases)
            });
        }
        let mut leases = Vec::new();
        for granted in granting.join_all().await {
            leases.extend(granted.context("cannot grant a lease")?);
        }
        Ok(leases)
    }

    /// Reads the mod_revision of every key.
    async fn read_revisions(&self) -> Result<Vec<i64>> {
        let mut connection = self.connections[0].clone();
        let mut known = HashMap::new();
        let mut from = KEY_PREFIX.to_vec();
        loop {
            let page = connection
                .range(&RangeRequest {
                    key: from.into(),
                    range_end: KEY_RANGE_END.into(),
                    limit: KEYS_PER_READ,
                    keys_only: true,
                    ..Default::default()
                })
                .await
                .context("cannot read the keys' revisions")?;
            for pair in &page.kvs {
                if let Some(number) = self.keys.number(&pair.key) {
                    known.insert(number, pair.mod_revision);
                }
            }
            match page.kvs.last() {
                Some(last) if page.more => from = [&last.key[..], b"\0"].concat(),
                _ => break,
            }
        }
        ensure!(
            known.len() == self.keys.count(),
            "only {} of {} keys exist; write them first with --fill",
            known.len(),
            self.keys.count()
        );
        Ok((0..self.keys.count())
            .map(|number| known[&number])
            .collect())
    }
}

/// Watches all keys and counts the events.
async fn count_events(mut connection: Connection, counters: Rc<RunCounters>) {
    let create = WatchCreateRequest {
        key: KEY_PREFIX.into(),
        range_end: KEY_RANGE_END.into(),
        ..Default::default()
    };
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let watched = async {
        let mut stream = connection.watch(&request).await?;
        while let Some(message) = stream.next::<WatchResponse>().await? {
            if message.canceled {
                return Err(CallError::new(message.cancel_reason));
            }
            counters.count_operations(message.events.len() as u64);
        }
        Err(CallError::new("a stream of events ended"))
    };
    if let Err::<(), _>(error) = watched.await {
        counters.count_error(&error);
    }
}

async fn fill_key(
    connection: &mut Connection,
    keys: &Keys,
    number: usize,
    random: &mut Rng,
) -> Result<()> {
    let mut attempts = 0;
    loop {
        let request = PutRequest {
            key: keys.key(number),
            value: keys.value(random),
            ..Default::default()
        };
        match connection.put(&request).await {
            Ok(_) => return Ok(()),
            Err(error) if attempts == FILL_RETRIES_MAX => {
                bail!("cannot write key {number}: {error}");
            }
            Err(_) => {
                attempts += 1;
                tokio::time::sleep(PAUSE_AFTER_ERROR * attempts).await;
            }
        }
    }
}

/// Returns the share of a call's time that lies within the measurement, from 0 to 1.
fn share_within(call: Range<Instant>, measurement: Range<Instant>) -> f64 {
    let (start, end) = (
        call.start.max(measurement.start),
        call.end.min(measurement.end),
    );
    if start >= end {
        return 0.0;
    }
    (end - start).div_duration_f64(call.end - call.start)
}

/// Counters shared by all callers of a run, which run on one thread.
struct RunCounters {
    /// The end of the warm-up, once it has passed.
    began: Cell<Option<Instant>>,
    /// The end of the measurement, once it has passed.
    ended: Cell<Option<Instant>>,
    operations: Cell<u64>,
    latency: RefCell<Histogram<u64>>,
    conflicts: Cell<u64>,
    errors: Cell<u64>,
    first_error: RefCell<Option<String>>,
    terms: Cell<(u64, u64)>,
    revisions: RefCell<Vec<i64>>,
    leases: Vec<i64>,
}

impl RunCounters {
    fn new(revisions: Vec<i64>, leases: Vec<i64>) -> Self {
        let latency = Histogram::new_with_bounds(1, LATENCY_MAX_MICROS, 3)
            .expect("the bounds are in order and three digits are allowed");
        Self {
            began: Cell::new(None),
            ended: Cell::new(None),
            operations: Cell::new(0),
            latency: RefCell::new(latency),
            conflicts: Cell::new(0),
            errors: Cell::new(0),
            first_error: RefCell::new(None),
            terms: Cell::new((u64::MAX, 0)),
            revisions: RefCell::new(revisions),
            leases,
        }
    }

    fn is_measuring(&self) -> bool {
        self.began.get().is_some() && self.ended.get().is_none()
    }

    /// Counts the keys of a list that has just ended. A measurement has room for only a few lists,
    /// so counting whole ones would round the rate by up to a half.
    fn count_list(&self, sent: Instant, keys: u64) {
        let Some(began) = self.began.get() else {
            return;
        };
        let now = Instant::now();
        let share = share_within(sent..now, began..self.ended.get().unwrap_or(now));
        let keys = (keys as f64 * share).round() as u64;
        self.operations.set(self.operations.get() + keys);
    }

    fn count_operations(&self, operations: u64) {
        if self.is_measuring() {
            self.operations.set(self.operations.get() + operations);
        }
    }

    fn count_answer(&self, took: Duration, answer: &Answer) {
        let (lowest, highest) = self.terms.get();
        let term = answer.term;
        self.terms.set((lowest.min(term), highest.max(term)));
        if self.is_measuring() {
            let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
            self.latency.borrow_mut().saturating_record(micros);
            let conflicts = self.conflicts.get() + u64::from(answer.is_conflict);
            self.conflicts.set(conflicts);
        }
    }

    fn count_error(&self, error: &CallError) {
        self.errors.set(self.errors.get() + 1);
        self.first_error
            .borrow_mut()
            .get_or_insert_with(|| error.to_string());
    }

    fn count_unanswered(&self, calls: usize) {
        self.errors.set(self.errors.get() + calls as u64);
        self.first_error.borrow_mut().get_or_insert_with(|| {
            format!(
                "no answer within {} s after the end of the measurement",
                LAST_ANSWERS_TIMEOUT.as_secs()
            )
        });
    }
}

struct Caller {
    connections: Vec<Connection>,
    workload: Workload,
    keys: Rc<Keys>,
    counters: Rc<RunCounters>,
    random: Rng,
    /// The stream that renews leases, once it is open.
    renewals: Option<MessageStream>,
}

impl Caller {
    async fn repeat_operation(mut self) {
        let mut turn = 0;
        while self.counters.ended.get().is_none() {
            let index = turn % self.connections.len();
            turn += 1;
            let began = Instant::now();
            let answer = match self.workload {
                Workload::KeepAlive => self.renew_lease().await,
                workload => {
                    run_operation(
                        workload,
                        &mut self.connections[index],
                        &self.keys,
                        &self.counters.revisions,
                        &mut self.random,
                    )
                    .await
                }
            };
            match answer {
                Ok(answer) => {
                    self.counters.count_answer(began.elapsed(), &answer);
                    if self.workload.is_list() {
                        self.counters.count_list(began, answer.operations);
                    } else if self.workload != Workload::Watch {
                        // In that workload, the watchers count their events instead.
                        self.counters.count_operations(answer.operations);
                    }
                }
                Err(error) => {
                    self.counters.count_error(&error);
                    tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                }
            }
        }
    }

    async fn renew_lease(&mut self) -> Result<Answer, CallError> {
        let leases = &self.counters.leases;
        let request = LeaseKeepAliveRequest {
            id: leases[self.random.usize(0..leases.len())],
        };
        let mut stream = match self.renewals.take() {
            None => self.connections[0].keep_alive(&request).await?,
            Some(mut stream) => {
                stream.send(&request)?;
                stream
            }
        };
        let answer = stream.next::<LeaseKeepAliveResponse>().await?;
        let answer = answer.ok_or_else(|| CallError::new("the stream ended"))?;
        if answer.ttl == 0 {
            return Err(CallError::new("the lease doesn't exist"));
        }
        self.renewals = Some(stream);
        Ok(Answer::new(answer.header, 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_counts_by_its_time_within_the_measurement() {
        let zero = Instant::now();
        let span = |from, to| zero + Duration::from_secs(from)..zero + Duration::from_secs(to);
        let calls = [(0, 1), (1, 5), (5, 9), (9, 13), (0, 16), (10, 12)];
        let shares = calls.map(|(from, to)| share_within(span(from, to), span(2, 10)));
        assert_eq!(shares, [0.0, 0.75, 1.0, 0.25, 0.5, 0.0]);
    }
}

//! Keeps Raft running when clients ask for more CPU time than the member has.
//!
//! Tokio runs ready tasks in order, so each step of a heartbeat would wait behind all ready requests. A probe task
//! measures that wait. If it is long, the tasks of clients queue here instead. They return to the runtime in small
//! batches, in which connections take turns. Nothing is refused, and nothing queues while the CPU is idle.

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use pin_project_lite::pin_project;
use tokio::sync::oneshot;

/// The number of polls between two probes.
const PROBE_INTERVAL: usize = 64;
/// Tasks queue once a probe has waited this long.
const PROBE_WAIT_MAX: Duration = Duration::from_millis(40);
/// Batches are sized to take about this long, or as long as the member's other work between two of them.
const BATCH_TIME: Duration = Duration::from_millis(5);
const BATCH_TASKS_MIN: usize = 8;
const BATCH_TASKS_MAX: usize = 512;
const NO_PROBE: u64 = u64::MAX;

tokio::task_local! {
    static CONNECTION: Option<ConnectionTasks>;
}

/// The tasks of all connections to one socket.
pub(crate) struct ClientTasks {
    created_at: Instant,
    polls: AtomicUsize,
    connections: AtomicU64,
    /// The microseconds after `created_at` at which the running probe is late.
    late_at_us: AtomicU64,
    /// The time that the tasks of the last batch have taken.
    batch_us: AtomicU64,
    queue: Mutex<Queue>,
}

#[derive(Clone)]
struct ConnectionTasks {
    all: Arc<ClientTasks>,
    number: u64,
}

/// Invariants: `turns` has each key of `tasks` once, and no list is empty. Without a probe, nothing is queued.
#[derive(Default)]
struct Queue {
    tasks: HashMap<u64, VecDeque<oneshot::Sender<()>>>,
    turns: VecDeque<u64>,
}

/// Spawns the requests of an HTTP/2 connection, so that they share its turns.
#[derive(Clone)]
pub(crate) struct RequestExecutor;

pin_project! {
    struct InTurn<F> {
        #[pin]
        task: F,
        connection: Option<ConnectionTasks>,
        turn: Option<oneshot::Receiver<()>>,
    }
}

/// Runs a connection as one of `all`, or else like any other task.
pub(crate) fn run_connection<F: Future>(
    all: Option<Arc<ClientTasks>>,
    task: F,
) -> impl Future<Output = F::Output> {
    let connection = all.map(|all| ConnectionTasks {
        number: all.connections.fetch_add(1, Relaxed),
        all,
    });
    InTurn {
        task: CONNECTION.scope(connection.clone(), task),
        connection,
        turn: None,
    }
}

/// Returns the next turn of the running connection if the member is overloaded.
pub(crate) fn next_turn() -> Option<oneshot::Receiver<()>> {
    let connection = CONNECTION.try_with(Clone::clone).ok()??;
    connection.all.queue_if_overloaded(connection.number)
}

impl<F: Future<Output: Send> + Send + 'static> hyper::rt::Executor<F> for RequestExecutor {
    fn execute(&self, task: F) {
        tokio::spawn(InTurn {
            task,
            connection: CONNECTION.try_with(Clone::clone).ok().flatten(),
            turn: None,
        });
    }
}

impl<F: Future> Future for InTurn<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let Some(ConnectionTasks { all, number }) = this.connection else {
            return this.task.poll(cx);
        };
        if this.turn.is_none() {
            *this.turn = all.queue_if_overloaded(*number);
        }
        let Some(turn) = this.turn else {
            return this.task.poll(cx);
        };
        let _ = ready!(Pin::new(turn).poll(cx));
        *this.turn = None;
        let began = Instant::now();
        let result = this.task.poll(cx);
        (all.batch_us).fetch_add(began.elapsed().as_micros() as u64, Relaxed);
        result
    }
}

impl ClientTasks {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            created_at: Instant::now(),
            polls: AtomicUsize::new(1),
            connections: AtomicU64::new(0),
            late_at_us: AtomicU64::new(NO_PROBE),
            batch_us: AtomicU64::new(0),
            queue: Mutex::default(),
        })
    }

    fn queue_if_overloaded(self: &Arc<Self>, connection: u64) -> Option<oneshot::Receiver<()>> {
        let late_at_us = self.late_at_us.load(Relaxed);
        if late_at_us == NO_PROBE {
            if (self.polls.fetch_add(1, Relaxed)).is_multiple_of(PROBE_INTERVAL) {
                self.start_probe();
            }
            return None;
        }
        if self.micros_in(Duration::ZERO) < late_at_us {
            return None;
        }
        let mut queue = self.queue.lock();
        // A probe ends under this lock, so no task is left behind.
        (self.late_at_us.load(Relaxed) != NO_PROBE).then(|| queue.push(connection))
    }

    fn start_probe(self: &Arc<Self>) {
        let late_at_us = self.micros_in(PROBE_WAIT_MAX);
        let started = (self.late_at_us).compare_exchange(NO_PROBE, late_at_us, Relaxed, Relaxed);
        if started.is_ok() {
            tokio::spawn(Arc::clone(self).probe());
        }
    }

    /// Waits behind all ready tasks, and then releases batches until the queue is empty.
    async fn probe(self: Arc<Self>) {
        let mut batch_tasks = BATCH_TASKS_MIN;
        loop {
            let began = Instant::now();
            tokio::task::yield_now().await;
            let spent = Duration::from_micros(self.batch_us.swap(0, Relaxed));
            let round = began.elapsed();
            batch_tasks = match round < BATCH_TIME || spent < round / 2 {
                true => (batch_tasks * 2).min(BATCH_TASKS_MAX),
                false => (batch_tasks / 2).max(BATCH_TASKS_MIN),
            };
            let mut queue = self.queue.lock();
            if queue.turns.is_empty() {
                self.late_at_us.store(NO_PROBE, Relaxed);
                return;
            }
            for task in std::iter::from_fn(|| queue.pop()).take(batch_tasks) {
                let _ = task.send(());
            }
        }
    }

    fn micros_in(&self, time: Duration) -> u64 {
        (self.created_at.elapsed() + time).as_micros() as u64
    }
}

impl Queue {
    fn push(&mut self, connection: u64) -> oneshot::Receiver<()> {
        let tasks = self.tasks.entry(connection).or_default();
        if tasks.is_empty() {
            self.turns.push_back(connection);
        }
        let (task, turn) = oneshot::channel();
        tasks.push_back(task);
        turn
    }

    fn pop(&mut self) -> Option<oneshot::Sender<()>> {
        let connection = self.turns.pop_front()?;
        let tasks = self.tasks.get_mut(&connection)?;
        let task = tasks.pop_front();
        if tasks.is_empty() {
            self.tasks.remove(&connection);
        } else {
            self.turns.push_back(connection);
        }
        task
    }
}

#[cfg(test)]
mod tests {
    use hyper::rt::Executor;
    use tokio::sync::mpsc;

    use super::*;

    const REQUESTS: usize = 500;

    /// Returns how many slow requests ran before a later task of Raft, and before one of another connection.
    async fn overtaken(all: Option<Arc<ClientTasks>>) -> [usize; 2] {
        let (ran, mut reports) = mpsc::unbounded_channel();
        let task = |name| {
            let ran = ran.clone();
            async move {
                std::thread::sleep(Duration::from_millis(1));
                ran.send(name).unwrap();
            }
        };
        let flood = async { (0..REQUESTS).for_each(|_| RequestExecutor.execute(task("flood"))) };
        run_connection(all.clone(), flood).await;
        tokio::spawn(task("raft"));
        tokio::spawn(run_connection(all, task("other")));
        let mut order = Vec::new();
        while order.len() < REQUESTS + 2 {
            order.push(reports.recv().await.unwrap());
        }
        ["raft", "other"].map(|name| order.iter().position(|it| *it == name).unwrap())
    }

    #[tokio::test]
    async fn raft_and_other_connections_overtake_a_flood() {
        assert_eq!(overtaken(None).await, [REQUESTS, REQUESTS + 1]);
        let positions = overtaken(Some(ClientTasks::new())).await;
        assert!(positions.iter().all(|it| *it < 130), "{positions:?}");
    }

    #[tokio::test]
    async fn other_work_does_not_starve_the_queue() {
        let all = ClientTasks::new();
        all.start_probe();
        std::thread::sleep(PROBE_WAIT_MAX);
        let mut turns = Vec::from_iter((0..1_000).map(|_| all.queue_if_overloaded(0).unwrap()));
        let mut rounds = 0;
        while turns[999].try_recv().is_err() {
            std::thread::sleep(BATCH_TIME);
            tokio::task::yield_now().await;
            rounds += 1;
        }
        assert!(rounds < 20, "{rounds}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn the_queue_ends_with_the_flood() {
        let all = ClientTasks::new();
        overtaken(Some(Arc::clone(&all))).await;
        while all.late_at_us.load(Relaxed) != NO_PROBE {
            tokio::task::yield_now().await;
        }
        assert!(all.queue.lock().tasks.is_empty());
    }
}

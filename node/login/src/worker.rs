//! Runs slow cryptography beside the threads that serve requests.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_lc_rs::hmac;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;
use raftery_replica::caller::Caller;
use raftery_replica::error::RequestError;
use raftery_replica::metrics::Metrics;
use raftery_replica::pool::Pool;
use tokio::sync::oneshot;

use crate::recent::Recent;

/// The memory for one of the two generations of results. It holds those of about 9,000 passwords.
const GENERATION_BYTES_MAX: usize = 2 << 20;
/// The memory of a result besides its content.
const ENTRY_BYTES: usize = 160;
/// On a busy core, a job gets a third of the time that another thread gets.
const NICENESS: i32 = 5;
/// The most jobs that run at once, if there are as many cores.
const THREADS_MAX: usize = 4;
/// After a job without a result, such as a wrong password, jobs run one by one for this time. So a flood of them
/// never takes more than one core.
const SUSPICION_TIME: Duration = Duration::from_secs(10);

/// A client's job is refused if it hasn't begun after this time. etcd's clients usually give up after 5 s.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(4);

/// A keyed hash.
type Digest = [u8; 32];
/// `None` if the job had no result. The error means that the job could not run.
type Job = BoxFuture<'static, Result<Option<Bytes>, ()>>;

/// Callers take turns. Equal jobs run once, and their results are kept.
///
/// A job has a subject, such as a user, and a secret. A client could test guesses at full speed by whether they
/// have to queue. So each job with another secret closes the shortcuts of its subject: the next job with the
/// right secret needs a turn again, although no work.
pub(crate) struct Worker {
    name: &'static str,
    turn: Arc<Pool>,
    /// A job that must run alone locks this for writing, and the others for reading.
    cores: Arc<tokio::sync::RwLock<()>>,
    /// Has a place for each job that waits or runs.
    queue: Option<Arc<Pool>>,
    key: hmac::Key,
    state: Mutex<State>,
}

struct State {
    /// The latest job of each subject, with its secret.
    under_way: HashMap<Digest, (Digest, WeakShared<Job>)>,
    /// The latest result of each subject.
    results: Recent<Digest, Kept>,
    /// The secrets of the jobs that run.
    running: Vec<Digest>,
    last_failure: Option<Instant>,
}

struct Kept {
    secret: Digest,
    result: Bytes,
    needs_turn: bool,
}

#[derive(Clone, Copy)]
struct JobId {
    subject: Digest,
    /// Covers the subject, too.
    secret: Digest,
}

/// Removes a job from those under way when it ends, or when nobody waits for it any more.
struct UnderWay(Arc<Worker>, JobId);

/// Removes a job from those that run.
struct Running(Arc<Worker>, JobId);

impl Worker {
    /// `name` names the thread and its pool. Without a `queue`, the callers must limit their jobs.
    pub(crate) fn new(
        name: &'static str,
        queue: Option<Arc<Pool>>,
        metrics: &Metrics,
    ) -> Arc<Self> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self::with_threads(name, cores.min(THREADS_MAX) as u64, queue, metrics)
    }

    pub(crate) fn with_threads(
        name: &'static str,
        threads: u64,
        queue: Option<Arc<Pool>>,
        metrics: &Metrics,
    ) -> Arc<Self> {
        // The standard library seeds this with 128 random bits.
        let random = RandomState::new();
        let key = [0_u8, 1, 2, 3].map(|part| random.hash_one(part).to_le_bytes());
        Arc::new(Self {
            name,
            cores: Arc::default(),
            turn: Arc::new(Pool::in_turns(name, threads, metrics)),
            queue,
            key: hmac::Key::new(hmac::HMAC_SHA256, key.as_flattened()),
            state: Mutex::new(State {
                under_way: HashMap::new(),
                results: Recent::new(GENERATION_BYTES_MAX),
                running: Vec::new(),
                last_failure: None,
            }),
        })
    }

    /// Returns the result of `work`, which `subject` and `secret` must determine. `None` is not kept.
    ///
    /// If all who wait for a job leave before its turn, it never runs. After that it runs to its end.
    pub(crate) async fn run(
        self: &Arc<Self>,
        caller: Caller,
        subject: &[&[u8]],
        secret: &[u8],
        work: impl FnOnce() -> Option<Bytes> + Send + 'static,
    ) -> Result<Option<Bytes>, RequestError> {
        let id = self.id_of(subject, secret);
        let job = {
            let mut state = self.state.lock();
            if let Some(result) = state.result_at_once(id) {
                return Ok(Some(result));
            }
            let latest = state.under_way.remove(&id.subject);
            let equal = latest.filter(|(secret, _)| *secret == id.secret);
            let job = match equal.and_then(|(_, job)| job.upgrade()) {
                Some(job) => job,
                None => self.new_job(caller, id, work)?,
            };
            let latest = job.downgrade().map(|job| (id.subject, (id.secret, job)));
            state.under_way.extend(latest);
            job
        };
        // A job that has begun is slow because of its cost or a busy machine, and refusing it would help nobody.
        if self.queue.is_some()
            && tokio::time::timeout(WAIT_MAX, job.clone()).await.is_err()
            && !self.state.lock().running.contains(&id.secret)
            && job.clone().now_or_never().is_none()
        {
            return Err(RequestError::PoolFull(self.name));
        }
        job.await.map_err(|()| self.turn.refuse())
    }

    /// Keeps a result that is known without work.
    pub(crate) fn remember(&self, subject: &[&[u8]], secret: &[u8], result: Bytes) {
        let id = self.id_of(subject, secret);
        self.state.lock().keep(id, result);
    }

    fn new_job(
        self: &Arc<Self>,
        caller: Caller,
        id: JobId,
        work: impl FnOnce() -> Option<Bytes> + Send + 'static,
    ) -> Result<Shared<Job>, RequestError> {
        let place = self.queue.as_ref().map(|queue| queue.take_now(caller, 1));
        let place = place.transpose()?;
        let (worker, under_way) = (Arc::clone(self), UnderWay(Arc::clone(self), id));
        let job = async move {
            let _held = (place, under_way);
            let turn = worker.turn.take(caller, 1).await;
            // This is decided last, because a flood fills the queue before its first job fails.
            let failure = worker.state.lock().last_failure;
            let is_alone = failure.is_some_and(|at| at.elapsed() < SUSPICION_TIME);
            let cores = Arc::clone(&worker.cores);
            let turn = match is_alone {
                true => (turn, Some(cores.write_owned().await), None),
                false => (turn, None, Some(cores.read_owned().await)),
            };
            if let Some(result) = worker.state.lock().result_in_turn(id) {
                return Ok(Some(result));
            }
            worker.state.lock().running.push(id.secret);
            let running = Running(Arc::clone(&worker), id);
            let (sender, result) = oneshot::channel();
            // A thread can't regain its priority, so none of Tokio's is used.
            let thread = std::thread::Builder::new().name(worker.name.to_owned());
            let started = thread.spawn(move || {
                let _ = rustix::process::nice(NICENESS);
                let result = work();
                match &result {
                    Some(result) => worker.state.lock().keep(id, result.clone()),
                    None => worker.state.lock().last_failure = Some(Instant::now()),
                }
                drop(turn);
                let _ = sender.send(result);
                drop(running);
            });
            started.map_err(|error| {
                tracing::warn!(%error, "cannot start a thread for a login; raise the limit on processes (pids.max, ulimit -u)");
            })?;
            result.await.map_err(drop)
        };
        Ok(job.boxed().shared())
    }

    fn id_of(&self, subject: &[&[u8]], secret: &[u8]) -> JobId {
        let digest = |tag: hmac::Tag| tag.as_ref().try_into().expect("SHA-256 has 32 bytes");
        let mut hash = hmac::Context::with_key(&self.key);
        for part in subject {
            hash.update(&part.len().to_le_bytes());
            hash.update(part);
        }
        let subject = digest(hash.clone().sign());
        hash.update(secret);
        JobId {
            subject,
            secret: digest(hash.sign()),
        }
    }
}

impl State {
    fn keep(&mut self, JobId { subject, secret }: JobId, result: Bytes) {
        let bytes = ENTRY_BYTES + result.len();
        let kept = Kept {
            secret,
            result,
            needs_turn: false,
        };
        self.results.insert(subject, kept, bytes);
    }

    fn result_at_once(&mut self, id: JobId) -> Option<Bytes> {
        self.results.visit(&id.subject, |kept| {
            kept.needs_turn |= kept.secret != id.secret;
            (!kept.needs_turn).then(|| kept.result.clone())
        })?
    }

    fn result_in_turn(&mut self, id: JobId) -> Option<Bytes> {
        self.results.visit(&id.subject, |kept| {
            kept.needs_turn = kept.secret != id.secret;
            (!kept.needs_turn).then(|| kept.result.clone())
        })?
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Self(worker, id) = self;
        worker.state.lock().running.retain(|it| *it != id.secret);
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let Self(worker, id) = self;
        let under_way = &mut worker.state.lock().under_way;
        if under_way
            .get(&id.subject)
            .is_some_and(|(secret, _)| *secret == id.secret)
        {
            under_way.remove(&id.subject);
        }
    }
}

//! Reads that may take long run on a separate thread, in short steps, so that entries can be applied in
//! between. All steps of a read see the same revision. Each pair is encoded as soon as it is read, since it
//! then takes the least memory. This memory is reserved while the answer grows.

mod range_stream;
mod repeats;

use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use raftery_state::QUICK_VISITS_MAX;
use raftery_state::auth::{AuthError, Login, Need};
use raftery_store::{
    KeyValue, RangeEstimate, RangeOp, RangeRead, RangeResult, ReadError, StoreError, TxnOp,
    TxnResult, WriteOp,
};
use tokio::sync::OwnedSemaphorePermit;

pub use self::range_stream::RangeStream;
use crate::data::state_lock::State;
use crate::error::RequestError;
use crate::limits::answers::{AnswerBudget, ReservedMemory, Turn};
use crate::limits::caller::Caller;
use crate::limits::pieces::Pieces;
use crate::request_threads;
use crate::running::RunningMember;

/// How many keys a read may visit on the thread that also sends heartbeats.
const FIRST_STEP_VISITS: usize = 100;
/// How many keys each further step visits, which takes a millisecond or less.
const STEP_VISITS: usize = 2_000;
/// Answers up to this size reserve no memory.
const UNRESERVED_BYTES_MAX: u64 = 8 << 10;
/// A transaction with a larger answer is read on a separate thread, where it can wait for memory.
const QUICK_TXN_BYTES_MAX: u64 = 64 << 10;
/// Memory that each key takes in an answer in addition to its bytes and its value.
const KEY_OVERHEAD_BYTES: u64 = 64;
/// Memory that the ID of a lease takes in an answer.
const LEASE_ID_BYTES: u64 = 32;
/// How often a read begins again because the revision that it reads was compacted.
const RESTARTS_MAX: usize = 3;

/// Appends a key-value pair to an answer, encoded as the client expects it.
pub type EncodePair = fn(KeyValue, &mut Vec<u8>);

/// The answer to a read.
#[derive(Debug)]
pub enum ReadAnswer<S, L> {
    /// An answer that was read at once.
    Small(S),
    /// An answer whose pairs are encoded. The caller must hold the reserved memory until it is sent.
    Large(L, Option<ReservedMemory>),
}

/// The answer to a large range.
#[derive(Debug, Clone)]
pub struct LargeRange {
    /// The answer without its pairs.
    pub result: RangeResult,
    /// The encoded pairs, in pieces.
    pub pairs: Vec<Bytes>,
}

/// The answer to a large transaction that only reads.
#[derive(Debug)]
pub struct LargeTxn {
    /// The answer without its responses.
    pub result: TxnResult,
    /// The responses: one for each range of the executed branch.
    pub ranges: Vec<LargeRange>,
}

/// Checks a right in the state that is about to be read, however many keys of leases that visits.
fn check(state: &State, login: &Login, need: Need<'_>) -> Result<(), RequestError> {
    let checked = (state.cluster.auth).check_in(&state.store, login, need, usize::MAX);
    Ok(checked.unwrap_or(Err(AuthError::PermissionDenied))?)
}

/// Checks a right to leases with many keys, on a separate thread.
pub(super) async fn check_many_keys(
    running: &Arc<RunningMember>,
    login: &Login,
    need: Need<'_>,
) -> Result<(), RequestError> {
    let login = login.clone();
    let (used, read) = match need {
        Need::UseLeases(leases) => (Some(leases.to_vec()), None),
        Need::ReadLease(lease) => (None, Some(Need::ReadLease(lease))),
        Need::ReadAllLeases => (None, Some(Need::ReadAllLeases)),
        // The leases of a write are checked when it is applied.
        _ => return Ok(()),
    };
    let visit = move |running: &RunningMember, _: &mut Reservation<'_>| {
        let _turn = running.answers.wait_for_turn();
        let need = read.unwrap_or(Need::UseLeases(used.as_deref().unwrap_or_default()));
        Ok(check(&running.state.read_between_entries(), &login, need)?)
    };
    run_blocking(running, visit).await.map(drop)
}

pub(super) async fn read_range(
    running: &Arc<RunningMember>,
    login: &Login,
    op: &RangeOp,
    encode: EncodePair,
) -> Result<ReadAnswer<RangeResult, LargeRange>, RequestError> {
    {
        let state = running.read_state().await;
        check(&state, login, Need::Read(&op.range))?;
        let mut read = state.store.begin_range(op.clone())?;
        // A longer read begins again on another thread, which would waste this step.
        if !read.exceeds_step(&state.store, FIRST_STEP_VISITS)
            && let cold = read.begin_step(&state.store, FIRST_STEP_VISITS)?
            && cold.is_empty()
            && read.finish_step(cold)?
            && let Some(answer) = try_answer(&running.answers, read.into_result(), encode)
        {
            return Ok(answer);
        }
    }
    let (login, op) = (login.clone(), op.clone());
    let read = move |running: &RunningMember, reservation: &mut Reservation<'_>| {
        let state = running.lock_state();
        check(&state, &login, Need::Read(&op.range))?;
        let read = state.store.begin_range(op.clone())?;
        drop(state);
        read_in_steps(running, read, encode, reservation)
    };
    // The future of each request is copied several times. The box keeps it small for small reads.
    let (range, reserved) = Box::pin(run_blocking(running, read)).await?;
    Ok(ReadAnswer::Large(range, reserved))
}

/// Returns the answer for a range that was read at once; `None` if it has to wait for memory.
fn try_answer(
    budget: &AnswerBudget,
    mut result: RangeResult,
    encode: EncodePair,
) -> Option<ReadAnswer<RangeResult, LargeRange>> {
    let bytes = pairs_bytes(&result.kvs);
    if bytes <= UNRESERVED_BYTES_MAX {
        return Some(ReadAnswer::Small(result));
    }
    let reserved = budget.memory.try_take(Caller::current(), bytes)?;
    let mut encoded = Vec::with_capacity(bytes as usize);
    for kv in std::mem::take(&mut result.kvs) {
        encode(kv, &mut encoded);
    }
    let pairs = vec![encoded.into()];
    Some(ReadAnswer::Large(
        LargeRange { result, pairs },
        Some(reserved),
    ))
}

/// Returns the size of these pairs in an answer, at most.
fn pairs_bytes(kvs: &[KeyValue]) -> u64 {
    let bytes = |kv: &KeyValue| KEY_OVERHEAD_BYTES + (kv.key.len() + kv.value.len()) as u64;
    kvs.iter().map(bytes).sum()
}

/// Executes a transaction that only reads. Holds `permit` until its comparisons are evaluated.
pub(super) async fn execute_read_txn(
    running: &Arc<RunningMember>,
    login: &Login,
    op: &TxnOp,
    permit: Option<OwnedSemaphorePermit>,
    encode: EncodePair,
) -> Result<ReadAnswer<TxnResult, LargeTxn>, RequestError> {
    {
        // During a large write, comparisons could cost far more than is estimated here.
        let state = running.read_state_between_entries().await;
        check(&state, login, Need::ReadTxn(op))?;
        if !state.store.txn_visits_more_than(FIRST_STEP_VISITS, op)
            && state.store.txn_answer_bytes(op) <= QUICK_TXN_BYTES_MAX
            && state.store.cold_txn_values(op).is_empty()
        {
            return Ok(ReadAnswer::Small(state.store.read_txn(op)?));
        }
    }
    let (permit, login, op) = (Mutex::new(permit), login.clone(), op.clone());
    let read = move |running: &RunningMember, reservation: &mut Reservation<'_>| {
        let permit = permit.lock().take();
        let cold = running.lock_state().store.cold_txn_values(&op);
        cold.fetch();
        let state = running.state.read_between_entries();
        check(&state, &login, Need::ReadTxn(&op))?;
        let revision = state.store.revision();
        let (succeeded, ops) = state.store.begin_read_txn(&op)?;
        let begin = |op: &&RangeOp| state.store.begin_range((*op).clone());
        let reads: Result<Vec<_>, _> = ops.iter().map(begin).collect();
        drop((state, permit));
        let mut ranges: Vec<LargeRange> = Vec::new();
        for (first, read) in repeats::first_positions(&ops).zip(reads?) {
            // All ranges are read at one revision. So equal ones have equal answers, which share memory.
            let range = match ranges.get(first) {
                Some(same) => same.clone(),
                None => read_in_steps(running, read, encode, reservation)?,
            };
            ranges.push(range);
        }
        let pieces = ranges.iter().flat_map(|range| &range.pairs);
        let bytes = pieces.map(|piece| piece.len() as u64).sum();
        running.answers.check_response_size(bytes)?;
        let result = TxnResult {
            succeeded,
            responses: Vec::new(),
            revision,
        };
        Ok(LargeTxn { result, ranges })
    };
    let (txn, reserved) = Box::pin(run_blocking(running, read)).await?;
    Ok(ReadAnswer::Large(txn, reserved))
}

/// Returns the size that the answer to a write would have at present. If many keys have to be counted,
/// others may be written meanwhile, so that the answer becomes larger.
pub(super) async fn answer_bytes(
    running: &Arc<RunningMember>,
    op: &WriteOp,
) -> Result<u64, RequestError> {
    {
        let state = running.read_state_between_entries().await;
        if !state.store.visits_more_than(QUICK_VISITS_MAX, op) {
            return Ok(state.store.answer_bytes(op));
        }
    }
    let op = op.clone();
    let estimate = move |running: &RunningMember, reservation: &mut Reservation<'_>| {
        op.answer_bytes(&mut |range| {
            let mut estimate = RangeEstimate::new(range);
            run_in_steps(reservation, |_| {
                Ok(estimate.step(&running.lock_state().store, STEP_VISITS))
            })
        })
    };
    let (bytes, _) = run_blocking(running, estimate).await?;
    Ok(bytes)
}

/// Calls `step` with the state and a number of keys to visit, on a separate thread, until it returns a result.
pub(super) async fn scan<T: Send + 'static>(
    running: &Arc<RunningMember>,
    step: impl FnMut(&State, usize) -> Option<T> + Send + 'static,
) -> Result<T, RequestError> {
    let step = Mutex::new(step);
    let scan = move |running: &RunningMember, reservation: &mut Reservation<'_>| {
        let mut step = step.lock();
        run_in_steps(reservation, |_| {
            Ok(step(&running.state.read_between_entries(), STEP_VISITS))
        })
    };
    Ok(run_blocking(running, scan).await?.0)
}

/// The state of a lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaseStatus {
    /// The time until the lease expires, in whole seconds.
    pub remaining_s: u64,
    /// The time to live after each renewal, in seconds.
    pub ttl_s: u64,
    /// The keys that are attached to the lease, if they were requested.
    pub keys: Vec<Bytes>,
}

/// The revision at which something was read, and the result.
type AtRevision<T> = (i64, T);

impl LeaseStatus {
    fn read(
        running: &RunningMember,
        state: &State,
        lease: i64,
        with_keys: bool,
    ) -> AtRevision<Option<Self>> {
        let leases = &state.cluster.leases;
        let keys = state.store.lease_keys(lease).take_while(|_| with_keys);
        let status = leases.get(lease).map(|known| Self {
            remaining_s: leases.remaining_s(known, running.shared.lease_clock_ms()),
            ttl_s: known.ttl_s,
            keys: keys.map(Bytes::copy_from_slice).collect(),
        });
        (state.store.revision(), status)
    }
}

/// Reads the state of a lease. Returns `None` if it doesn't exist.
pub(super) async fn read_lease(
    running: &Arc<RunningMember>,
    login: &Login,
    lease: i64,
    with_keys: bool,
) -> Result<(AtRevision<Option<LeaseStatus>>, Option<ReservedMemory>), RequestError> {
    let need = if with_keys {
        Need::ReadLease(lease)
    } else {
        Need::AnyName
    };
    {
        let state = running.read_state_between_entries().await;
        if !with_keys
            || !state
                .store
                .lease_visits_more_than(FIRST_STEP_VISITS, &[lease])
        {
            check(&state, login, need)?;
            return Ok((LeaseStatus::read(running, &state, lease, with_keys), None));
        }
    }
    let login = login.clone();
    let read = move |running: &RunningMember, reservation: &mut Reservation<'_>| {
        let _turn = running.answers.wait_for_turn();
        let state = running.state.read_between_entries();
        check(&state, &login, need)?;
        let keys = state.store.lease_keys(lease);
        reservation.grow_to(keys.map(|key| KEY_OVERHEAD_BYTES + key.len() as u64).sum())?;
        Ok(LeaseStatus::read(running, &state, lease, true))
    };
    run_blocking(running, read).await
}

/// Reads the revision and the IDs of all leases.
pub(super) async fn read_leases(
    running: &Arc<RunningMember>,
) -> Result<(AtRevision<Vec<i64>>, Option<ReservedMemory>), RequestError> {
    {
        let state = running.read_state().await;
        let leases = &state.cluster.leases;
        if leases.len() <= STEP_VISITS {
            return Ok((
                (state.store.revision(), leases.ids_by_deadline().collect()),
                None,
            ));
        }
    }
    let read = |running: &RunningMember, reservation: &mut Reservation<'_>| {
        let _turn = running.answers.wait_for_turn();
        let state = running.lock_state();
        let leases = &state.cluster.leases;
        reservation.grow_to(leases.len() as u64 * LEASE_ID_BYTES)?;
        Ok((state.store.revision(), leases.ids_by_deadline().collect()))
    };
    run_blocking(running, read).await
}

/// Reads a range in short steps, and reserves memory while the answer grows.
fn read_in_steps(
    running: &RunningMember,
    mut read: RangeRead,
    encode: EncodePair,
    reservation: &mut Reservation<'_>,
) -> Result<LargeRange, ReadFailure> {
    let bytes_before = reservation.used;
    let mut pairs = Pieces::new();
    let mut encoded = Vec::new();
    run_in_steps(reservation, |reservation| {
        let cold = read.begin_step(&running.lock_state().store, STEP_VISITS);
        let step = cold.and_then(|cold| {
            reservation.turn.take_if(|_| !cold.is_empty());
            read.finish_step(cold)
        });
        read.sort();
        for kv in read.take_pairs() {
            encoded.clear();
            encode(kv, &mut encoded);
            pairs.extend(&encoded);
        }
        reservation.grow_to(bytes_before + read.memory_bytes() + pairs.len())?;
        match step {
            Ok(is_complete) => Ok(is_complete.then_some(())),
            Err(ReadError::Refused(StoreError::Compacted { .. })) => Err(ReadFailure::Compacted),
            Err(error) => Err(error.into()),
        }
    })?;
    Ok(LargeRange {
        result: read.into_result(),
        pairs: pairs.finish(),
    })
}

/// Calls `step` until it returns a result, while the client waits. Other threads have their turns in
/// between.
fn run_in_steps<T>(
    reservation: &mut Reservation<'_>,
    mut step: impl FnMut(&mut Reservation<'_>) -> Result<Option<T>, ReadFailure>,
) -> Result<T, ReadFailure> {
    loop {
        reservation.turn.take_if(|turn| turn.is_over());
        (reservation.turn).get_or_insert_with(|| reservation.budget.wait_for_turn());
        if reservation.awaited_by.strong_count() == 0 {
            return Err(ReadFailure::Failed(RequestError::TimedOut));
        }
        if let Some(result) = step(reservation)? {
            return Ok(result);
        }
    }
}

/// The reason why the answer to a read wasn't produced.
#[derive(derive_more::From)]
enum ReadFailure {
    /// The answer takes this many bytes, and other answers use the memory at the moment.
    NoMemory(u64),
    /// A compaction has overtaken the read.
    Compacted,
    #[from(RequestError, ReadError, StoreError)]
    Failed(RequestError),
}

/// Reserves memory for an answer that is being read.
struct Reservation<'a> {
    budget: &'a AnswerBudget,
    caller: Caller,
    reserved: Option<(u64, ReservedMemory)>,
    /// The bytes of the answer so far.
    used: u64,
    /// Exists while the client waits for the answer.
    awaited_by: Weak<()>,
    /// A step gives it up before it waits for the disk.
    turn: Option<Turn<'a>>,
}

impl Reservation<'_> {
    /// Makes sure that `bytes` are reserved. If not, reserves twice as much if that is available. Never
    /// waits: other reads could wait for the memory that this one has.
    fn grow_to(&mut self, bytes: u64) -> Result<(), ReadFailure> {
        self.used = bytes;
        let is_enough = |(reserved, _): &(u64, ReservedMemory)| *reserved >= bytes;
        self.budget.check_size(bytes)?;
        if bytes <= UNRESERVED_BYTES_MAX || self.reserved.as_ref().is_some_and(is_enough) {
            return Ok(());
        }
        if self.try_reserve(2 * bytes) || self.try_reserve(bytes) {
            return Ok(());
        }
        Err(ReadFailure::NoMemory(2 * bytes))
    }

    fn try_reserve(&mut self, bytes: u64) -> bool {
        let Some((size, reserved)) = &mut self.reserved else {
            let reserved = self.budget.memory.try_take(self.caller, bytes);
            self.reserved = reserved.map(|reserved| (bytes, reserved));
            return self.reserved.is_some();
        };
        let has_grown = reserved.try_resize(bytes);
        if has_grown {
            *size = bytes;
        }
        has_grown
    }

    /// Returns the reserved memory without the part that the answer doesn't need.
    fn finish(self) -> Option<ReservedMemory> {
        let (_, reserved) = self.reserved?;
        Some(reserved.shrink_to(self.used))
    }
}

/// Runs `read` on a thread that may block. If memory for the answer is lacking, waits until it is
/// available and begins again. Only the client's deadline limits the wait.
async fn run_blocking<T: Send + 'static>(
    running: &Arc<RunningMember>,
    read: impl Fn(&RunningMember, &mut Reservation<'_>) -> Result<T, ReadFailure>
    + Send
    + Sync
    + 'static,
) -> Result<(T, Option<ReservedMemory>), RequestError> {
    let read = Arc::new(read);
    let mut reserved = None;
    let mut restarts = 0;
    let request = Arc::new(());
    let caller = Caller::current();
    loop {
        let thread = running.answers.threads.take(caller, 1).await;
        let awaited_by = Arc::downgrade(&request);
        let (reader, read) = (Arc::clone(running), Arc::clone(&read));
        let done = request_threads::spawn(move || {
            let _thread = thread;
            let mut reservation = Reservation {
                budget: &reader.answers,
                caller,
                reserved,
                used: 0,
                awaited_by,
                turn: None,
            };
            let answer = read(&reader, &mut reservation)?;
            Ok((answer, reservation.finish()))
        });
        // The runtime is shutting down.
        match done.await.map_err(|_| RequestError::Stopped)? {
            Ok(done) => return Ok(done),
            Err(ReadFailure::Failed(error)) => return Err(error),
            Err(ReadFailure::NoMemory(bytes)) => {
                reserved = Some((bytes, running.answers.memory.take(caller, bytes).await));
            }
            Err(ReadFailure::Compacted) if restarts < RESTARTS_MAX => {
                restarts += 1;
                reserved = None;
            }
            Err(ReadFailure::Compacted) => return Err(RequestError::TooManyRequests),
        }
    }
}

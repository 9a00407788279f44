use std::sync::{Arc, mpsc};

use bytes::Bytes;
use futures::FutureExt;
use raftery_replica::caller::Caller;
use raftery_replica::error::RequestError;
use raftery_replica::metrics::Metrics;
use raftery_replica::pool::Pool;

use crate::worker::Worker;

const DONE: Option<Bytes> = Some(Bytes::from_static(b"done"));

/// Returns a worker whose thread is busy until the sender is dropped. The client of that job has left.
fn busy_worker(places: u64) -> (Arc<Worker>, mpsc::Sender<()>) {
    let metrics = Metrics::new();
    let queue = Arc::new(Pool::shared("queue", places, &metrics));
    let worker = Worker::with_threads("test", 1, Some(queue), &metrics);
    let (release, released) = mpsc::channel();
    let work = move || released.recv().err().and(DONE);
    assert_eq!(
        worker
            .run(Caller::unique(), &[b"first"], &[], work)
            .now_or_never(),
        None
    );
    (worker, release)
}

fn must_not_run() -> Option<Bytes> {
    Some(Bytes::from_static(b"ran again"))
}

#[tokio::test]
async fn only_a_job_that_waits_for_others_is_refused_after_a_while() {
    let metrics = Metrics::new();
    let queue = Arc::new(Pool::shared("queue", 8, &metrics));
    let worker = Worker::with_threads("test", 1, Some(queue), &metrics);
    let (release, released) = mpsc::channel::<()>();
    let work = move || released.recv().err().and(DONE);
    let slow = worker.run(Caller::unique(), &[b"slow"], &[], work);
    let waiting = async {
        let refused = (worker.run(Caller::unique(), &[b"waiting"], &[], must_not_run)).await;
        drop(release);
        refused
    };
    let results = futures::future::join(slow, waiting).await;
    assert_eq!(results, (Ok(DONE), Err(RequestError::PoolFull("test"))));
}

#[tokio::test]
async fn equal_jobs_take_one_place_and_run_once() {
    let (worker, release) = busy_worker(8);
    let run = |work: fn() -> Option<Bytes>| worker.run(Caller::unique(), &[b"equal"], &[], work);
    let mut first = Box::pin(run(|| None));
    assert_eq!((&mut first).now_or_never(), None);
    let mut others: Vec<_> = (0..100).map(|_| Box::pin(run(must_not_run))).collect();
    assert!(
        others
            .iter_mut()
            .all(|other| other.now_or_never().is_none())
    );
    drop((first, release));
    for other in others {
        assert_eq!(other.await, Ok(None));
    }
    // A failure isn't kept, and a success is.
    assert_eq!(run(|| DONE).await, Ok(DONE));
    assert_eq!(run(must_not_run).now_or_never(), Some(Ok(DONE)));
}

#[tokio::test]
async fn a_job_whose_client_has_left_never_starts() {
    let (worker, release) = busy_worker(8);
    let caller = Caller::unique();
    for _ in 0..100 {
        assert_eq!(
            worker
                .run(caller, &[b"left"], &[], must_not_run)
                .now_or_never(),
            None
        );
    }
    drop(release);
    assert_eq!(worker.run(caller, &[b"left"], &[], || DONE).await, Ok(DONE));
    // The job that was running has ended, and its result is kept.
    assert_eq!(
        worker.run(caller, &[b"first"], &[], must_not_run).await,
        Ok(DONE)
    );
}

#[tokio::test]
async fn one_caller_cannot_fill_the_queue() {
    let (worker, release) = busy_worker(16);
    let greedy = Caller::unique();
    let worker = &worker;
    let job =
        |number: u8| Box::pin(async move { worker.run(greedy, &[&[number]], &[], || DONE).await });
    let mut jobs: Vec<_> = (0..16).map(job).collect();
    let at_once: Vec<_> = jobs
        .iter_mut()
        .filter_map(FutureExt::now_or_never)
        .collect();
    assert_eq!(at_once, vec![Err(RequestError::PoolFull("queue")); 8]);
    let mut other = Box::pin(worker.run(Caller::unique(), &[b"other"], &[], || DONE));
    assert_eq!((&mut other).now_or_never(), None);
    drop((jobs, release));
    assert_eq!(other.await, Ok(DONE));
}

#[tokio::test]
async fn guesses_cannot_be_tested_without_a_turn() {
    let (worker, release) = busy_worker(8);
    let run =
        |secret: &'static [u8]| worker.run(Caller::unique(), &[b"user"], secret, must_not_run);
    worker.remember(&[b"user"], b"right", Bytes::from_static(b"done"));
    assert_eq!(run(b"right").now_or_never(), Some(Ok(DONE)));
    assert_eq!(run(b"wrong").now_or_never(), None);
    for _ in 0..2 {
        assert_eq!(run(b"right").now_or_never(), None);
    }
    drop(release);
    assert_eq!(run(b"right").await, Ok(DONE));
    assert_eq!(run(b"right").now_or_never(), Some(Ok(DONE)));
}

#[tokio::test]
async fn jobs_run_side_by_side_until_one_fails() {
    let worker = Worker::with_threads("test", 2, None, &Metrics::new());
    let run = |name: &'static [u8], result: Option<Bytes>| {
        let worker = Arc::clone(&worker);
        Box::pin(async move { worker.run(Caller::unique(), &[name], &[], || result).await })
    };
    let hold = |name: &[u8]| {
        let (release, released) = mpsc::channel::<()>();
        let work = move || released.recv().err().and(DONE);
        assert_eq!(
            worker
                .run(Caller::unique(), &[name], &[], work)
                .now_or_never(),
            None
        );
        release
    };
    let first = hold(b"first");
    assert_eq!(run(b"right", DONE).await, Ok(DONE));
    assert_eq!(run(b"wrong", None).await, Ok(None));

    let mut next = run(b"next", DONE);
    let waited = tokio::time::timeout(std::time::Duration::from_millis(200), &mut next).await;
    assert!(waited.is_err());
    drop(first);
    assert_eq!(next.await, Ok(DONE));
}

#[tokio::test]
async fn a_job_that_was_waiting_at_a_failure_runs_alone() {
    let worker = Worker::with_threads("test", 2, None, &Metrics::new());
    let start = |name: &'static [u8], result: Option<Bytes>| {
        let (worker, (release, released)) = (Arc::clone(&worker), mpsc::channel::<()>());
        let work = move || released.recv().err().and(result);
        let mut job =
            Box::pin(async move { worker.run(Caller::unique(), &[name], &[], work).await });
        assert_eq!((&mut job).now_or_never(), None);
        (job, release)
    };
    let (_first, release_first) = start(b"first", DONE);
    let (wrong, release_wrong) = start(b"wrong", None);
    let (mut waiting, release_waiting) = start(b"waiting", DONE);
    drop((release_waiting, release_wrong));
    assert_eq!(wrong.await, Ok(None));

    let waited = tokio::time::timeout(std::time::Duration::from_millis(200), &mut waiting).await;
    assert!(waited.is_err());
    drop(release_first);
    assert_eq!(waiting.await, Ok(DONE));
}

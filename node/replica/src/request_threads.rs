//! The threads on which requests wait for the disk or do long work.
//!
//! The allocator keeps megabytes for each thread. Tokio's blocking threads take turns, so under a steady load none of
//! them is ever idle for long, and all threads of the largest burst stay. Here the thread that has finished last gets
//! the next job, and the others end.

use std::sync::mpsc::{Sender, channel};
use std::thread::{self, ThreadId};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};

/// The pools of threads add up to less than this number.
static THREADS: Threads = Threads::new(128, Duration::from_secs(2));

type Job = Box<dyn FnOnce() + Send>;

/// Begins `work` on a thread that may block, in the context of this runtime. It goes on if the receiver is dropped.
/// The receiver fails if the work panics, and may fail if the runtime shuts down.
pub fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    THREADS.spawn(work)
}

struct Threads {
    /// Whoever takes another thread from this stack must send it a job.
    idle: Mutex<Vec<(ThreadId, Sender<Job>)>>,
    idle_time_max: Duration,
    places: Semaphore,
}

impl Threads {
    const fn new(threads_max: usize, idle_time_max: Duration) -> Self {
        Self {
            idle: Mutex::new(Vec::new()),
            idle_time_max,
            places: Semaphore::const_new(threads_max),
        }
    }

    fn spawn<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        let runtime = Handle::current();
        let job: Job = Box::new(move || {
            let _context = runtime.enter();
            drop(sender.send(work()));
        });
        let idle = self.idle.lock().pop();
        match idle.map(|(_, jobs)| jobs).or_else(|| self.start_thread()) {
            Some(jobs) => jobs.send(job).expect("the thread waits for this job"),
            // Tokio keeps a queue for work that finds no thread.
            None => drop(tokio::task::spawn_blocking(job)),
        }
        result
    }

    /// Returns `None` if there are too many threads, for this process or for the system.
    fn start_thread(&'static self) -> Option<Sender<Job>> {
        let place = self.places.try_acquire().ok()?;
        let (sender, jobs) = channel::<Job>();
        let own_sender = sender.clone();
        let serve = move || {
            let (_place, id) = (place, thread::current().id());
            loop {
                if let Ok(job) = jobs.recv_timeout(self.idle_time_max) {
                    job();
                    self.idle.lock().push((id, own_sender.clone()));
                } else if self.leave_stack(id) {
                    return;
                }
            }
        };
        let builder = thread::Builder::new().name("request".to_owned());
        builder.spawn(serve).ok().map(|_| sender)
    }

    /// Returns false if the thread is about to get a job.
    fn leave_stack(&self, id: ThreadId) -> bool {
        let mut idle = self.idle.lock();
        let position = idle.iter().position(|(other, _)| *other == id);
        position.map(|at| idle.remove(at)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};
    use std::time::Instant;

    use super::*;

    /// Runs jobs that all wait for each other.
    async fn burst(threads: &'static Threads, count: usize) {
        let barriers = std::iter::repeat_n(Arc::new(Barrier::new(count)), count);
        let spawn = |barrier: Arc<Barrier>| threads.spawn(move || barrier.wait());
        for job in Vec::from_iter(barriers.map(spawn)) {
            job.await.unwrap();
        }
    }

    async fn work_until_free(threads: &'static Threads, places: usize) {
        let began = Instant::now();
        while threads.places.available_permits() < places {
            assert!(began.elapsed().as_secs() < 30, "the threads stay");
            threads.spawn(|| ()).await.unwrap();
            thread::sleep(Duration::from_millis(1));
        }
    }

    #[tokio::test]
    async fn the_threads_of_a_burst_end_under_a_steady_load() {
        static THREADS: Threads = Threads::new(20, Duration::from_millis(500));
        burst(&THREADS, 20).await;
        work_until_free(&THREADS, 16).await;
    }

    #[tokio::test]
    async fn work_beyond_the_limit_does_not_wait_for_other_work() {
        static THREADS: Threads = Threads::new(2, Duration::from_secs(60));
        burst(&THREADS, 5).await;
        assert!(THREADS.idle.lock().len() <= 2);
    }

    #[tokio::test]
    async fn no_job_is_lost_to_a_thread_that_ends() {
        static THREADS: Threads = Threads::new(4, Duration::from_micros(20));
        for number in 0..2_000 {
            assert_eq!(THREADS.spawn(move || number).await, Ok(number));
            thread::sleep(Duration::from_micros(number % 40));
        }
    }

    #[tokio::test]
    async fn work_can_wait_for_a_task() {
        let job = spawn(|| Handle::current().block_on(tokio::spawn(async { 7 })));
        assert_eq!(job.await.unwrap().unwrap(), 7);
    }

    #[tokio::test]
    async fn a_panic_fails_its_job_and_frees_the_place() {
        static THREADS: Threads = Threads::new(1, Duration::from_secs(60));
        assert!(THREADS.spawn(|| panic!("on purpose")).await.is_err());
        drop(THREADS.places.acquire().await);
        assert_eq!(THREADS.spawn(|| 7).await, Ok(7));
    }
}

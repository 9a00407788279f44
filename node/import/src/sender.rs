//! Takes the steps of an import, and continues after failures.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use raftery_proto::imports::step_request::Step;
use raftery_proto::imports::{self as pb, Position, Progress, StepRequest};
use raftery_state::MemoryShares;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::{Code, Status};

use crate::batches::{Batch, Batches};
use crate::error::{SendError, SourceError, classify};
use crate::patience::Patience;
use crate::source::{Description, RecordSource, Tally};
use crate::step_size::{StepSize, Window};

/// The most leases in one step.
pub const LEASES_PER_STEP: usize = 50_000;
const RETRY_AFTER: Duration = Duration::from_millis(200);
const ADOPT_PERIOD: Duration = Duration::from_millis(20);
/// A connection can break without notice. Steps that read or sync all data get more time.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const HASHED_BYTES_PER_SECOND_MIN: u64 = 10 << 20;
/// No record follows this position.
const END: Position = Position {
    revision: i64::MAX,
    sub: u32::MAX,
};

/// Imports one source, or the rest of it.
pub struct Sender<S, C, P> {
    source: Arc<S>,
    call: C,
    on_progress: P,
    step_bytes_max: usize,
    description: Option<Arc<Description>>,
    patience: Patience,
    /// The size of the stage in the newest response.
    staged_bytes: u64,
    has_begun: bool,
    has_restaged: bool,
}

/// The way that records take into the members' stores.
#[derive(Clone, Copy, PartialEq)]
enum Route {
    Stage,
    Log,
}

type Sent<T, S> = Result<T, SourceError<<S as RecordSource>::Error>>;

impl<S, C, F, P> Sender<S, C, P>
where
    S: RecordSource,
    C: FnMut(StepRequest) -> F,
    F: Future<Output = Result<Progress, Status>>,
    P: FnMut(&Progress),
{
    /// `call` is `Import.Step`. Up to three calls overlap.
    pub fn new(source: Arc<S>, call: C, on_progress: P) -> Self {
        Self {
            description: source.description().map(Arc::new),
            source,
            call,
            on_progress,
            step_bytes_max: usize::MAX,
            patience: Patience::default(),
            staged_bytes: 0,
            has_begun: false,
            has_restaged: false,
        }
    }

    /// Lets the sender share a memory limit with the imported keys.
    #[must_use]
    pub fn within(mut self, limit_bytes: u64) -> Self {
        self.step_bytes_max = MemoryShares::of(limit_bytes).import_steps_max() as usize;
        self
    }

    /// Imports through a stage, or else through the Raft log. Returns the cluster's last response.
    ///
    /// # Errors
    /// See [`SourceError`].
    pub async fn send(&mut self) -> Sent<Progress, S> {
        match self.send_staged().await {
            Err(SourceError::NeedsLog) => {}
            ended => return ended,
        }
        self.send_patiently(Route::Log).await
    }

    /// Like [`Sender::send`], for a caller that would offer another source for the Raft log.
    ///
    /// # Errors
    /// Also [`SourceError::NeedsLog`].
    pub async fn send_staged(&mut self) -> Sent<Progress, S> {
        self.send_patiently(Route::Stage).await
    }

    /// Only opens the stage and sends the records that it lacks. Makes one attempt.
    ///
    /// # Errors
    /// As for [`Sender::send_staged`].
    pub async fn stage(&mut self) -> Sent<(), S> {
        self.fill_stage(None).await
    }

    /// Returns the description, once the source has been read to its end.
    pub fn description(&self) -> Option<&Description> {
        self.description.as_deref()
    }

    /// Returns true if the cluster has accepted this source, and so takes no other.
    pub fn has_begun(&self) -> bool {
        self.has_begun
    }

    async fn send_patiently(&mut self, route: Route) -> Sent<Progress, S> {
        (self.patience, self.staged_bytes) = (Patience::default(), 0);
        loop {
            match self.attempt(route).await {
                Err(SourceError::Send(SendError::Stalled(_)))
                    if self.patience.allows_retry(Instant::now()) => {}
                ended => return ended,
            }
            sleep(RETRY_AFTER).await;
        }
    }

    async fn attempt(&mut self, route: Route) -> Sent<Progress, S> {
        let was_known = self.description.is_some();
        let all = loop {
            match (&self.description, route) {
                (Some(all), _) => break Arc::clone(all),
                (None, Route::Stage) => self.fill_stage(None).await?,
                (None, Route::Log) => self.send_records(route, Some(END)).await?,
            }
        };
        let begun = self.begin(&all).await?;
        if begun.is_finished {
            return Ok(begun);
        }
        match route {
            _ if begun.done_bytes >= begun.total_bytes => {}
            Route::Log => self.send_records(route, begun.newest).await?,
            Route::Stage if begun.newest.is_some() => return Err(SourceError::NeedsLog),
            Route::Stage => {
                if was_known {
                    self.fill_stage(Some(begun.total_bytes)).await?;
                }
                self.adopt(&all.source).await?;
            }
        }
        Ok(self.finish(&all).await?)
    }

    async fn begin(&mut self, all: &Description) -> Result<Progress, SendError> {
        // The cluster checks the users once. When it has opened, it may refuse a message of their size.
        let unchecked = all.users.as_ref().filter(|_| !self.has_begun).cloned();
        let step = unchecked.map_or(Step::Begin(pb::Begin {}), Step::BeginWithUsers);
        let begun = answer(self.request(step), STEP_TIMEOUT)
            .await
            .map_err(classify)?;
        self.has_begun = true;
        let done_bytes = begun.done_bytes.max(self.staged_bytes);
        self.report(&Progress {
            done_bytes,
            ..begun
        });
        Ok(begun)
    }

    /// A stage that has `total_bytes` is complete, and saves a read.
    async fn fill_stage(&mut self, total_bytes: Option<u64>) -> Sent<(), S> {
        let open = self.request(Step::Stage(self.source.stage()));
        let opened = answer(open, STEP_TIMEOUT).await;
        let opened = opened.map_err(|status| self.failure(Route::Stage, status))?;
        self.patience.on_resumed(opened.done_bytes);
        self.staged_bytes = opened.done_bytes;
        self.report(&opened);
        if self.description.is_some()
            && (opened.is_finished || total_bytes == Some(opened.done_bytes))
        {
            return Ok(());
        }
        // Only Begin can tell whether the cluster has finished with this source.
        let after = opened.is_finished.then_some(END).or(opened.newest);
        self.send_records(Route::Stage, after).await
    }

    /// Afterwards the description is known.
    async fn send_records(&mut self, route: Route, after: Option<Position>) -> Sent<(), S> {
        let (source, size) = (Arc::clone(&self.source), Arc::new(StepSize::default()));
        let tally = self.description.is_none().then(Tally::default);
        let mut batches =
            Batches::read(source, after, tally, Arc::clone(&size), self.step_bytes_max);
        let mut window = Window::new(match route {
            Route::Stage => self.step_bytes_max,
            Route::Log => 0,
        });
        let (mut under_way, mut is_read) = (FuturesOrdered::new(), false);
        loop {
            tokio::select! {
                biased;
                Some((response, bytes, took)) = under_way.next() => {
                    let progress: Progress = Result::map_err(response, |status| self.failure(route, status))?;
                    size.on_answered(bytes, took);
                    window.on_answered(bytes, took);
                    window.narrow_to(progress.window_bytes);
                    self.report(&progress);
                    if route == Route::Stage {
                        self.staged_bytes = progress.done_bytes;
                    }
                    if progress.is_finished && self.description.is_some() {
                        return Ok(());
                    }
                }
                batch = batches.next(), if !is_read && window.has_room() => match batch? {
                    Batch::Records(records, bytes) => {
                        window.on_sent(bytes);
                        under_way.push_back(timed(self.request(self.step(route, records)), bytes));
                    }
                    Batch::End(found) => {
                        self.description = found.map(Arc::new).or(self.description.take());
                        is_read = true;
                    }
                },
                else => return Ok(()),
            }
        }
    }

    async fn adopt(&mut self, source: &pb::Source) -> Sent<(), S> {
        let limit = time_for_all(source);
        let (mut done_bytes, mut progressed_at) = (0, Instant::now());
        while progressed_at.elapsed() < limit {
            let next_at = Instant::now() + ADOPT_PERIOD;
            let now = match answer(self.request(Step::Adopt(pb::Adopt {})), limit).await {
                Ok(now) => now,
                // An earlier sender may have staged damaged records before it noticed.
                Err(status) if status.code() == Code::DataLoss && !self.has_restaged => {
                    (self.has_restaged, self.patience) = (true, Patience::default());
                    return Err(SendError::Stalled(status).into());
                }
                Err(status) => return Err(self.failure(Route::Stage, status)),
            };
            // All is sent, however far the members are.
            self.report(&Progress {
                done_bytes: now.total_bytes,
                ..now
            });
            if now.is_finished || now.done_bytes >= now.total_bytes {
                return Ok(());
            }
            if now.done_bytes > done_bytes {
                (done_bytes, progressed_at) = (now.done_bytes, Instant::now());
            }
            sleep_until(next_at).await;
        }
        let status = Status::deadline_exceeded("the members have not finished writing the data");
        Err(SendError::Stalled(status).into())
    }

    async fn finish(&mut self, all: &Description) -> Result<Progress, SendError> {
        for leases in all.leases.chunks(LEASES_PER_STEP) {
            let leases = leases.to_vec();
            let request = self.request(Step::Leases(pb::Leases { leases }));
            let progress = answer(request, STEP_TIMEOUT).await.map_err(classify)?;
            self.report(&progress);
            if progress.is_finished {
                return Ok(progress);
            }
        }
        let step = (all.users.clone()).map_or(Step::Finish(pb::Finish {}), Step::FinishWithUsers);
        let last = answer(self.request(step), time_for_all(&all.source)).await;
        let last = last.map_err(classify)?;
        self.report(&last);
        let unfinished = || SendError::Stalled(Status::unknown("the last step had no effect"));
        last.is_finished.then_some(last).ok_or_else(unfinished)
    }

    fn step(&self, route: Route, records: pb::Records) -> Step {
        match route {
            Route::Log => Step::Records(records),
            Route::Stage => Step::Stage(pb::Stage {
                records: Some(records),
                ..self.source.stage()
            }),
        }
    }

    fn request(&mut self, step: Step) -> F {
        (self.call)(StepRequest {
            source: self.description.as_ref().map(|all| all.source),
            step: Some(step),
        })
    }

    fn report(&mut self, progress: &Progress) {
        self.patience.on_progress(progress.done_bytes);
        (self.on_progress)(progress);
    }

    fn failure(&self, route: Route, status: Status) -> SourceError<S::Error> {
        match (route, status.code()) {
            (Route::Stage, Code::Unimplemented) => SourceError::NeedsLog,
            // The cluster takes only this source, so another sender has finished it, or has opened a useless stage.
            (Route::Stage, Code::FailedPrecondition) if self.has_begun => {
                SendError::Stalled(status).into()
            }
            _ => classify(status).into(),
        }
    }
}

fn time_for_all(source: &pb::Source) -> Duration {
    STEP_TIMEOUT + Duration::from_secs(source.bytes / HASHED_BYTES_PER_SECOND_MIN)
}

async fn answer(
    request: impl Future<Output = Result<Progress, Status>>,
    limit: Duration,
) -> Result<Progress, Status> {
    let answer = timeout(limit, request).await;
    answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")))
}

async fn timed(
    request: impl Future<Output = Result<Progress, Status>>,
    bytes: usize,
) -> (Result<Progress, Status>, usize, Duration) {
    let began = Instant::now();
    (answer(request, STEP_TIMEOUT).await, bytes, began.elapsed())
}

//! Whether this member keeps up with its cluster; see [`crate::availability`].

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raftery_driver::Divergence;

use super::Handle;
use crate::availability::{Availability, Shedding};
use crate::error::RequestError;
use crate::requests::DriverInput;

/// A whole second would keep in step with the periods in which a cgroup is throttled.
const REPORT_PERIOD: Duration = Duration::from_millis(1_070);

impl Handle {
    /// Returns what this member does with calls that need its data. A node without an identity knows no
    /// leader.
    #[must_use]
    pub fn availability(&self) -> Availability {
        let running = self.running_cell().get();
        running.map_or(Availability::Leaderless, |running| {
            running.shared.availability()
        })
    }

    /// Returns the availability once it isn't `CatchingUp`.
    pub async fn catching_up_ended(&self) -> Availability {
        self.wait_for_availability(|now| now != Availability::CatchingUp)
            .await
    }

    /// Returns why this member is quarantined, if it is.
    #[must_use]
    pub fn divergence(&self) -> Option<Divergence> {
        self.running_cell().get()?.shared.divergence()
    }

    /// Checks that this member's data belongs to the history of its cluster, as far as it knows.
    ///
    /// # Errors
    /// [`RequestError::Quarantined`].
    pub fn check_not_quarantined(&self) -> Result<(), RequestError> {
        self.divergence()
            .map_or(Ok(()), |_| Err(RequestError::Quarantined))
    }

    /// Completes once this member can't keep up with its cluster, or is quarantined. Returns the error that ends
    /// open streams.
    pub async fn stopped_serving(&self) -> RequestError {
        let has_stopped = |now| matches!(now, Availability::Behind | Availability::Quarantined);
        self.wait_for_availability(has_stopped).await;
        (self.check_not_quarantined().err()).unwrap_or(RequestError::Behind)
    }

    async fn wait_for_availability(&self, is_wanted: fn(Availability) -> bool) -> Availability {
        match self.running_cell().get() {
            Some(running) => running.shared.wait_for_availability(is_wanted).await,
            None => std::future::pending().await,
        }
    }

    /// Returns why this member asks its clients to connect to another one, if it does.
    #[must_use]
    pub fn shedding(&self) -> Option<Shedding> {
        self.running_cell().get()?.shared.shedding()
    }

    /// Completes once this member sheds clients, or once it doesn't.
    pub async fn wait_for_shedding(&self, is_shedding: bool) {
        // A connection may be older than the node's identity.
        while is_shedding && self.running_cell().get().is_none() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        if let Some(running) = self.running_cell().get() {
            running.shared.wait_for_shedding(is_shedding).await;
        }
    }

    /// Tells the driver the load of this member's clients and the delay of a timer, until the driver ends.
    pub async fn report_client_load(self) {
        while let Some(running) = self.running_cell().get() {
            let (before, since) = (self.accounts().total(), Instant::now());
            tokio::time::sleep(REPORT_PERIOD).await;
            let delay = DriverInput::TimerDelay(since.elapsed().saturating_sub(REPORT_PERIOD));
            let _ = running.driver.inputs.send(delay.into());
            let load = (self.accounts().total() - before).load() / since.elapsed().as_secs_f64();
            let input = DriverInput::ClientLoad(load as u64);
            if running.driver.inputs.send(input.into()).is_err() {
                return;
            }
        }
    }

    /// Returns true if this member leads, and its threads don't hang.
    #[must_use]
    pub fn is_running_leader(&self) -> bool {
        let running = self.running_cell().get();
        running.is_some_and(|running| running.is_leader() && !running.shared.is_hanging())
    }

    /// Returns a number that changes whenever the driver's loop runs, at least twice a second. Returns
    /// `None` if there is no driver.
    #[must_use]
    pub fn last_turn(&self) -> Option<u64> {
        let driver = &self.running_cell().get()?.driver;
        (!driver.inputs.is_closed()).then(|| driver.last_turn_ms.load(Ordering::Relaxed))
    }

    /// Records that the driver's loop has not run for a while, although the process has.
    pub fn note_hang(&self) {
        if let Some(running) = self.running_cell().get() {
            (running.shared.has_hung).store(true, std::sync::atomic::Ordering::Relaxed);
        }
    }

    /// Records whether the driver's loop hangs. Meanwhile the member counts as behind.
    pub fn set_hanging(&self, is_hanging: bool) {
        if let Some(running) = self.running_cell().get() {
            running.shared.set_hanging(is_hanging);
        }
    }
}

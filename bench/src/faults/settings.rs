//! Settings of the fault cases.

use std::time::Duration;

use super::clients::PutLoad;
use crate::contender::Contender;
use crate::fault_case::MeasurementKind;

/// Time limit of a put in cases that measure recovery.
const RECOVERY_PUT_TIMEOUT: Duration = Duration::from_millis(200);
/// Time limit of a put in all other cases, where slow answers count.
const DEFAULT_PUT_TIMEOUT: Duration = Duration::from_secs(5);

/// Load, repetitions and durations of the cases.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FaultSettings {
    /// Repetitions of cases that measure recovery.
    pub(crate) times: u32,
    /// Repetitions of all other cases.
    pub(crate) rounds: u32,
    /// Duration of the fault in cases that measure stability.
    pub(crate) stability_time: Duration,
    /// Measured time in cases that measure quiet clients.
    pub(crate) quiet_time: Duration,
    /// In cases that measure throughput: the time from the fault until puts count.
    pub(crate) adaptation_time: Duration,
    /// In those cases: the measured time before the fault, and again during it.
    pub(crate) throughput_time: Duration,
    /// Time for which a healthy cluster runs undisturbed before a fault. `None` means the
    /// contender's default.
    pub(crate) settle_time: Option<Duration>,
    /// Puts per second of a constant load.
    pub(crate) per_second: u32,
    /// Number of callers in a closed loop.
    pub(crate) callers: u32,
    /// Size of a value in bytes.
    pub(crate) value_bytes: usize,
    /// Usual duration of an fsync on this machine.
    pub(crate) sync: Duration,
}

impl FaultSettings {
    /// Returns the load and the time limit of a put, for cases with this kind of measurement.
    pub(crate) fn put_load(&self, measure: MeasurementKind) -> (PutLoad, Duration) {
        match measure {
            MeasurementKind::Recovery => (PutLoad::Constant(self.per_second), RECOVERY_PUT_TIMEOUT),
            MeasurementKind::Stability => (PutLoad::Constant(self.per_second), DEFAULT_PUT_TIMEOUT),
            MeasurementKind::Throughput => (PutLoad::Callers(self.callers), DEFAULT_PUT_TIMEOUT),
            // Go's client makes all calls.
            MeasurementKind::QuietClients => (PutLoad::Callers(0), DEFAULT_PUT_TIMEOUT),
        }
    }

    /// Returns how long a healthy cluster of this contender runs undisturbed before a fault.
    pub(crate) fn settle_time(&self, contender: Contender) -> Duration {
        self.settle_time.unwrap_or(contender.settle_time())
    }
}

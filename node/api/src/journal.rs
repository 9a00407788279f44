//! The slow and the failed requests of the client port. A request that succeeds quickly never reaches this module.

pub(crate) mod failures;
mod slow_log;
mod slowest;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use raftery_config::NodeConfig;
use raftery_proto::insight as pb;

use self::failures::Tally;
use self::slow_log::SlowLog;
use self::slowest::Slowest;

pub(crate) struct Journal {
    /// A request is slow if it takes longer than this.
    pub(crate) threshold: Duration,
    log: Arc<SlowLog>,
    slowest: Mutex<Slowest>,
    /// The failures since the last sample.
    pub(crate) failures: Mutex<Tally>,
}

impl Journal {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        Self {
            threshold: config.warning_unary_request_duration,
            log: Arc::new(SlowLog::new(config.log_slow_request_keys)),
            slowest: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    /// Logs a slow request. If `is_listed`, it can also appear in [`Journal::slowest`].
    pub(crate) fn add_slow(&self, request: pb::SlowRequest, is_listed: bool) {
        if is_listed {
            self.slowest.lock().add(Instant::now(), &request);
        }
        self.log.add(request);
    }

    pub(crate) fn slowest(&self) -> Vec<pb::SlowRequest> {
        self.slowest.lock().list(Instant::now())
    }
}

pub(crate) fn unix_ms(time: SystemTime) -> u64 {
    let since_1970 = time.duration_since(UNIX_EPOCH);
    since_1970.unwrap_or_default().as_millis() as u64
}

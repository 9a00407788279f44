//! Holds the calls that arrive before a new member serves. etcd accepts no connection until then, so its clients wait,
//! and Go's client doesn't repeat a refused write.

use std::time::Duration;

use raftery_config::{ClusterStart, ClusterState};
use raftery_replica::handle::Handle;
use tokio::time::{Instant, sleep};

use crate::methods::Method;

/// A member that joins a running cluster holds calls only so long after its start. It may then fetch a snapshot for
/// minutes, and a refusal lets its clients ask another member.
const JOIN_TIME_MAX: Duration = Duration::from_secs(10);
const CHECK_PERIOD: Duration = Duration::from_millis(20);

/// Knows whether the node is about to serve without anybody's help.
pub(super) struct Bootstrap {
    handle: Handle,
    started_at: Instant,
}

impl Bootstrap {
    pub(super) fn new(handle: Handle) -> Self {
        let started_at = Instant::now();
        Self { handle, started_at }
    }

    /// Returns true if a call must wait. Status never does, because tools ask it to find out what is wrong.
    pub(super) fn holds(&self, method: &Method) -> bool {
        !self.handle.is_open() && method.waits_for_move() && self.is_under_way()
    }

    /// Waits until a call no longer has to. Only its client's deadline limits that.
    pub(super) async fn wait(&self, method: &Method) {
        while self.holds(method) {
            sleep(CHECK_PERIOD).await;
        }
    }

    /// An operator or an import may take hours, so their clients get an error that says so.
    fn is_under_way(&self) -> bool {
        let (handle, config) = (&self.handle, self.handle.config());
        let expects_import = config.import.is_awaited || config.import.file.is_some();
        if expects_import || handle.is_importing() || handle.moved().is_some() {
            return false;
        }
        match config.start {
            ClusterStart::Managed => false,
            ClusterStart::Static { state, .. } => match state {
                ClusterState::New => true,
                ClusterState::Existing => self.started_at.elapsed() < JOIN_TIME_MAX,
            },
        }
    }
}

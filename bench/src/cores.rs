//! Keeps the servers and the load on cores of their own.

use anyhow::{Context, Result, ensure};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The cores that this process may use. A new process gets those of the thread that starts it.
#[derive(Clone, Copy)]
pub(crate) struct Cores {
    pub(crate) servers: CpuSet,
    pub(crate) load: CpuSet,
    all: CpuSet,
}

impl Cores {
    /// Gives the servers the first core, and the load the others.
    pub(crate) fn split() -> Result<Self> {
        let all = sched_getaffinity(None).context("cannot read the cores of this process")?;
        ensure!(
            all.count() > 1,
            "the servers and the load need a core each, but this process may use only one"
        );
        let (mut servers, mut load) = (CpuSet::new(), all);
        let usable = (0..CpuSet::MAX_CPU).filter(|core| all.is_set(*core));
        for core in usable.take(1) {
            servers.set(core);
            load.unset(core);
        }
        Ok(Self { servers, load, all })
    }

    /// Runs `work`, and all processes that it starts, on these cores. Nothing else may run on this thread meanwhile.
    pub(crate) async fn on<T>(
        &self,
        cores: CpuSet,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        sched_setaffinity(None, &cores).context("cannot choose cores")?;
        let done = work.await;
        sched_setaffinity(None, &self.all).context("cannot choose cores")?;
        done
    }

    /// Like [`Self::on`], for work that doesn't wait. The thread then returns to the cores that it had.
    pub(crate) fn briefly_on(cores: CpuSet, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let before = sched_getaffinity(None).context("cannot read the cores of this process")?;
        sched_setaffinity(None, &cores).context("cannot choose cores")?;
        let done = work();
        sched_setaffinity(None, &before).context("cannot choose cores")?;
        done
    }
}

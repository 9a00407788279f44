//! Makes a member bad, and keeps it so.

use std::convert::Infallible;
use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::{Context, Result};
use raftery_rig::proxy::Link;
use raftery_rig::slowfs::Fault;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::MissedTickBehavior;

use crate::bad_member::Ailment;
use crate::cluster::Cluster;

/// Runs until it is dropped, which leaves the member as it is at that moment.
pub(super) async fn inflict(
    ailment: Ailment,
    cluster: &mut Cluster,
    member: usize,
) -> Result<Infallible> {
    match ailment {
        Ailment::SlowDisk { sync_ms } => {
            let disk = cluster.members()[member].disk()?;
            disk.inject(Fault::SlowSyncs(Duration::from_millis(sync_ms)))?;
        }
        Ailment::Delay { one_way_ms } => {
            let link = Link::delayed(Duration::from_millis(one_way_ms));
            cluster.network()?.isolate(member, link);
        }
        Ailment::Bandwidth { kib_per_second } => {
            let limit = NonZeroU64::new(kib_per_second << 10);
            cluster.network()?.limit_bandwidth(member, limit);
        }
        Ailment::Stops {
            stopped_ms,
            period_ms,
        } => {
            // `Process::signal` blocks until the process has stopped, which would upset the rhythm of other clusters.
            let id = cluster.members()[member].process()?.id();
            let pid = Pid::from_raw(id.try_into()?).context("the member has no process ID")?;
            let stop = |is_bad| {
                let signal = if is_bad { Signal::STOP } else { Signal::CONT };
                Ok(kill_process(pid, signal)?)
            };
            return alternate(stopped_ms, period_ms, stop).await;
        }
        Ailment::Flaps { cut_ms, period_ms } => {
            let cut = |is_bad| {
                let link = if is_bad { Link::Holds } else { Link::Passes };
                cluster.network()?.isolate(member, link);
                Ok(())
            };
            return alternate(cut_ms, period_ms, cut).await;
        }
    }
    std::future::pending().await
}

async fn alternate(
    bad_ms: u64,
    period_ms: u64,
    set_bad: impl Fn(bool) -> Result<()>,
) -> Result<Infallible> {
    let mut periods = tokio::time::interval(Duration::from_millis(period_ms));
    periods.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        let began = periods.tick().await;
        set_bad(true)?;
        tokio::time::sleep_until(began + Duration::from_millis(bad_ms)).await;
        set_bad(false)?;
    }
}

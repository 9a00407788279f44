//! Injects one fault into a new cluster under load, and measures its effect.
//!
//! [`clients`] put keys, [`readers`] detect stale reads, and [`leader_polls`] observe the leader.

mod clients;
mod leader_polls;
mod observed_leaders;
mod quiet_clients;
mod readers;

use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use raftery_rig::writer::Writer;
use rustix::process::Signal;

use self::clients::{count_lost_puts, start_writer};
use self::leader_polls::{LeaderReport, LeaderWatcher};
use self::readers::Readers;
use crate::case::{Column, Sizes};
use crate::cluster::{Cluster, System};
use crate::fault_case::FaultCase;
use crate::programs::Programs;
use crate::readings::{PutRateTimeline, Unit};

/// Number of members of each cluster.
const MEMBER_COUNT: usize = 3;
/// Metric of both systems that counts leader changes.
const LEADER_CHANGES_METRIC: &str = "etcd_server_leader_changes_seen_total";
/// Time limit for a cluster to become healthy after a fault.
const HEALTHY_TIMEOUT: Duration = Duration::from_secs(120);
/// Interval at which recovery and agreement on a leader are checked.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The duration of a leader's failure. It lasts up to the maximum while no put is acknowledged.
const FAULT_DURATION_MIN: Duration = Duration::from_secs(5);
const FAULT_DURATION_MAX: Duration = Duration::from_secs(10);
/// How long puts are counted before a disk slows down, and again afterwards.
const THROUGHPUT_TIME: Duration = Duration::from_secs(10);
/// The time in which the cluster may react to a slow disk before puts are counted.
const ADAPTATION_TIME: Duration = Duration::from_secs(15);

/// How much of the timeline lies before the fault, in cases that measure recovery or stability.
const TIMELINE_BEFORE_FAULT: Duration = Duration::from_secs(3);
/// How much of the timeline lies after the end of the fault.
const TIMELINE_AFTER_FAULT: Duration = Duration::from_secs(3);
const RECOVERY_TIMELINE_INTERVAL: Duration = Duration::from_millis(100);
const THROUGHPUT_TIMELINE_INTERVAL: Duration = Duration::from_millis(250);
const STABILITY_TIMELINE_INTERVAL: Duration = Duration::from_secs(1);

/// The name, the value and the unit of a reading.
type Figure = (&'static str, f64, Unit);

/// One cluster with its load, and with clients that detect stale reads and leader changes.
pub(crate) struct FaultTrial {
    sizes: Sizes,
    case: FaultCase,
    system: System,
    go_load: PathBuf,
    clients: Rc<Writer>,
    watcher: LeaderWatcher,
    cluster: Cluster,
    began: Instant,
    timeline: Option<PutRateTimeline>,
}

impl FaultTrial {
    /// Starts a cluster and the load on it.
    pub(crate) async fn start(
        programs: &Programs,
        sizes: Sizes,
        case: FaultCase,
        column: Column,
    ) -> Result<Self> {
        let (system, slowfs) = (column.system(), programs.slowfs()?);
        let cluster = programs
            .start(system, MEMBER_COUNT, column.arguments(), Some(&slowfs))
            .await?;
        let endpoints = cluster.endpoints();
        let clients = Rc::new(start_writer(endpoints.clone(), case));
        let began = clients.history().began;
        Ok(Self {
            sizes,
            case,
            system,
            go_load: programs.go_load()?,
            watcher: LeaderWatcher::start(&endpoints, began),
            clients,
            cluster,
            began,
            timeline: None,
        })
    }

    /// The first figure selects the round that the plot shows.
    pub(crate) async fn run(mut self) -> Result<(Vec<Figure>, Option<PutRateTimeline>)> {
        let figures = match self.case {
            FaultCase::LeaderKilled | FaultCase::LeaderFrozen => self.measure_recovery().await,
            FaultCase::LeaderSync200 => self.measure_throughput().await,
            FaultCase::Loss => self.measure_stability().await,
            FaultCase::GreedySmall | FaultCase::GreedyLargeNarrow => {
                self.measure_quiet_clients().await
            }
        };
        Ok((figures?, self.timeline))
    }

    /// Measures the time until puts are acknowledged again.
    async fn measure_recovery(&mut self) -> Result<Vec<Figure>> {
        let readers = Readers::start(&self.cluster.endpoints(), &self.clients);
        let leader = self.run_undisturbed().await?;
        readers.take_stale();
        let fault = self.inject_fault(leader)?;
        let limit = fault + FAULT_DURATION_MAX;
        let next = loop {
            tokio::time::sleep(HEALTH_CHECK_INTERVAL).await;
            let now = self.now();
            let next = self
                .clients
                .history()
                .time_until_next_acknowledged(fault, now);
            if now >= limit || (next.is_some() && now >= fault + FAULT_DURATION_MIN) {
                break next;
            }
        };
        let healed = self.end_fault()?;
        tokio::time::sleep(TIMELINE_AFTER_FAULT).await;
        self.save_timeline(
            fault,
            TIMELINE_BEFORE_FAULT,
            healed,
            RECOVERY_TIMELINE_INTERVAL,
        )
        .await;

        // Stale reads are counted until the cluster is healthy again: a restarted member may be
        // stale, too.
        self.wait_until_healthy().await?;
        let (endpoints, from) = (self.cluster.endpoints(), start_of_healthy_period(fault));
        let lost = count_lost_puts(&self.clients, &endpoints[0], from, healed).await?;
        Ok(vec![
            ("Failover time", millis(next), Unit::Millis),
            ("Lost puts", lost as f64, Unit::Count),
            ("Stale reads", readers.take_stale() as f64, Unit::Count),
        ])
    }

    /// Measures the rate of puts before and under the fault.
    async fn measure_throughput(&mut self) -> Result<Vec<Figure>> {
        self.run_undisturbed().await?;
        let measured = self.sizes.pause(THROUGHPUT_TIME);
        tokio::time::sleep(measured).await;
        // The leader may have changed during the measurement.
        let leader = self.wait_until_healthy().await?;
        let fault = self.inject_fault(leader)?;
        tokio::time::sleep(self.sizes.pause(ADAPTATION_TIME) + measured).await;
        let end = self.now();
        let rate_until = |end: Duration| self.clients.history().rate(end - measured, end);
        let mut figures = vec![
            (
                "Puts per second during the fault",
                rate_until(end),
                Unit::Rate,
            ),
            (
                "Puts per second before the fault",
                rate_until(fault),
                Unit::Rate,
            ),
        ];
        figures.extend(self.median_latencies(fault - measured..fault, end - measured..end));
        let healed = self.end_fault()?;
        tokio::time::sleep(TIMELINE_AFTER_FAULT).await;
        self.save_timeline(fault, measured, healed, THROUGHPUT_TIMELINE_INTERVAL)
            .await;
        Ok(figures)
    }

    /// Measures the pauses and counts the leader changes under the fault.
    async fn measure_stability(&mut self) -> Result<Vec<Figure>> {
        let leader = self.run_undisturbed().await?;
        let changes = self.count_leader_changes().await?;
        let fault = self.inject_fault(leader)?;
        tokio::time::sleep(Duration::from_secs(self.sizes.seconds * 4)).await;
        let end = self.now();
        let changes = self.count_leader_changes().await? - changes;
        let healed = self.end_fault()?;
        let pause = self.clients.history().longest_pause(fault, end);
        let mut figures = vec![
            ("Longest pause of writes", millis(Some(pause)), Unit::Millis),
            ("Leader changes", changes, Unit::Count),
        ];
        figures.extend(self.median_latencies(start_of_healthy_period(fault)..fault, fault..end));
        self.save_timeline(
            fault,
            TIMELINE_BEFORE_FAULT,
            healed,
            STABILITY_TIMELINE_INTERVAL,
        )
        .await;
        Ok(figures)
    }

    /// Returns the penalties that members received within this last period, as a pair of time and
    /// member name. Times are in seconds from the fault. The ledger is replicated, so the answer of
    /// one member is enough.
    async fn read_penalties(&mut self, fault: Duration, period: Duration) -> Vec<(f64, String)> {
        if !self.system.is_raftery() {
            return Vec::new();
        }
        let fault = SystemTime::now() - (self.now() - fault);
        let since_fault = |at_unix_ms: u64| {
            let at = UNIX_EPOCH + Duration::from_millis(at_unix_ms);
            at.duration_since(fault).map_or_else(
                |before| -before.duration().as_secs_f64(),
                |after| after.as_secs_f64(),
            )
        };
        let windows = period.as_secs() as usize + 1;
        for member in self.cluster.members() {
            let Ok(page) = member.read_ledger(windows).await else {
                continue;
            };
            let name = |id| {
                let known = page.members.iter().find(|known| known.id == id);
                known.map_or_else(String::new, |known| known.name.clone())
            };
            let penalties = page.rows.iter().flat_map(|row| {
                let penalised = row.verdicts.iter().filter(|verdict| verdict.points < 0);
                penalised.map(|verdict| (since_fault(row.at_unix_ms), name(verdict.member)))
            });
            return penalties.collect();
        }
        Vec::new()
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn inject_fault(&mut self, leader: usize) -> Result<Duration> {
        let fault = self.now();
        let injected = self.case.inject(&mut self.cluster, leader);
        injected.with_context(|| format!("cannot inject the fault: {}", self.case.title()))?;
        Ok(fault)
    }

    /// Ends the fault and restarts members that have exited.
    fn end_fault(&mut self) -> Result<Duration> {
        let healed = self.now();
        self.cluster.network()?.heal();
        for member in self.cluster.members() {
            member.disk()?.heal()?;
            let process = member.process()?;
            process.signal(Signal::CONT)?;
            if process.exit_status()?.is_some() {
                member.start()?;
            }
        }
        Ok(healed)
    }

    /// Waits until every member answers reads and all agree on the leader. Returns the leader's index.
    async fn wait_until_healthy(&mut self) -> Result<usize> {
        for member in self.cluster.members() {
            member.wait_until_ready().await?;
        }
        let since = Instant::now();
        loop {
            if let Some(leader) = self.watcher.agreed_leader() {
                return Ok(leader);
            }
            ensure!(
                since.elapsed() < HEALTHY_TIMEOUT,
                "members don't agree on a leader {HEALTHY_TIMEOUT:?} after the fault ended: {:?}",
                self.watcher.latest_reports()
            );
            tokio::time::sleep(HEALTH_CHECK_INTERVAL).await;
        }
    }

    /// Lets a healthy cluster run undisturbed for its settle time, with every client at its first
    /// member. Returns the leader's index.
    async fn run_undisturbed(&mut self) -> Result<usize> {
        self.wait_until_healthy().await?;
        self.clients.spread_over(self.cluster.endpoints()).await;
        let settle_seconds = match (self.case, self.system) {
            (
                FaultCase::LeaderSync200 | FaultCase::GreedySmall | FaultCase::GreedyLargeNarrow,
                _,
            ) => 5,
            // Its timeouts adapt to the measured latencies.
            (_, System::Raftery) => 15,
            (_, System::Etcd) => 3,
        };
        tokio::time::sleep(self.sizes.pause(Duration::from_secs(settle_seconds))).await;
        self.wait_until_healthy().await
    }

    /// Returns the highest number of leader changes that any member has counted.
    async fn count_leader_changes(&mut self) -> Result<f64> {
        let mut most: f64 = 0.0;
        for member in self.cluster.members() {
            most = most.max(member.read_metric(LEADER_CHANGES_METRIC).await?);
        }
        Ok(most)
    }

    fn median_latencies(&self, before: Range<Duration>, during: Range<Duration>) -> [Figure; 2] {
        let history = self.clients.history();
        let median = |time: Range<Duration>| millis(history.median_latency(time.start, time.end));
        [
            ("p50 during the fault", median(during), Unit::Millis),
            ("p50 before the fault", median(before), Unit::Millis),
        ]
    }

    async fn save_timeline(
        &mut self,
        fault: Duration,
        before: Duration,
        healed: Duration,
        width: Duration,
    ) {
        let (from, to) = (fault.saturating_sub(before), self.now());
        let penalties = self.read_penalties(fault, to - from).await;
        let relative = |at: Duration| at.as_secs_f64() - fault.as_secs_f64();
        let views = self.watcher.latest_reports();
        let name = |leader: u64| {
            let is_it =
                |view: &Option<LeaderReport>| view.is_some_and(|view| view.member == leader);
            let index = views.iter().position(is_it);
            index.map_or_else(|| "?".to_owned(), |index| format!("m{}", index + 1))
        };
        let leaders = self.watcher.leaders();
        let began = leaders.first_reported_between(from, to);
        let leaders = began
            .map(|(at, leader)| (relative(at), name(leader)))
            .collect();
        self.timeline = Some(PutRateTimeline {
            from: relative(from),
            width: width.as_secs_f64(),
            rates: self.clients.history().rates(from, to, width),
            leaders,
            healed: Some(relative(healed)),
            penalties,
        });
    }
}

/// A time is missing if no put succeeded.
fn millis(time: Option<Duration>) -> f64 {
    time.unwrap_or(FAULT_DURATION_MAX).as_secs_f64() * 1e3
}

/// Returns the time from which a cluster counts as healthy before a fault. With `--quick`, the first fault
/// comes so early that this is the start of the trial.
fn start_of_healthy_period(fault: Duration) -> Duration {
    fault.saturating_sub(TIMELINE_BEFORE_FAULT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_healthy_period_never_starts_before_the_trial() {
        let seconds = Duration::from_secs;
        assert_eq!(start_of_healthy_period(seconds(1)), Duration::ZERO);
        assert_eq!(start_of_healthy_period(seconds(15)), seconds(12));
    }
}

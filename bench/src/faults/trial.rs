//! Runs one fault case on one cluster, repeatedly.

mod quiet_clients;

use crate::fault_results::{FAULT_DURATION_MAX, FAULT_DURATION_MIN};
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use raftery_rig::writer::Writer;

use super::clients::{count_lost_puts, start_writer};
use super::leader_polls::{LeaderReport, LeaderWatcher};
use super::readers::Readers;
use super::settings::FaultSettings;
use crate::cluster::{Cluster, System};
use crate::contender::Contender;
use crate::fault_case::{FaultCase, MeasurementKind};
use crate::fault_results::{ContenderResult, MeasuredQuantity, PutRateTimeline};
use crate::programs::Programs;
use crate::progress::Progress;

/// Number of members of each cluster.
const MEMBER_COUNT: usize = 3;
/// Metric of both systems that counts leader changes.
pub(super) const LEADER_CHANGES_METRIC: &str = "etcd_server_leader_changes_seen_total";
/// Time limit for a cluster to become healthy after a fault.
const HEALTHY_TIMEOUT: Duration = Duration::from_secs(120);
/// Interval at which recovery and agreement on a leader are checked.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How much of the timeline lies before the fault, in cases that measure recovery or stability.
const TIMELINE_BEFORE_FAULT: Duration = Duration::from_secs(3);
/// How much of the timeline lies after the end of the fault.
const TIMELINE_AFTER_FAULT: Duration = Duration::from_secs(3);
const RECOVERY_TIMELINE_INTERVAL: Duration = Duration::from_millis(100);

const THROUGHPUT_TIMELINE_INTERVAL: Duration = Duration::from_millis(250);

/// Longer than the other intervals, because this timeline covers minutes.
const STABILITY_TIMELINE_INTERVAL: Duration = Duration::from_secs(1);

/// One cluster with its load, and with clients that detect stale reads and leader changes.
pub(crate) struct Trial<'a> {
    settings: FaultSettings,
    progress: &'a Progress,
    case: FaultCase,
    contender: Contender,
    clients: Rc<Writer>,
    /// Present only in cases that measure recovery.
    readers: Option<Readers>,
    watcher: LeaderWatcher,
    cluster: Cluster,
    began: Instant,
    /// The timeline of each repetition with its measured value. The plot shows the repetition with
    /// the median value.
    timelines: Vec<(f64, PutRateTimeline)>,
}

impl<'a> Trial<'a> {
    /// Starts a cluster and the load on it.
    pub(crate) async fn start(
        programs: &Programs,
        slowfs: &Path,
        progress: &'a Progress,
        settings: FaultSettings,
        case: FaultCase,
        contender: Contender,
    ) -> Result<Self> {
        let arguments = contender.arguments();
        let cluster = programs
            .start(contender.system(), MEMBER_COUNT, arguments, Some(slowfs))
            .await?;
        let endpoints = cluster.endpoints();
        let (demand, deadline) = settings.put_load(case.measurement_kind());
        let value_bytes = settings.value_bytes;
        let clients = Rc::new(start_writer(
            endpoints.clone(),
            demand,
            deadline,
            value_bytes,
        ));
        let began = clients.history().began;
        let reads = case.measurement_kind() == MeasurementKind::Recovery;
        let readers = reads.then(|| Readers::start(&endpoints, deadline, &clients));
        Ok(Self {
            settings,
            progress,
            case,
            contender,
            watcher: LeaderWatcher::start(&endpoints, began),
            readers,
            clients,
            cluster,
            began,
            timelines: Vec::new(),
        })
    }

    /// Runs all repetitions. After an error, `outcome` still contains the repetitions before it.
    /// Only cases that measure quiet clients need `go_load`, the path of the load generator in Go.
    pub(crate) async fn run(
        mut self,
        go_load: Option<&Path>,
        outcome: &mut ContenderResult,
    ) -> Result<()> {
        let repetitions = match self.case.measurement_kind() {
            MeasurementKind::Recovery => self.settings.times,
            _ => self.settings.rounds,
        };
        for repetition in 1..=repetitions {
            let summary = match self.case.measurement_kind() {
                MeasurementKind::Recovery => self.measure_recovery(outcome).await,
                MeasurementKind::Throughput => self.measure_throughput(outcome).await,
                MeasurementKind::Stability => self.measure_stability(outcome).await,
                MeasurementKind::QuietClients => {
                    let program = go_load.context("the load generator in Go is missing")?;
                    self.measure_quiet_clients(program, outcome).await
                }
            };
            let summary = summary.with_context(|| format!("repetition {repetition}"))?;
            self.progress.print(&format!(
                "{} {} repetition {repetition}/{repetitions}: {summary}",
                self.case.name(),
                self.contender.title()
            ));
        }
        self.timelines.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        let middle = self.timelines.len() / 2;
        if let Some((_, timeline)) = self.timelines.into_iter().nth(middle) {
            outcome.timeline = timeline;
        }
        Ok(())
    }

    /// Measures the time until puts are acknowledged again.
    async fn measure_recovery(&mut self, outcome: &mut ContenderResult) -> Result<String> {
        let (leader, id) = self.run_undisturbed().await?;
        self.readers.as_ref().map(Readers::take_counts);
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
        let pause = self.clients.history().longest_pause(fault, healed);
        let other = self.time_until_other_leader(id, fault, healed);
        let next = next.map(|next| next.as_secs_f64());
        outcome.add(MeasuredQuantity::NextPut, next);
        outcome.add(MeasuredQuantity::Pause, Some(pause.as_secs_f64()));
        if self.case != FaultCase::Bridge {
            outcome.add(MeasuredQuantity::OtherLeader, other);
        }
        outcome.add(
            MeasuredQuantity::Moved,
            Some(f64::from(u8::from(other.is_some()))),
        );
        tokio::time::sleep(TIMELINE_AFTER_FAULT).await;
        self.save_timeline(
            next,
            fault,
            TIMELINE_BEFORE_FAULT,
            healed,
            RECOVERY_TIMELINE_INTERVAL,
        )
        .await;

        self.wait_until_healthy().await?;
        let (endpoints, from) = (self.cluster.endpoints(), start_of_healthy_period(fault));
        let (lost, checked) = count_lost_puts(&self.clients, &endpoints[0], from, healed).await?;
        outcome.add(MeasuredQuantity::Lost, Some(lost as f64));
        if lost > 0 {
            let note = format!("{lost} of {checked} acknowledged puts were lost");
            outcome.notes.push(note);
        }
        // Stale reads are counted until the cluster is healthy again: a restarted member may be
        // stale, too.
        let (stale, reads) = self.readers.as_ref().map_or((0, 0), Readers::take_counts);
        outcome.add(MeasuredQuantity::Stale, Some(stale as f64));
        if stale > 0 {
            let note = format!("{stale} of {reads} reads were stale");
            outcome.notes.push(note);
        }
        Ok(format!(
            "next put {}, longest time without one {}, another leader {}, {lost} of {checked} puts lost, \
             {stale} of {reads} reads stale",
            MeasuredQuantity::NextPut.cell(&[next]),
            MeasuredQuantity::Pause.cell(&[Some(pause.as_secs_f64())]),
            MeasuredQuantity::OtherLeader.cell(&[other]),
        ))
    }

    /// Measures the rate of puts before and under the fault.
    async fn measure_throughput(&mut self, outcome: &mut ContenderResult) -> Result<String> {
        self.run_undisturbed().await?;
        let measured = self.settings.throughput_time;
        tokio::time::sleep(measured).await;
        // The leader may have changed during the measurement.
        let (leader, id) = self.wait_until_healthy().await?;
        let changes = self.count_leader_changes().await?;
        let fault = self.inject_fault(leader)?;
        tokio::time::sleep(self.settings.adaptation_time + measured).await;
        let end = self.now();
        let (healthy, faulty) = {
            let record = self.clients.history();
            let healthy = record.rate(fault - measured, fault);
            (healthy, record.rate(end - measured, end))
        };
        let latencies = self.median_latencies(fault - measured..fault, end - measured..end);
        let changes = self.count_leader_changes().await? - changes;
        let other = self.time_until_other_leader(id, fault, end);
        let share = faulty / healthy.max(f64::MIN_POSITIVE);
        let healed = self.end_fault()?;
        outcome.add(MeasuredQuantity::Healthy, Some(healthy));
        outcome.add(MeasuredQuantity::Faulty, Some(faulty));
        outcome.add(MeasuredQuantity::Share, Some(share));
        outcome.add(MeasuredQuantity::HealthyLatency, latencies[0]);
        outcome.add(MeasuredQuantity::FaultyLatency, latencies[1]);
        outcome.add(
            MeasuredQuantity::Moved,
            Some(f64::from(u8::from(other.is_some()))),
        );
        outcome.add(MeasuredQuantity::LeaderChanges, Some(changes));
        tokio::time::sleep(TIMELINE_AFTER_FAULT).await;
        self.save_timeline(
            Some(share),
            fault,
            measured,
            healed,
            THROUGHPUT_TIMELINE_INTERVAL,
        )
        .await;
        Ok(format!(
            "{healthy:.0} puts/s before, {faulty:.0} under the fault ({:.0} %), {changes} leader \
             changes",
            share * 100.0
        ))
    }

    /// Counts leader changes during minutes under the fault.
    async fn measure_stability(&mut self, outcome: &mut ContenderResult) -> Result<String> {
        let (leader, _) = self.run_undisturbed().await?;
        let (changes, term) = (self.count_leader_changes().await?, self.term()?);
        let fault = self.inject_fault(leader)?;
        tokio::time::sleep(self.settings.stability_time).await;
        let end = self.now();
        let changes = self.count_leader_changes().await? - changes;
        let terms = (self.term()? - term) as f64;
        let healed = self.end_fault()?;
        let (pause, healthy, faulty) = {
            let record = self.clients.history();
            (
                record.longest_pause(fault, end).as_secs_f64(),
                record.rate(start_of_healthy_period(fault), fault),
                record.rate(fault, end),
            )
        };
        outcome.add(MeasuredQuantity::LeaderChanges, Some(changes));
        outcome.add(MeasuredQuantity::Terms, Some(terms));
        outcome.add(MeasuredQuantity::Pause, Some(pause));
        outcome.add(MeasuredQuantity::Healthy, Some(healthy));
        outcome.add(MeasuredQuantity::Faulty, Some(faulty));
        let latencies = self.median_latencies(start_of_healthy_period(fault)..fault, fault..end);
        outcome.add(MeasuredQuantity::HealthyLatency, latencies[0]);
        outcome.add(MeasuredQuantity::FaultyLatency, latencies[1]);
        self.save_timeline(
            Some(pause),
            fault,
            TIMELINE_BEFORE_FAULT,
            healed,
            STABILITY_TIMELINE_INTERVAL,
        )
        .await;
        Ok(format!(
            "{changes} leader changes and {terms} new terms, longest time without an acknowledged put {}",
            MeasuredQuantity::Pause.cell(&[Some(pause)])
        ))
    }

    /// Returns the penalties that members received within this last period, as a pair of time and
    /// member name. Times are in seconds from the fault. The ledger is replicated, so the answer of
    /// one member is enough.
    async fn read_penalties(&mut self, fault: Duration, period: Duration) -> Vec<(f64, String)> {
        if self.contender.system() != System::Raftery {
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
        let injected = self
            .case
            .inject(&mut self.cluster, leader, self.settings.sync);
        injected.with_context(|| format!("cannot inject the fault: {}", self.case.title()))?;
        Ok(fault)
    }

    fn end_fault(&mut self) -> Result<Duration> {
        let healed = self.now();
        let done = self.case.heal(&mut self.cluster);
        done.context("cannot end the fault")?;
        Ok(healed)
    }

    /// Waits until every member answers reads and all agree on the leader. Returns the leader's
    /// index and ID.
    async fn wait_until_healthy(&mut self) -> Result<(usize, u64)> {
        for member in self.cluster.members() {
            member.wait_until_ready().await?;
        }
        let since = Instant::now();
        loop {
            if let Some(leader) = self.watcher.agreed_leader()
                && let Some(LeaderReport { member, .. }) = self.watcher.latest_reports()[leader]
            {
                return Ok((leader, member));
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
    /// member. Returns the leader's index and ID.
    async fn run_undisturbed(&mut self) -> Result<(usize, u64)> {
        self.wait_until_healthy().await?;
        self.clients.spread_over(self.cluster.endpoints()).await;
        tokio::time::sleep(self.settings.settle_time(self.contender)).await;
        let settle = self.wait_until_healthy().await?;
        let now = self.now();
        let before = now.saturating_sub(TIMELINE_BEFORE_FAULT.max(self.settings.throughput_time));
        self.clients.history().forget_before(before);
        Ok(settle)
    }

    /// Returns the time from the fault until another leader than this one was observed, in seconds.
    fn time_until_other_leader(&self, leader: u64, fault: Duration, end: Duration) -> Option<f64> {
        let leaders = self.watcher.leaders();
        let mut others = leaders.first_reported_between(fault, end);
        let (at, _) = others.find(|(_, other)| *other != leader)?;
        Some((at - fault).as_secs_f64())
    }

    /// Returns the highest number of leader changes that any member has counted.
    async fn count_leader_changes(&mut self) -> Result<f64> {
        let mut most: f64 = 0.0;
        for member in self.cluster.members() {
            most = most.max(member.read_metric(LEADER_CHANGES_METRIC).await?);
        }
        Ok(most)
    }

    fn median_latencies(
        &self,
        before: Range<Duration>,
        under: Range<Duration>,
    ) -> [Option<f64>; 2] {
        let record = self.clients.history();
        [before, under].map(|time| {
            let latency = record.median_latency(time.start, time.end);
            latency.map(|latency| latency.as_secs_f64())
        })
    }

    fn term(&self) -> Result<u64> {
        let views = self.watcher.latest_reports();
        let terms = views.iter().flatten().map(|view| view.term);
        terms.max().context("no member answers status requests")
    }

    async fn save_timeline(
        &mut self,
        measured: Option<f64>,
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
        let timeline = PutRateTimeline {
            from: relative(from),
            width: width.as_secs_f64(),
            rates: self.clients.history().rates(from, to, width),
            leaders,
            healed: Some(relative(healed)),
            penalties,
        };
        self.timelines
            .push((measured.unwrap_or(f64::INFINITY), timeline));
    }
}

/// Returns the time from which a cluster counts as healthy before a fault. After a short `--settle`, the first fault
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

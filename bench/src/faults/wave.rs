//! Measures several cells of the table of bad members at once. Their clusters go through each phase
//! together, so that none starts or ends while another is measured.

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use futures::future::join_all;
use raftery_rig::wait;
use rustix::process::Signal;

use super::ailments::inflict;
use super::calls::Calls;
use super::trial::LEADER_CHANGES_METRIC;
use crate::bad_member::{Ailment, CALL_RATE, Cell, CellFigures, REACTION_TIME};
use crate::cluster::{Cluster, ClusterSettings};
use crate::go_load;
use crate::programs::Programs;

/// Time between the baseline and the fault, in which the baseline's last calls end.
const PAUSE_BEFORE_FAULT: Duration = Duration::from_millis(500);
/// The load lasts this much longer than planned, because finding the leader delays the fault.
const SPARE_TIME: Duration = Duration::from_secs(2);
/// The loads start spread over this time, so that their calls don't coincide.
const STAGGER: Duration = Duration::from_millis(310);

pub(super) struct Wave<'a> {
    pub(super) programs: &'a Programs,
    pub(super) slowfs: &'a Path,
    pub(super) go_load: &'a Path,
    /// Time for which the load runs before the baseline.
    pub(super) warm_up: Duration,
    /// Length of the baseline, and of the measurement under the fault.
    pub(super) measured: Duration,
    /// Gets a directory of logs for each cell, with those of its last run.
    pub(super) logs: Option<&'a Path>,
}

/// What happened to one cluster.
struct Run {
    baseline_at: SystemTime,
    fault_at: SystemTime,
    bad: usize,
    sound: usize,
    leader_changes_before: f64,
}

impl Wave<'_> {
    pub(super) async fn measure(&self, cells: &[Cell]) -> Vec<Result<CellFigures>> {
        let mut clusters = join_all(cells.iter().map(|cell| self.start(*cell))).await;
        let runs = clusters.iter_mut().enumerate();
        join_all(runs.map(async |(index, cluster)| {
            tokio::time::sleep(STAGGER * index as u32 / cells.len() as u32).await;
            match cluster {
                Ok(cluster) => self.measure_cell(cells[index], cluster).await,
                Err(error) => bail!("{error:#}"),
            }
        }))
        .await
    }

    pub(super) fn describe(&self, clusters: usize) -> String {
        format!(
            "{} s of warm-up, {} s measured before and under the fault; clusters at a time on the same cores: {clusters}",
            self.warm_up.as_secs_f64(),
            self.measured.as_secs_f64(),
        )
    }

    async fn start(&self, cell: Cell) -> Result<Cluster> {
        let (system, members) = (cell.contender.system(), cell.members.into());
        let mut arguments = cell.contender.arguments().to_vec();
        if system.is_raftery() {
            // A new member fills its next segment with zeros. With the default size, that would spoil the baseline.
            arguments.extend(["--shed-clients=hold", "--segment-bytes=16777216"]);
        }
        let has_slow_disk = matches!(cell.case.ailment(), Ailment::SlowDisk { .. });
        let settings = ClusterSettings {
            system,
            program: &self.programs.of(system)?,
            members,
            parent: self.programs.directory(),
            arguments: &arguments,
            slowfs: has_slow_disk.then_some(self.slowfs),
            has_proxies: true,
            certificates: None,
        };
        Cluster::start(settings).await
    }

    async fn measure_cell(&self, cell: Cell, cluster: &mut Cluster) -> Result<CellFigures> {
        let arguments = self.load_arguments(cell, cluster);
        let mut load = std::pin::pin!(go_load::execute::<Calls>(self.go_load, &arguments));
        let run = tokio::select! {
            run = self.run_baseline(cell, cluster) => run?,
            ended = &mut load => return ended.and_then(|_| bail!("the load ended before the fault")),
        };
        let calls = tokio::select! {
            calls = load => calls?,
            Err(error) = inflict(cell.case.ailment(), cluster, run.bad) => return Err(error),
        };
        cluster.members()[run.bad].process()?.signal(Signal::CONT)?;
        if let Some(logs) = self.logs {
            let directory = logs.join(cell.name());
            let kept = self.keep_logs(&directory, cluster, &run, &calls).await;
            kept.with_context(|| format!("cannot write to {}", directory.display()))?;
        }
        for member in cluster.members() {
            let process = member.process()?;
            if let Some(status) = process.exit_status()? {
                bail!(
                    "a member exited with {status}; end of its log:\n{}",
                    process.last_log_lines()
                );
            }
        }
        let changes = cluster.members()[run.sound].read_metric(LEADER_CHANGES_METRIC);
        Ok(CellFigures {
            baseline: calls.figures(run.baseline_at, self.measured)?,
            reacting: calls.figures(run.fault_at, REACTION_TIME)?,
            faulty: calls.figures(run.fault_at + REACTION_TIME, self.measured)?,
            leader_changes: (changes.await? - run.leader_changes_before) as u32,
        })
    }

    fn load_time(&self) -> Duration {
        self.warm_up + self.measured * 2 + PAUSE_BEFORE_FAULT + REACTION_TIME + SPARE_TIME
    }

    fn load_arguments(&self, cell: Cell, cluster: &Cluster) -> Vec<String> {
        vec![
            "-workload=balanced".to_owned(),
            "-connections=2".to_owned(),
            "-warm-up=0s".to_owned(),
            format!("-endpoints={}", cluster.endpoints().join(",")),
            format!("-rate={CALL_RATE}"),
            format!("-value-bytes={}", cell.case.value_bytes()),
            format!("-measured={}ms", self.load_time().as_millis()),
        ]
    }

    /// Waits until the fault is due, and chooses its member.
    async fn run_baseline(&self, cell: Cell, cluster: &mut Cluster) -> Result<Run> {
        let baseline_at = SystemTime::now() + self.warm_up;
        tokio::time::sleep(self.warm_up + self.measured + PAUSE_BEFORE_FAULT).await;
        let members = &*cluster.members();
        let (leader, _) = wait::until("a member leads", SPARE_TIME, async || {
            for (index, member) in members.iter().enumerate() {
                if member.read_metric("etcd_server_is_leader").await? > 0.0 {
                    return Ok(index);
                }
            }
            bail!("no member leads")
        })
        .await
        .context("no leader was found before the fault; lower --at-once")?;
        let bad = (leader + usize::from(!cell.case.is_of_leader())) % members.len();
        let sound = (bad + 1) % members.len();
        Ok(Run {
            leader_changes_before: members[sound].read_metric(LEADER_CHANGES_METRIC).await?,
            baseline_at,
            fault_at: SystemTime::now(),
            bad,
            sound,
        })
    }

    async fn keep_logs(
        &self,
        directory: &Path,
        cluster: &mut Cluster,
        run: &Run,
        calls: &Calls,
    ) -> Result<()> {
        std::fs::create_dir_all(directory)?;
        let write = |file: &str, text: String| std::fs::write(directory.join(file), text);
        let at = humantime::format_rfc3339_millis(run.fault_at);
        write("fault.txt", format!("m{} is bad from {at}\n", run.bad + 1))?;
        write("calls.json", serde_json::to_string(calls)?)?;
        for (index, member) in cluster.members().iter_mut().enumerate() {
            write(&format!("m{}.log", index + 1), member.process()?.output())?;
        }
        let windows = self.load_time().as_secs() as usize;
        // etcd has no ledger.
        if let Ok(page) = cluster.members()[run.sound].read_ledger(windows).await {
            write("ledger.json", serde_json::to_string(&page)?)?;
        }
        Ok(())
    }
}

//! One run: a new cluster on one core, and the load generator and the backup on the others.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::backup::RunningBackup;
use super::faults::Faults;
use super::generator::{Generator, Report};
use super::result::{NodesResult, Parameters, Usage};
use super::summary::{percent, title};
use super::usage::Sampler;
use crate::cluster::Cluster;
use crate::cores::Cores;
use crate::programs::Programs;
use crate::progress::Progress;

/// kubeadm sets this. Otherwise a watch without events resumes from a compacted revision when its member fails.
const PROGRESS_FLAG: &str = "--watch-progress-notify-interval=5s";
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
const WAITING_INTERVAL: Duration = Duration::from_secs(20);

/// What all runs share.
pub(crate) struct Setup<'a> {
    pub(crate) programs: &'a Programs,
    pub(crate) go_load: PathBuf,
    /// The command that runs the backup, if there is one.
    pub(crate) raftery: Option<PathBuf>,
    pub(crate) cores: Cores,
    pub(crate) progress: &'a Progress,
    /// A run ends as soon as it cannot be sustained any more.
    pub(crate) gives_up: bool,
}

impl Setup<'_> {
    pub(crate) async fn run(&self, parameters: Parameters) -> Result<NodesResult> {
        self.progress.print(&title(&parameters));
        let start = (self.programs).start(
            parameters.system,
            parameters.members,
            &[PROGRESS_FLAG],
            None,
        );
        let mut cluster = self.cores.on(self.cores.servers, start).await?;
        let ids = Vec::from_iter(cluster.process_ids().iter().map(u32::to_string));
        self.progress
            .print(&format!("  the members' process IDs: {}", ids.join(",")));
        let load = self.load(parameters, &mut cluster);
        self.cores.on(self.cores.load, load).await
    }

    async fn load(&self, parameters: Parameters, cluster: &mut Cluster) -> Result<NodesResult> {
        let mut arguments = vec![
            format!("-endpoints={}", cluster.endpoints().join(",")),
            format!("-give-up={}", self.gives_up),
        ];
        arguments
            .extend((self.programs.certificates.iter()).flat_map(|it| it.client_arguments.clone()));
        let mut generator = Generator::start(&self.go_load, &parameters, &arguments)?;
        self.announce("storing the objects", generator.next())
            .await?;
        let mut backup = None;
        if let Some(raftery) = &self.raftery {
            let start = RunningBackup::start(raftery, self.programs, cluster);
            backup = Some(self.announce("taking the base backup", start).await?);
        }
        generator.begin();
        let mut result = NodesResult::new(parameters);
        // An overloaded cluster can end the run during the warm-up.
        let mut ended = Instant::now();
        if let Report::Began {} = generator.next().await? {
            self.progress.print("  measuring");
            let sampler = Sampler::start(cluster, generator.id()?).await;
            let mut faults = Faults {
                cores: self.cores,
                progress: self.progress,
                cluster,
            };
            let inject = async {
                match parameters.has_faults {
                    true => {
                        faults
                            .inject(Duration::from_secs_f64(parameters.seconds))
                            .await
                    }
                    false => Ok(()),
                }
            };
            let (followed, injected) =
                tokio::join!(self.follow(&mut generator, sampler, &mut backup), inject);
            (result.usage, ended) = followed?;
            result.fault_error = injected.err().map(|error| format!("{error:#}"));
        }
        result.load = match generator.next().await? {
            Report::Outcome(load) => load,
            other => bail!("the load generator reported {other:?} instead of its outcome"),
        };
        if let Some(backup) = backup {
            result.backup = Some(backup.finish(ended).await?);
        }
        Ok(result)
    }

    /// Samples and prints progress until the load ends. Also returns when that was.
    async fn follow(
        &self,
        generator: &mut Generator,
        mut sampler: Sampler,
        backup: &mut Option<RunningBackup>,
    ) -> Result<(Usage, Instant)> {
        let mut before = (0.0, sampler.cpu_times());
        loop {
            let report = tokio::time::timeout(SAMPLE_INTERVAL, generator.next()).await;
            match report.ok().transpose()? {
                None => {
                    sampler.sample().await;
                    if let Some(backup) = backup {
                        backup.sample().await;
                    }
                }
                Some(Report::Progress {
                    seconds,
                    writes,
                    write_p99_ms,
                    watch_lag_max_ms,
                }) => {
                    sampler.sample().await;
                    let (interval, cpu) = (seconds - before.0, sampler.cpu_times());
                    let [members, load] =
                        [0, 1].map(|it| percent((cpu[it] - before.1[it]).as_secs_f64() / interval));
                    self.progress.print(&format!(
                        "  {seconds:>3.0} s: {:.0} writes a second, p99 {write_p99_ms:.1} ms, watch lag {watch_lag_max_ms:.0} ms; \
                         CPU: members {members}, generator {load}",
                        writes as f64 / interval,
                    ));
                    before = (seconds, cpu);
                }
                Some(Report::Ended {}) => return Ok((sampler.finish().await, Instant::now())),
                Some(other) => bail!("the load generator reported {other:?} during the run"),
            }
        }
    }

    /// Prints what is going on until the work is done.
    async fn announce<T>(&self, what: &str, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            self.progress.print(&format!("  {what}"));
            if let Ok(done) = tokio::time::timeout(WAITING_INTERVAL, &mut work).await {
                return done;
            }
        }
    }
}

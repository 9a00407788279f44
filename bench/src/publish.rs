//! `publish`: one run that measures all published figures, and generates the pages.

mod provenance;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use self::provenance::{Binaries, check_checkout, check_shipped};
use crate::case::{Case, Sizes, TrialId};
use crate::cases::{Rig, Volume};
use crate::cli::PublishArgs;
use crate::cluster::System;
use crate::noise::{Counters, Noise};
use crate::programs::{Programs, tool};
use crate::progress::Progress;
use crate::readings::Figure;
use crate::record::Record;
use crate::report;
use crate::results::{self, Stamp};

const ATTEMPTS_MAX: u32 = 3;
const QUIET_TIME: Duration = Duration::from_secs(2);
/// The run stops if the machine stays busy for this long.
const QUIET_TIMEOUT: Duration = Duration::from_secs(120);
/// The limits during a trial. A virtual machine's own disk traffic causes steal time, so that limit is generous.
const NOISE_MAX: Noise = Noise {
    foreign_percent: 5.0,
    steal_percent: 20.0,
};
const ANY_NOISE: Noise = Noise {
    foreign_percent: f64::INFINITY,
    steal_percent: f64::INFINITY,
};
const PAGES: &str = "docs/reference";

struct Run {
    rig: Rig,
    binaries: Binaries,
    record: Record,
    /// The file that receives the record after each trial.
    saved: PathBuf,
    noise_max: Noise,
}

pub(crate) async fn publish(args: PublishArgs) -> Result<ExitCode> {
    let (checkout, programs) = (Path::new("."), Programs::new(args.paths.clone())?);
    let commit = args.commit.as_deref().filter(|_| args.rehearse.is_none());
    report::check_inputs(checkout)?;
    if let Some(commit) = commit {
        check_checkout(checkout, commit).await?;
        check_shipped(&programs.of(System::Raftery)?).await?;
    }
    if let Some(directory) = &args.rehearse {
        copy_inputs(checkout, directory)?;
    }
    // A missing permission must not show only after half an hour.
    drop(Volume::create(programs.directory(), 64).await?);
    let mut run = Run::open(&args, &programs).await?;
    for case in Case::PUBLISHED {
        run.complete(case).await?;
    }
    let incomplete = run.record.incomplete_cases();
    ensure!(
        incomplete.is_empty(),
        "nothing was published, because these cases are incomplete: {}. Run the same command again to measure only the missing trials",
        incomplete.join(", ")
    );
    if let Some(commit) = commit {
        check_checkout(checkout, commit).await?;
    }
    let pages = args.rehearse.as_deref().unwrap_or(checkout).join(PAGES);
    results::write(&run.record, &pages.join(report::RECORD_FILE))?;
    report::rewrite(&pages)?;
    Ok(ExitCode::SUCCESS)
}

fn copy_inputs(checkout: &Path, directory: &Path) -> Result<()> {
    ensure!(
        !directory.join("Cargo.toml").exists(),
        "a rehearsal would overwrite files of the checkout {}; choose a new directory",
        directory.display()
    );
    fs::create_dir_all(directory.join("bench/pages"))
        .with_context(|| format!("cannot write to {}", directory.display()))?;
    for file in ["README.md", report::REASONS_FILE] {
        if !directory.join(file).exists() {
            fs::copy(checkout.join(file), directory.join(file))?;
        }
    }
    report::check_inputs(directory)
}

impl Run {
    async fn open(args: &PublishArgs, programs: &Programs) -> Result<Self> {
        let (sizes, rounds, home, noise_max) = match &args.rehearse {
            Some(directory) => (Sizes::REHEARSAL, 1, directory.as_path(), ANY_NOISE),
            None => (Sizes::PUBLISHED, 3, programs.directory(), NOISE_MAX),
        };
        let binaries = Binaries::new([
            ("raftery-node", programs.of(System::Raftery)?),
            ("raftery", programs.raftery()?),
            ("raftery-load", programs.go_load()?),
            ("slowfs", programs.slowfs()?),
            ("etcd", programs.of(System::Etcd)?),
            ("etcdutl", tool("etcdutl")?),
        ])?;
        let stamp = Stamp::new(programs, args.commit.clone(), rounds)?;
        let mut record = Record::new(stamp, binaries.hashes().await?, sizes);
        let (saved, progress) = (home.join("saved-run.json"), Progress::start());
        if saved.exists() {
            let earlier: Record =
                results::read(&saved).context("cannot resume; delete the file to start again")?;
            match record.conflict_with(&earlier) {
                Some(conflict) => {
                    progress.print(&format!(
                        "starting again, because {conflict} since the saved run"
                    ));
                    fs::rename(&saved, saved.with_extension("old"))?;
                }
                None => {
                    progress.print(&format!(
                        "resuming; to start again, delete {}",
                        saved.display()
                    ));
                    record = earlier;
                    record.stamp.commit.clone_from(&args.commit);
                    record.forget(&args.again);
                    results::write(&record, &saved)?;
                }
            }
        }
        Ok(Self {
            rig: Rig {
                paths: args.paths.clone(),
                baseline: None,
                sizes,
                progress,
            },
            binaries,
            record,
            saved,
            noise_max,
        })
    }

    /// Measures the missing trials of a case. If one fails, the case stays incomplete and the run continues.
    async fn complete(&mut self, case: Case) -> Result<()> {
        let (name, missing) = (case.name(), self.record.missing(case));
        if missing.is_empty() {
            return Ok(());
        }
        let left: usize = Case::PUBLISHED
            .map(|it| self.record.missing(it).len())
            .iter()
            .sum();
        self.rig
            .progress
            .print(&format!("== {name}; {left} trials are left in the run"));
        self.wait_until_quiet().await?;
        match self.rig.prepare(case).await {
            Ok(source) => {
                for id in missing {
                    if !self.measure(id, &source).await? {
                        break;
                    }
                }
                println!(
                    "\n{name}\n{}",
                    report::tables::for_terminal(&Figure::all(&self.record.trials, case))
                );
            }
            Err(error) => self
                .rig
                .progress
                .print(&format!("cannot prepare {name}: {error:#}")),
        }
        Ok(())
    }

    /// Returns whether one of the attempts succeeded on a quiet machine.
    async fn measure(&mut self, id: TrialId, source: &TempDir) -> Result<bool> {
        for attempt in 1..=ATTEMPTS_MAX {
            let counters = Counters::now()?;
            let outcome = self.rig.run(id, source).await;
            let noise = counters.noise_since()?;
            self.binaries.check_unchanged()?;
            self.rig.progress.print(&format!("  {noise}"));
            let problem = self.record.add(id, outcome, noise, self.noise_max).err();
            results::write(&self.record, &self.saved)?;
            let Some(problem) = problem else {
                return Ok(true);
            };
            self.rig.progress.print(&format!(
                "! {}, attempt {attempt} of {ATTEMPTS_MAX}: {problem:#}",
                id.label()
            ));
            self.wait_until_quiet().await?;
        }
        Ok(false)
    }

    async fn wait_until_quiet(&self) -> Result<()> {
        let began = Instant::now();
        let limit = Noise {
            steal_percent: self.noise_max.steal_percent / 4.0,
            ..self.noise_max
        };
        loop {
            let counters = Counters::now()?;
            // An idle machine has no steal time, so the probe keeps a core busy.
            let until = Instant::now() + QUIET_TIME;
            while Instant::now() < until {
                tokio::task::yield_now().await;
            }
            let noise = counters.noise_since()?;
            if !noise.exceeds(limit) {
                return Ok(());
            }
            ensure!(
                began.elapsed() < QUIET_TIMEOUT,
                "nothing was published, because the machine is busy: {noise}. Stop the other work, and run the same command again to resume"
            );
            self.rig
                .progress
                .print(&format!("waiting for a quiet machine: {noise}"));
        }
    }
}

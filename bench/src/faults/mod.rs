//! `faults`: injects the same faults into Raftery and etcd under the same load.
//!
//! - [`trial`] runs a fault case on one cluster, repeatedly. [`crate::fault_case`] lists the cases.
//! - [`wave`] runs the cases of [`crate::bad_member`], on several clusters at once.
//! - [`clients`] put keys. [`readers`] detect stale reads. [`watch`] observes the leader.
//! - [`crate::fault_results`] stores the figures in `faults.json` and formats them for tables.

mod ailments;
mod calls;
mod clients;
pub(crate) mod leader_polls;
mod observed_leaders;
mod readers;
pub(crate) mod settings;
pub(crate) mod trial;
mod wave;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use rustix::process::{Resource, getrlimit, setrlimit};

use crate::bad_member::{BadMemberCase, Cell, CellResult};
use crate::case_choice::CaseChoice;
use crate::cli::FaultsArgs;
use crate::cluster::System;
use crate::contender::Contender;
use crate::fault_case::{FaultCase, MeasurementKind};
use crate::fault_results::{
    ADAPTATION_TIME, CaseResult, ContenderResult, FaultResults, QUIET_RATE,
    THROUGHPUT_MEASURED_TIME,
};
use crate::machine::{Machine, today};
use crate::programs::Programs;
use crate::progress::Progress;
use crate::report;
use clients::PutLoad;
use settings::FaultSettings;
use trial::Trial;
use wave::Wave;

/// Settings and programs that all fault cases share.
struct FaultSuite {
    programs: Programs,
    slowfs: PathBuf,
    /// The load generator in Go, if a selected case needs it.
    go_load: Option<PathBuf>,
    progress: Progress,
    settings: FaultSettings,
    contenders: Vec<Contender>,
    versions: Vec<String>,
    commit: Option<String>,
    machine: String,
    /// The directory that receives the results and plots.
    docs: Option<PathBuf>,
}

/// Runs the selected fault cases and prints their tables. Fails if a case couldn't be measured, if
/// an acknowledged put was lost, or if a read was stale.
pub(crate) async fn faults(args: FaultsArgs) -> Result<ExitCode> {
    let programs = Programs::new(args.paths.clone())?;
    let contenders = selected_or_all(&args.systems);
    let mut versions = Vec::new();
    for system in [System::Raftery, System::Etcd] {
        if contenders.iter().any(|one| one.system() == system) {
            versions.push(programs.version(system)?);
        }
    }
    let machine = Machine::this(programs.directory())?;
    let (cases, bad_members) = CaseChoice::resolve(&args.case);
    let needs_go = !bad_members.is_empty()
        || cases
            .iter()
            .any(|case| case.measurement_kind() == MeasurementKind::QuietClients);
    let go_load = needs_go.then(|| programs.go_load(args.go_load.as_deref()));
    let suite = FaultSuite {
        slowfs: programs.slowfs(args.slowfs.as_deref())?,
        go_load: go_load.transpose()?,
        progress: Progress::start(),
        settings: FaultSettings {
            times: args.times,
            rounds: args.rounds,
            stability_time: Duration::from_secs(u64::from(args.minutes) * 60),
            quiet_time: args.seconds,
            adaptation_time: ADAPTATION_TIME,
            throughput_time: THROUGHPUT_MEASURED_TIME,
            settle_time: args.settle,
            per_second: args.rate,
            callers: args.callers,
            value_bytes: args.value_bytes as usize,
            sync: Duration::from_secs_f64(machine.sync_micros / 1e6),
        },
        programs,
        contenders,
        versions,
        commit: args.commit.clone(),
        machine: machine.describe(),
        docs: args.write_docs.clone(),
    };
    suite.progress.print(&format!(
        "{} on {}",
        suite.versions.join(" and "),
        machine.describe()
    ));
    let mut is_good = true;
    for case in cases {
        let result = suite.run_case(case).await;
        println!("\n{}\n", report::faults::format_for_terminal(&result));
        is_good &= result
            .outcomes
            .iter()
            .all(|outcome| outcome.notes.is_empty());
        suite.store(|results| results.put(result))?;
    }
    if !bad_members.is_empty() {
        is_good &= suite.run_bad_members(&bad_members, &args).await?;
    }
    Ok(match is_good {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}

/// Returns the values selected on the command line, or all if none were selected.
fn selected_or_all<T: ValueEnum + PartialEq>(selected: &[T]) -> Vec<T> {
    let all = T::value_variants().iter();
    let chosen_values = all.filter(|one| selected.is_empty() || selected.contains(one));
    chosen_values.cloned().collect()
}

impl FaultSuite {
    /// Runs a case on all contenders, one after the other. Failures are added to the results as
    /// notes, so that one failed case doesn't discard hours of measurements.
    async fn run_case(&self, case: FaultCase) -> CaseResult {
        self.progress
            .print(&format!("{}: {}", case.name(), case.explanation()));
        let mut outcomes = Vec::new();
        for contender in &self.contenders {
            let mut outcome = ContenderResult::new(*contender);
            if let Err(error) = self.run_trial(case, *contender, &mut outcome).await {
                let note = format!("measurement failed: {error:#}");
                let name = case.name();
                self.progress
                    .print(&format!("{name} {}: {note}", contender.title()));
                outcome.notes.push(note);
            }
            outcomes.push(outcome);
        }
        CaseResult {
            case,
            date: today(),
            commit: self.commit.clone(),
            versions: self.versions.clone(),
            load: self.describe_load(case.measurement_kind()),
            extent: self.describe_repetitions(case.measurement_kind()),
            outcomes,
        }
    }

    async fn run_trial(
        &self,
        case: FaultCase,
        contender: Contender,
        outcome: &mut ContenderResult,
    ) -> Result<()> {
        let trial = Trial::start(
            &self.programs,
            &self.slowfs,
            &self.progress,
            self.settings,
            case,
            contender,
        );
        trial.await?.run(self.go_load.as_deref(), outcome).await
    }

    /// Returns whether all cells could be measured. The systems of a row are neighbours in the order,
    /// so that they meet the same noise.
    async fn run_bad_members(&self, cases: &[BadMemberCase], args: &FaultsArgs) -> Result<bool> {
        // The proxies of five members hold about 100 sockets, and many shells allow 1,024 files.
        let mut files = getrlimit(Resource::Nofile);
        files.current = files.maximum;
        setrlimit(Resource::Nofile, files).context("cannot raise the limit of open files")?;
        if let Some(logs) = &args.keep_logs {
            std::fs::create_dir_all(logs)
                .with_context(|| format!("cannot create {} for --keep-logs", logs.display()))?;
        }
        let go_load = self.go_load.as_deref();
        let wave = Wave {
            programs: &self.programs,
            slowfs: &self.slowfs,
            go_load: go_load.context("the load generator in Go is missing")?,
            warm_up: self.settings.settle_time(Contender::Raftery),
            measured: args.seconds,
            logs: args.keep_logs.as_deref(),
        };
        let mut cells = Vec::new();
        for &case in cases {
            for &members in &args.members {
                cells.extend(self.contenders.iter().map(|&contender| Cell {
                    case,
                    members,
                    contender,
                }));
            }
        }
        let mut is_good = true;
        let waves = |round| {
            cells
                .chunks(args.at_once.into())
                .map(move |cells| (round, cells))
        };
        for (round, cells) in (0..args.rounds).flat_map(waves) {
            let names: Vec<_> = cells.iter().map(|cell| cell.name()).collect();
            self.progress
                .print(&format!("round {}: {}", round + 1, names.join(", ")));
            let mut measured = Vec::new();
            for (&cell, outcome) in cells.iter().zip(wave.measure(cells).await) {
                is_good &= outcome.is_ok();
                let result = CellResult {
                    cell,
                    round,
                    date: today(),
                    commit: self.commit.clone(),
                    versions: self.versions.clone(),
                    extent: wave.describe(cells.len()),
                    outcome: outcome.map_err(|error| format!("{error:#}")),
                };
                println!("{}", report::bad_member::format_for_terminal(&result));
                measured.push(result);
            }
            self.store(|results| measured.into_iter().for_each(|one| results.put_cell(one)))?;
        }
        Ok(is_good)
    }

    fn store(&self, add: impl FnOnce(&mut FaultResults)) -> Result<()> {
        let Some(directory) = &self.docs else {
            return Ok(());
        };
        let written = report::faults::update_stored(directory, |results| {
            results.machine.clone_from(&self.machine);
            add(results);
        });
        written.with_context(|| format!("cannot write to {}", directory.display()))
    }

    fn describe_load(&self, measure: MeasurementKind) -> String {
        if measure == MeasurementKind::QuietClients {
            return format!("{QUIET_RATE} quiet calls/s through Go's client");
        }
        let (demand, deadline) = self.settings.put_load(measure);
        let demand = match demand {
            PutLoad::Constant(per_second) => format!("{per_second} puts/s"),
            PutLoad::Callers(callers) => format!("{callers} callers in a closed loop"),
        };
        format!("{demand}, time limit of a put {} ms", deadline.as_millis())
    }

    fn describe_repetitions(&self, measure: MeasurementKind) -> String {
        let settles: Vec<String> = self
            .contenders
            .iter()
            .map(|one| {
                let seconds = self.settings.settle_time(*one).as_secs_f64();
                format!("{} {seconds} s", one.title())
            })
            .collect();
        let settles = settles.join("; ");
        match measure {
            MeasurementKind::Recovery => format!(
                "repetitions: {}; undisturbed before each fault: {settles}",
                self.settings.times
            ),
            MeasurementKind::Throughput => format!(
                "repetitions: {}; undisturbed before each fault: {settles}",
                self.settings.rounds
            ),
            MeasurementKind::QuietClients => format!(
                "repetitions: {} of {} s; undisturbed before each fault: {settles}",
                self.settings.rounds,
                self.settings.quiet_time.as_secs_f64()
            ),
            MeasurementKind::Stability => format!(
                "repetitions: {} of {} min; undisturbed before each fault: {settles}",
                self.settings.rounds,
                self.settings.stability_time.as_secs() / 60
            ),
        }
    }
}

//! `compare`: runs the same load on both systems, alternating, and prints a comparison.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;

use crate::certificates::Certificates;
use crate::cli::CompareArgs;
use crate::figures::Table;
use crate::growth;
use crate::keys::Keys;
use crate::programs::Programs;
use crate::progress::Progress;
use crate::report;
use crate::results::{self, ComparisonResults, Stamp};
use crate::runner::Runner;
use crate::workload::Workload;

/// Settings that `--quick` uses instead of the ones on the command line.
const QUICK_SECONDS: Duration = Duration::from_secs(2);
const QUICK_WARM_UP: Duration = Duration::from_millis(500);
const QUICK_KEYS: u32 = 10_000;

/// Runs all workloads and prints the tables. Also measures growth and stores the results if
/// requested.
pub(crate) async fn compare(mut args: CompareArgs) -> Result<ExitCode> {
    if args.quick {
        args.rounds = 1;
        args.seconds = QUICK_SECONDS;
        args.size.warm_up = QUICK_WARM_UP;
        args.size.keys = QUICK_KEYS;
    }
    let stored = args
        .update_docs
        .as_deref()
        .map(|directory| report::measurement_file(directory, "compare"));
    let stored = stored.filter(|file| file.exists());
    let stored: Option<ComparisonResults> = stored.as_deref().map(results::read).transpose()?;
    let mut programs = Programs::new(args.paths.clone())?;
    let mut cluster = format!("{} members", args.members);
    if args.tls {
        programs.certificates = Some(Certificates::create(programs.directory())?);
        cluster.push_str(" with mutual TLS");
    }
    let mut results = ComparisonResults {
        stamp: Stamp::new(&programs, args.commit.clone(), args.rounds)?,
        updates: BTreeMap::new(),
        seconds: args.seconds.as_secs_f64(),
        members: args.members,
        keys: args.size.keys,
        value_bytes: args.size.value_bytes,
        connections: args.size.connections,
        workloads: Table::new(&format!("Workloads on {cluster}"), "workload"),
        lists_leases_watches: Table::new(
            &format!("Lists, leases and watches on {cluster}"),
            "workload",
        ),
        growth: None,
    };
    if let Some(stored) = &stored {
        stored.check_same_load(&results)?;
    }
    let runner = Runner {
        programs,
        progress: Progress::start(),
        size: args.size,
        measured: args.seconds,
        rounds: args.rounds,
        raftery_arguments: &[],
    };
    runner.progress.print(&format!(
        "{} and {} on {}",
        results.stamp.raftery_version,
        results.stamp.etcd_version,
        results.stamp.machine.describe()
    ));
    let mut measured = Vec::new();
    let large = Keys::new(args.size.keys as usize, growth::VALUE_BYTES);
    for (table, workloads, keys) in [
        (&mut results.workloads, Workload::SINGLE_KEYS, runner.keys()),
        (
            &mut results.lists_leases_watches,
            Workload::LISTS_LEASES_WATCHES,
            large,
        ),
    ] {
        let mut chosen = workloads.to_vec();
        chosen.retain(|workload| args.only.is_empty() || args.only.contains(workload));
        if chosen.is_empty() {
            continue;
        }
        for (round, system) in runner.measurement_order() {
            let keys = keys.clone();
            runner
                .run_round(table, &chosen, keys, system, round, args.members)
                .await?;
        }
        println!("\n{}", report::format_for_terminal(table));
        if args.members as usize == growth::MEMBER_COUNT {
            measured.extend(chosen);
        }
    }
    if args.growth {
        let tables = growth::measure_growth(runner, &measured, args.quick).await?;
        for table in tables.completed_by(&results.workloads).all() {
            println!("\n{}", report::format_for_terminal(table));
        }
        results.growth = Some(tables);
    }
    if let Some(mut stored) = stored {
        stored.update(&args.only, &results);
        results = stored;
    }
    if let Some(directory) = args.write_docs.as_ref().or(args.update_docs.as_ref()) {
        report::store_measurement(&results, directory, "compare")?;
    }
    Ok(ExitCode::SUCCESS)
}

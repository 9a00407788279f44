//! `steady`: keeps a Raftery cluster under full load and fails if it holds an election.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result};
use raftery_proto::etcdserverpb::CompactionRequest;

use crate::cli::SteadyArgs;
use crate::cluster::{Cluster, System};
use crate::keys::Keys;
use crate::load::{LoadGenerator, RunSettings};
use crate::programs::Programs;
use crate::progress::Progress;
use crate::wire::Connection;
use raftery_rig::procfs::CpuTime;

/// Interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// Runs the load and prints a summary. Fails if there was an election or an error, or if more than
/// 1 % of the verdicts were penalties.
pub(crate) async fn steady(args: SteadyArgs) -> Result<ExitCode> {
    let progress = Progress::start();
    let programs = Programs::new(args.paths)?;
    let size = args.size;
    progress.print(&format!(
        "three members of {}, default settings",
        programs.version(System::Raftery)?
    ));
    let mut cluster = programs.start(System::Raftery, 3, &[], None).await?;
    let keys = Keys::new(size.keys as usize, size.value_bytes as usize);
    let connections = size.connections as usize;
    let load =
        LoadGenerator::connect(&cluster.endpoints(), None, connections, Rc::new(keys)).await?;
    load.fill().await?;
    progress.print(&format!(
        "running {} min of {} with {} callers",
        args.minutes, args.workload, args.callers
    ));
    let plan = RunSettings {
        workload: args.workload,
        callers: args.callers as usize,
        warm_up: size.warm_up,
        measured: Duration::from_secs(u64::from(args.minutes) * 60),
    };
    let servers = cluster.process_ids();
    let endpoints = cluster.endpoints();
    let first = endpoints.first().context("the cluster has no members")?;
    let mut connection_for_compaction = Connection::open(first, None).await?;
    let mut compact_up_to = 0;
    let before = CpuTime::now()?;
    let run = load.run(plan, &servers);
    tokio::pin!(run);
    let outcome = loop {
        let then = CpuTime::now()?;
        tokio::select! {
            outcome = &mut run => break outcome?,
            () = tokio::time::sleep(PROGRESS_INTERVAL) => {
                let used = CpuTime::now()?.used_since(then) * 100.0;
                let mib = cluster.resident_bytes()? >> 20;
                progress.print(&format!("CPU {used:.0} % used, servers use {mib} MiB of memory"));
                compact_up_to = compact_history(&mut connection_for_compaction, compact_up_to).await?;
            }
        }
    };
    let used = CpuTime::now()?.used_since(before);
    let elections = outcome.elections();
    println!(
        "{elections} elections, {} errors in {:.0} s; {:.0} operations/s, p50 {:.1} ms, p99 {:.1} ms, \
         max {:.1} ms; CPU {:.0} % used",
        outcome.errors,
        outcome.elapsed.as_secs_f64(),
        outcome.per_second(),
        outcome.quantile_micros(0.5) / 1000.0,
        outcome.quantile_micros(0.99) / 1000.0,
        outcome.latency.max() as f64 / 1000.0,
        used * 100.0
    );
    let (verdicts, penalties) = count_penalties(&mut cluster, args.minutes).await?;
    let penalised: usize = penalties.values().sum();
    println!("{verdicts} verdicts, {penalised} of them penalties: {penalties:?}");
    if let Some(error) = &outcome.first_error {
        println!("first error: {error}");
    }
    let is_stable = elections == 0 && outcome.errors == 0;
    Ok(match is_stable && penalised * 100 <= verdicts {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}

/// Compacts the key history up to the revision `up_to` (0: not at all) and returns the newest
/// revision. The caller passes the revision returned by the previous call, so that the last
/// interval stays readable, as kube-apiserver does every five minutes. Without compaction the
/// database would exceed its quota before the run ends.
async fn compact_history(connection: &mut Connection, up_to: i64) -> Result<i64> {
    if up_to > 0 {
        let request = CompactionRequest {
            revision: up_to,
            physical: false,
        };
        connection
            .compact(&request)
            .await
            .context("cannot compact")?;
    }
    let status = connection
        .status()
        .await
        .context("cannot read the newest revision")?;
    let header = status.header.context("the status response has no header")?;
    Ok(header.revision)
}

/// Returns the number of verdicts in the last minutes, and the number of penalties by reason.
async fn count_penalties(
    cluster: &mut Cluster,
    minutes: u32,
) -> Result<(usize, BTreeMap<String, usize>)> {
    let member = cluster
        .members()
        .first()
        .context("the cluster has no members")?;
    let page = member.read_ledger(minutes as usize * 60).await?;
    let verdicts = page.rows.iter().flat_map(|row| &row.verdicts);
    let mut penalties = BTreeMap::new();
    for verdict in verdicts.clone().filter(|verdict| verdict.points < 0) {
        *penalties.entry(verdict.reason.clone()).or_default() += 1;
    }
    Ok((verdicts.count(), penalties))
}

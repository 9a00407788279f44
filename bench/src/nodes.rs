//! `nodes`: the load of a Kubernetes cluster with a given number of nodes, as recorded from kube-apiserver.

mod backup;
mod faults;
mod generator;
pub(crate) mod result;
mod search;
pub(crate) mod stored;
mod summary;
mod trial;
mod usage;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;

use self::result::{NodesResult, Parameters};
use self::trial::Setup;
use crate::certificates::Certificates;
use crate::cli::NodesArgs;
use crate::cluster::System;
use crate::cores::Cores;
use crate::machine::{self, Machine};
use crate::programs::Programs;
use crate::progress::Progress;

/// As in kube-apiserver.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(300);
/// With this share of its duration as the interval, a short run has as many compactions as twelve minutes have.
const SHORT_COMPACTION_SHARE: f64 = 5.0 / 12.0;

/// A load that is not sustained is a result, not an error.
pub(crate) async fn nodes(args: NodesArgs) -> Result<ExitCode> {
    let mut programs = Programs::new(args.paths.clone())?;
    programs.certificates = Some(Certificates::create(programs.directory())?);
    let machine = Machine::this(programs.directory())?;
    let setup = Setup {
        programs: &programs,
        go_load: programs.go_load()?,
        raftery: (!args.without_backup)
            .then(|| programs.raftery())
            .transpose()?,
        cores: Cores::split()?,
        progress: &Progress::start(),
        gives_up: args.search,
    };
    let mut results = Vec::new();
    let mut measure = async |system, nodes| {
        let mut result = setup.run(parameters(&args, system, nodes)).await?;
        result.version = programs.version(system)?;
        result.commit = args.commit.clone().unwrap_or_default();
        (result.date, result.machine) = (machine::today(), machine.describe());
        println!("{}", summary::describe(&result));
        if let Some(directory) = &args.store {
            stored::add(directory, &result)?;
        }
        let step = (nodes, result.is_sustained());
        results.push(result);
        anyhow::Ok(step)
    };
    if args.search {
        for &system in &args.systems {
            let mut steps = vec![measure(system, args.nodes[0]).await?];
            while let Some(nodes) = search::next(&steps) {
                steps.push(measure(system, nodes).await?);
            }
        }
    } else {
        for &nodes in &args.nodes {
            for &system in &args.systems {
                measure(system, nodes).await?;
            }
        }
    }
    print_conclusions(&args, &results);
    Ok(ExitCode::SUCCESS)
}

fn parameters(args: &NodesArgs, system: System, nodes: u32) -> Parameters {
    let interval = match args.search {
        true => args.seconds.mul_f64(SHORT_COMPACTION_SHARE),
        false => COMPACTION_INTERVAL,
    };
    Parameters {
        system,
        nodes,
        mix: args.mix,
        members: args.members.into(),
        seconds: args.seconds.as_secs_f64(),
        compact_every_seconds: args.compact_every.unwrap_or(interval).as_secs_f64(),
        has_faults: args.faults,
    }
}

fn print_conclusions(args: &NodesArgs, results: &[NodesResult]) {
    for ours in results {
        let theirs = results.iter().find(|it| it.is_etcd_twin_of(ours));
        if let Some(theirs) = theirs {
            println!("{}", summary::ratios(ours, theirs));
        }
    }
    if args.search {
        for &system in &args.systems {
            println!("{}", summary::largest(system, results));
        }
    }
}

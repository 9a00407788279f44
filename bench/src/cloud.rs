//! `cloud`: members in different zones, on volumes with a budget, and with more data than memory.

mod cases;
mod copies;
mod kubernetes;
mod rented;
mod trial;

use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::ValueEnum;

use self::trial::Trial;
use crate::cli::{CloudArgs, CloudCase};
use crate::cluster::System;
use crate::figures::format_with_thousands;
use crate::programs::Programs;
use crate::progress::Progress;
use crate::report;
use crate::results::{CloudResult, Stamp};

/// Each round of each system has a new cluster, and runs alone.
pub(crate) async fn cloud(args: CloudArgs) -> Result<ExitCode> {
    let (progress, programs) = (Progress::start(), Programs::new(args.paths.clone())?);
    let mut code = ExitCode::SUCCESS;
    for &case in &args.case {
        let mut contenders = vec![("raftery", System::Raftery, programs.of(System::Raftery)?)];
        if !args.without_etcd && !matches!(case, CloudCase::LargeCopies) {
            contenders.push(("etcd", System::Etcd, programs.of(System::Etcd)?));
        }
        contenders.extend(
            args.baseline
                .clone()
                .map(|program| ("baseline", System::Raftery, program)),
        );
        let mut result = CloudResult {
            name: case
                .to_possible_value()
                .context("a hidden case")?
                .get_name()
                .to_owned(),
            title: title(case, &args),
            stamp: Stamp::new(&programs, args.commit.clone(), args.rounds)?,
            systems: contenders.iter().map(|it| it.0.to_owned()).collect(),
            rows: Vec::new(),
            problems: Vec::new(),
        };
        for round in 1..=args.rounds {
            for (column, (name, system, program)) in contenders.iter().enumerate() {
                let label = format!("{}, round {round}, {name}", result.name);
                progress.print(&label);
                let mut trial = Trial {
                    programs: &programs,
                    progress: &progress,
                    args: &args,
                    system: *system,
                    program,
                    figures: Vec::new(),
                };
                if let Err(error) = run(&mut trial, case).await {
                    progress.print(&format!("{name} has failed: {error:#}"));
                    let cause = error.to_string();
                    result.problems.push(format!(
                        "{label}: {}",
                        cause.lines().next().unwrap_or_default()
                    ));
                    if column == 0 {
                        code = ExitCode::FAILURE;
                    }
                }
                result.add(column, trial.figures);
            }
        }
        println!("\n{}\n\n{}", result.title, report::cloud::table(&result));
        if let Some(directory) = &args.write_docs {
            report::write_cloud(result, directory)
                .with_context(|| format!("cannot write to {}", directory.display()))?;
        }
    }
    Ok(code)
}

async fn run(trial: &mut Trial<'_>, case: CloudCase) -> Result<()> {
    match case {
        CloudCase::NearZones => trial.zones(1.5).await,
        CloudCase::FarZones => trial.zones(4.0).await,
        CloudCase::SmallVolume => trial.small_volume().await,
        CloudCase::ColdData => trial.cold_data().await,
        CloudCase::LargeValues => trial.large_values().await,
        CloudCase::LargeData => trial.large_data().await,
        CloudCase::LargeCopies => trial.large_copies().await,
        CloudCase::ApiServer => trial.api_server().await,
    }
}

fn title(case: CloudCase, args: &CloudArgs) -> String {
    let [megabytes, mib, pods] =
        [args.megabytes, args.memory_mib, args.pods].map(format_with_thousands);
    let member = format!("one member with a rented volume and {mib} MiB has {megabytes} MB");
    let zones = |ms| {
        format!(
            "medians of 500 calls a second, with round trips of {ms} ms and syncs of 1 ms. The limit is one of each, or a round trip for a get"
        )
    };
    match case {
        CloudCase::NearZones => zones(1.5),
        CloudCase::FarZones => zones(4.0),
        CloudCase::SmallVolume => "1,000 puts of 2 kB a second, on three volumes with 500 operations a second".to_owned(),
        CloudCase::ColdData => format!("{member} of 4 kB values"),
        CloudCase::LargeValues => "one member with a rented volume takes 20 MB/s of random 100 kB values, with compactions".to_owned(),
        CloudCase::LargeData => format!(
            "{member}, half of it objects of 20 kB and half history. It takes Kubernetes' load at 300/s for {} minutes, with lists of 100 objects and twelve compactions",
            args.minutes
        ),
        CloudCase::LargeCopies => format!("{member}, half of it history. Further members have the same limits, and the tools none"),
        CloudCase::ApiServer => format!(
            "three members under a real kube-apiserver with 5,000 Nodes, their Leases and {pods} made-up pods. Nodes report as kubelets do, and 20 pods change a second"
        ),
    }
}

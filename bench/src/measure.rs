//! `measure` and `cloud`: run single cases, and print their tables.

use std::process::ExitCode;

use anyhow::{Result, ensure};

use crate::case::{Case, Column, TrialId};
use crate::cases::Rig;
use crate::cli::MeasureArgs;
use crate::progress::Progress;
use crate::readings::Figure;
use crate::report;

pub(crate) async fn cloud(mut args: MeasureArgs) -> Result<ExitCode> {
    if args.case.is_empty() {
        args.case = Case::CLOUD.to_vec();
    }
    args.rounds.get_or_insert(5);
    measure(args).await
}

pub(crate) async fn measure(args: MeasureArgs) -> Result<ExitCode> {
    let mut cases = args.case;
    ensure!(
        !cases.is_empty(),
        "no case is selected; add --case, whose values --help lists"
    );
    if cases.contains(&Case::KubernetesPeak) && args.sizes.rate.is_none() {
        ensure!(
            !args.without_etcd,
            "kubernetes-peak needs etcd to find its rate; add --rate"
        );
        cases.retain(|case| *case != Case::KubernetesSearch);
        cases.insert(0, Case::KubernetesSearch);
    }
    let rig = Rig {
        paths: args.paths,
        raftery: args.raftery,
        baseline: args.baseline,
        sizes: args.sizes,
        progress: Progress::start(),
    };
    let (mut code, mut trials) = (ExitCode::SUCCESS, Vec::new());
    for case in cases {
        let (mut columns, mut rounds) = (case.columns().to_vec(), case.rounds());
        if case != Case::KubernetesSearch {
            columns.retain(|it| !args.without_etcd || it.contender().system().is_raftery());
            columns.extend(rig.baseline.as_ref().map(|_| Column::Baseline));
            rounds = args.rounds.unwrap_or(rounds);
        }
        let (source, first) = (rig.prepare(case).await?, trials.len());
        for id in TrialId::all(case, &columns, rounds) {
            match rig.run(id, &source, &trials).await {
                Ok(result) => trials.push(result),
                Err(error) => {
                    println!("! {} failed: {error:#}", id.label());
                    if id.column == columns[0] {
                        code = ExitCode::FAILURE;
                    }
                }
            }
        }
        let (name, description) = (case.name(), case.description(&rig.sizes));
        println!(
            "\n{name}: {description}\n{}",
            report::tables::for_terminal(&Figure::all(&trials, case))
        );
        if let Some(directory) = &args.write_docs {
            let values = serde_json::json!({"commit": args.commit, "description": description, "trials": trials[first..]});
            report::store_measurement(&values, directory, &name)?;
        }
    }
    Ok(code)
}

//! `measure` and `cloud`: run single cases, and print their tables.

use std::process::ExitCode;

use anyhow::{Result, ensure};

use crate::case::{Case, Column, TrialId};
use crate::cases::Rig;
use crate::cli::MeasureArgs;
use crate::progress::Progress;
use crate::readings::Figure;
use crate::record::Record;
use crate::{report, results};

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
    cases.dedup();
    let record_file = args.store.as_ref().map(|it| it.join(report::RECORD_FILE));
    let record = record_file
        .as_deref()
        .map(results::read::<Record>)
        .transpose()?;
    if let Some(record) = &record {
        record.check_replaceable(&cases, args.sizes)?;
    }
    let rig = Rig {
        paths: args.paths,
        raftery: args.raftery,
        baseline: args.baseline,
        sizes: args.sizes,
        progress: Progress::start(),
    };
    let (mut code, mut trials) = (ExitCode::SUCCESS, Vec::new());
    for &case in &cases {
        let (mut columns, rounds) = (
            case.columns().to_vec(),
            args.rounds.unwrap_or(case.rounds()),
        );
        columns.retain(|it| !args.without_etcd || it.contender().system().is_raftery());
        columns.extend(rig.baseline.as_ref().map(|_| Column::Baseline));
        let (source, first) = (rig.prepare(case).await?, trials.len());
        for id in TrialId::all(case, &columns, rounds) {
            match rig.run(id, &source).await {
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
    if let Some((mut record, file)) = record.zip(record_file) {
        record.replace(&cases, trials, args.commit.as_deref())?;
        results::write(&record, &file)?;
        println!("wrote {}; run `hack/bench.sh report`", file.display());
    }
    Ok(code)
}

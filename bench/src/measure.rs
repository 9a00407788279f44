//! `measure`: runs single cases, and prints their tables.

use std::process::ExitCode;

use anyhow::Result;

use crate::case::{Column, TrialId};
use crate::cases::Rig;
use crate::cli::MeasureArgs;
use crate::progress::Progress;
use crate::readings::Figure;
use crate::report;

pub(crate) async fn measure(args: MeasureArgs) -> Result<ExitCode> {
    let mut cases = args.case;
    cases.dedup();
    let rig = Rig {
        paths: args.paths,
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
        columns.retain(|it| !args.without_etcd || it.system().is_raftery());
        columns.extend(rig.baseline.as_ref().map(|_| Column::Baseline));
        let source = rig.prepare(case).await?;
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
    }
    Ok(code)
}

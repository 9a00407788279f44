//! `cloud`: members in different zones, on volumes with a budget, and with more data than memory.

mod cases;
mod rented;

use std::process::ExitCode;

use anyhow::Result;

use self::cases::Trial;
use crate::cli::CloudArgs;
use crate::cluster::System;
use crate::figures::{Spread, format_three_digits};
use crate::programs::Programs;
use crate::progress::Progress;

/// Prints a Markdown table. Each round of each system has a new cluster, and runs alone.
pub(crate) async fn cloud(args: CloudArgs) -> Result<ExitCode> {
    let (progress, programs) = (Progress::start(), Programs::new(args.paths)?);
    let mut contenders = vec![("raftery", System::Raftery, programs.of(System::Raftery)?)];
    if !args.without_etcd {
        contenders.push(("etcd", System::Etcd, programs.of(System::Etcd)?));
    }
    contenders.extend((args.baseline).map(|program| ("baseline", System::Raftery, program)));
    let others = contenders[1..]
        .iter()
        .map(|(name, ..)| format!(" {name} | ratio |"));
    println!("| | raftery |{}", String::from_iter(others));
    println!("|---|{}", "--:|".repeat(2 * contenders.len() - 1));
    let mut code = ExitCode::SUCCESS;
    for case in args.case {
        let mut rows: Vec<(String, Vec<Vec<f64>>)> = Vec::new();
        for round in 1..=args.rounds {
            for (column, (name, system, program)) in contenders.iter().enumerate() {
                progress.print(&format!(
                    "{case:?}, round {round} of {}: {name}",
                    args.rounds
                ));
                let mut trial = Trial {
                    programs: &programs,
                    system: *system,
                    program,
                    megabytes: args.megabytes,
                    memory_mib: args.memory_mib,
                    figures: Vec::new(),
                };
                if let Err(error) = trial.run(case).await {
                    progress.print(&format!("{name} has failed: {error:#}"));
                    code = ExitCode::FAILURE;
                }
                for (row, (title, value)) in trial.figures.into_iter().enumerate() {
                    if row == rows.len() {
                        rows.push((title, vec![Vec::new(); contenders.len()]));
                    }
                    rows[row].1[column].push(value);
                }
            }
        }
        for (title, columns) in rows {
            println!("| {title} | {} |", cells(&columns).join(" | "));
        }
    }
    Ok(code)
}

/// Each column after the first is followed by the ratio of the first one's median to its own.
fn cells(columns: &[Vec<f64>]) -> Vec<String> {
    let (own, mut cells) = (Spread::of(&columns[0]), Vec::new());
    for (column, values) in columns.iter().enumerate() {
        let spread = Spread::of(values);
        cells.push(spread.map_or("failed".to_owned(), |it| it.show(format_three_digits)));
        if column > 0 {
            let ratio = own
                .zip(spread)
                .map(|(own, other)| own.median / other.median);
            cells.push(ratio.map_or_else(String::new, |ratio| format!("{ratio:.2}x")));
        }
    }
    cells
}

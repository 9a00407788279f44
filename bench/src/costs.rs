//! `costs`: finds requests whose CPU time grows with something that they didn't ask for.
//!
//! Each size gets a new cluster of three. The requests are in `bench/load/cost_*.go`.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::ValueEnum;
use comfy_table::{Table, presets};
use serde::Deserialize;

use crate::cli::CostsArgs;
use crate::cluster::System;
use crate::go_load;
use crate::programs::Programs;
use crate::progress::Progress;

/// Large transactions fill the store quickly, and cheap password hashes don't hide other work.
const ARGUMENTS: [&str; 2] = ["--max-txn-ops=1000", "--bcrypt-cost=4"];
/// A cost has grown if it exceeds both of these. Smaller differences occur between equal clusters.
const RATIO_MAX: f64 = 2.0;
const ADDED_MICROS_MAX: f64 = 600.0;
const UNEXPECTED: &str = "GROWS";

/// The CPU time of all members for one request or job.
#[derive(Deserialize)]
struct Cost {
    name: String,
    micros: f64,
    /// Why it may grow; empty if it must not.
    grows: String,
}

impl Cost {
    fn verdict(&self, smaller: &Self) -> &str {
        let limit = (RATIO_MAX * smaller.micros).max(smaller.micros + ADDED_MICROS_MAX);
        match &self.grows[..] {
            _ if self.micros <= limit => "",
            "" => UNEXPECTED,
            reason => reason,
        }
    }
}

/// Prints a table for each case, and fails if a cost has grown without a reason.
pub(crate) async fn costs(args: CostsArgs) -> Result<ExitCode> {
    let (progress, programs) = (Progress::start(), Programs::new(args.paths)?);
    let load = programs.go_load(args.go_load.as_deref())?;
    let mut grown = Vec::new();
    for case in args.case {
        let value = case.to_possible_value().context("a hidden case")?;
        let (name, sizes) = (value.get_name(), case.sizes(args.size));
        let run = async |system, size| {
            let title = format!("{name}: {system} with {size}");
            progress.print(&title);
            measure(&programs, &load, system, name, size)
                .await
                .context(title)
        };
        let small = run(System::Raftery, sizes[0]).await?;
        let large = run(System::Raftery, sizes[1]).await?;
        let etcd = match case.runs_etcd() {
            true => run(System::Etcd, sizes[1]).await?,
            false => Vec::new(),
        };
        println!(
            "\n{name}: CPU time of three members, in µs\n\n{}",
            table(sizes, &small, &large, &etcd)
        );
        for (small, large) in small.iter().zip(&large) {
            if large.verdict(small) == UNEXPECTED {
                grown.push(format!("{name}: {}", large.name));
            }
        }
    }
    if grown.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!(
        "\nThese costs grew without a known reason:\n{}",
        grown.join("\n")
    );
    Ok(ExitCode::FAILURE)
}

async fn measure(
    programs: &Programs,
    load: &Path,
    system: System,
    case: &str,
    size: u32,
) -> Result<Vec<Cost>> {
    let cluster = programs.start(system, 3, &ARGUMENTS, None).await?;
    let pids = Vec::from_iter(cluster.process_ids().iter().map(u32::to_string));
    let arguments = [
        format!("-cost={case}"),
        format!("-size={size}"),
        format!("-endpoints={}", cluster.endpoints().join(",")),
        format!("-pids={}", pids.join(",")),
    ];
    go_load::execute(load, &arguments).await
}

fn table([smaller, larger]: [u32; 2], small: &[Cost], large: &[Cost], etcd: &[Cost]) -> Table {
    let mut header = vec![
        "Request".to_owned(),
        format!("with {smaller}"),
        format!("with {larger}"),
        "Ratio".to_owned(),
        "Growth".to_owned(),
    ];
    if !etcd.is_empty() {
        header.extend([format!("etcd with {larger}"), "raftery / etcd".to_owned()]);
    }
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN).set_header(header);
    for (at, (small, large)) in small.iter().zip(large).enumerate() {
        let micros = |cost: &Cost| format!("{:.0}", cost.micros);
        let ratio = |cost: &Cost| format!("{:.2}", large.micros / cost.micros);
        let mut row = vec![
            large.name.clone(),
            micros(small),
            micros(large),
            ratio(small),
            large.verdict(small).to_owned(),
        ];
        if let Some(etcd) = etcd.get(at) {
            row.extend([micros(etcd), ratio(etcd)]);
        }
        table.add_row(row);
    }
    table
}

//! Real clients of etcd use Raftery. Where their output allows it, it is compared with what they print
//! when they use etcd.

mod etcdctl;
mod go;
mod patroni;
mod python;
mod rust;

use anyhow::Result;
use raftery_e2e::process;
use raftery_e2e::side_by_side::{SideBySide, System};
use tokio::process::Command;
use tonic::Status;

/// Runs a program that uses a cluster, and compares what it prints. It must succeed.
async fn run_with_both(
    both: &mut SideBySide,
    what: &str,
    command: impl Fn(&System) -> Result<Command>,
) {
    let run = async |system: &System| {
        let output = match command(system) {
            Ok(mut command) => process::run(&mut command).await,
            Err(error) => Err(error),
        };
        let output = output.map_err(|error| Status::internal(format!("{error:#}")))?;
        Ok(output.lines().map(str::to_owned).collect::<Vec<_>>())
    };
    let answers = both.compare(what, run).await;
    answers.raftery.expect("the program succeeds");
}

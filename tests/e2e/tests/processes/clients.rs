//! Real clients of etcd use Raftery. Where their output allows it, it is compared with what they print
//! when they use etcd.

mod etcdctl;
mod go;
mod patroni;
mod python;
mod rust;

use std::time::Duration;

use anyhow::Result;
use raftery_e2e::process;
use raftery_e2e::side_by_side::{Answers, SideBySide, System};
use tokio::process::Command;
use tonic::Status;

/// A program waits for leases to expire, and takes up to 16 s beside other tests on two cores. Its answers are compared
/// with those of etcd, so this only ends a program that hangs.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(90);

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
    // `compare` has the timeout of a single request, which a busy machine can need to start an interpreter.
    let runs = futures::future::join(run(&both.etcd), run(&both.raftery));
    let ended = tokio::time::timeout(PROGRAM_TIMEOUT, runs).await;
    let (etcd, raftery) = ended.expect("the program ends with both systems");
    let answers = Answers { etcd, raftery };
    both.check_same(what, &answers);
    answers.raftery.expect("the program succeeds");
}

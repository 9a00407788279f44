//! Disturbs the machines and the control plane of the development cluster. These functions block
//! their thread; spawned tasks such as writers keep running.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::environment;
use crate::undo::{Undo, run_blocking};

const TIMEOUT: &str = "--timeout=240s";
/// A drain may wait until three members have moved.
const DRAIN_TIMEOUT: &str = "--timeout=600s";

/// Runs `hack/devcluster/node` and returns its standard output.
pub fn node(arguments: &[&str]) -> Result<String> {
    run_blocking(script(arguments)?)
}

/// Runs `hack/devcluster/add`. The additions stay until the cluster is removed.
pub fn add(names: &[&str]) -> Result<()> {
    let script = environment::checkout("hack/devcluster/add");
    run_blocking(command(&script, names)?).map(drop)
}

/// Gives a loaded image another name on all machines, as a copy to another registry would.
pub fn tag_image(image: &str, name: &str) -> Result<()> {
    for machine in ["n1", "n2", "n3"] {
        node(&["tag", machine, image, name])?;
    }
    Ok(())
}

/// Keeps new pods from being scheduled on any machine.
pub fn cordon_all() -> Result<Undo> {
    let all = "--selector=kubernetes.io/hostname";
    let undo = Undo::with([kubectl(&["uncordon", all])?]);
    run_blocking(kubectl(&["cordon", all])?)?;
    Ok(undo)
}

/// Evicts all pods of a machine. Waits while a disruption budget forbids that.
pub fn drain(machine: &str) -> Result<Undo> {
    let undo = Undo::with([kubectl(&["uncordon", machine])?]);
    let mut drain = kubectl(&["drain", machine, DRAIN_TIMEOUT])?;
    drain.args(["--ignore-daemonsets", "--delete-emptydir-data"]);
    run_blocking(drain)?;
    Ok(undo)
}

/// Kills all processes of a machine at once.
pub fn power_off(machine: &str) -> Result<Undo> {
    let undo = Undo::with([
        script(&["start", machine])?,
        kubectl(&["wait", "node", machine, "--for=create", TIMEOUT])?,
        kubectl(&["wait", "node", machine, "--for=condition=Ready", TIMEOUT])?,
    ]);
    node(&["kill", machine])?;
    Ok(undo)
}

/// Deletes a machine with its volumes and its Node. An empty machine takes its place afterwards.
pub fn destroy(machine: &str) -> Result<Undo> {
    let undo = power_off(machine)?;
    node(&["wipe", machine])?;
    run_blocking(kubectl(&["delete", "node", machine])?)?;
    Ok(undo)
}

/// Lets the API server hang. Requests that were sent meanwhile are executed late.
///
/// A controller manager with leader election would lose its Lease and restart. This one has none,
/// and would take all machines for lost. So it is stopped as well, and restarted afterwards.
pub fn stop_api_server() -> Result<Undo> {
    let undo = Undo::with([
        script(&["sig", "cp", "apiserver", "CONT"])?,
        script(&["sig", "cp", "controller-manager", "KILL"])?,
    ]);
    node(&["sig", "cp", "controller-manager", "STOP"])?;
    node(&["sig", "cp", "apiserver", "STOP"])?;
    Ok(undo)
}

fn script(arguments: &[&str]) -> Result<Command> {
    command(&environment::checkout("hack/devcluster/node"), arguments)
}

fn kubectl(arguments: &[&str]) -> Result<Command> {
    command(&environment::tool("kubectl")?, arguments)
}

fn command(program: &Path, arguments: &[&str]) -> Result<Command> {
    ensure!(
        environment::is_devcluster(),
        "this test only runs on the development cluster; start it with hack/devcluster/run"
    );
    let mut command = Command::new(program);
    command.args(arguments);
    Ok(command)
}

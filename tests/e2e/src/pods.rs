//! Injects faults into pods of the development cluster. Its Kubernetes nodes are namespaces of this
//! machine, so tests can signal their processes and access their volumes as directories.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use rustix::process::{Pid, Signal, kill_process};

use crate::kube::{Kube, OPERATOR_NAMESPACE, RaftCluster};
use crate::machines;

/// The kernel truncates process names to 15 characters.
const NODE_PROCESS: &str = "raftery-node";
const OPERATOR_PROCESS: &str = "raftery-operato";

/// Freezes a member's process. Its connections stay open, but nothing responds.
pub async fn freeze(cluster: &RaftCluster, ordinal: u32) -> Result<()> {
    signal(&cluster.pod(ordinal).await?, NODE_PROCESS, Signal::STOP)
}

/// A member that responds slowly. Its process is stopped for 400 ms of every half second, until
/// this value is dropped.
pub struct SlowedMember {
    processes: Arc<Mutex<Vec<Pid>>>,
}

const STOPPED_TIME: Duration = Duration::from_millis(400);
const RUNNING_TIME: Duration = Duration::from_millis(100);

/// Makes a member slow.
pub async fn slow_down(cluster: &RaftCluster, ordinal: u32) -> Result<SlowedMember> {
    let pod = cluster.pod(ordinal).await?;
    let processes = processes(&pod.uid().context("a pod has a UID")?, NODE_PROCESS)?;
    ensure!(
        !processes.is_empty(),
        "no {NODE_PROCESS} runs in pod {}",
        pod.name_any()
    );
    let processes = Arc::new(Mutex::new(processes));
    let slowed = Arc::clone(&processes);
    tokio::spawn(async move {
        for (signal, lasts) in [(Signal::STOP, STOPPED_TIME), (Signal::CONT, RUNNING_TIME)]
            .into_iter()
            .cycle()
        {
            if !signal_nodes(&mut slowed.lock().expect("no holder panics"), signal) {
                return;
            }
            tokio::time::sleep(lasts).await;
        }
    });
    Ok(SlowedMember { processes })
}

/// Signals the processes that are still nodes. Returns whether any are left. They may end at any
/// time.
fn signal_nodes(processes: &mut Vec<Pid>, signal: Signal) -> bool {
    processes.retain(|process| is_node(*process) && kill_process(*process, signal).is_ok());
    !processes.is_empty()
}

impl Drop for SlowedMember {
    fn drop(&mut self) {
        let mut processes = self.processes.lock().expect("no holder panics");
        signal_nodes(&mut processes, Signal::CONT);
        // An empty list ends the task.
        processes.clear();
    }
}

/// Returns whether a process is still a node. The kernel reuses process IDs.
fn is_node(process: Pid) -> bool {
    let name = format!("/proc/{}/comm", process.as_raw_nonzero());
    fs::read_to_string(name).is_ok_and(|name| name.trim_end() == NODE_PROCESS)
}

/// The volume of a running member.
pub struct Disk {
    directory: PathBuf,
    pod: Pod,
}

impl Disk {
    pub async fn of(cluster: &RaftCluster, ordinal: u32) -> Result<Self> {
        let claim = cluster.claim(ordinal).await?;
        let volume = claim.spec.and_then(|spec| spec.volume_name);
        let volume = volume.context("the volume claim is not bound")?;
        let directory = machines::node(&["volume", &cluster.machine(ordinal).await?, &volume])?;
        Ok(Self {
            directory: directory.trim_end().into(),
            pod: cluster.pod(ordinal).await?,
        })
    }

    /// Deletes all files and restarts the container, as if the disk was lost. This works without
    /// the API server.
    pub fn empty(self) -> Result<()> {
        // Stop the process first, so that it writes nothing while the files are deleted.
        signal(&self.pod, NODE_PROCESS, Signal::STOP)?;
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            if path.is_dir() {
                fs::remove_dir_all(&path)?;
            } else {
                fs::remove_file(&path)?;
            }
        }
        signal(&self.pod, NODE_PROCESS, Signal::KILL)
    }
}

/// Kills a replica of the operator, so that it cannot release its Lease, and deletes its pod.
pub async fn kill_operator(pod: &Pod) -> Result<()> {
    let kube = Kube::at(OPERATOR_NAMESPACE).await?;
    signal(pod, OPERATOR_PROCESS, Signal::KILL)?;
    kube.kubectl(&[
        "delete",
        "pod",
        &pod.name_any(),
        "--grace-period=0",
        "--force",
    ])
    .await?;
    Ok(())
}

/// Signals all processes with this name in a pod.
fn signal(pod: &Pod, name: &str, signal: Signal) -> Result<()> {
    let uid = pod.uid().context("a pod has a UID")?;
    let processes = processes(&uid, name)?;
    ensure!(
        !processes.is_empty(),
        "no {name} runs in pod {}",
        pod.name_any()
    );
    for process in processes {
        kill_process(process, signal).with_context(|| format!("cannot signal {name}"))?;
    }
    Ok(())
}

/// Finds the processes of a pod by their control group, whose name contains the pod's UID.
fn processes(uid: &str, name: &str) -> Result<Vec<Pid>> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Ok(id) = entry.file_name().to_string_lossy().parse::<i32>() else {
            continue;
        };
        // A process may end while this function reads its files.
        let read = |file: &str| fs::read_to_string(entry.path().join(file)).unwrap_or_default();
        let in_pod = read("cgroup")
            .replace('_', "-")
            .contains(&format!("pod{uid}"));
        if in_pod && read("comm").trim_end() == name {
            found.extend(Pid::from_raw(id));
        }
    }
    Ok(found)
}

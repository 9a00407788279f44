//! Injects faults into pods of the development cluster. Its Kubernetes nodes are namespaces of this
//! machine, so tests can signal their processes and access their volumes as directories.

use std::collections::BTreeSet;
use std::fs;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use rustix::process::{Pid, Signal, kill_process};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::claims::{copy_directory, empty_directory};
use crate::kube::{Kube, OPERATOR_NAMESPACE, RaftCluster};
use crate::{machines, wait};

/// The kernel truncates process names to 15 characters.
const NODE_PROCESS: &str = "raftery-node";
const OPERATOR_PROCESS: &str = "raftery-operato";
/// Holds the namespaces of a pod.
const PAUSE_PROCESS: &str = "pause";
/// The state of a listening socket in /proc/net/tcp.
const LISTENING: &str = "0A";
const STOP_LIMIT: Duration = Duration::from_secs(30);

/// Freezes a member's process. Its connections stay open, but nothing responds.
pub async fn freeze(cluster: &RaftCluster, ordinal: u32) -> Result<()> {
    signal(&cluster.pod(ordinal).await?, NODE_PROCESS, Signal::STOP)
}

/// Lets the frozen member in this pod continue. Fails if its process is gone.
pub fn thaw(pod: &Pod) -> Result<()> {
    signal(pod, NODE_PROCESS, Signal::CONT)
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

    /// Reads a text file. `path` is relative to the volume.
    pub fn read(&self, path: &str) -> Result<String> {
        let path = self.directory.join(path);
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    }

    /// Copies the volume as it is at one moment, like a snapshot. The member is frozen meanwhile.
    pub async fn copy_to(&self, directory: &Path) -> Result<()> {
        signal(&self.pod, NODE_PROCESS, Signal::STOP)?;
        let stopped = async || ensure_stopped(&self.pod);
        let stopped = wait::until("the member has stopped", STOP_LIMIT, stopped).await;
        let copied = stopped.and_then(|_| copy_directory(&self.directory, directory));
        signal(&self.pod, NODE_PROCESS, Signal::CONT)?;
        copied
    }

    /// Deletes all files and restarts the container, as if the disk was lost. This works without
    /// the API server.
    pub fn empty(self) -> Result<()> {
        // Stop the process first, so that it writes nothing while the files are deleted.
        signal(&self.pod, NODE_PROCESS, Signal::STOP)?;
        empty_directory(&self.directory)?;
        signal(&self.pod, NODE_PROCESS, Signal::KILL)
    }
}

/// The network namespace of a running pod.
pub struct Network {
    process: PathBuf,
}

impl Network {
    pub fn of(pod: &Pod) -> Result<Self> {
        let pause = processes(&pod.uid().context("a pod has a UID")?, PAUSE_PROCESS)?.pop();
        let pause = pause.with_context(|| format!("pod {} does not run here", pod.name_any()))?;
        Ok(Self {
            process: format!("/proc/{}", pause.as_raw_nonzero()).into(),
        })
    }

    /// Starts a pod that does nothing. `labels` has the form `a=b,c=d`.
    pub async fn of_new_pod(kube: &Kube, name: &str, labels: &str) -> Result<Self> {
        let image = "--image=localhost/raftery-pause:dev";
        kube.kubectl(&["run", name, image, "--labels", labels])
            .await?;
        let ready = "--for=condition=Ready";
        kube.kubectl(&["wait", "pod", name, ready, "--timeout=150s"])
            .await?;
        Self::of(&kube.objects().get(name).await?)
    }

    /// Returns the TCP ports on which anything in the pod listens, on whichever address.
    pub fn listening_ports(&self) -> Result<BTreeSet<u16>> {
        let read = |file| fs::read_to_string(self.process.join(file));
        // A kernel may lack IPv6.
        let sockets = read("net/tcp")? + &read("net/tcp6").unwrap_or_default();
        let mut ports = BTreeSet::new();
        for socket in sockets.lines() {
            if let [_, local, _, LISTENING, ..] = socket.split_whitespace().collect::<Vec<_>>()[..]
                && let Some((_, port)) = local.split_once(':')
            {
                ports.insert(u16::from_str_radix(port, 16)?);
            }
        }
        Ok(ports)
    }

    /// Runs `work` so that its connections come from the pod. Blocks this thread meanwhile.
    pub fn run<T: Send>(&self, work: impl Future<Output = Result<T>> + Send) -> Result<T> {
        let namespace = fs::File::open(self.process.join("ns/net"))?;
        let inside = || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().build()?.block_on(work)
        };
        std::thread::scope(|scope| scope.spawn(inside).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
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

/// Returns the ID of the operator's process in this pod.
pub fn operator_process(pod: &Pod) -> Result<i32> {
    let found = processes(&pod.uid().unwrap_or_default(), OPERATOR_PROCESS)?;
    Ok(found
        .first()
        .context("the operator does not run")?
        .as_raw_pid())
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

/// Fails while a thread of the node runs. A thread finishes its system call before it stops.
fn ensure_stopped(pod: &Pod) -> Result<()> {
    for process in processes(&pod.uid().context("a pod has a UID")?, NODE_PROCESS)? {
        for thread in fs::read_dir(format!("/proc/{}/task", process.as_raw_nonzero()))? {
            let stat = fs::read_to_string(thread?.path().join("stat"))?;
            ensure!(stat.contains(") T "), "a thread runs: {stat}");
        }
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

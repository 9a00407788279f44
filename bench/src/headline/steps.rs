//! The CPU time of a put in each step that only one thread can work on, on the member where it is longest.

use anyhow::{Context, Result};
use raftery_rig::procfs;

use super::{Headline, MEMBERS};
use crate::cluster::{Cluster, System};
use crate::figures::{FigureKind, Table};
use crate::go_workload::GoWorkload;
use crate::results::WHOLE_MEMBER;

/// The labels of `raftery_step_cpu_seconds_total`.
const TASKS: [&str; 3] = ["driver", "apply", "peers"];
const SUBJECTS: [&str; 5] = [
    "Raft's driver",
    "applying",
    "all connections to peers",
    "writing the log",
    WHOLE_MEMBER,
];
const THREADS: u32 = 4;

/// Members and load share all cores here, so that the threads really run at the same time.
pub(super) async fn measure(run: &Headline, table: &mut Table, threads: Option<u32>) -> Result<()> {
    let (runner, system) = (&run.runner, System::Raftery);
    let threads = format!(
        "--runtime-threads={}",
        threads.filter(|n| *n > 1).unwrap_or(THREADS)
    );
    let mut cluster = runner
        .programs
        .start(system, MEMBERS, &[&threads], None)
        .await?;
    let (lean, _) = runner.fill(&cluster, system, runner.keys()).await?;
    let (revision, before) = read(&mut cluster).await?;
    let outcome = run
        .go
        .run(GoWorkload::Put, None, &run.target(&cluster))
        .await?;
    let (last_revision, after) = read(&mut cluster).await?;
    for (step, subject) in SUBJECTS.into_iter().enumerate() {
        let members = after.iter().zip(&before);
        let seconds = members
            .map(|(after, before)| after[step] - before[step])
            .fold(0.0, f64::max);
        let micros = seconds * 1e6 / (last_revision - revision);
        table.add(subject, FigureKind::ServerCpu, true, micros);
        runner
            .progress
            .print(&format!("        {subject}: {micros:.2} µs"));
    }
    table.marks.extend(outcome.problems());
    runner.remove_cluster(cluster, lean).await
}

/// Returns the revision, and for each member the seconds of each subject.
async fn read(cluster: &mut Cluster) -> Result<(f64, Vec<Vec<f64>>)> {
    let (mut revision, mut members) = (0.0, Vec::new());
    for member in cluster.members() {
        let mut seconds = Vec::new();
        for task in TASKS {
            let series = format!("raftery_step_cpu_seconds_total{{step=\"{task}\"}}");
            seconds.push(member.read_metric(&series).await?);
        }
        let id = member.process()?.id();
        seconds.push(log_thread_seconds(id)?);
        seconds.push(procfs::cpu_time(&[id])?.as_secs_f64());
        revision = member
            .read_metric("etcd_debugging_mvcc_current_revision")
            .await?;
        members.push(seconds);
    }
    Ok((revision, members))
}

fn log_thread_seconds(process: u32) -> Result<f64> {
    let nanos = |thread: std::fs::DirEntry| {
        let read = |name| std::fs::read_to_string(thread.path().join(name)).ok();
        let times = read("schedstat").filter(|_| read("comm").as_deref() == Some("wal\n"))?;
        times.split(' ').next()?.parse::<f64>().ok()
    };
    let found = std::fs::read_dir(format!("/proc/{process}/task"))?
        .flatten()
        .find_map(nanos);
    Ok(
        found.with_context(|| format!("process {process} has no thread `wal` with a schedstat"))?
            / 1e9,
    )
}

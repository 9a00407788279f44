//! Black-box tests: clients on all members record their requests while faults are injected. Then
//! the history is checked for linearizability.
//!
//! `SEED=N` repeats a run's random choices: the clients' requests, the faults and their times.
//! Scheduling still differs from run to run, so a failed run also keeps its history.

mod disks;
mod kills;
mod leases;
mod mixed;
mod network;
mod pauses;

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::{seed, slowfs};
use raftery_e2e::etcd;
use raftery_e2e::linear::{self, Answer, History};
use raftery_e2e::proxy::Network;
use raftery_e2e::recorder::{self, Recorder};
use raftery_e2e::report::Progress;
use raftery_e2e::slowfs::SlowFs;

/// Time limit for everything that a healthy cluster must do.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit of the linearizability check for one key.
const CHECK_LIMIT: Duration = Duration::from_secs(10);
/// Minimum number of answered operations for a meaningful run.
const ANSWERS_MIN: usize = 500;
const MEMBERS: usize = 3;
/// The size of `examples/production.yaml`. The leader and one follower are no majority here.
const PRODUCTION_MEMBERS: usize = 5;

/// A cluster with recording clients and fault injection.
struct Trial {
    rng: Rng,
    progress: Progress,
    recorder: Recorder,
    /// Disks with faults, in the order of the members, or empty. Must be dropped before the
    /// cluster, because a process that waits for a frozen disk can't be killed.
    disks: Vec<SlowFs>,
    network: Network,
    has_zones: bool,
    cluster: Cluster,
}

impl Trial {
    async fn start() -> Result<Self> {
        Self::with_members(MEMBERS).await
    }

    async fn with_members(members: usize) -> Result<Self> {
        Self::with(Vec::new(), Cluster::new(members)?).await
    }

    /// Starts members that serve reads by a lease.
    async fn with_leases() -> Result<Self> {
        let mut cluster = Cluster::new(MEMBERS)?;
        for node in &mut cluster.nodes {
            node.set("lease-reads", "true");
        }
        Self::with(Vec::new(), cluster).await
    }

    /// Starts members whose disks can fail.
    async fn with_disks(members: usize) -> Result<Self> {
        let mut cluster = Cluster::new(members)?;
        let directory = cluster.directory().to_owned();
        let mut disks = Vec::new();
        for node in &mut cluster.nodes {
            let disk = SlowFs::mount(&slowfs()?, &directory, &node.name)?;
            node.set_data_parent(disk.directory());
            disks.push(disk);
        }
        Self::with(disks, cluster).await
    }

    async fn with(disks: Vec<SlowFs>, mut cluster: Cluster) -> Result<Self> {
        let mut rng = Rng::with_seed(seed()?);
        let (network, proxy_ports) = Network::between(cluster.node_addresses()).await?;
        cluster.advertise(&proxy_ports);
        cluster.start().await?;
        let recorder = Recorder::start(cluster.client_urls(), &mut rng).await?;
        let trial = Self {
            rng,
            progress: Progress::default(),
            recorder,
            disks,
            network,
            has_zones: false,
            cluster,
        };
        trial.wait_until_all_ready().await?;
        Ok(trial)
    }

    fn members(&self) -> usize {
        self.cluster.nodes.len()
    }

    /// Returns the index of the leader.
    async fn leader(&self) -> Result<usize> {
        Ok(self.cluster.leader(TIMEOUT).await?.0)
    }

    /// Returns the index of a random follower.
    async fn follower(&mut self) -> Result<usize> {
        let leader = self.leader().await?;
        Ok(self.other_than(leader))
    }

    /// Returns the index of another random member.
    fn other_than(&mut self, index: usize) -> usize {
        (index + self.rng.usize(1..self.members())) % self.members()
    }

    /// Waits for a random time in this range of milliseconds.
    async fn wait(&mut self, ms: std::ops::Range<u64>) {
        tokio::time::sleep(Duration::from_millis(self.rng.u64(ms))).await;
    }

    /// Waits until every member acknowledges writes.
    async fn wait_until_all_ready(&self) -> Result<()> {
        for index in 0..self.members() {
            self.recorder.serves(Some(index), TIMEOUT).await?;
        }
        Ok(())
    }

    /// Prints a fault and the name of the affected member.
    fn print(&self, what: &str, index: usize) {
        let name = &self.cluster.nodes[index].name;
        self.progress.print(format!("{what}: {name}"));
    }

    /// Ends a trial after all faults were healed. Checks that all members answer, that their data
    /// is equal, and that the history is linearizable.
    async fn finish(self) -> Result<()> {
        self.wait_until_all_ready().await?;
        let history = self.recorder.stop().await;
        self.cluster.wait_until_caught_up(TIMEOUT).await?;
        let mut contents = Vec::new();
        for url in self.cluster.client_urls() {
            // After a linearizable read, a local read shows everything acknowledged before.
            etcd::client(&[&url]).await?.get("caught up?", None).await?;
            contents.push(etcd::read_locally(&url, recorder::PREFIX).await?);
        }
        ensure!(
            contents.iter().all(|content| *content == contents[0]),
            "members have different data: {contents:?}"
        );
        self.progress.print(summary(&history));
        ensure!(
            history.answered() >= ANSWERS_MIN,
            "too few answered operations"
        );
        let file = self.cluster.directory().join("history.txt");
        std::fs::write(&file, describe(&history))?;
        linear::check(&history, CHECK_LIMIT)
            .with_context(|| format!("the history is in {}", file.display()))?;
        self.progress.print("linearizable");
        Ok(())
    }
}

fn summary(history: &History) -> String {
    let count = |is: fn(&Answer) -> bool| {
        let answers = history.operations.iter().map(|one| &one.answer);
        answers.filter(|answer| is(answer)).count()
    };
    format!(
        "{} operations: {} reads, {} writes, {} comparisons that failed, {} without an answer",
        history.operations.len(),
        count(|answer| matches!(answer, Answer::Got { .. })),
        count(|answer| matches!(answer, Answer::Written { .. })),
        count(|answer| matches!(answer, Answer::Differed { .. })),
        count(|answer| *answer == Answer::Unknown),
    )
}

fn describe(history: &History) -> String {
    let mut operations: Vec<_> = history.operations.iter().collect();
    operations.sort_by_key(|operation| operation.invoked);
    let mut text = String::new();
    for operation in operations {
        writeln!(text, "{operation}").expect("writing to a String can't fail");
    }
    text
}

//! `make demo`: installs the Helm chart, creates a cluster, lets its leader fail, scales it and
//! shows its ledger, with the real tools.
//!
//! `hack/demo.sh` runs it after loading the images. It only needs access to the API server, so it
//! works on any cluster. It can be run repeatedly: every step continues from the current state.

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use comfy_table::Table;
use comfy_table::presets::ASCII_FULL_CONDENSED;
use mongodb::bson::{Document, deserialize_from_document};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::kube::{
    Kube, OPERATOR_NAMESPACE, PortForward, RaftCluster, Status, credentials_in,
};
use raftery_e2e::operator::Installation;
use raftery_e2e::report::Progress;
use raftery_e2e::{environment, mongo, pods, process, wait};
use raftery_export::{Header, INTERVALS_COLLECTION, Interval, REWARDS_COLLECTION, Reward};
use tokio::process::Command;

const STEP_COUNT: u32 = 7;
/// Time limit of each step, generous enough for a slow machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);
const NAMESPACE: &str = "default";
const PRINTED_ROWS: i64 = 8;
const CLIENT_PORT: u16 = 2379;
const MONGODB_PORT: u16 = 27017;

#[tokio::main]
async fn main() -> Result<()> {
    let mut demo = Demo::new().await?;
    demo.install().await?;
    demo.apply().await?;
    demo.write_and_read().await?;
    demo.lose_the_leader().await?;
    demo.scale(5).await?;
    demo.scale(3).await?;
    demo.show_ledger().await?;
    println!();
    demo.progress.print("all steps done");
    Ok(())
}

struct Demo {
    kube: Kube,
    cluster: RaftCluster,
    progress: Progress,
    step: u32,
    /// Where `raftery env` saves the client certificate.
    certificates: tempfile::TempDir,
}

impl Demo {
    async fn new() -> Result<Self> {
        let kube = Kube::at(NAMESPACE).await?;
        Ok(Self {
            cluster: kube.cluster("demo"),
            kube,
            progress: Progress::default(),
            step: 0,
            certificates: tempfile::tempdir()?,
        })
    }

    fn begin(&mut self, what: &str) {
        self.step += 1;
        println!();
        self.progress
            .print(format!("Step {} of {STEP_COUNT}: {what}", self.step));
    }

    async fn install(&mut self) -> Result<()> {
        self.begin("install the operator with Helm");
        Installation::MAIN.install(&[]).await?;
        self.shell(&["get", "pods", "--namespace", OPERATOR_NAMESPACE])
            .await
    }

    async fn apply(&mut self) -> Result<()> {
        let path = environment::checkout("examples/demo.yaml");
        self.begin(&format!("kubectl apply -f {}", relative(&path)));
        let path = path.display().to_string();
        print!(
            "{}",
            indented(&self.kube.kubectl(&["apply", "--filename", &path]).await?)
        );
        let took = self.wait_until_settled().await?;
        self.progress
            .print(format!("ready after {:.1} s", took.as_secs_f64()));
        self.shell(&["get", "raftclusters,pods"]).await
    }

    async fn write_and_read(&mut self) -> Result<()> {
        self.begin("write and read with etcdctl, over mutual TLS");
        println!("    $ kubectl raftery env demo");
        let mut env = Command::new(environment::raftery()?);
        env.args(["env", "demo", "-n", NAMESPACE, "--dir"])
            .arg(self.certificates.path());
        print!("{}", indented(&process::run(&mut env).await?));
        for arguments in [
            vec!["put", "greeting", "hello from raftery"],
            vec!["get", "greeting"],
            vec!["member", "list", "--write-out=table"],
        ] {
            println!("    $ etcdctl {}", arguments.join(" "));
            print!("{}", indented(&self.etcdctl(&arguments).await?));
        }
        Ok(())
    }

    /// Lets the leader fail. In the development cluster its process is frozen, and the operator
    /// replaces the member. On other clusters processes can't be frozen, so the leader's pod is
    /// deleted.
    async fn lose_the_leader(&mut self) -> Result<()> {
        let can_freeze = environment::is_devcluster();
        self.begin(if can_freeze {
            "freeze the leader; the operator replaces it"
        } else {
            "delete the leader's pod; another member takes over"
        });
        let since = SystemTime::now();
        let ordinal = self.cluster.leader(STEP_TIMEOUT).await?;
        if can_freeze {
            self.freeze(ordinal).await?;
        } else {
            let pod = format!("demo-{ordinal}");
            self.shell(&["delete", "pod", &pod]).await?;
            let (leader, _) = wait::until("another member leads", STEP_TIMEOUT, async || {
                let leader = self.cluster.leader(STEP_TIMEOUT).await?;
                ensure!(leader != ordinal, "{pod} is still reported as the leader");
                Ok(leader)
            })
            .await?;
            self.progress
                .print(format!("demo-{leader} is the new leader"));
        }
        self.wait_until_settled().await?;
        let value = self
            .etcdctl(&["get", "--print-value-only", "greeting"])
            .await?;
        self.progress
            .print(format!("the value still exists: {}", value.trim()));
        self.progress
            .print("actions of the operator (Events of the RaftCluster):");
        for event in self.events(since).await? {
            println!("    {event}");
        }
        Ok(())
    }

    /// Freezes a member's process and waits until the operator has replaced the member. Its disk
    /// might still be useful, so an additional member takes over its vote first.
    async fn freeze(&self, ordinal: u32) -> Result<()> {
        let old = self.cluster.member_id(ordinal).await?;
        pods::freeze(&self.cluster, ordinal).await?;
        self.progress.print(format!(
            "demo-{ordinal}, the leader (member {old}), is frozen (SIGSTOP)"
        ));
        let mut printer = StatusPrinter::default();
        let (new, took) = wait::until("the member is replaced", STEP_TIMEOUT, async || {
            let status = self.cluster.status().await?;
            printer.print(&self.progress, &status);
            let new = status.member(ordinal).map_or(&old, |member| &member.id);
            ensure!(*new != old, "member {old} wasn't replaced yet");
            Ok(new.to_owned())
        })
        .await?;
        self.progress.print(format!(
            "demo-{ordinal} is now member {new}; the old member was replaced after {:.1} s",
            took.as_secs_f64(),
        ));
        Ok(())
    }

    async fn scale(&mut self, size: u32) -> Result<()> {
        self.begin(&format!("kubectl scale raftcluster demo --replicas={size}"));
        let replicas = format!("--replicas={size}");
        self.kube
            .kubectl(&["scale", "raftcluster", "demo", &replicas])
            .await?;
        let took = self.wait_until_settled().await?;
        self.progress.print(format!(
            "{size} voting members after {:.1} s",
            took.as_secs_f64()
        ));
        self.shell(&["get", "raftclusters,pods"]).await
    }

    async fn show_ledger(&mut self) -> Result<()> {
        self.begin("print the newest ledger rows in MongoDB");
        let status = self.cluster.status().await?;
        let rewards = self.newest_rows(REWARDS_COLLECTION).await?;
        print_table(
            REWARDS_COLLECTION,
            &REWARD_COLUMNS,
            rewards.iter().map(|row| reward_cells(row, &status)),
        )?;
        let intervals = self.newest_rows(INTERVALS_COLLECTION).await?;
        print_table(
            INTERVALS_COLLECTION,
            &INTERVAL_COLUMNS,
            intervals.iter().map(|row| interval_cells(row, &status)),
        )
    }

    async fn etcdctl(&self, arguments: &[&str]) -> Result<String> {
        let forward = PortForward::to_service(&self.kube, "demo-client", CLIENT_PORT).await?;
        Etcdctl::new(&[format!("https://127.0.0.1:{}", forward.port)])
            .with_credentials(Some(credentials_in(self.certificates.path())))
            .run(arguments)
            .await
    }

    async fn newest_rows(&self, collection: &str) -> Result<Vec<Document>> {
        let uri = self.cluster.secrets().mongodb_uri().await?;
        let (rows, _) = wait::until("rows are exported", STEP_TIMEOUT, async || {
            // kubectl stops forwarding when a connection is reset, so each attempt has its own.
            let forward = PortForward::to_service(&self.kube, "demo-mongodb", MONGODB_PORT).await?;
            let uri = mongo::with_local_port(&uri, forward.port)?;
            let rows = mongo::newest_rows(&uri, collection, PRINTED_ROWS).await?;
            ensure!(!rows.is_empty(), "{collection} is empty");
            Ok(rows)
        })
        .await?;
        Ok(rows)
    }

    /// Waits until the cluster matches its spec, and prints every change of its status.
    async fn wait_until_settled(&self) -> Result<Duration> {
        let mut printer = StatusPrinter::default();
        let ended = self.cluster.settled(STEP_TIMEOUT);
        tokio::pin!(ended);
        loop {
            tokio::select! {
                took = &mut ended => return took,
                () = tokio::time::sleep(Duration::from_millis(300)) => {
                    if let Ok(status) = self.cluster.status().await {
                        printer.print(&self.progress, &status);
                    }
                }
            }
        }
    }

    async fn shell(&self, arguments: &[&str]) -> Result<()> {
        println!("    $ kubectl {}", arguments.join(" "));
        print!("{}", indented(&self.kube.kubectl(arguments).await?));
        Ok(())
    }

    async fn events(&self, since: SystemTime) -> Result<Vec<String>> {
        let mut events = Vec::new();
        for event in self.cluster.events().await? {
            // A repeated event has the time of its last occurrence in its series.
            let series = event.series.and_then(|series| series.last_observed_time);
            let at = series.or(event.event_time).map(|time| time.0);
            let at: Option<SystemTime> = at.map(SystemTime::from);
            if let Some(at) = at.filter(|at| *at >= since) {
                let line = format!(
                    "{:8} {:24} {}",
                    event.type_.unwrap_or_default(),
                    event.reason.unwrap_or_default(),
                    event.message.unwrap_or_default(),
                );
                events.push((at, line));
            }
        }
        events.sort();
        Ok(events.into_iter().map(|(_, line)| line).collect())
    }
}

/// The last printed status, used to print only changes.
#[derive(Default)]
struct StatusPrinter {
    line: String,
}

impl StatusPrinter {
    fn print(&mut self, progress: &Progress, status: &Status) {
        let line = format!(
            "{} ready, leader {}: {}",
            status.ready_replicas,
            status.leader.as_deref().unwrap_or("unknown"),
            status.plan.as_deref().unwrap_or("no plan yet"),
        );
        if line != self.line {
            progress.print(format!("  {line}"));
            self.line = line;
        }
    }
}

const REWARD_COLUMNS: [&str; 7] = ["term", "window", "at", "member", "kind", "points", "reason"];

fn reward_cells(row: &Document, status: &Status) -> Result<Vec<String>> {
    let header: Header = deserialize_from_document(row.clone())?;
    let reward: Reward = deserialize_from_document(row.clone())?;
    Ok(vec![
        header.term.to_string(),
        header.window.to_string(),
        header.at.try_to_rfc3339_string()?,
        member(&header, status),
        reward.kind,
        reward.points.to_string(),
        reward.reason,
    ])
}

const INTERVAL_COLUMNS: [&str; 7] = [
    "term",
    "window",
    "member",
    "heartbeats acknowledged/sent",
    "append p50/p95 [us]",
    "last heard [ms]",
    "lag [entries]",
];

fn interval_cells(row: &Document, status: &Status) -> Result<Vec<String>> {
    let header: Header = deserialize_from_document(row.clone())?;
    let interval: Interval = deserialize_from_document(row.clone())?;
    let or_dash = |number: Option<i64>| number.map_or("-".to_owned(), |number| number.to_string());
    Ok(vec![
        header.term.to_string(),
        header.window.to_string(),
        member(&header, status),
        format!(
            "{}/{}",
            interval.heartbeats_acknowledged, interval.heartbeats_sent
        ),
        format!(
            "{}/{}",
            or_dash(interval.append_p50_us),
            or_dash(interval.append_p95_us)
        ),
        or_dash(interval.last_heard_ms),
        interval.lag_entries.to_string(),
    ])
}

fn member(header: &Header, status: &Status) -> String {
    let id = header.member.as_deref().unwrap_or("-");
    let id = id.trim_start_matches('0');
    match status.members.iter().find(|member| member.id == id) {
        Some(member) => format!("{id} (demo-{})", member.ordinal),
        None => format!("{id} (removed)"),
    }
}

fn print_table(
    collection: &str,
    columns: &[&str],
    rows: impl Iterator<Item = Result<Vec<String>>>,
) -> Result<()> {
    let mut table = Table::new();
    table.load_style(ASCII_FULL_CONDENSED);
    table.set_header(columns);
    for row in rows {
        table.add_row(row?);
    }
    println!("\n    {collection}\n{}", indented(&table.to_string()));
    Ok(())
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("    {line}\n")).collect()
}

fn relative(path: &Path) -> String {
    let from = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(from)
        .unwrap_or(path)
        .display()
        .to_string()
}

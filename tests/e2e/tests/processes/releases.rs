//! Data directories that earlier releases have written (`tests/releases`) open whole.

mod first;
mod ledger;
mod protections;
mod upgrade;
mod version_11;

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::checkout;
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{http, process, wait};
use raftery_state::ClusterVersion;
use serde::Deserialize;
use serde_json::Value;
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The size of segments with which the samples were written.
const SEGMENT_BYTES: u64 = 1 << 20;
/// The fields of etcdctl's output that depend on the member, its ports and the time.
const PASSING: [&str; 4] = ["member_id", "raft_term", "Endpoint", "clientURLs"];
/// By default, an upgrade raises the cluster version up to this one at once, and holds higher ones for a day.
const WITHOUT_TRIAL: ClusterVersion = ClusterVersion(10);

/// What the release itself reported before it was killed.
#[derive(Deserialize)]
struct Expected {
    members: Vec<ExpectedMember>,
    answers: Vec<ExpectedAnswer>,
    /// The rows of `GET /ledger`.
    ledger: Vec<Value>,
    /// The option with which etcdctl logs in as root, if authentication is on.
    login: Option<String>,
    #[serde(default)]
    attempts: Vec<ExpectedAttempt>,
}

#[derive(Deserialize)]
struct ExpectedMember {
    peer_url: String,
}

/// A run of etcdctl.
#[derive(Deserialize)]
struct ExpectedAnswer {
    arguments: Vec<String>,
    output: Value,
}

/// A run of etcdctl that tests a password or a right, and changes no key.
#[derive(Deserialize)]
struct ExpectedAttempt {
    arguments: Vec<String>,
    /// A part of the error message, if the release has refused the request.
    refusal: Option<String>,
}

/// The members of a sample, run by this build.
struct Sample {
    cluster: Cluster,
    expected: Expected,
    /// The cluster version at which an upgraded cluster stays during the trial.
    version: ClusterVersion,
    /// Peer URLs are part of the data, so only one test on this machine can use them at a time.
    _lock: UnixListener,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_c1f489c_opens_whole() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("c1f489c/cluster", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_7ee7e3b_opens_whole() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("7ee7e3b/cluster", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_7ee7e3b_has_imported_opens_whole() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("7ee7e3b/imported", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_7ee7e3b_has_recovered_opens_whole() -> Outcome {
    Ok(check_recovered("7ee7e3b/recovered").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_7ee7e3b_has_saved_is_imported_whole() -> Outcome {
    Ok(check_snapshot(&Sample::unpack("7ee7e3b/recovered", 1).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_8ce56de_has_imported_opens_whole() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("8ce56de/imported", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_8ce56de_has_recovered_opens_whole() -> Outcome {
    Ok(check_recovered("8ce56de/recovered").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_8ce56de_has_saved_is_imported_whole() -> Outcome {
    Ok(check_snapshot(&Sample::unpack("8ce56de/recovered", 1).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_8ce56de_keeps_passwords_and_rights() -> Outcome {
    let mut sample = Sample::unpack("8ce56de/users", 3).await?;
    assert!(!sample.expected.attempts.is_empty());
    Ok(check_opens_whole(&mut sample).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_8ce56de_keeps_passwords_and_rights() -> Outcome {
    Ok(check_snapshot(&Sample::unpack("8ce56de/users", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_into_which_c7dbcb5_has_moved_etcd_opens_whole() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("c7dbcb5/moved", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_55d917d_that_was_idle_opens_whole() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("55d917d/idle", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_55d917d_has_saved_is_imported_whole() -> Outcome {
    Ok(check_snapshot(&Sample::unpack("55d917d/idle", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_017d173_with_packed_values_opens_whole() -> Outcome {
    let mut sample = Sample::unpack("017d173/packed", 3).await?;
    check_snapshot(&sample).await?;
    Ok(check_opens_whole(&mut sample).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_2722d14_opens_whole() -> Outcome {
    let mut sample = Sample::unpack("2722d14/packed", 3).await?;
    check_snapshot(&sample).await?;
    Ok(check_opens_whole(&mut sample).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_2722d14_keeps_passwords_and_rights() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("2722d14/users", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_abc3df3_with_marks_opens_whole() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("abc3df3/users", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_member_of_397963e_keeps_its_quotas() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("397963e/quotas", 1).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_staged_import_of_c476c8a_opens_whole() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("c476c8a/quotas", 1).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_a4eb949_opens_whole() -> Outcome {
    let mut sample = Sample::unpack("a4eb949/packed", 3).await?;
    check_snapshot(&sample).await?;
    Ok(check_opens_whole(&mut sample).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_a4eb949_keeps_passwords_and_rights() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("a4eb949/users", 3).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_member_of_a4eb949_keeps_its_quotas() -> Outcome {
    Ok(check_opens_whole(&mut Sample::unpack("a4eb949/quotas", 1).await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_63ef9bf_keeps_passwords_and_rights() -> Outcome {
    let mut sample = Sample::unpack("63ef9bf/users", 3).await?;
    check_snapshot(&sample).await?;
    Ok(check_opens_whole(&mut sample).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_member_of_63ef9bf_opens_whole() -> Outcome {
    Ok(check_recovered("63ef9bf/recovered").await?)
}

/// Checks the sample of a member that has continued alone twice after an import.
async fn check_recovered(name: &str) -> Result<()> {
    let mut sample = Sample::unpack(name, 1).await?;
    check_opens_whole(&mut sample).await?;
    let status = sample.cluster.nodes[0].admin()?.status().await?;
    assert_eq!(status.ended_lineages.len(), 2);
    assert!(status.import.is_some());
    Ok(())
}

/// Imports the snapshot of a sample into a new cluster, which must answer as the release did.
async fn check_snapshot(sample: &Sample) -> Result<()> {
    let mut cluster = Cluster::new(1)?;
    let file = sample.cluster.directory().join("saved.db");
    cluster.set("import-file", &file.display().to_string());
    if sample.expected.login.is_some() {
        cluster.nodes[0].start()?;
        sample.wait_until_root_reads(&cluster).await?;
    } else {
        cluster.start().await?;
    }
    let passing = [&PASSING[..], &["cluster_id"]].concat();
    sample.check_answers(&cluster.nodes[0], &passing).await
}

/// Checks a sample before and after a restart, and then revokes its leases.
async fn check_opens_whole(sample: &mut Sample) -> Result<()> {
    sample.start().await?;
    sample.check().await?;
    sample.check_during_and_after_the_trial().await?;

    // The leases still know their keys.
    let last = sample.cluster.nodes.last().context("no member")?;
    let etcdctl = Etcdctl::new(&[last.client_url()]);
    let list = etcdctl.json(&sample.with_login(&["lease", "list"])).await?;
    for lease in list["leases"].as_array().context("no leases")? {
        let id = format!("{:x}", lease["id"].as_i64().context("no ID")?);
        etcdctl
            .run(&sample.with_login(&["lease", "revoke", &id]))
            .await?;
    }
    for prefix in ["leased/", "app/leased"] {
        let get = sample.with_login(&["get", prefix, "--prefix"]);
        let left = sample.cluster.etcdctl().run(&get).await?;
        ensure!(left.trim().is_empty(), "{left}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_c1f489c_has_bloated_opens_whole_and_shrinks() -> Outcome {
    let mut sample = Sample::unpack("c1f489c/tombstones", 1).await?;
    let bloated = sample.store_bytes();
    assert!(
        bloated > 10 * SEGMENT_BYTES,
        "the store has {bloated} bytes"
    );
    sample.start().await?;
    sample.check().await?;
    crate::steady::bounded_files(&sample.cluster.nodes[0], SEGMENT_BYTES).await?;
    sample.restart().await?;
    sample.check().await?;
    Ok(())
}

impl Sample {
    async fn unpack(name: &str, size: usize) -> Result<Self> {
        // The samples of one kind have the same URLs in all releases, except for the first release.
        let kind = name.rsplit('/').next().unwrap_or(name);
        // An abstract socket excludes the tests of all users, and leaves no file.
        let lock = SocketAddr::from_abstract_name(format!("raftery-sample-{kind}"))?;
        let bind = async || Ok(UnixListener::bind_addr(&lock)?);
        let (lock, _) = wait::until("the URLs are free", Duration::from_mins(10), bind).await?;
        let mut cluster = Cluster::new(size)?;
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--gzip", "--no-same-owner", "--file"]);
        tar.arg(checkout(&format!("tests/releases/{name}.tar.gz")));
        process::run(tar.current_dir(cluster.directory())).await?;
        let expected = std::fs::read(cluster.directory().join("expected.json"))?;
        let expected: Expected = serde_json::from_slice(&expected)?;
        let members = cluster.nodes.iter().zip(&expected.members);
        let members: Vec<_> = members
            .map(|(node, it)| format!("{}={}", node.name, it.peer_url))
            .collect();
        for (node, member) in cluster.nodes.iter_mut().zip(&expected.members) {
            node.set("segment-bytes", &SEGMENT_BYTES.to_string());
            node.set("listen-peer-urls", &member.peer_url);
            node.set("initial-advertise-peer-urls", &member.peer_url);
            node.set("initial-cluster", &members.join(","));
        }
        let version = match name.starts_with("3616ba1/") {
            true => ClusterVersion(11),
            false => WITHOUT_TRIAL,
        };
        Ok(Self {
            cluster,
            expected,
            version,
            _lock: lock,
        })
    }

    /// Unlike `Cluster::start`, never deletes the data to try again.
    async fn start(&mut self) -> Result<()> {
        self.cluster.nodes.iter_mut().try_for_each(Node::start)?;
        if self.expected.login.is_some() {
            return self.wait_until_root_reads(&self.cluster).await;
        }
        self.cluster.wait_until_all_ready(TIMEOUT).await
    }

    /// Like `Cluster::wait_until_all_ready`, whose reads have no login.
    async fn wait_until_root_reads(&self, cluster: &Cluster) -> Result<()> {
        let get = self.with_login(&["get", "ready?"]);
        for node in &cluster.nodes {
            let etcdctl = Etcdctl::new(&[node.client_url()]);
            let what = format!("node {} answers root's reads", node.name);
            wait::until(&what, TIMEOUT, async || etcdctl.run(&get).await).await?;
        }
        Ok(())
    }

    /// Adds root's login to arguments of etcdctl, if authentication is on.
    fn with_login<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        let mut all = arguments.to_vec();
        all.extend(self.expected.login.as_deref());
        all
    }

    async fn restart(&mut self) -> Result<()> {
        self.cluster.nodes.iter_mut().try_for_each(Node::kill)?;
        self.start().await
    }

    /// Checks the sample after a restart at the version that it reaches by default, and at the highest one.
    async fn check_during_and_after_the_trial(&mut self) -> Result<()> {
        wait_for_held_version(&self.cluster, self.version).await?;
        self.restart().await?;
        self.check().await?;
        wait_for_held_version(&self.cluster, self.version).await?;
        if ClusterVersion::HIGHEST > self.version {
            self.cluster.set("upgrade-delay", "0s");
            self.restart().await?;
            wait_for_version(&self.cluster, ClusterVersion::HIGHEST).await?;
            self.restart().await?;
            self.check().await?;
        }
        Ok(())
    }

    /// Checks that each member answers as the release did.
    async fn check(&self) -> Result<()> {
        for node in &self.cluster.nodes {
            let checked = self.check_member(node).await;
            checked.with_context(|| format!("member {}", node.name))?;
        }
        Ok(())
    }

    async fn check_answers(&self, node: &Node, passing: &[&str]) -> Result<()> {
        let etcdctl = Etcdctl::new(&[node.client_url()]);
        for ExpectedAnswer { arguments, output } in &self.expected.answers {
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            let found = lasting(&etcdctl.json(&self.with_login(&arguments)).await?, passing);
            let expected = lasting(output, passing);
            ensure!(
                found == expected,
                "{arguments:?}: {found} instead of {expected}"
            );
        }
        for ExpectedAttempt { arguments, refusal } in &self.expected.attempts {
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            match (etcdctl.run(&arguments).await, refusal) {
                (Ok(_), None) => {}
                (Ok(_), Some(refusal)) => bail!("{arguments:?}: success instead of {refusal}"),
                (Err(error), Some(refusal)) if error.to_string().contains(refusal.as_str()) => {}
                (Err(error), _) => return Err(error),
            }
        }
        Ok(())
    }

    async fn check_member(&self, node: &Node) -> Result<()> {
        self.check_answers(node, &PASSING).await?;
        let batches = self.expected.ledger.len();
        let (_, page) =
            http::get(&format!("{}/ledger?limit={batches}", node.metrics_url())).await?;
        let page: Value = serde_json::from_str(&page)?;
        // Releases up to 0.12.0 print this count under an old name, or under both.
        let expected = Value::from(self.expected.ledger.clone()).to_string();
        let expected: Value =
            serde_json::from_str(&expected.replace("\"fillings\"", "\"disk_fills\""))?;
        ensure!(includes(&page["rows"], &expected), "the ledger differs");
        Ok(())
    }

    /// Returns the size of the files of the first member's store.
    fn store_bytes(&self) -> u64 {
        bytes_under(&self.cluster.nodes[0].data.join("store"))
    }
}

/// Returns true if the values are equal, except for fields that only `found` has.
fn includes(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Array(found), Value::Array(expected)) => {
            found.len() == expected.len() && found.iter().zip(expected).all(|(a, b)| includes(a, b))
        }
        (Value::Object(found), Value::Object(expected)) => (expected.iter())
            .all(|(name, value)| found.get(name).is_some_and(|it| includes(it, value))),
        _ => found == expected,
    }
}

/// Ignores files that a running member deletes meanwhile.
fn bytes_under(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| bytes_under(&entry.path()))
            .sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

/// Returns etcdctl's output without the fields in `passing`.
fn lasting(output: &Value, passing: &[&str]) -> Value {
    match output {
        Value::Array(items) => items.iter().map(|item| lasting(item, passing)).collect(),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .filter(|(name, _)| !passing.contains(&name.as_str()));
            let field = |(name, value): (&String, &Value)| match (name.as_str(), value.as_i64()) {
                // What is left of a lease, in hours: each is several minutes away from the next lower one.
                ("ttl", Some(left_s)) => (name.clone(), (left_s / 3_600).into()),
                _ => (name.clone(), lasting(value, passing)),
            };
            Value::Object(fields.map(field).collect())
        }
        other => other.clone(),
    }
}

/// Waits until an upgraded cluster has `version`, and a trial holds any higher one.
async fn wait_for_held_version(cluster: &Cluster, version: ClusterVersion) -> Result<()> {
    wait_for_version(cluster, version).await?;
    let next = (ClusterVersion::HIGHEST > version).then_some(ClusterVersion::HIGHEST.0);
    crate::versions::wait_for_trial(cluster, version.0, next).await
}

pub(crate) async fn wait_for_version(cluster: &Cluster, expected: ClusterVersion) -> Result<()> {
    for node in &cluster.nodes {
        wait::until("the node has the cluster version", TIMEOUT, async || {
            let version = node.metric("raftery_cluster_version").await?;
            ensure!(
                version == u64::from(expected.0),
                "{} has version {version}",
                node.name
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Writes a key, and checks that the three members have the same history up to there.
async fn check_equal_hashes(cluster: &mut Cluster) -> Result<()> {
    let put = cluster.nodes[0]
        .client()
        .await?
        .put("end", "", None)
        .await?;
    let revision = format!("--rev={}", put.header().context("no header")?.revision());
    cluster.wait_until_all_ready(TIMEOUT).await?;
    let hashes = cluster
        .etcdctl()
        .json(&["endpoint", "hashkv", &revision])
        .await?;
    let hash = |member: usize| hashes[member]["HashKV"]["hash"].as_u64();
    ensure!(
        hash(0).is_some() && hash(0) == hash(1) && hash(1) == hash(2),
        "{hashes}"
    );
    Ok(())
}

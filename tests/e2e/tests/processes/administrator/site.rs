//! The hosts, what the administrator knows about them, and what their members report.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::{environment, etcd, process, wait};
use raftery_proto::insight::insight_client::InsightClient;
use raftery_proto::insight::{MemberRequest, MemberResponse};
use tokio::process::Command;
use tokio::time::timeout;

pub(super) const TIMEOUT: Duration = Duration::from_secs(40);
/// The prefix of the keys whose loss the judge notices.
pub(super) const PREFIX: &str = "write-";
const VIEW_TIMEOUT: Duration = Duration::from_secs(4);
/// The cluster version from which members can prove a divergence.
const MARKS_LEADERSHIPS: u32 = 8;
const REPORTED_LINES: usize = 15;

pub(super) type Keys = BTreeSet<String>;

pub(super) struct Site {
    pub(super) hosts: Vec<Host>,
    /// The acknowledged writes that the administrator has not given up, by their keys.
    pub(super) writes: BTreeMap<String, Write>,
    /// The keys in the last snapshot.
    pub(super) snapshot: Option<Keys>,
    pub(super) journal: Vec<String>,
    began: Instant,
    /// Owns the directory, so it is dropped last.
    cluster: Cluster,
}

pub(super) struct Write {
    pub(super) revision: i64,
    /// The length of each host's log when the write was acknowledged.
    pub(super) log_ends: Vec<usize>,
}

pub(super) struct Host {
    pub(super) node: Node,
    /// The administrator takes it for a member.
    pub(super) is_member: bool,
    /// Its data directory is a member's, and nothing in it was deleted or swapped.
    pub(super) has_data: bool,
    pub(super) has_moved: bool,
    /// The keys that its data directory certainly has.
    pub(super) keys: Keys,
    /// The same for its copy, if there is one.
    pub(super) copy: Option<Keys>,
    /// The length of the log before the last start.
    log_offset: usize,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum State {
    Running,
    /// By the administrator.
    Stopped,
    /// By itself.
    Exited,
}

/// The state and the view of each host at one moment.
pub(super) struct Look {
    pub(super) states: Vec<State>,
    pub(super) views: Vec<Option<MemberResponse>>,
}

impl Site {
    pub(super) async fn started(size: usize) -> Result<Self> {
        let mut cluster = Cluster::started(size).await?;
        wait::until("the cluster version is raised", TIMEOUT, async || {
            let (_, leader) = cluster.leader(TIMEOUT).await?;
            ensure!(leader.cluster_version >= MARKS_LEADERSHIPS);
            Ok(())
        })
        .await?;
        if size > 1 {
            // As the installation guide says. Otherwise an emptied majority bootstraps another cluster, as with etcd.
            cluster.set("initial-cluster-state", "existing");
        }
        let nodes = std::mem::take(&mut cluster.nodes);
        Ok(Self {
            hosts: Vec::from_iter(nodes.into_iter().map(|node| Host::new(node, true))),
            writes: BTreeMap::new(),
            snapshot: None,
            journal: vec![format!("a cluster of {size} has started")],
            began: Instant::now(),
            cluster,
        })
    }

    pub(super) fn directory(&self) -> &Path {
        self.cluster.directory()
    }

    pub(super) fn note(&mut self, event: &str) {
        let seconds = self.began.elapsed().as_secs_f64();
        self.journal.push(format!("{seconds:5.1} s  {event}"));
    }

    /// Returns the index of the host that a remedy means.
    pub(super) fn find(&self, name: &str) -> Result<usize> {
        let url = name.strip_prefix("the member at ");
        let is_meant =
            |host: &Host| host.node.name == name || url == Some(host.peer_url().as_str());
        (self.hosts.iter().position(is_meant)).with_context(|| format!("no host is {name:?}"))
    }

    pub(super) async fn look(&mut self) -> Result<Look> {
        let views = join_all(self.hosts.iter().map(Host::view)).await;
        let states = self
            .hosts
            .iter_mut()
            .map(Host::state)
            .collect::<Result<Vec<_>>>()?;
        Ok(Look { states, views })
    }

    /// Runs a command in the administrator's shell, which has exported these endpoints as the installation guide says.
    pub(super) async fn shell(&self, line: &str, endpoints: &[String]) -> Result<String> {
        ensure!(
            !endpoints.is_empty(),
            "commands would use the default endpoint"
        );
        let programs = [
            environment::node()?,
            environment::raftery()?,
            environment::tool("etcdctl")?,
        ];
        let mut path = OsString::new();
        for program in programs {
            let program = std::path::absolute(program)?;
            path.push(program.parent().context("no directory")?);
            path.push(":");
        }
        path.push(std::env::var_os("PATH").context("PATH is not set")?);
        let mut command = Command::new("bash");
        command.args(["-c", line]).current_dir(self.directory());
        command
            .env_clear()
            .env("PATH", path)
            .env("HOME", self.directory());
        process::run(command.env("ETCDCTL_ENDPOINTS", endpoints.join(","))).await
    }

    /// Returns all that was done, and the end of each log.
    pub(super) fn report(&self) -> String {
        let mut lines = self.journal.clone();
        for host in &self.hosts {
            let (name, url) = (&host.node.name, host.peer_url());
            lines.push(format!("--- {name} at {url} had {:?}", host.keys));
            let log = host.node.log();
            let skipped = log.lines().count().saturating_sub(REPORTED_LINES);
            lines.extend(log.lines().skip(skipped).map(str::to_owned));
        }
        lines.join("\n")
    }
}

impl Host {
    pub(super) fn new(node: Node, has_data: bool) -> Self {
        Self {
            node,
            is_member: true,
            has_data,
            has_moved: false,
            keys: Keys::new(),
            copy: None,
            log_offset: 0,
        }
    }

    pub(super) fn peer_url(&self) -> String {
        let url = self.node.flag("initial-advertise-peer-urls");
        url.unwrap_or_default().to_owned()
    }

    pub(super) fn state(&mut self) -> Result<State> {
        let Some(process) = self.node.process.as_mut() else {
            return Ok(State::Stopped);
        };
        Ok(match process.exit_status()? {
            Some(_) => State::Exited,
            None => State::Running,
        })
    }

    /// Starts the member unless it runs. The flags replace the usual ones for this start.
    pub(super) fn start(&mut self, flags: &[(&str, &str)]) -> Result<()> {
        if self.state()? == State::Running {
            return Ok(());
        }
        let usual = self.node.settings.clone();
        for (flag, value) in flags {
            self.node.set(flag, value);
        }
        self.log_offset = self.node.log().len();
        let started = self.node.start();
        self.node.settings = usual;
        started
    }

    pub(super) async fn stop(&mut self) -> Result<()> {
        match self.node.process.take() {
            Some(process) => process.stop().await,
            None => Ok(()),
        }
    }

    pub(super) fn kill(&mut self) {
        drop(self.node.process.take());
    }

    /// Returns the messages of its last process.
    pub(super) fn messages(&self) -> Vec<String> {
        let message = |line: &str| {
            let entry: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
            entry["msg"].as_str().unwrap_or(line).to_owned()
        };
        let log = self.node.log();
        let last = log.get(self.log_offset..).unwrap_or_default();
        Vec::from_iter(last.lines().map(message))
    }

    async fn view(&self) -> Option<MemberResponse> {
        self.node.process.as_ref()?;
        let ask = async {
            let mut client = InsightClient::connect(self.node.client_url()).await.ok()?;
            Some(client.member(MemberRequest {}).await.ok()?.into_inner())
        };
        timeout(VIEW_TIMEOUT, ask).await.ok()?
    }

    /// Reads the keys that the member has applied.
    pub(super) async fn read(&self) -> Result<Keys> {
        let pairs = etcd::read_locally(&self.node.client_url(), PREFIX).await?;
        Ok(pairs.into_keys().collect())
    }
}

impl Look {
    /// Returns the views of the members that respond, with the indexes of their hosts.
    pub(super) fn responses(&self) -> impl Iterator<Item = (usize, &MemberResponse)> {
        let views = self.views.iter().enumerate();
        views.filter_map(|(at, view)| Some((at, view.as_ref()?)))
    }

    /// Returns the leaders that a majority has just confirmed.
    pub(super) fn leaders(&self) -> Vec<(usize, &MemberResponse)> {
        let leads = |view: &MemberResponse| view.has_quorum && view.leader == view.id;
        Vec::from_iter(self.responses().filter(|(_, view)| leads(view)))
    }

    pub(super) fn of_lineage(&self, lineage: u64) -> Vec<&MemberResponse> {
        let views = self.views.iter().flatten();
        Vec::from_iter(views.filter(|view| view.lineage == lineage))
    }

    pub(super) fn describe(&self) -> String {
        let hosts = self.states.iter().zip(&self.views).zip(1..);
        let lines = hosts.map(|((state, view), number)| match view {
            None => format!("m{number}: {state:?}, no response"),
            Some(it) => format!(
                "m{number}: member {:x}, lineage {:x}, leader {:x}, term {}, last index {}, revision {}, serving {}, \
                 rolled back {}, quarantined {:?}, members {:?}",
                it.id,
                it.lineage,
                it.leader,
                it.term,
                it.last_index,
                it.revision,
                it.is_serving,
                it.is_rolled_back,
                it.quarantined,
                Vec::from_iter(it.members.iter().map(|peer| (&peer.name, &peer.peer_urls)))
            ),
        });
        Vec::from_iter(lines).join("\n")
    }
}

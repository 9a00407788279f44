//! A cluster whose members each run in a control group with a memory limit.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::is_soak;
use raftery_e2e::wait;

use super::TIMEOUT;
use super::control_group::ControlGroup;
use super::raw_client::client_address;

const SHORT_FORM_LIMIT_MIB: u64 = 128;
const START_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct LimitedCluster {
    pub(super) cluster: Cluster,
    /// One for each member. They are dropped after the cluster.
    pub(super) groups: Vec<ControlGroup>,
    /// The limit that was set last.
    pub(super) limit_mib: u64,
}

/// What one member holds, apart from the page cache.
#[derive(Clone, Default)]
pub(super) struct Usage {
    pub(super) anonymous_bytes: u64,
    /// The kernel's charge in cgroup v2. In v1, the data in the sockets of the client port.
    pub(super) socket_bytes: u64,
    /// The unsent bytes of each open connection, by the client's port.
    pub(super) connections: HashMap<u16, u64>,
    /// Unsent data in client sockets that are no longer open.
    pub(super) abandoned_bytes: u64,
}

impl Usage {
    pub(super) fn total_bytes(&self) -> u64 {
        self.anonymous_bytes + self.socket_bytes
    }
}

/// Returns this limit in the long form of a test, and a small one in its short form.
pub(super) fn scaled_mib(long_form_mib: u64) -> u64 {
    if is_soak() {
        long_form_mib
    } else {
        SHORT_FORM_LIMIT_MIB
    }
}

impl LimitedCluster {
    pub(super) async fn start(cluster: Cluster, limit_mib: u64) -> Result<Self> {
        let mut limited = Self {
            cluster,
            groups: Vec::new(),
            limit_mib,
        };
        for node in &mut limited.cluster.nodes {
            let name = format!("{}-{}", node.name, node.admin_port());
            let group = ControlGroup::limited(&name, limit_mib << 20)?;
            node.control_group = Some(group.directory().into());
            limited.groups.push(group);
            if is_soak() {
                node.unset("segment-bytes");
            }
        }
        limited.cluster.start().await?;
        Ok(limited)
    }

    /// Changes the limit of a running member. Like a kubelet, it waits until the member uses less than that.
    pub(super) async fn resize(&mut self, index: usize, limit_mib: u64) -> Result<()> {
        wait::until("the memory limit is changed", TIMEOUT, async || {
            let used_mib = self.usage(index)?.total_bytes() >> 20;
            ensure!(
                used_mib < limit_mib,
                "{used_mib} of {limit_mib} MiB are used"
            );
            self.groups[index].set_limit(limit_mib << 20)
        })
        .await?;
        self.limit_mib = limit_mib;
        Ok(())
    }

    pub(super) fn usage(&self, index: usize) -> Result<Usage> {
        const ESTABLISHED: &str = "01";
        const LISTENING: &str = "0A";
        let port = client_address(&self.cluster.nodes[index])?.port();
        let local = format!("{:08X}:{port:04X}", u32::from_ne_bytes([127, 0, 0, 1]));
        let table = std::fs::read_to_string("/proc/net/tcp")?;
        let (mut usage, mut seen) = (Usage::default(), HashSet::new());
        let rows = table.lines().filter_map(|line| line.split_once(':'));
        for row in rows.filter_map(|(_, row)| row.trim_start().strip_prefix(&local)) {
            // The columns have fixed widths: " REMOTEIP:PORT ST TX_QUEUE:RX_QUEUE".
            let (remote, state) = (&row[1..14], &row[15..17]);
            // The kernel may repeat a row if the table changes while it is read.
            if state == LISTENING || !seen.insert(remote) {
                continue;
            }
            let unsent = u64::from_str_radix(&row[18..26], 16)?;
            usage.socket_bytes += unsent + u64::from_str_radix(&row[27..35], 16)?;
            if state == ESTABLISHED {
                let port = u16::from_str_radix(&remote[9..], 16)?;
                usage.connections.insert(port, unsent);
            } else {
                // The FIN counts as one byte.
                usage.abandoned_bytes += unsent.saturating_sub(1);
            }
        }
        let group = &self.groups[index];
        usage.anonymous_bytes = group.anonymous_bytes()?;
        usage.socket_bytes = group.socket_bytes()?.unwrap_or(usage.socket_bytes);
        Ok(usage)
    }

    /// Fails if a member has exited, unless the test has stopped it.
    pub(super) fn check_alive(&mut self) -> Result<()> {
        for (node, group) in self.cluster.nodes.iter_mut().zip(&self.groups) {
            if let Some(process) = &mut node.process
                && let Some(status) = process.exit_status()?
            {
                let kills = group.oom_kills()?;
                bail!(
                    "member {} exited with {status}; OOM kills: {kills}",
                    node.name
                );
            }
        }
        Ok(())
    }

    /// Checks that the members are alive, and prints their peak memory since the previous step.
    pub(super) fn finish_step(&mut self, step: &str) -> Result<()> {
        self.check_alive().with_context(|| step.to_owned())?;
        let mut peaks = Vec::new();
        for process in self.cluster.nodes.iter().flat_map(|node| &node.process) {
            peaks.push(process.peak_memory_mib()?);
            process.reset_peak_memory()?;
        }
        let limit = self.limit_mib;
        println!("figure: {step}: the members took {peaks:?} of {limit} MiB");
        Ok(())
    }

    /// Kills one member.
    pub(super) fn stop(&mut self, index: usize) -> Result<()> {
        self.check_alive()?;
        self.cluster.nodes[index].process = None;
        Ok(())
    }

    /// Starts the stopped members, and waits until all members answer reads.
    pub(super) async fn resume(&mut self) -> Result<()> {
        for node in &mut self.cluster.nodes {
            if node.process.is_none() {
                node.start()?;
            }
        }
        let ready = self.cluster.wait_until_all_ready(START_TIMEOUT).await;
        self.check_alive().and(ready)
    }

    /// Kills all members, and starts them again.
    pub(super) async fn restart(&mut self) -> Result<()> {
        (0..self.groups.len()).try_for_each(|index| self.stop(index))?;
        self.resume().await?;
        self.finish_step("a restart")
    }
}

//! A cluster whose members each run in a control group with a memory limit.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::is_soak;

use super::control_group::ControlGroup;

const SHORT_FORM_LIMIT_MIB: u64 = 128;
const START_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct LimitedCluster {
    pub(super) cluster: Cluster,
    /// One for each member. They are dropped after the cluster.
    pub(super) groups: Vec<ControlGroup>,
    pub(super) limit_mib: u64,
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

//! Kills the leader and restarts it, and later replaces another member.

use std::time::Duration;

use anyhow::{Context, Result};
use prost::Message;
use raftery_proto::etcdserverpb as pb;
use raftery_rig::wait;
use tokio::time::{Instant, sleep_until, timeout};

use crate::cluster::Cluster;
use crate::cores::Cores;
use crate::progress::Progress;

/// The shares of a run after which the leader is killed, it is restarted, and a member is replaced.
const KILL_AT: f64 = 0.25;
const RESTART_AT: f64 = 0.3;
const REPLACE_AT: f64 = 0.55;
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Faults<'a> {
    pub(super) cores: Cores,
    pub(super) progress: &'a Progress,
    pub(super) cluster: &'a mut Cluster,
}

impl Faults<'_> {
    pub(super) async fn inject(&mut self, duration: Duration) -> Result<()> {
        let began = Instant::now();
        sleep_until(began + duration.mul_f64(KILL_AT)).await;
        let (killed, _) = self.leader_and_ids().await?;
        self.progress
            .print(&format!("  killing the leader, m{}", killed + 1));
        self.cluster.members()[killed].process()?.kill()?;
        sleep_until(began + duration.mul_f64(RESTART_AT)).await;
        self.start(killed)?;
        self.cluster.members()[killed].wait_until_ready().await?;
        sleep_until(began + duration.mul_f64(REPLACE_AT)).await;
        let (leader, ids) = self.leader_and_ids().await?;
        // The killed member has lost its clients, so replacing it would disturb nobody.
        let replaced = (0..ids.len()).find(|it| ![leader, killed].contains(it));
        let replaced = replaced.context("the cluster has no third member")?;
        self.replace(replaced, ids[replaced], leader).await
    }

    async fn replace(&mut self, index: usize, id: u64, through: usize) -> Result<()> {
        let progress = self.progress;
        progress.print(&format!("  replacing m{}", index + 1));
        let remove = pb::MemberRemoveRequest { id };
        let _: pb::MemberRemoveResponse = self.change(through, "MemberRemove", &remove).await?;
        let member = &mut self.cluster.members()[index];
        member.process()?.kill()?;
        std::fs::remove_dir_all(&member.data)?;
        member.set("initial-cluster-state", "existing");
        let add = pb::MemberAddRequest {
            peer_ur_ls: vec![member.peer_url()],
            is_learner: true,
        };
        let added: pb::MemberAddResponse = self.change(through, "MemberAdd", &add).await?;
        self.start(index)?;
        let id = added.member.context("MemberAdd returned no member")?.id;
        let promote = pb::MemberPromoteRequest { id };
        let _: pb::MemberPromoteResponse = self.change(through, "MemberPromote", &promote).await?;
        self.cluster.members()[index].wait_until_ready().await?;
        progress.print(&format!("  m{} is a voter again", index + 1));
        Ok(())
    }

    fn start(&mut self, index: usize) -> Result<()> {
        let (cores, member) = (self.cores, &mut self.cluster.members()[index]);
        Cores::briefly_on(cores.servers, || member.start())?;
        let id = member.process()?.id();
        self.progress
            .print(&format!("  m{} is process {id}", index + 1));
        Ok(())
    }

    /// Returns the leader's index, and the IDs of all members.
    async fn leader_and_ids(&self) -> Result<(usize, Vec<u64>)> {
        let find = async || self.cluster.leader_and_ids().await;
        Ok(wait::until("a member leads", STEP_TIMEOUT, find).await?.0)
    }

    /// Repeats the request while the cluster refuses it, as it does while a member catches up.
    async fn change<A: Message + Default>(
        &mut self,
        through: usize,
        method: &str,
        request: &impl Message,
    ) -> Result<A> {
        wait::until(&format!("{method} succeeds"), STEP_TIMEOUT, async || {
            let mut connection = self.cluster.members()[through].connect().await?;
            let response = connection.call_method("Cluster", method, request);
            timeout(REQUEST_TIMEOUT, response).await?
        })
        .await
        .map(|(value, _)| value)
    }
}

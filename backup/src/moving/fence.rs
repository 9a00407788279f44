//! Keeps etcd from changing keys and leases.
//!
//! The fence is the alarm CORRUPT. In place of a member it names the target's cluster ID, so that each process
//! recognises it, and leaves real alarms alone.

use anyhow::{Result, ensure};
use raftery_client::Session;
use raftery_proto::etcdserverpb::alarm_request::AlarmAction;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmResponse, AlarmType};
use raftery_proto::imports::MoveState;

use super::target::Target;
use crate::client::Reads;
use crate::name::has_stamp;

pub(super) struct Fence<'a> {
    source: &'a Session,
    pub(super) target: &'a Target,
}

impl<'a> Fence<'a> {
    pub(super) fn new(source: &'a Session, target: &'a Target) -> Self {
        Self { source, target }
    }

    pub(super) async fn raise(&self) -> Result<()> {
        self.set("fence etcd", AlarmAction::Activate).await
    }

    pub(super) async fn is_raised(&self) -> Result<bool> {
        let answer = alarms(self.source).await?;
        self.expect_source(answer.header.unwrap_or_default().cluster_id)?;
        Ok(answer.alarms.contains(&self.alarm()))
    }

    /// Makes sure that the target can't open, and then lifts the fence.
    pub(super) async fn take_back(&self) -> Result<()> {
        let cancelled = self.target.cancel().await;
        // Without a seal it can't open anyway, so a target that has failed doesn't keep etcd fenced.
        if !self.target.is_unsealed() {
            cancelled?;
        }
        self.set("lift the fence", AlarmAction::Deactivate).await
    }

    pub(super) async fn source_answers(&self) -> bool {
        self.source
            .revision()
            .await
            .is_ok_and(|seen| self.expect_source(seen.cluster_id).is_ok())
    }

    /// Returns how etcd has changed since a seal, if it has.
    pub(super) async fn breach(&self, seal: &MoveState) -> Result<Option<&'static str>> {
        if !self.is_raised().await? {
            return Ok(Some(
                "something has disarmed the alarm that fences etcd; pause whatever manages etcd",
            ));
        }
        let seen = self.source.revision().await?;
        self.expect_source(seen.cluster_id)?;
        if seen.revision != seal.position.unwrap_or_default().revision {
            return Ok(Some(
                "etcd has accepted a write after the fence; pause whatever disarms its alarms",
            ));
        }
        let sealed = seal.users.clone().unwrap_or_default();
        let has_other_users = self
            .source
            .auth_stamp()
            .await?
            .is_some_and(|stamp| !has_stamp(&sealed, stamp));
        Ok(has_other_users.then_some("the users or roles of etcd have changed after the fence"))
    }

    async fn set(&self, what: &str, action: AlarmAction) -> Result<()> {
        let AlarmMember { member_id, alarm } = self.alarm();
        let request = AlarmRequest {
            action: action.into(),
            member_id,
            alarm,
        };
        let answer = self
            .source
            .read(what, async |channel| {
                MaintenanceClient::new(channel).alarm(request).await
            })
            .await?;
        self.expect_source(answer.into_inner().header.unwrap_or_default().cluster_id)
    }

    fn alarm(&self) -> AlarmMember {
        AlarmMember {
            member_id: self.target.state().cluster_id,
            alarm: AlarmType::Corrupt.into(),
        }
    }

    /// The switch command may point the addresses of etcd at the target. etcd 3.4 names no cluster in its
    /// answers about alarms.
    fn expect_source(&self, cluster_id: u64) -> Result<()> {
        ensure!(
            cluster_id == 0 || [0, cluster_id].contains(&self.target.source_id()),
            "--from now leads to another cluster, {cluster_id:x}"
        );
        Ok(())
    }
}

pub(super) async fn alarms(source: &Session) -> Result<AlarmResponse> {
    let list = async |channel| {
        MaintenanceClient::new(channel)
            .alarm(AlarmRequest::default())
            .await
    };
    Ok(source
        .read("list the alarms of etcd", list)
        .await?
        .into_inner())
}

//! Checks calls of peers before they have any effect, by the rules of [`super::access`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raftery_config::{ClusterStart, NodeConfig};
use raftery_raft::MemberId;
use raftery_state::Members;
use raftery_state::command::{self, ForwardError};
use raftery_tls::Remote;
use tokio::sync::watch;
use tonic::Status;

use super::access::{Circumstances, Identification, may_forward_if_managed, names_member};
use super::refusals::RefusedCalls;
use crate::clock;
use crate::data::identity::LocalMember;
use crate::metrics::Metrics;
use crate::shared_status::SharedStatus;
use crate::transport::peer_versions::PeerVersions;

/// Checks calls of peers. A caller without a [`Remote`] has used a port that asks for no certificates.
#[derive(Debug)]
pub struct PeerGate {
    me: Arc<LocalMember>,
    shared: Arc<SharedStatus>,
    members: watch::Receiver<Members>,
    peer_versions: Arc<PeerVersions>,
    is_managed: bool,
    election_timeout_ms: u64,
    /// When this member last led or heard an identified leader, by [`clock::now_ms`]; 0 if never.
    leader_contact_ms: AtomicU64,
    pub(super) refused: RefusedCalls,
}

/// A caller that speaks for a member.
#[derive(Debug)]
pub struct Caller {
    pub(super) id: MemberId,
    remote: Option<Remote>,
    /// The result for the last seen value of `members`.
    identification: Identification,
    members: watch::Receiver<Members>,
}

impl Caller {
    /// Returns false if only the caller's Raft messages may be used.
    pub(super) fn is_identified(&self) -> bool {
        self.identification == Identification::Accepted
    }

    fn identify(&mut self) {
        let members = self.members.borrow_and_update();
        let certificate = self.remote.as_ref().map(Remote::certificate);
        self.identification = Identification::of(certificate, members.get(&self.id));
    }
}

impl PeerGate {
    pub(crate) fn new(
        config: &NodeConfig,
        me: &Arc<LocalMember>,
        shared: &Arc<SharedStatus>,
        peer_versions: &Arc<PeerVersions>,
        metrics: &Arc<Metrics>,
    ) -> Self {
        let members = shared.members();
        // After a restart, the known members get one election timeout to connect before strangers may.
        let is_blank = members.borrow().is_empty();
        Self {
            me: Arc::clone(me),
            shared: Arc::clone(shared),
            members,
            peer_versions: Arc::clone(peer_versions),
            is_managed: config.start == ClusterStart::Managed,
            election_timeout_ms: u64::try_from(config.election_timeout.as_millis())
                .unwrap_or(u64::MAX),
            leader_contact_ms: AtomicU64::new(if is_blank { 0 } else { clock::now_ms() }),
            refused: RefusedCalls::new(metrics),
        }
    }

    /// Checks that a caller belongs to the same cluster.
    ///
    /// # Errors
    /// If the caller names another cluster or lineage.
    pub fn check_cluster(&self, cluster_id: u64, lineage: u64) -> Result<(), Status> {
        if (cluster_id, lineage) == (self.me.cluster_id, self.me.lineage) {
            return Ok(());
        }
        self.refused.record(&format!(
            "cluster ID mismatch: the caller belongs to cluster {cluster_id:x} lineage {lineage:x}, \
             this member to cluster {:x} lineage {:x}",
            self.me.cluster_id, self.me.lineage
        ));
        Err(Status::failed_precondition(
            "cluster ID mismatch: the caller belongs to another cluster or lineage",
        ))
    }

    /// Checks that a caller wants to reach this member.
    ///
    /// # Errors
    /// If the caller names another member.
    pub fn check_receiver(&self, to: u64) -> Result<(), Status> {
        if to == self.me.id.0 {
            return Ok(());
        }
        self.refused.record(&format!(
            "the caller wants to reach member {to:x}, but this is member {:x}",
            self.me.id.0
        ));
        Err(Status::failed_precondition(
            "the caller wants to reach another member; it may use an old URL",
        ))
    }

    /// Checks a call that names no sender.
    ///
    /// # Errors
    /// If the caller's certificate names no member.
    pub fn check_any_member(&self, remote: Option<&Remote>) -> Result<(), Status> {
        let Some(certificate) = remote.map(Remote::certificate) else {
            return Ok(());
        };
        if (self.members.borrow().values()).any(|record| names_member(certificate, record)) {
            return Ok(());
        }
        Err(self.refused.deny(&format!("{certificate} names no member")))
    }

    /// Admits a caller that claims to be the member `from`.
    ///
    /// # Errors
    /// If the caller may not speak for that member.
    pub fn admit(&self, from: MemberId, remote: Option<Remote>) -> Result<Caller, Status> {
        let mut caller = Caller {
            id: from,
            remote,
            identification: Identification::UnknownMember,
            members: self.members.clone(),
        };
        caller.identify();
        self.check_caller(&mut caller)?;
        Ok(caller)
    }

    /// Checks that a caller may still speak for its member. Called for each frame, so the certificate is
    /// compared again only if records have changed.
    pub(super) fn check_caller(&self, caller: &mut Caller) -> Result<(), Status> {
        if caller.members.has_changed().unwrap_or(false) {
            caller.identify();
        }
        let Some(certificate) = caller.remote.as_ref().map(Remote::certificate) else {
            return Ok(());
        };
        let (id, leader, now_ms) = (caller.id, self.shared.leader(), clock::now_ms());
        // A new leader may need the acknowledgement of a moved member to commit the entry that moves it.
        if self.shared.is_established_leader() || (leader == Some(id) && caller.is_identified()) {
            self.leader_contact_ms.store(now_ms, Ordering::Relaxed);
        }
        if caller.is_identified() {
            return Ok(());
        }
        let silence_ms = now_ms.saturating_sub(self.leader_contact_ms.load(Ordering::Relaxed));
        let objection = caller.identification.objection(Circumstances {
            leaderless_timeouts: silence_ms / self.election_timeout_ms.max(1),
            is_managed: self.is_managed,
            is_reachable: self.peer_versions.is_connected(id),
        });
        objection.map_or(Ok(()), |why| {
            let reason = format!("{certificate} cannot speak for member {id}: {why}");
            Err(self.refused.deny(&reason))
        })
    }

    pub(super) fn check_command(&self, from: MemberId, data: &[u8]) -> Result<(), ForwardError> {
        let command = command::check_forwarded(from, data)?;
        if self.is_managed && !may_forward_if_managed(&command, self.members.borrow().get(&from)) {
            return Err(ForwardError::Managed);
        }
        Ok(())
    }
}

//! The cluster versions that each connected peer supports and consents to, and its memory.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftery_proto::peer as proto;
use raftery_raft::MemberId;
use raftery_state::{ClusterVersion, VersionConsent};

/// The free memory of a peer counts for so long. One that has stopped responding must not stop the writes of the others.
const FREE_MEMORY_AGE_MAX: Duration = Duration::from_secs(2);

/// What each connected peer has stated in its handshake.
#[derive(Debug, Default)]
pub(crate) struct PeerVersions(Mutex<BTreeMap<MemberId, Statement>>);

#[derive(Clone, Copy, Debug)]
struct Statement {
    consent: VersionConsent,
    memory_limit_bytes: u64,
    /// With the time of its arrival, and by how much the stored state had grown until then.
    free_memory: Option<(proto::FreeMemory, Instant, u64)>,
    received: Instant,
}

impl PeerVersions {
    /// Records the values from a peer's answer to the handshake.
    pub(crate) fn on_connected(&self, peer: MemberId, answer: &proto::PeerNotice) {
        let highest = ClusterVersion(answer.cluster_version_max);
        let consent = (answer.consent).map_or(VersionConsent::at_once(highest), |it| {
            let remaining = it.remaining_ms.map(Duration::from_millis);
            VersionConsent {
                highest,
                without_trial: ClusterVersion(it.without_trial),
                remaining,
                is_new: it.is_new,
            }
        });
        let statement = Statement {
            consent,
            memory_limit_bytes: answer.memory_limit_bytes,
            free_memory: None,
            received: Instant::now(),
        };
        self.0.lock().insert(peer, statement);
    }

    /// Records the memory from a peer's answer to a ping. The stored state has `grown` by so many bytes so far.
    pub(crate) fn on_ping_answered(&self, peer: MemberId, answer: &proto::PeerNotice, grown: u64) {
        if let Some(statement) = self.0.lock().get_mut(&peer) {
            statement.free_memory = answer.free_memory.map(|it| (it, Instant::now(), grown));
            match answer.memory_limit_bytes {
                0 => {}
                u64::MAX => statement.memory_limit_bytes = 0,
                bytes => statement.memory_limit_bytes = bytes,
            }
        }
    }

    /// Forgets a peer whose connection broke: it may come back with another build.
    pub(crate) fn on_disconnected(&self, peer: MemberId) {
        self.0.lock().remove(&peer);
    }

    /// Returns true if the peer answers at its recorded URL.
    pub(crate) fn is_connected(&self, peer: MemberId) -> bool {
        self.get(peer).is_some()
    }

    /// Returns the highest version that a connected peer supports.
    #[must_use]
    pub(crate) fn get(&self, peer: MemberId) -> Option<ClusterVersion> {
        Some(self.0.lock().get(&peer)?.consent.highest)
    }

    /// Returns the present consent of a connected peer, which has been running since its handshake.
    pub(crate) fn consent(&self, peer: MemberId) -> Option<VersionConsent> {
        let statement = *self.0.lock().get(&peer)?;
        Some(statement.consent.after(statement.received.elapsed()))
    }

    /// Returns the memory limit of a connected peer; 0 if it has none, or is too old to report it.
    pub(crate) fn memory_limit_bytes(&self, peer: MemberId) -> Option<u64> {
        Some(self.0.lock().get(&peer)?.memory_limit_bytes)
    }

    /// Returns the free memory of a peer, less what the stored state has `grown` since its report.
    pub(crate) fn free_memory(&self, peer: MemberId, grown: u64) -> Option<proto::FreeMemory> {
        let (mut free, received, grown_before) = self.0.lock().get(&peer)?.free_memory?;
        free.bytes = (free.bytes).saturating_sub(grown.saturating_sub(grown_before));
        (received.elapsed() <= FREE_MEMORY_AGE_MAX).then_some(free)
    }
}

/// Converts this member's consent for its answer to a handshake.
pub(crate) fn encode_consent(consent: VersionConsent) -> proto::VersionConsent {
    proto::VersionConsent {
        without_trial: consent.without_trial.0,
        remaining_ms: consent.remaining.map(millis_rounded_up),
        is_new: consent.is_new,
    }
}

pub(crate) fn millis_rounded_up(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

//! Whether this node can serve clients. All health checks build on this.

use raftery_replica::availability::Availability;
use raftery_replica::handle::Handle;

/// Why a node can't serve clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CannotServe {
    #[error("the node's driver makes no progress")]
    Stuck,
    #[error("this node has no identity yet")]
    Blank,
    #[error("this member's data is a copy from another address, and waits to be recovered")]
    Moved,
    #[error("the cluster is being bootstrapped and does not serve clients yet")]
    NotOpen,
    #[error("the cluster is waiting for an import to finish")]
    Importing,
    #[error("no leader")]
    NoLeader,
    #[error("this member is catching up with the cluster")]
    CatchingUp,
    #[error("this member cannot keep up with the cluster")]
    Behind,
    #[error(
        "{}, because its history has diverged from the cluster's",
        raftery_proto::QUARANTINED
    )]
    Quarantined,
}

/// Checks whether this node can serve clients, without asking other members.
pub(crate) fn can_serve(handle: &Handle) -> Result<(), CannotServe> {
    if handle.imports().is_importing() {
        return Err(CannotServe::Importing);
    }
    takes_part(handle)
}

/// Like [`can_serve`], but an import counts as serving.
pub(super) fn takes_part(handle: &Handle) -> Result<(), CannotServe> {
    if !handle.is_alive() {
        return Err(CannotServe::Stuck);
    }
    let raft = handle.status().ok_or_else(|| no_member(handle))?;
    if !handle.imports().is_importing() && !handle.is_open() {
        return Err(CannotServe::NotOpen);
    }
    match handle.availability() {
        Availability::Quarantined => Err(CannotServe::Quarantined),
        _ if raft.leader.is_none() => Err(CannotServe::NoLeader),
        Availability::Serving | Availability::Leaderless => Ok(()),
        Availability::CatchingUp => Err(CannotServe::CatchingUp),
        Availability::Behind => Err(CannotServe::Behind),
    }
}

/// Returns why the node runs no member.
pub(super) fn no_member(handle: &Handle) -> CannotServe {
    (handle.membership().moved()).map_or(CannotServe::Blank, |_| CannotServe::Moved)
}

/// Confirms with a quorum that a linearizable read is possible. Otherwise returns the reason as text for
/// users.
pub(super) async fn linearizable_read(handle: &Handle) -> Result<(), String> {
    let limit = handle.view().health_read_timeout();
    match tokio::time::timeout(limit, handle.linearizable_barrier()).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!(
            "a linearizable read took more than {} ms",
            limit.as_millis()
        )),
    }
}

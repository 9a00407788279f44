//! Decides when to declare the users of `spec.auth`.
//!
//! The leader repeats the digest of the last declaration, and forgets it when a client changes a
//! declared user or turns authentication off. So one comparison finds every difference. This plan is
//! separate from the plan for the membership, so that neither waits for the other.
//!
//! All users are set with one request to the leader's admin port, which becomes one log entry. With etcd's API, the
//! operator would need a root password, which a client could change. It would also need many requests, between which
//! running clients would fail.

use std::fmt;

use crate::observed::AuthReport;
use crate::view::ClusterView;

/// Identifies a declaration. No part depends on the text of a password.
#[derive(Clone, Debug, Default)]
pub struct Digest {
    /// Hash of `spec.auth`.
    pub spec: String,
    /// Hash of the versions of the Secrets with passwords.
    pub secrets: String,
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.spec, self.secrets)
    }
}

/// What the plan depends on, apart from the spec and the leader.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    /// The declaration that the spec and the Secrets ask for.
    pub digest: Digest,
    /// A request for a Secret with a password has failed.
    pub has_unread_password: bool,
    /// Users that an earlier spec may have declared.
    pub noted: Vec<String>,
    /// The spec asks for client certificates, but a pod does not yet.
    pub awaits_mutual_tls: bool,
    /// The cluster is paused or blocked.
    pub is_read_only: bool,
}

/// What to do about the users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Plan {
    /// There is no `spec.auth`, and nothing to withdraw.
    #[default]
    Unmanaged,
    /// No leader tells what is declared.
    NoLeader,
    /// The cluster version is still too low for users.
    AwaitVersion,
    /// The pods that ignore certificates would refuse the clients that rely on theirs.
    AwaitMutualTls,
    /// The users differ from the spec, but the operator must not change them.
    ReadOnly,
    /// Declare the users of the spec, and turn authentication on.
    Declare,
    /// Delete the declared users except that of `<name>-client`. Authentication stays as it is,
    /// because their certificates would otherwise have all rights.
    Withdraw,
    /// The users match the spec.
    Declared,
}

impl Plan {
    /// Returns the name of the call for events and metrics, if the plan is to make one.
    pub fn step_kind(self) -> Option<&'static str> {
        match self {
            Self::Declare => Some("DeclareUsers"),
            Self::Withdraw => Some("WithdrawUsers"),
            Self::Unmanaged
            | Self::NoLeader
            | Self::AwaitVersion
            | Self::AwaitMutualTls
            | Self::ReadOnly
            | Self::Declared => None,
        }
    }
}

impl<'a> ClusterView<'a> {
    /// Returns the report of a leader that has applied its log, if the cluster version has users.
    pub fn auth(&self) -> Option<&'a AuthReport> {
        let leader = self.leader.filter(|_| self.knows_members())?;
        leader.identity.auth.as_ref()
    }

    /// Returns whether the spec asks for authentication, and the leader does not demand it yet.
    pub fn awaits_users(&self) -> bool {
        self.spec.users.is_some() && self.auth().is_none_or(|auth| !auth.is_enabled)
    }
}

/// Plans the next call.
pub fn plan(view: &ClusterView<'_>, inputs: &Inputs) -> Plan {
    let plan = match (&view.spec.users, view.auth()) {
        (None, Some(auth)) if was_declared(auth, inputs) => Plan::Withdraw,
        (None, _) => Plan::Unmanaged,
        (Some(_), None) if view.knows_members() => Plan::AwaitVersion,
        (Some(_), None) => Plan::NoLeader,
        (Some(_), Some(auth)) if matches(auth, inputs) => Plan::Declared,
        (Some(_), Some(auth)) if would_refuse_clients(view, auth, inputs) => Plan::AwaitMutualTls,
        (Some(_), Some(_)) => Plan::Declare,
    };
    if inputs.is_read_only && plan.step_kind().is_some() {
        return Plan::ReadOnly;
    }
    plan
}

/// A snapshot may contain the declared users of another cluster. They have no digest and no note.
fn was_declared(auth: &AuthReport, inputs: &Inputs) -> bool {
    !auth.digest.is_empty() || auth.declared.iter().any(|name| inputs.noted.contains(name))
}

/// A failed request for a Secret must not take a password away. But a change of the spec may be a
/// revocation, and does not wait for it.
fn matches(auth: &AuthReport, inputs: &Inputs) -> bool {
    if inputs.has_unread_password {
        return auth.digest.split('-').next() == Some(&inputs.digest.spec);
    }
    auth.digest == inputs.digest.to_string()
}

/// Only the first declaration waits. Later ones may have to close a gap.
fn would_refuse_clients(view: &ClusterView<'_>, auth: &AuthReport, inputs: &Inputs) -> bool {
    let is_open = view.leader.is_some_and(|leader| leader.identity.open);
    inputs.awaits_mutual_tls && is_open && !auth.is_enabled && auth.declared.is_empty()
}

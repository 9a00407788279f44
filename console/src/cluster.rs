//! The way to a cluster.

use futures::future::LocalBoxFuture;
use raftery_client::{Connection, User};
use raftery_diagnosis::{Invocation, Supervision};

/// Reaches the members of a cluster. An address is a client URL, or the name of a pod.
pub trait Cluster {
    /// Returns its name for people.
    fn title(&self) -> String;
    /// Returns the addresses to ask. `advertised` has a client URL of each known member.
    fn addresses(&self, advertised: Vec<String>) -> Vec<String>;
    /// Returns the user who logs in when a call is denied.
    fn user(&self) -> Option<&User>;
    /// Connects to a member.
    fn connect<'a>(&'a self, address: &'a str) -> LocalBoxFuture<'a, anyhow::Result<Connection>>;
    /// Asks the operator, or a backup. A failure becomes a finding.
    fn supervise(&self) -> LocalBoxFuture<'_, Supervision>;
    /// Returns what a command line needs to reach this cluster.
    fn invocation(&self) -> Invocation {
        Invocation::default()
    }
}

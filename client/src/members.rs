//! The members of a cluster, and the rule for going on to the next one.

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tonic::{Code, Status};

use crate::connection::{Connection, Purpose};
use crate::endpoint::Endpoint;
use crate::login::User;

/// The members of a cluster, by their position. There is at least one.
pub trait Members {
    /// Returns their number.
    fn count(&self) -> usize;
    /// Returns a member's name for messages.
    fn name(&self, member: usize) -> String;
    /// Returns the user who logs in when a call is denied.
    fn user(&self) -> Option<&User>;
    /// Returns true if that user logs in before the first call, as in etcdctl. Denials then get no advice.
    fn logs_in_first(&self) -> bool {
        false
    }
    /// Connects to a member. The error names it.
    fn connect(&self, member: usize) -> LocalBoxFuture<'_, Result<Connection, String>>;
}

/// The members of a cluster, with the user for it.
#[derive(Clone)]
pub struct Endpoints {
    /// There is at least one.
    pub all: Vec<Endpoint>,
    /// Logs in when a call is denied.
    pub user: Option<User>,
}

impl Members for Endpoints {
    fn count(&self) -> usize {
        self.all.len()
    }

    fn name(&self, member: usize) -> String {
        self.all[member].name()
    }

    fn user(&self) -> Option<&User> {
        self.user.as_ref()
    }

    fn connect(&self, member: usize) -> LocalBoxFuture<'_, Result<Connection, String>> {
        let opened = self.all[member].connect(Purpose::Snapshot);
        opened
            .map(move |opened| {
                opened.map_err(|error| format!("cannot use {}: {error:#}", self.name(member)))
            })
            .boxed_local()
    }
}

/// Makes an attempt on one member after the other, while they are `Unavailable`. Returns the last result, and passes
/// the failures before it to `on_skip`.
pub async fn try_each<M, T>(
    members: impl IntoIterator<Item = M>,
    mut on_skip: impl FnMut(&str),
    attempt: impl AsyncFn(M) -> Result<T, Status>,
) -> Result<T, Status> {
    let mut members = members.into_iter().peekable();
    while let Some(member) = members.next() {
        match attempt(member).await {
            Err(status) if status.code() == Code::Unavailable && members.peek().is_some() => {
                on_skip(status.message());
            }
            answer => return answer,
        }
    }
    Err(Status::unavailable("no member answers"))
}

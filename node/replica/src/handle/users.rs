//! Users and roles, for the entrance and for the operator.

use std::sync::Arc;

use raftery_state::auth::{Auth, AuthChange, Declaration};
use raftery_state::command::{Command, Outcome};

use super::Handle;
use crate::error::RequestError;

impl Handle {
    /// Returns true if clients must be users, according to the entries that this member has applied.
    #[must_use]
    pub fn is_auth_enabled(&self) -> bool {
        let running = self.running_cell().get();
        running.is_some_and(|running| running.shared.is_auth_enabled())
    }

    /// Returns users and roles as this member has applied them.
    #[must_use]
    pub fn auth(&self) -> Arc<Auth> {
        let running = self.running_cell().get();
        running.map_or_else(Arc::default, |it| Arc::clone(&it.shared.auth().borrow()))
    }

    /// Like [`Handle::auth`], without counting a reference. Changes wait for `read`, so it must be short.
    pub fn with_auth<T>(&self, read: impl FnOnce(&Auth) -> T) -> T {
        match self.running_cell().get() {
            Some(running) => read(&running.shared.auth().borrow()),
            None => read(&Auth::default()),
        }
    }

    /// Sets the operator's users. The cluster need not be open.
    ///
    /// # Errors
    /// `NotLeader` if this member doesn't lead, or [`RequestError::Auth`].
    pub async fn declare_users(&self, declaration: Declaration) -> Result<(), RequestError> {
        let command = Command::Auth(AuthChange::Declare(declaration));
        match self.running()?.proposer.replicate(&command).await? {
            (_, Outcome::Auth(declared)) => Ok(declared?),
            _ => Err(RequestError::LeaderChanged),
        }
    }
}

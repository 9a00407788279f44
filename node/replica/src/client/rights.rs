//! Checks the rights of a client, and changes users and roles with them.

use std::collections::BTreeSet;
use std::sync::Arc;

use raftery_state::QUICK_VISITS_MAX;
use raftery_state::auth::{Auth, AuthChange, AuthError, Need};
use raftery_state::command::{Command, Outcome};

use super::Client;
use crate::error::RequestError;
use crate::handle::Header;

impl Client {
    /// Checks a right, including the keys of leases.
    ///
    /// # Errors
    /// [`RequestError::Auth`].
    pub async fn authorize(&self, need: Need<'_>) -> Result<(), RequestError> {
        if self.is_unrestricted() {
            return Ok(());
        }
        // The future of each request is copied several times. The box keeps it small.
        Box::pin(async {
            if self.check_with_leases(need).await.is_ok() {
                return Ok(());
            }
            self.catch_up().await;
            self.check_with_leases(need).await
        })
        .await
    }

    /// Like [`Client::authorize`], and counts every revocation that any member has acknowledged. This is for
    /// changes that no entry checks again.
    ///
    /// # Errors
    /// [`RequestError::Auth`], or as a linearizable read.
    pub async fn authorize_latest(&self, need: Need<'_>) -> Result<(), RequestError> {
        self.authorize(need).await?;
        if self.handle().is_auth_enabled() {
            self.handle().linearizable_barrier().await?;
        }
        self.check_with_leases(need).await
    }

    /// Returns those of `leases` that the client may use by what this member has applied, in the same order.
    pub async fn permitted_leases(&self, mut leases: Vec<i64>) -> Vec<i64> {
        let distinct: BTreeSet<i64> = leases.iter().copied().collect();
        let mut denied = BTreeSet::new();
        for lease in distinct {
            if self
                .check_with_leases(Need::UseLeases(&[lease]))
                .await
                .is_err()
            {
                denied.insert(lease);
            }
            // Each check may visit many keys.
            tokio::task::yield_now().await;
        }
        leases.retain(|lease| !denied.contains(lease));
        leases
    }

    /// Like [`Client::authorize`], without the keys of leases.
    pub(super) async fn authorize_keys(&self, need: Need<'_>) -> Result<(), AuthError> {
        if self.check_keys(need).is_ok() {
            return Ok(());
        }
        Box::pin(self.catch_up()).await;
        self.check_keys(need)
    }

    /// Checks a right against what this member has applied, without the keys of leases.
    pub(super) fn check_keys(&self, need: Need<'_>) -> Result<(), AuthError> {
        if self.is_unrestricted() {
            return Ok(());
        }
        (self.handle()).with_auth(|auth| auth.check(&self.login, need).map(drop))
    }

    /// Returns the client for a stream that begins now; see [`raftery_state::auth::Login::for_stream`].
    #[must_use]
    pub fn for_stream(&self) -> Self {
        let revision = self.handle().with_auth(Auth::revision);
        Self {
            shared: Arc::clone(&self.shared),
            login: self.login.clone().for_stream(revision),
            account: self.account.clone(),
        }
    }

    /// Returns an error for a stream that no longer has a right.
    pub(super) fn check_stream(&self, need: Need<'_>) -> Result<(), RequestError> {
        self.check_keys(need).map_err(|_| RequestError::RightLost)
    }

    fn is_unrestricted(&self) -> bool {
        !self.handle().is_auth_enabled()
            && !self.login.has_fixed_rights()
            && !self.login.is_of_team()
    }

    /// Waits for rights that another member has just granted. Without a quorum, the known rights decide.
    pub(super) async fn catch_up(&self) {
        if !self.login.has_fixed_rights() && self.handle().has_leader() {
            let _ = self.handle().linearizable_barrier().await;
        }
    }

    async fn check_with_leases(&self, need: Need<'_>) -> Result<(), RequestError> {
        let checked = |auth: &Auth| auth.check(&self.login, need).map(|rest| rest.is_none());
        if self.handle().with_auth(checked)? {
            return Ok(());
        }
        let running = self.handle().running()?;
        let quick = {
            let state = running.read_state_between_entries().await;
            (state.cluster.auth).check_in(&state.store, &self.login, need, QUICK_VISITS_MAX)
        };
        match quick {
            Some(checked) => Ok(checked?),
            None => super::reading::check_many_keys(running, &self.login, need).await,
        }
    }

    /// Returns users and roles, with every change that any member has acknowledged.
    ///
    /// # Errors
    /// [`RequestError::Auth`] if the client lacks `need`, or as a linearizable read.
    pub async fn read_auth(&self, need: Need<'_>) -> Result<(Header, Arc<Auth>), RequestError> {
        let running = self.prepare_read(false).await?;
        let auth = self.handle().auth();
        auth.check(&self.login, need).map(drop)?;
        Ok((running.header(), auth))
    }

    /// Changes users or roles, and waits until the change is applied here.
    ///
    /// # Errors
    /// [`RequestError::Auth`]. Otherwise as [`Client::write`].
    pub async fn change_auth(&self, change: AuthChange) -> Result<Header, RequestError> {
        let running = self.handle().running_and_serving()?;
        self.authorize_keys(Need::Root).await?;
        let command = Command::Auth(change);
        match running.proposer.replicate_as(&self.login, &command).await? {
            (_, Outcome::Auth(changed)) => Ok(changed.map(|()| running.header())?),
            _ => Err(RequestError::LeaderChanged),
        }
    }
}

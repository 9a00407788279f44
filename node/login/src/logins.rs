//! Logs clients in, and recognises them by their tokens.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use raftery_replica::caller::Caller;
use raftery_replica::error::RequestError;
use raftery_replica::handle::Handle;
use raftery_replica::pool::Pool;
use raftery_state::ClusterVersion;
use raftery_state::auth::{AuthError, Login, PasswordHash};

use crate::catch_up;
use crate::error::LoginError;
use crate::jwt::{self, JwtKeys};
use crate::passwords::Passwords;
use crate::simple;
use crate::tokens::{Reading, Tokens};
use crate::worker::{WAIT_MAX, Worker};

/// The most passwords that wait for their check. Equal ones count once.
const QUEUED_MAX: u64 = 1_024;

/// The passwords and tokens of a member's clients.
pub struct Logins {
    handle: Handle,
    passwords: Passwords,
    tokens: Tokens,
    /// Signs JSON web tokens. It is apart from the passwords, so that a cached login never waits for bcrypt.
    signing: Arc<Worker>,
}

impl Logins {
    /// Creates the logins of this node. Without `jwt`, tokens are simple ones.
    #[must_use]
    pub fn new(handle: Handle, jwt: Option<JwtKeys>) -> Self {
        let (config, metrics) = (&handle.config().auth, handle.metrics());
        let queue = Arc::new(Pool::shared("logins", QUEUED_MAX, metrics));
        Self {
            signing: Worker::new("signatures", Some(Arc::clone(&queue)), metrics),
            passwords: Passwords::for_clients(config.bcrypt_cost, queue, metrics),
            tokens: Tokens::new(jwt, config.token_ttl, Box::new(handle.clone())),
            handle,
        }
    }

    /// Checks a password, and returns a token.
    ///
    /// # Errors
    /// With etcd's error for a failed login, as a linearizable read, or if too many others log in.
    pub async fn log_in(&self, name: &str, password: &[u8]) -> Result<String, LoginError> {
        let barrier = self.handle.linearizable_barrier();
        match catch_up::for_password(barrier, || self.handle.has_leader()).await {
            Ok(()) => self.check_password(name, password).await,
            // Snapshots and serializable reads need no quorum. They return data that is as old as the users here.
            Err(error @ (RequestError::NoLeader | RequestError::Quarantined)) => {
                match self.check_password(name, password).await {
                    // The user or the password may be newer.
                    Err(LoginError::Request(
                        RequestError::Auth(AuthError::LoginFailed) | RequestError::PoolFull(_),
                    )) => Err(error.into()),
                    other => other,
                }
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn check_password(&self, name: &str, password: &[u8]) -> Result<String, LoginError> {
        // The token gets the revision of the hash that is checked. So a change of the password during the
        // check ends the token.
        let auth = self.handle.auth();
        let key = auth.token_key().ok_or(AuthError::NotEnabled)?;
        let hash = auth
            .user(name)
            .map(|user| user.password.clone().ok_or(LoginError::NoPassword));
        let (key, revision, hash) = (key.clone(), auth.revision(), hash.transpose()?);
        drop(auth);
        let is_right = self
            .passwords
            .matches(name, password, hash.as_ref())
            .await?;
        let hash = hash.filter(|_| is_right).ok_or(AuthError::LoginFailed)?;
        let key = match &self.tokens.jwt {
            Some(keys) if !keys.can_sign() => return Err(LoginError::VerifyOnly),
            // The cluster may have replaced the password that was checked.
            _ if self.handle.divergence().is_some() => {
                (self.tokens.own_key().cloned()).ok_or(LoginError::NoRandomness)?
            }
            Some(keys) => return self.sign(keys, (name, &hash), revision).await,
            None => self.tokens.shared_key(&key, self.now_ms()),
        };
        let key = match self.handle.view().cluster_version() >= ClusterVersion::BINDS_TOKENS {
            true => simple::key_of_password(&key, &hash),
            false => key,
        };
        Ok(simple::issue(&key, name, revision, self.handle.stamp_now()))
    }

    /// All logins of a user within a second have the same claims, and share one signature.
    async fn sign(
        &self,
        keys: &Arc<JwtKeys>,
        user: (&str, &PasswordHash),
        revision: u64,
    ) -> Result<String, LoginError> {
        let content = jwt::content(keys, user, revision, self.handle.lineage(), self.now_ms());
        let (keys, signed) = (Arc::clone(keys), content.clone());
        let work = move || jwt::complete(&keys, &signed).map(Into::into);
        let token = self
            .signing
            .run(Caller::current(), &[content.as_bytes()], &[], work)
            .await?;
        Ok(String::from_utf8_lossy(&token.ok_or(LoginError::NoRandomness)?).into_owned())
    }

    /// Hashes a new password of the user `name`.
    ///
    /// # Errors
    /// If the password is too long, or too many others log in.
    pub async fn hash(&self, name: &str, password: &[u8]) -> Result<PasswordHash, LoginError> {
        self.passwords.hash(name, password, None).await
    }

    /// Reads a token with what this member has applied. A token that is in use costs no allocation.
    #[must_use]
    pub fn read(&self, token: &[u8]) -> Reading {
        let now_ms = self.now_ms();
        match (self.handle).with_auth(|auth| self.tokens.recall(token, auth, now_ms)) {
            Some(login) => Reading::Login(login),
            None => self.tokens.read(token, &self.handle.auth(), false, now_ms),
        }
    }

    /// Counts a message on a stream as a use of the simple token with which the stream was opened. A token that has
    /// ended stays invalid.
    pub fn extend(&self, token: &[u8]) {
        if self.tokens.jwt.is_none() {
            (self.handle).with_auth(|auth| self.tokens.recall(token, auth, self.now_ms()));
        }
    }

    /// Returns true if every member would accept the token for a new stream during the next `margin`. The use of a
    /// simple token extends its life only at the member that it was sent to.
    #[must_use]
    pub fn is_valid_everywhere(&self, token: &[u8], margin: Duration) -> bool {
        let margin_ms = u64::try_from(margin.as_millis()).unwrap_or(u64::MAX);
        let at_ms = self.now_ms().saturating_add(margin_ms);
        (self.tokens).is_valid_everywhere(token, &self.handle.auth(), at_ms)
    }

    /// Catches up with the cluster, and reads a token that was [`Reading::Ahead`]. Returns `None` if
    /// authentication is off.
    ///
    /// # Errors
    /// As a linearizable read.
    pub async fn read_latest(&self, token: &[u8]) -> Result<Option<Login>, RequestError> {
        let barrier = self.handle.linearizable_barrier();
        let caught_up = catch_up::within(WAIT_MAX, barrier, || self.handle.has_leader()).await;
        let auth = self.handle.auth();
        // While authentication is off here, the same request would pass without its token.
        if auth.is_enabled() {
            caught_up?;
        }
        Ok(match self.tokens.read(token, &auth, true, self.now_ms()) {
            Reading::Login(login) => Some(login),
            Reading::Ignored | Reading::Ahead => None,
        })
    }

    /// JSON web tokens name the time of day at which they end. Simple ones are timed by a clock that is never set.
    fn now_ms(&self) -> u64 {
        if self.tokens.jwt.is_none() {
            return Handle::steady_ms();
        }
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX)
    }
}

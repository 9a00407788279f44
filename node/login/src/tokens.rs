//! Decides which login a token stands for, and remembers the tokens that are in use.
//!
//! Equal auth revisions mean different users once two histories have forked. So the key of a simple token depends on who
//! issues it:
//!
//! | Issuer | Key |
//! |---|---|
//! | a quarantined member | a random one of its process, also in place of a JSON web token |
//! | a member of a recovered lineage, unless it has a peer of an earlier release | derived from the cluster's and the lineage |
//! | any other | the cluster's |
//!
//! A restored volume forks the history without a new lineage. So a token is also tied to its user's password hash, whose
//! salt differs for every user that was ever created. Tokens of earlier cluster versions and of other issuers are not.
//!
//! `now_ms` is the wall clock with JSON web tokens, and otherwise the steady clock of [`Member`].

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use raftery_replica::identity::random_token_key;
use raftery_state::auth::{Auth, Login, Need, PasswordHash, Proof, TokenKey};

use crate::jwt::{Jwt, JwtKeys};
use crate::member::Member;
use crate::recent::Recent;
use crate::simple::{SimpleToken, key_of_lineage, key_of_password};

/// The memory for one of the two generations of tokens in use. A simple token that has dropped out lasts
/// only from its issue, so its client logs in again.
const GENERATION_BYTES_MAX: usize = 4 << 20;
/// The memory of a token in use, besides its text and its user's name.
const ENTRY_BYTES: usize = 160;
/// A peer of an earlier release counts as present for this long after its last answer.
const OLDER_PEER_PRESENT_MS: u64 = 5_000;

/// What a token means on this member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reading {
    /// The client's login. It is [`Login::InvalidToken`] for a forged or expired token.
    Login(Login),
    /// Authentication is off, so the token doesn't count.
    Ignored,
    /// The token may come from a change that this member has not yet applied.
    Ahead,
}

pub(crate) struct Tokens {
    /// Without keys, tokens are simple ones.
    pub(crate) jwt: Option<Arc<JwtKeys>>,
    simple_ttl_ms: u64,
    member: Box<dyn Member>,
    /// Exists once this member has issued a token in quarantine.
    own_key: OnceLock<TokenKey>,
    in_use: Mutex<InUse>,
}

/// The tokens that were verified while the cluster had this key.
struct InUse {
    key: Option<TokenKey>,
    tokens: Recent<Box<[u8]>, Verified>,
}

struct Verified {
    login: Login,
    ends_ms: u64,
}

/// A token that is not yet verified.
enum Claimed<'a> {
    Simple(SimpleToken),
    Jwt(Jwt<'a>, &'a JwtKeys),
}

impl Tokens {
    pub(crate) fn new(jwt: Option<JwtKeys>, simple_ttl: Duration, member: Box<dyn Member>) -> Self {
        Self {
            jwt: jwt.map(Arc::new),
            simple_ttl_ms: u64::try_from(simple_ttl.as_millis()).unwrap_or(u64::MAX),
            member,
            own_key: OnceLock::new(),
            in_use: Mutex::new(InUse::new(None)),
        }
    }

    /// Returns the key for tokens that all members of this lineage accept. `key` is the cluster's.
    pub(crate) fn shared_key(&self, key: &TokenKey, now_ms: u64) -> TokenKey {
        match self.member.recovered_lineage() {
            Some(lineage) if !self.had_older_peer_since(now_ms) => key_of_lineage(key, lineage),
            Some(_) | None => key.clone(),
        }
    }

    /// Returns the key for tokens that only this process accepts; `None` without random numbers.
    pub(crate) fn own_key(&self) -> Option<&TokenKey> {
        let key = random_token_key().ok()?;
        Some(self.own_key.get_or_init(|| key))
    }

    /// Reads a token that was read before, without an allocation.
    pub(crate) fn recall(&self, token: &[u8], auth: &Auth, now_ms: u64) -> Option<Login> {
        let key = auth.token_key()?;
        let login = self.in_use(key).tokens.visit(token, |verified| {
            (now_ms < verified.ends_ms).then(|| self.use_token(verified, now_ms))
        });
        login.map(|login| login.unwrap_or(Login::InvalidToken))
    }

    /// Verifies a token. If `is_latest`, `auth` has all changes from before the request, and the token is
    /// never [`Reading::Ahead`].
    pub(crate) fn read(&self, token: &[u8], auth: &Auth, is_latest: bool, now_ms: u64) -> Reading {
        let claimed = self.parse(token);
        let revision = claimed.as_ref().map(|claimed| match claimed {
            Claimed::Simple(token) => token.revision,
            Claimed::Jwt(token, _) => token.revision(),
        });
        // Turning authentication on doesn't count in the revision.
        let is_ahead = |revision| (revision, true) > (auth.revision(), auth.is_enabled());
        if !is_latest && revision.is_some_and(is_ahead) {
            return Reading::Ahead;
        }
        let Some(key) = auth.token_key() else {
            return Reading::Ignored;
        };
        let Some(mut verified) = claimed.and_then(|claimed| self.verify(&claimed, auth, now_ms))
        else {
            return Reading::Login(Login::InvalidToken);
        };
        let login = self.use_token(&mut verified, now_ms);
        // The name is shorter than the token that contains it.
        let bytes = ENTRY_BYTES + 2 * token.len();
        (self.in_use(key).tokens).insert(token.into(), verified, bytes);
        Reading::Login(login)
    }

    /// Returns true if a member that has never seen the token would accept it for keys at `at_ms`.
    pub(crate) fn is_valid_everywhere(&self, token: &[u8], auth: &Auth, at_ms: u64) -> bool {
        let verified = self
            .parse(token)
            .and_then(|it| self.verify(&it, auth, at_ms));
        let login = verified.map_or(Login::InvalidToken, |it| it.login);
        // Any change of users or roles ends a JSON web token, but only for calls that use keys.
        let is_old = matches!(login, Login::User { proof: Proof::Jwt { revision }, .. } if revision < auth.revision());
        !is_old && auth.check(&login, Need::AnyName).is_ok()
    }

    fn parse<'a>(&'a self, token: &'a [u8]) -> Option<Claimed<'a>> {
        let simple = || SimpleToken::parse(token).map(Claimed::Simple);
        match &self.jwt {
            None => simple(),
            Some(keys) => match Jwt::parse(token) {
                Some(jwt) => Some(Claimed::Jwt(jwt, keys)),
                None => self.own_key.get().and_then(|_| simple()),
            },
        }
    }

    fn verify(&self, claimed: &Claimed<'_>, auth: &Auth, now_ms: u64) -> Option<Verified> {
        let (name, proof, ends_ms) = match claimed {
            Claimed::Simple(token) => {
                let revision = token.revision;
                let issued_ms = match self.jwt {
                    None => self.member.issued_ms(token.stamp),
                    Some(_) => token.stamp,
                };
                let ends_ms = issued_ms.saturating_add(self.simple_ttl_ms);
                // A later revision comes from a history that a recovery has dropped.
                let is_valid = now_ms < ends_ms
                    && revision <= auth.revision()
                    && self.has_accepted_key(token, auth, now_ms);
                is_valid.then_some((&*token.name, Proof::Token { revision }, ends_ms))?
            }
            Claimed::Jwt(token, keys) => {
                let revision = token.revision();
                let is_valid = token.is_valid(keys, now_ms)
                    && (token.lineage()).is_none_or(|it| !self.member.has_abandoned(it))
                    && !is_of_other_history(token, auth);
                is_valid.then_some((token.name(), Proof::Jwt { revision }, token.ends_ms()))?
            }
        };
        let login = Login::User {
            name: name.into(),
            proof,
        };
        Some(Verified { login, ends_ms })
    }

    fn has_accepted_key(&self, token: &SimpleToken, auth: &Auth, now_ms: u64) -> bool {
        let password = password_of(auth, &token.name);
        let is_signed_by = |key: &TokenKey| {
            password.is_some_and(|it| token.is_signed_by(&key_of_password(key, it)))
                || token.is_signed_by(key)
        };
        let Some(key) = auth.token_key() else {
            return false;
        };
        let is_own = self.own_key.get().is_some_and(is_signed_by);
        if is_own || self.jwt.is_some() {
            return is_own;
        }
        let Some(lineage) = self.member.recovered_lineage() else {
            return is_signed_by(key);
        };
        let oldest_ms = now_ms.saturating_sub(self.simple_ttl_ms);
        is_signed_by(&key_of_lineage(key, lineage))
            || (self.had_older_peer_since(oldest_ms) && is_signed_by(key))
    }

    fn had_older_peer_since(&self, time_ms: u64) -> bool {
        let heard_ms = self.member.last_older_peer_ms();
        heard_ms.is_some_and(|heard_ms| time_ms < heard_ms + OLDER_PEER_PRESENT_MS)
    }

    /// Each use extends the life of a simple token.
    fn use_token(&self, verified: &mut Verified, now_ms: u64) -> Login {
        if self.jwt.is_none() {
            verified.ends_ms = verified
                .ends_ms
                .max(now_ms.saturating_add(self.simple_ttl_ms));
        }
        verified.login.clone()
    }

    fn in_use(&self, key: &TokenKey) -> MutexGuard<'_, InUse> {
        let mut in_use = self.in_use.lock();
        if in_use.key.as_ref() != Some(key) {
            *in_use = InUse::new(Some(key.clone()));
        }
        in_use
    }
}

/// Returns true if a member has issued the token for a login that this history does not contain.
fn is_of_other_history(token: &Jwt<'_>, auth: &Auth) -> bool {
    let Some(is_for_password) = token.is_for(password_of(auth, token.name())) else {
        return false;
    };
    let revision = token.revision();
    let login = Login::User {
        name: token.name().into(),
        proof: Proof::Jwt { revision },
    };
    // A token from before a change of the password is refused later, with etcd's error for that case.
    revision > auth.revision() || (!is_for_password && auth.check(&login, Need::AnyName).is_ok())
}

fn password_of<'a>(auth: &'a Auth, name: &str) -> Option<&'a PasswordHash> {
    auth.user(name)?.password.as_ref()
}

impl InUse {
    fn new(key: Option<TokenKey>) -> Self {
        let tokens = Recent::new(GENERATION_BYTES_MAX);
        Self { key, tokens }
    }
}

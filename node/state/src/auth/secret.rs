//! Values that must not appear in a log.

use serde::{Deserialize, Serialize};

/// The bcrypt hash of a password. An administrator may set any bytes, which no password matches then.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("PasswordHash(..)")]
pub struct PasswordHash(pub Vec<u8>);

/// The key with which all members sign tokens. The member that turns authentication on draws it at random.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("TokenKey(..)")]
pub struct TokenKey(pub [u8; 32]);

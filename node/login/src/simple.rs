//! Simple tokens. They are signed with the cluster's key, so no member stores them.
//!
//! A token is base64 of: an HMAC of the rest (32 bytes), the auth revision (8), the time of its issue as a
//! [stamp](raftery_replica::handle::Handle::stamp_now) (8), and the user's name.

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use raftery_state::auth::{PasswordHash, TokenKey};

/// Tells these tokens from etcd's, and from later formats.
const PREFIX: &str = "r1.";
const MAC_BYTES: usize = 32;

/// The content of a token. Anybody can have written it, unless [`SimpleToken::is_signed_by`] says otherwise.
pub(crate) struct SimpleToken {
    pub(crate) name: String,
    pub(crate) revision: u64,
    pub(crate) stamp: u64,
    bytes: Vec<u8>,
}

pub(crate) fn issue(key: &TokenKey, name: &str, revision: u64, stamp: u64) -> String {
    let content = [
        &revision.to_be_bytes(),
        &stamp.to_be_bytes(),
        name.as_bytes(),
    ]
    .concat();
    let mac = hmac::sign(&mac_key(key), &content);
    let encoded = URL_SAFE_NO_PAD.encode([mac.as_ref(), &content].concat());
    format!("{PREFIX}{encoded}")
}

impl SimpleToken {
    pub(crate) fn parse(token: &[u8]) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD
            .decode(token.strip_prefix(PREFIX.as_bytes())?)
            .ok()?;
        let (revision, rest) = bytes.get(MAC_BYTES..)?.split_first_chunk()?;
        let (stamp, name) = rest.split_first_chunk()?;
        Some(Self {
            name: str::from_utf8(name).ok()?.to_owned(),
            revision: u64::from_be_bytes(*revision),
            stamp: u64::from_be_bytes(*stamp),
            bytes,
        })
    }

    pub(crate) fn is_signed_by(&self, key: &TokenKey) -> bool {
        let (mac, content) = self.bytes.split_at(MAC_BYTES);
        hmac::verify(&mac_key(key), content, mac).is_ok()
    }
}

/// Derives the key of a lineage from the cluster's. No token reveals it, since their contents are longer than a lineage.
pub(crate) fn key_of_lineage(key: &TokenKey, lineage: u64) -> TokenKey {
    derive(key, &lineage.to_be_bytes())
}

/// Derives the key for the users that have this password hash. No token reveals it, since no auth revision is as high
/// as the first bytes of a bcrypt hash.
pub(crate) fn key_of_password(key: &TokenKey, hash: &PasswordHash) -> TokenKey {
    derive(key, &hash.0)
}

fn derive(key: &TokenKey, purpose: &[u8]) -> TokenKey {
    let mut derived = [0; MAC_BYTES];
    derived.copy_from_slice(hmac::sign(&mac_key(key), purpose).as_ref());
    TokenKey(derived)
}

fn mac_key(key: &TokenKey) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &key.0)
}

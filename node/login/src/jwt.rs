//! JSON web tokens with etcd's claims, and two that tie them to the lineage and the password of their login.

mod key_files;
mod keys;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use raftery_state::auth::PasswordHash;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

pub use self::keys::{JwtKeyError, JwtKeys};

/// A token that was taken apart. Anybody can have written it, unless [`Jwt::is_valid`] says otherwise.
pub(crate) struct Jwt<'a> {
    header: Header,
    claims: Claims,
    /// The header and the claims, as they were signed.
    content: &'a [u8],
    signature: Vec<u8>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
}

/// Times are in seconds since 1970. Go reads all numbers as floats.
#[derive(Deserialize)]
struct Claims {
    username: String,
    revision: f64,
    exp: Option<f64>,
    nbf: Option<f64>,
    /// In hexadecimal. Tokens of other issuers have none.
    raftery_lineage: Option<String>,
    /// See [`fingerprint`]. Tokens of other issuers have none.
    raftery_login: Option<String>,
}

/// Returns the part of a new token that [`complete`] signs.
pub(crate) fn content(
    keys: &JwtKeys,
    (name, password): (&str, &PasswordHash),
    revision: u64,
    lineage: u64,
    now_ms: u64,
) -> String {
    let ttl_ms = u64::try_from(keys.ttl.as_millis()).unwrap_or(u64::MAX);
    let exp = now_ms.saturating_add(ttl_ms) / 1000;
    let header = json!({ "alg": keys.method, "typ": "JWT" });
    let claims = json!({
        "exp": exp,
        "raftery_lineage": format!("{lineage:016x}"),
        "raftery_login": fingerprint(password),
        "revision": revision,
        "username": name,
    });
    let parts = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
    parts.join(".")
}

/// Returns a signed token. With RSA this takes milliseconds.
pub(crate) fn complete(keys: &JwtKeys, content: &str) -> Option<String> {
    let signature = URL_SAFE_NO_PAD.encode(keys.sign(content.as_bytes())?);
    Some(format!("{content}.{signature}"))
}

impl<'a> Jwt<'a> {
    pub(crate) fn parse(token: &'a [u8]) -> Option<Self> {
        let (content, signature) = str::from_utf8(token).ok()?.rsplit_once('.')?;
        let (header, claims) = content.split_once('.')?;
        Some(Self {
            header: decode(header)?,
            claims: decode(claims)?,
            content: content.as_bytes(),
            signature: URL_SAFE_NO_PAD.decode(signature).ok()?,
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.claims.username
    }

    pub(crate) fn revision(&self) -> u64 {
        self.claims.revision as u64
    }

    pub(crate) fn lineage(&self) -> Option<u64> {
        u64::from_str_radix(self.claims.raftery_lineage.as_deref()?, 16).ok()
    }

    /// Returns whether the token was issued for this password, or `None` if it does not name one.
    pub(crate) fn is_for(&self, password: Option<&PasswordHash>) -> Option<bool> {
        let claimed = self.claims.raftery_login.as_ref()?;
        Some(password.is_some_and(|it| fingerprint(it) == *claimed))
    }

    /// A token without `exp` never ends, as in etcd.
    pub(crate) fn ends_ms(&self) -> u64 {
        self.claims.exp.map_or(u64::MAX, to_ms)
    }

    pub(crate) fn is_valid(&self, keys: &JwtKeys, now_ms: u64) -> bool {
        (self.claims.nbf.map_or(0, to_ms)..self.ends_ms()).contains(&now_ms)
            && self.header.alg == keys.method
            && keys.verifies(self.content, &self.signature)
    }
}

/// It is useless for guessing the password, because it hides the random salt of the hash.
fn fingerprint(password: &PasswordHash) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, &password.0))
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

fn to_ms(seconds: f64) -> u64 {
    (seconds * 1000.0) as u64
}

//! The keys of `--auth-token=jwt`: chooses the method, signs and verifies.

use std::path::Path;
use std::time::Duration;

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self as sig, UnparsedPublicKey, VerificationAlgorithm};
use raftery_config::{AuthConfig, JwtConfig, TokenKind};

use super::key_files::{Family, P256, P384, Private, private_key, public_key, read, read_pem};

/// Why the settings for JSON web tokens can't be used. The text quotes no key.
#[derive(Debug, thiserror::Error)]
#[error("--auth-token: {0}")]
pub struct JwtKeyError(String);

/// A method of signing, with its keys.
pub struct JwtKeys {
    pub(super) method: String,
    pub(super) ttl: Duration,
    keys: Keys,
}

enum Keys {
    Secret(hmac::Key),
    Pair {
        public: UnparsedPublicKey<Vec<u8>>,
        private: Option<Private>,
    },
}

impl JwtKeys {
    /// Reads the key files. Returns `None` for simple tokens.
    ///
    /// # Errors
    /// If the method is not supported, or a key is missing, unusable, or doesn't match the other one.
    pub fn load(config: &AuthConfig) -> Result<Option<Self>, JwtKeyError> {
        let TokenKind::Jwt(config) = &config.token else {
            return Ok(None);
        };
        Ok(Some(Self {
            method: config.sign_method.clone(),
            ttl: config.ttl,
            keys: load_keys(config).map_err(JwtKeyError)?,
        }))
    }

    pub(crate) fn can_sign(&self) -> bool {
        !matches!(self.keys, Keys::Pair { private: None, .. })
    }

    pub(super) fn sign(&self, content: &[u8]) -> Option<Vec<u8>> {
        let private = match &self.keys {
            Keys::Secret(key) => return Some(hmac::sign(key, content).as_ref().to_vec()),
            Keys::Pair { private, .. } => private.as_ref()?,
        };
        let random = SystemRandom::new();
        Some(match private {
            Private::Rsa(key, padding) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(*padding, &random, content, &mut signature).ok()?;
                signature
            }
            Private::Ecdsa(key) => key.sign(&random, content).ok()?.as_ref().to_vec(),
            Private::Ed25519(key) => key.sign(content).as_ref().to_vec(),
        })
    }

    pub(super) fn verifies(&self, content: &[u8], signature: &[u8]) -> bool {
        match &self.keys {
            Keys::Secret(key) => hmac::verify(key, content, signature).is_ok(),
            Keys::Pair { public, .. } => public.verify(content, signature).is_ok(),
        }
    }
}

fn load_keys(config: &JwtConfig) -> Result<Keys, String> {
    use Family::{Ecdsa, Ed25519, Rsa};
    let pair = |family, verifying| load_pair(config, family, verifying);
    match config.sign_method.as_str() {
        "HS256" => load_secret(config, hmac::HMAC_SHA256),
        "HS384" => load_secret(config, hmac::HMAC_SHA384),
        "HS512" => load_secret(config, hmac::HMAC_SHA512),
        "RS256" => pair(
            Rsa(&sig::RSA_PKCS1_SHA256),
            &sig::RSA_PKCS1_2048_8192_SHA256,
        ),
        "RS384" => pair(
            Rsa(&sig::RSA_PKCS1_SHA384),
            &sig::RSA_PKCS1_2048_8192_SHA384,
        ),
        "RS512" => pair(
            Rsa(&sig::RSA_PKCS1_SHA512),
            &sig::RSA_PKCS1_2048_8192_SHA512,
        ),
        "PS256" => pair(Rsa(&sig::RSA_PSS_SHA256), &sig::RSA_PSS_2048_8192_SHA256),
        "PS384" => pair(Rsa(&sig::RSA_PSS_SHA384), &sig::RSA_PSS_2048_8192_SHA384),
        "PS512" => pair(Rsa(&sig::RSA_PSS_SHA512), &sig::RSA_PSS_2048_8192_SHA512),
        "ES256" => pair(
            Ecdsa(&sig::ECDSA_P256_SHA256_FIXED_SIGNING, P256),
            &sig::ECDSA_P256_SHA256_FIXED,
        ),
        "ES384" => pair(
            Ecdsa(&sig::ECDSA_P384_SHA384_FIXED_SIGNING, P384),
            &sig::ECDSA_P384_SHA384_FIXED,
        ),
        "EdDSA" => pair(Ed25519, &sig::ED25519),
        other => Err(format!(
            "sign-method {other:?} is not supported; use HS256, HS384, HS512, RS256, RS384, RS512, PS256, \
             PS384, PS512, ES256, ES384 or EdDSA"
        )),
    }
}

/// As in etcd, the secret is the whole file, including a final newline.
fn load_secret(config: &JwtConfig, algorithm: hmac::Algorithm) -> Result<Keys, String> {
    let method = &config.sign_method;
    let path = (config.private_key.as_deref())
        .ok_or_else(|| format!("{method} needs priv-key, a file with the shared secret"))?;
    let secret = read("priv-key", path)?;
    if secret.is_empty() {
        return Err(format!(
            "priv-key {} is empty; put the shared secret into it",
            path.display()
        ));
    }
    Ok(Keys::Secret(hmac::Key::new(algorithm, &secret)))
}

fn load_pair(
    config: &JwtConfig,
    family: Family,
    verifying: &'static dyn VerificationAlgorithm,
) -> Result<Keys, String> {
    let method = &config.sign_method;
    let unfit = |option, path: &Path| {
        let (path, needed) = (path.display(), family.describe());
        format!("{option} {path} doesn't fit {method}, which needs {needed}")
    };
    let given = config.public_key.as_deref().map(|path| {
        let der = read_pem("pub-key", path, &["PUBLIC KEY", "CERTIFICATE"])?;
        public_key(&der, family).ok_or_else(|| unfit("pub-key", path))
    });
    let given = given.transpose()?;
    let private = config.private_key.as_deref().map(|path| {
        let der = read_pem("priv-key", path, &["PRIVATE KEY"])?;
        let key = private_key(&der, family);
        let key = key.ok_or_else(|| unfit("priv-key", path))?;
        if given.as_ref().is_some_and(|given| given != key.public_half()) {
            return Err(format!(
                "priv-key {} doesn't match pub-key; name the two halves of one key, or only priv-key",
                path.display()
            ));
        }
        Ok(key)
    });
    let private = private.transpose()?;
    let public = given.or_else(|| Some(private.as_ref()?.public_half().to_vec()));
    let public = public
        .ok_or_else(|| format!("{method} needs priv-key, or pub-key to only verify tokens"))?;
    let public = UnparsedPublicKey::new(verifying, public);
    Ok(Keys::Pair { public, private })
}

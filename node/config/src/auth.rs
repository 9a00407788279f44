//! The settings of logins: the kind of tokens, their lifetime, and the cost of password hashes.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use crate::error::ConfigError;
use crate::options::Options;

/// etcd's default for both kinds of tokens.
const TOKEN_TTL_DEFAULT: Duration = Duration::from_secs(300);
/// The longest lifetime of a JWT, 136 years. No clock overflows if it is added.
const JWT_TTL_MAX: Duration = Duration::from_secs(u32::MAX as u64);
const BCRYPT_COST_DEFAULT: u32 = 10;
const BCRYPT_COSTS: RangeInclusive<u32> = 4..=31;
/// The values of `sign-method` with which etcd starts.
const SIGN_METHODS: [&str; 13] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA",
    "HS256", "HS384", "HS512",
];

/// The settings of logins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthConfig {
    /// The tokens that clients get for a password.
    pub token: TokenKind,
    /// The lifetime of simple tokens.
    pub token_ttl: Duration,
    /// The cost of new password hashes, from 4 to 31.
    pub bcrypt_cost: u32,
}

/// The value of `--auth-token`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TokenKind {
    /// Tokens that need no key files.
    Simple,
    /// JSON Web Tokens, signed with the user's key.
    Jwt(JwtConfig),
}

/// The options of `--auth-token=jwt`. At least one key is set; the files haven't been read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JwtConfig {
    /// An algorithm that etcd knows, such as `RS256`.
    pub sign_method: String,
    /// The key or the certificate that verifies tokens.
    pub public_key: Option<PathBuf>,
    /// The key that signs tokens. Without it, the node only verifies them.
    pub private_key: Option<PathBuf>,
    /// The lifetime of a token.
    pub ttl: Duration,
}

impl Default for AuthConfig {
    fn default() -> Self {
        Self {
            token: TokenKind::Simple,
            token_ttl: TOKEN_TTL_DEFAULT,
            bcrypt_cost: BCRYPT_COST_DEFAULT,
        }
    }
}

impl AuthConfig {
    pub(crate) fn from_options(
        options: &Options,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        let mut config = Self::default();
        if let Some(text) = options.auth_token.as_ref().filter(|text| !text.is_empty()) {
            config.token = parse_token(text, warnings).map_err(ConfigError::AuthToken)?;
        }
        if let Some(seconds @ 1..) = options.auth_token_ttl {
            config.token_ttl = Duration::from_secs(seconds.into());
        }
        if config.token != TokenKind::Simple && config.token_ttl != TOKEN_TTL_DEFAULT {
            warnings.push(
                "--auth-token-ttl has no effect on JWTs; use the option ttl of --auth-token"
                    .to_owned(),
            );
        }
        match options.bcrypt_cost {
            Some(cost) if BCRYPT_COSTS.contains(&cost) => config.bcrypt_cost = cost,
            // etcd starts with such a cost, too.
            Some(cost) => warnings.push(format!(
                "--bcrypt-cost={cost} is not from 4 to 31; {BCRYPT_COST_DEFAULT} is used"
            )),
            None => {}
        }
        Ok(config)
    }
}

/// Parses `KIND,NAME=VALUE,...`. Errors don't repeat a part without a name, which may be a pasted key.
fn parse_token(text: &str, warnings: &mut Vec<String>) -> Result<TokenKind, String> {
    let mut parts = text.split(',').map(str::trim);
    let is_jwt = match parts.next() {
        Some("simple") => false,
        Some("jwt") => true,
        _ => return Err("the value must begin with simple or jwt".to_owned()),
    };
    let mut options = BTreeMap::new();
    for (number, part) in (1..).zip(parts) {
        let Some((name, value)) = part.split_once('=') else {
            return Err(format!("option {number} is not of the form name=value"));
        };
        if options.insert(name, value).is_some() {
            return Err(format!("the option {name:?} is given twice"));
        }
    }
    let kind = match is_jwt {
        true => TokenKind::Jwt(take_jwt(&mut options)?),
        false => TokenKind::Simple,
    };
    for name in options.keys() {
        warnings.push(format!("--auth-token: the option {name:?} has no effect"));
    }
    Ok(kind)
}

/// Removes the options of JWTs from `options`. As in etcd, an empty option counts as missing.
fn take_jwt(options: &mut BTreeMap<&str, &str>) -> Result<JwtConfig, String> {
    let mut take = |name: &str| options.remove(name).filter(|value| !value.is_empty());
    let Some(method) = take("sign-method").filter(|method| SIGN_METHODS.contains(method)) else {
        let known = SIGN_METHODS.join(", ");
        return Err(format!("jwt needs a sign-method, one of {known}"));
    };
    let ttl = match take("ttl") {
        None => TOKEN_TTL_DEFAULT,
        Some(text) => humantime::parse_duration(text)
            .map_err(|_| format!("ttl={text:?} is not a duration such as 5m"))?,
    };
    let (public_key, private_key) = (take("pub-key"), take("priv-key"));
    match (public_key, private_key) {
        (_, None) if method.starts_with("HS") => Err(format!(
            "sign-method={method} needs priv-key=FILE with the shared secret"
        )),
        (None, None) => {
            Err("jwt needs priv-key=FILE, or pub-key=FILE to only verify tokens".to_owned())
        }
        _ => Ok(JwtConfig {
            sign_method: method.to_owned(),
            public_key: public_key.map(PathBuf::from),
            private_key: private_key.map(PathBuf::from),
            ttl: ttl.min(JWT_TTL_MAX),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the settings and the warnings for a configuration file.
    fn read(yaml: &str) -> Result<(AuthConfig, Vec<String>), String> {
        let mut warnings = Vec::new();
        let options = Options::from_yaml(yaml).expect(yaml);
        let config = AuthConfig::from_options(&options, &mut warnings);
        Ok((config.map_err(|error| error.to_string())?, warnings))
    }

    #[test]
    fn jwt_has_the_options_of_etcd() {
        let yaml = "auth-token: jwt,pub-key=a.crt,priv-key=a.key,sign-method=RS256,ttl=1h30m,x=y";
        let (config, warnings) = read(yaml).expect("valid");
        let expected = JwtConfig {
            sign_method: "RS256".to_owned(),
            public_key: Some("a.crt".into()),
            private_key: Some("a.key".into()),
            ttl: Duration::from_secs(5_400),
        };
        assert_eq!(config.token, TokenKind::Jwt(expected));
        assert_eq!(warnings, ["--auth-token: the option \"x\" has no effect"]);
    }

    #[test]
    fn values_that_etcd_replaces_give_the_defaults() {
        let (config, warnings) =
            read("{auth-token: '', auth-token-ttl: 0, bcrypt-cost: 32}").expect("valid");
        assert_eq!(config, AuthConfig::default());
        assert_eq!(
            warnings,
            ["--bcrypt-cost=32 is not from 4 to 31; 10 is used"]
        );
    }

    #[test]
    fn a_wrong_token_setting_says_what_is_missing() {
        for (value, why) in [
            ("JWT", "the value must begin with simple or jwt"),
            ("jwt,secret", "option 1 is not of the form name=value"),
            ("jwt,ttl=1s,ttl=2s", "the option \"ttl\" is given twice"),
            ("jwt,priv-key=a", "jwt needs a sign-method, one of RS256"),
            ("jwt,sign-method=none", "jwt needs a sign-method"),
            ("jwt,sign-method=ES256,pub-key=", "jwt needs priv-key=FILE"),
            ("jwt,sign-method=HS256,pub-key=a", "sign-method=HS256 needs"),
            ("jwt,sign-method=ES256,ttl=5", "ttl=\"5\" is not a duration"),
        ] {
            let message = read(&format!("auth-token: {value}")).expect_err(value);
            let start = format!("--auth-token: {why}");
            assert!(message.starts_with(&start), "{message}");
        }
    }
}

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use raftery_config::{AuthConfig, JwtConfig, TokenKind};
use raftery_state::auth::{Auth, AuthChange, Login, PasswordHash, Proof, ROOT, TokenKey};

use crate::member::Member;
use crate::tokens::{Reading, Tokens};
use crate::{JwtKeys, jwt, simple};

const KEY: TokenKey = TokenKey([7; 32]);
const TTL: Duration = Duration::from_secs(10);
/// The revision of [`with_root`].
const REVISION: u64 = 3;
const INVALID: Reading = Reading::Login(Login::InvalidToken);
const LINEAGE: u64 = 0xa;
const HEALTHY: TestMember = TestMember {
    recovered_lineage: None,
    older_peer_ms: None,
    stamps_behind_ms: 0,
};
/// Has abandoned [`LINEAGE`].
const RECOVERED: TestMember = TestMember {
    recovered_lineage: Some(0xb),
    ..HEALTHY
};

#[derive(Clone, Copy)]
struct TestMember {
    recovered_lineage: Option<u64>,
    older_peer_ms: Option<u64>,
    stamps_behind_ms: u64,
}

impl Member for TestMember {
    fn recovered_lineage(&self) -> Option<u64> {
        self.recovered_lineage
    }

    fn has_abandoned(&self, lineage: u64) -> bool {
        self.recovered_lineage.is_some() && lineage == LINEAGE
    }

    fn last_older_peer_ms(&self) -> Option<u64> {
        self.older_peer_ms
    }

    fn issued_ms(&self, stamp: u64) -> u64 {
        stamp + self.stamps_behind_ms
    }
}

fn tokens_of(jwt: Option<JwtKeys>, member: TestMember) -> Tokens {
    Tokens::new(jwt, TTL, Box::new(member))
}

fn password() -> PasswordHash {
    PasswordHash(b"first".to_vec())
}

fn with_root(key: Option<TokenKey>) -> Auth {
    with_password(key, password())
}

fn with_password(key: Option<TokenKey>, password: PasswordHash) -> Auth {
    let (name, role) = (ROOT.to_owned(), ROOT.to_owned());
    let add = AuthChange::AddUser {
        name: name.clone(),
        password: Some(password),
    };
    let changes = [add, AuthChange::GrantRole { name, role }]
        .into_iter()
        .chain(key.map(AuthChange::Enable));
    changes.fold(Auth::default(), |auth, change| auth.apply(change).unwrap())
}

fn root(proof: Proof) -> Reading {
    Reading::Login(Login::User {
        name: ROOT.into(),
        proof,
    })
}

fn read(tokens: &Tokens, token: &str, auth: &Auth, now_ms: u64) -> Reading {
    let recalled = tokens.recall(token.as_bytes(), auth, now_ms);
    recalled.map_or_else(
        || tokens.read(token.as_bytes(), auth, false, now_ms),
        Reading::Login,
    )
}

#[test]
fn a_simple_token_lasts_from_its_last_use() {
    let (auth, token) = (
        with_root(Some(KEY)),
        simple::issue(&KEY, ROOT, REVISION, 1_000),
    );
    let (here, elsewhere) = (tokens_of(None, HEALTHY), tokens_of(None, HEALTHY));
    for now_ms in [10_999, 20_998, 30_000] {
        assert_eq!(
            read(&here, &token, &auth, now_ms),
            root(Proof::Token { revision: REVISION })
        );
    }
    assert_eq!(read(&elsewhere, &token, &auth, 11_000), INVALID);
    assert_eq!(read(&here, &token, &auth, 40_000), INVALID);
    assert_eq!(read(&here, &token, &auth, 40_001), INVALID);
}

/// Returns whether a member that has never seen the token accepts it.
fn is_accepted(member: TestMember, token: &str, now_ms: u64) -> bool {
    read(
        &tokens_of(None, member),
        token,
        &with_root(Some(KEY)),
        now_ms,
    ) != INVALID
}

fn issued_by(member: TestMember, now_ms: u64) -> String {
    let key = tokens_of(None, member).shared_key(&KEY, now_ms);
    simple::issue(&key, ROOT, REVISION, now_ms)
}

#[test]
fn a_simple_token_is_timed_by_its_issuers_clock() {
    let fast = TestMember {
        stamps_behind_ms: 600_000,
        ..HEALTHY
    };
    assert!(is_accepted(fast, &issued_by(HEALTHY, 0), 609_999));
    assert!(!is_accepted(fast, &issued_by(HEALTHY, 0), 610_000));
}

#[test]
fn a_simple_token_works_only_in_its_lineage() {
    let recovered_again = TestMember {
        recovered_lineage: Some(0xc),
        ..HEALTHY
    };
    let members = [HEALTHY, RECOVERED, recovered_again];
    for issuer in members {
        for reader in members {
            let is_same = issuer.recovered_lineage == reader.recovered_lineage;
            assert_eq!(is_accepted(reader, &issued_by(issuer, 0), 0), is_same);
        }
    }
}

#[test]
fn earlier_releases_share_the_tokens_of_any_lineage() {
    let of_earlier_release = |now_ms| simple::issue(&KEY, ROOT, REVISION, now_ms);
    assert_eq!(issued_by(HEALTHY, 0), of_earlier_release(0));
    let mixed = TestMember {
        older_peer_ms: Some(0),
        ..RECOVERED
    };
    assert_eq!(issued_by(mixed, 4_999), of_earlier_release(4_999));
    assert!(is_accepted(mixed, &of_earlier_release(4_999), 14_998));
    assert!(is_accepted(mixed, &issued_by(RECOVERED, 0), 0));
    // The last earlier release is gone.
    assert_eq!(issued_by(mixed, 5_000), issued_by(RECOVERED, 5_000));
    assert!(!is_accepted(mixed, &of_earlier_release(15_000), 15_000));
}

#[test]
fn a_token_with_the_own_key_works_nowhere_else() {
    let auth = with_root(Some(KEY));
    for has_jwt in [false, true] {
        let [here, quarantined_too, healthy] =
            [(); 3].map(|()| tokens_of(has_jwt.then(secret), HEALTHY));
        let token = simple::issue(here.own_key().unwrap(), ROOT, REVISION, 0);
        assert_ne!(quarantined_too.own_key(), here.own_key());
        assert_ne!(read(&here, &token, &auth, 0), INVALID);
        assert_eq!(read(&quarantined_too, &token, &auth, 0), INVALID);
        assert_eq!(read(&healthy, &token, &auth, 0), INVALID);
        let of_cluster = read(&here, &issued_by(HEALTHY, 0), &auth, 0);
        assert_eq!(of_cluster == INVALID, has_jwt);
    }
}

#[test]
fn a_changed_or_foreign_simple_token_is_invalid() {
    let (auth, tokens) = (with_root(Some(KEY)), tokens_of(None, HEALTHY));
    let token = simple::issue(&KEY, ROOT, REVISION, 0);
    assert_ne!(read(&tokens, &token, &auth, 0), INVALID);
    for index in 0..token.len() {
        let mut changed = token.clone().into_bytes();
        changed[index] = if changed[index] == b'A' { b'Q' } else { b'A' };
        assert_eq!(tokens.read(&changed, &auth, true, 0), INVALID, "{index}");
        assert_eq!(
            tokens.read(&token.as_bytes()[..index], &auth, true, 0),
            INVALID,
            "{index}"
        );
    }
    assert_eq!(
        read(&tokens, &token, &with_root(Some(TokenKey([8; 32]))), 0),
        INVALID
    );
}

#[test]
fn a_member_that_may_be_behind_a_token_says_so() {
    let (on, off, tokens) = (
        with_root(Some(KEY)),
        with_root(None),
        tokens_of(None, HEALTHY),
    );
    for (revision, auth, at_once, when_latest) in [
        (REVISION + 1, &on, Reading::Ahead, INVALID),
        (REVISION + 1, &off, Reading::Ahead, Reading::Ignored),
        (REVISION, &off, Reading::Ahead, Reading::Ignored),
        (REVISION - 1, &off, Reading::Ignored, Reading::Ignored),
    ] {
        let token = simple::issue(&KEY, ROOT, revision, 0);
        assert_eq!(read(&tokens, &token, auth, 0), at_once);
        assert_eq!(tokens.read(token.as_bytes(), auth, true, 0), when_latest);
    }
    assert_eq!(read(&tokens, "ofEtcd.12", &off, 0), Reading::Ignored);
}

fn load(method: &str, public: Option<&str>, private: Option<&str>) -> Result<JwtKeys, String> {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: Option<&str>| {
        let path = directory.path().join(name);
        text.map(|text| std::fs::write(&path, text).unwrap())
            .map(|()| path)
    };
    let token = TokenKind::Jwt(JwtConfig {
        sign_method: method.to_owned(),
        public_key: write("public", public),
        private_key: write("private", private),
        ttl: TTL,
    });
    let loaded = JwtKeys::load(&AuthConfig {
        token,
        ..AuthConfig::default()
    });
    loaded
        .map(Option::unwrap)
        .map_err(|error| error.to_string())
}

fn secret() -> JwtKeys {
    load("HS256", None, Some("secret")).unwrap()
}

fn signed(keys: &JwtKeys, header: &str, claims: &str) -> String {
    let content = [header, claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part))
        .join(".");
    jwt::complete(keys, &content).unwrap()
}

#[test]
fn use_does_not_extend_a_jwt() {
    let token = jwt::complete(
        &secret(),
        &jwt::content(&secret(), (ROOT, &password()), REVISION, LINEAGE, 1_500),
    )
    .unwrap();
    let (auth, tokens) = (with_root(Some(KEY)), tokens_of(Some(secret()), HEALTHY));
    assert_eq!(
        read(&tokens, &token, &auth, 10_999),
        root(Proof::Jwt { revision: REVISION })
    );
    assert_eq!(read(&tokens, &token, &auth, 11_000), INVALID);
}

#[test]
fn only_a_jwt_of_an_abandoned_lineage_is_refused() {
    let (auth, tokens) = (with_root(Some(KEY)), tokens_of(Some(secret()), RECOVERED));
    let keys = secret();
    let of_lineage = |it| {
        jwt::complete(
            &keys,
            &jwt::content(&keys, (ROOT, &password()), REVISION, it, 0),
        )
        .unwrap()
    };
    assert_eq!(read(&tokens, &of_lineage(LINEAGE), &auth, 0), INVALID);
    let claims = r#"{"username":"root","revision":3}"#;
    let external = signed(&keys, r#"{"alg":"HS256"}"#, claims);
    for token in [of_lineage(0xb), of_lineage(0xc), external] {
        assert_ne!(read(&tokens, &token, &auth, 0), INVALID);
    }
}

#[test]
fn a_token_is_valid_everywhere_only_as_it_was_issued() {
    let auth = with_root(Some(KEY));
    let (tokens, token) = (
        tokens_of(None, HEALTHY),
        simple::issue(&KEY, ROOT, REVISION, 1_000),
    );
    assert_ne!(read(&tokens, &token, &auth, 10_000), INVALID);
    assert!(tokens.is_valid_everywhere(token.as_bytes(), &auth, 10_999));
    assert!(!tokens.is_valid_everywhere(token.as_bytes(), &auth, 11_000));
    assert!(tokens.is_valid_everywhere(token.as_bytes(), &with_root(None), 11_000));

    let token = jwt::complete(
        &secret(),
        &jwt::content(&secret(), (ROOT, &password()), REVISION, LINEAGE, 1_500),
    )
    .unwrap();
    let tokens = tokens_of(Some(secret()), HEALTHY);
    assert!(tokens.is_valid_everywhere(token.as_bytes(), &auth, 10_999));
    assert!(!tokens.is_valid_everywhere(token.as_bytes(), &auth, 11_000));
    let name = "another".to_owned();
    let changed = auth
        .apply(AuthChange::AddUser {
            name,
            password: None,
        })
        .unwrap();
    assert!(!tokens.is_valid_everywhere(token.as_bytes(), &changed, 2_000));
}

#[test]
fn a_jwt_needs_its_claims_and_the_configured_method() {
    const HEADER: &str = r#"{"alg":"HS256"}"#;
    const CLAIMS: &str = r#"{"username":"root","revision":3}"#;
    let (auth, tokens, keys) = (
        with_root(Some(KEY)),
        tokens_of(Some(secret()), HEALTHY),
        secret(),
    );
    let token = signed(&keys, HEADER, CLAIMS);
    assert_eq!(
        read(&tokens, &token, &auth, 5_000),
        root(Proof::Jwt { revision: 3 })
    );
    let unsigned = token.trim_end_matches(|letter| letter != '.').to_owned();
    let foreign = signed(&load("HS256", None, Some("other")).unwrap(), HEADER, CLAIMS);
    let malformed = [
        (r#"{"alg":"none"}"#, CLAIMS),
        (r#"{"alg":"HS512"}"#, CLAIMS),
        ("{}", CLAIMS),
        (HEADER, "{}"),
        (HEADER, "null"),
        (HEADER, r#"{"username":"root"}"#),
        (HEADER, r#"{"revision":3}"#),
        (HEADER, r#"{"username":1,"revision":3}"#),
        (HEADER, r#"{"username":"root","revision":"3"}"#),
        (HEADER, r#"{"username":"root","revision":3,"exp":5}"#),
        (HEADER, r#"{"username":"root","revision":3,"exp":"never"}"#),
        (HEADER, r#"{"username":"root","revision":3,"nbf":6}"#),
    ];
    let malformed = malformed.map(|(header, claims)| signed(&keys, header, claims));
    let simple = simple::issue(&KEY, ROOT, REVISION, 5_000);
    for token in malformed
        .into_iter()
        .chain([unsigned, foreign, simple, "..".to_owned()])
    {
        assert_eq!(read(&tokens, &token, &auth, 5_000), INVALID, "{token}");
    }
}

#[test]
fn an_external_jwt_of_a_later_revision_waits_only_once() {
    let (auth, tokens) = (with_root(Some(KEY)), tokens_of(Some(secret()), HEALTHY));
    let claims = r#"{"username":"root","revision":1000}"#;
    let token = signed(&secret(), r#"{"alg":"HS256"}"#, claims);
    let login = root(Proof::Jwt { revision: 1_000 });
    assert_eq!(read(&tokens, &token, &auth, 0), Reading::Ahead);
    assert_eq!(tokens.read(token.as_bytes(), &auth, true, 0), login);
    assert_eq!(read(&tokens, &token, &auth, 0), login);
}

#[test]
fn a_token_is_worthless_for_a_namesake_in_another_history() {
    let jwt_at = |revision| {
        let content = jwt::content(&secret(), (ROOT, &password()), revision, LINEAGE, 0);
        jwt::complete(&secret(), &content).unwrap()
    };
    let key = simple::key_of_password(&KEY, &password());
    let (own, other) = (
        with_root(Some(KEY)),
        with_password(Some(KEY), PasswordHash(b"second".to_vec())),
    );
    let read = |has_jwt: bool, token: &str, auth: &Auth| {
        tokens_of(has_jwt.then(secret), HEALTHY).read(token.as_bytes(), auth, true, 0)
    };
    for (has_jwt, token) in [
        (false, simple::issue(&key, ROOT, REVISION, 0)),
        (true, jwt_at(REVISION)),
    ] {
        assert_ne!(read(has_jwt, &token, &own), INVALID);
        assert_eq!(read(has_jwt, &token, &other), INVALID);
    }
    assert_eq!(read(true, &jwt_at(REVISION + 1), &own), INVALID);
    // Within one history, the check of the rights refuses a token of an earlier password.
    let change = AuthChange::ChangePassword {
        name: ROOT.to_owned(),
        password: PasswordHash(b"second".to_vec()),
    };
    let changed = own.apply(change).unwrap();
    assert_eq!(
        read(true, &jwt_at(REVISION), &changed),
        root(Proof::Jwt { revision: REVISION })
    );
}

#[test]
fn key_files_work_as_editors_save_them() {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let forms: [fn(&str) -> String; 4] = [
        |pem| format!("\u{feff}{}", pem.replace('\n', "\r\n")),
        |pem| pem.trim_end().to_owned(),
        |pem| format!("Bag Attributes\n\n{pem}\n\n"),
        |pem| pem.replace('\n', " \n  "),
    ];
    let both = key.public_key_pem() + &key.serialize_pem();
    for form in forms {
        assert!(
            load("ES256", Some(&form(&both)), Some(&form(&both)))
                .unwrap()
                .can_sign()
        );
    }
}

#[test]
fn an_unusable_key_is_explained() {
    let [key, other] =
        [(); 2].map(|()| rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let (public, private, other) = (
        key.public_key_pem(),
        key.serialize_pem(),
        other.serialize_pem(),
    );
    let encrypted = private.replace("PRIVATE", "ENCRYPTED PRIVATE");
    for (method, public, private, why) in [
        (
            "ES512",
            None,
            Some(&*private),
            "\"ES512\" is not supported; use HS256",
        ),
        ("HS256", None, Some(""), "is empty"),
        (
            "ES256",
            Some(&*public),
            Some(&other),
            "doesn't match pub-key",
        ),
        (
            "ES256",
            None,
            Some(&public),
            "has no private key in PEM format",
        ),
        (
            "ES256",
            Some(&private),
            None,
            "has no public key or certificate in PEM format",
        ),
        ("ES256", None, Some(&encrypted), "is encrypted"),
        (
            "ES384",
            None,
            Some(&private),
            "needs an ECDSA key on the curve P-384",
        ),
        (
            "ES384",
            Some(&public),
            None,
            "needs an ECDSA key on the curve P-384",
        ),
        (
            "RS256",
            Some(&public),
            None,
            "needs an RSA key of 2048 to 8192 bits",
        ),
        ("EdDSA", None, Some(&private), "needs an Ed25519 key"),
    ] {
        let message = load(method, public, private).err().unwrap();
        assert!(message.contains(why), "{message}");
    }
}

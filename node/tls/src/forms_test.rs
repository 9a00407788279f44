//! Keys and certificates in the forms that the real `openssl` writes.

use std::process::Command;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use tempfile::TempDir;

use crate::credentials::Authorities;
use crate::reloadable::Content;
use crate::tls_test::handshake;
use crate::*;

const P256: &str = "EC -pkeyopt ec_paramgen_curve:P-256";
const P384: &str = "EC -pkeyopt ec_paramgen_curve:P-384";
const P521: &str = "EC -pkeyopt ec_paramgen_curve:P-521";
const RSA_1024: &str = "RSA -pkeyopt rsa_keygen_bits:1024";
const RSA_2048: &str = "RSA -pkeyopt rsa_keygen_bits:2048";
const HOST: &str = "subjectAltName=DNS:localhost\n";
const CA: &str = "basicConstraints=critical,CA:TRUE\n";
const POLICY: &str = "certificatePolicies=critical,1.3.6.1.4.1.32473.1\n";
const ANY_USAGE: &str = "extendedKeyUsage=anyExtendedKeyUsage\n";

/// A directory with the root CA `ca`, and `server` below it. Each name has a `.crt` and a `.key`.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        files.root("ca", P256);
        files.issue("server", "ca", HOST);
        files
    }

    fn openssl(&self, arguments: &str) -> String {
        let mut command = Command::new("openssl");
        command
            .args(arguments.split_whitespace())
            .current_dir(&self.0);
        let output = command.output().expect("openssl is installed");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "openssl {arguments}: {errors}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.0.path().join(file)).unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        std::fs::write(self.0.path().join(file), text).unwrap();
    }

    fn root(&self, name: &str, key: &str) {
        self.openssl(&format!("genpkey -out {name}.key -algorithm {key}"));
        self.openssl(&format!(
            "req -x509 -key {name}.key -subj /CN={name} -out {name}.crt"
        ));
    }

    fn issue(&self, name: &str, signer: &str, extensions: &str) {
        self.issue_with(name, P256, signer, extensions, "");
    }

    /// The certificate is followed by those of its CAs.
    fn issue_with(&self, name: &str, key: &str, signer: &str, extensions: &str, options: &str) {
        self.openssl(&format!("genpkey -out {name}.key -algorithm {key}"));
        self.openssl(&format!(
            "req -new -key {name}.key -subj /CN={name} -out request"
        ));
        self.write("extensions", extensions);
        // Without extensions, OpenSSL 3.0 writes version 1.
        let file = if extensions.is_empty() {
            ""
        } else {
            "-extfile extensions"
        };
        let own = self.openssl(&format!(
            "x509 -req -in request -CA {signer}.crt -CAkey {signer}.key {file} {options}"
        ));
        self.write(
            &format!("{name}.crt"),
            &(own + &self.read(&format!("{signer}.crt"))),
        );
    }

    fn settings(&self, name: &str, trusted: &str) -> Settings {
        let file = |name: String| Source::File(self.0.path().join(name));
        Settings {
            identity: Some(Identity {
                certificate: file(format!("{name}.crt")),
                key: file(format!("{name}.key")),
            }),
            trust: Trust::Authorities(file(format!("{trusted}.crt"))),
            requires_client_certificate: true,
            ..Settings::default()
        }
    }

    /// Connects `client` to a server that trusts the CA `trusted`, with each version of TLS. With
    /// the first one, a refusal has the reason that the server gives.
    async fn connect(&self, client: &str, server: &str, trusted: &str) -> Result<(), String> {
        for version in [Some("TLS1.3"), Some("TLS1.2")] {
            let server = Settings {
                protocol: Protocol::new(version, version, &[]).unwrap(),
                ..self.settings(server, trusted)
            };
            handshake(&Tls::new(server).unwrap(), self.settings(client, "ca")).await?;
        }
        Ok(())
    }

    fn load_error(&self, name: &str) -> String {
        Tls::new(self.settings(name, "ca")).unwrap_err().to_string()
    }
}

#[tokio::test]
#[ignore = "needs openssl; `make test` runs it"]
async fn files_work_with_byte_order_marks() {
    let files = Files::new();
    files.root("second", P256);
    files.issue("client", "second", HOST);
    let marked = |file| format!("\u{feff}{}", files.read(file));
    files.write("bundle.crt", &(marked("ca.crt") + &marked("second.crt")));
    for file in ["server.crt", "server.key"] {
        files.write(file, &marked(file));
    }
    files.connect("client", "server", "bundle").await.unwrap();
}

#[tokio::test]
#[ignore = "needs openssl; `make test` runs it"]
async fn keys_work_without_their_public_half() {
    let files = Files::new();
    for curve in [P256, P384] {
        files.issue_with("a", curve, "ca", HOST, "");
        files.openssl("ec -in a.key -no_public -out short.key");
        let compressed = files.openssl("ec -in a.key -conv_form compressed");
        let pkcs8 = files.openssl("pkcs8 -topk8 -nocrypt -in short.key");
        for key in [files.read("short.key"), pkcs8, compressed] {
            files.write("a.key", &key);
            files.connect("a", "a", "ca").await.unwrap();
        }
    }
    files.write("a.key", &files.openssl("ec -in server.key -no_public"));
    assert!(files.load_error("a").contains("the key does not match"));
}

#[tokio::test]
#[ignore = "needs openssl; `make test` runs it"]
async fn keys_work_under_the_label_of_another_format() {
    let files = Files::new();
    for (key, label) in [(P256, "EC PRIVATE"), (RSA_2048, "RSA PRIVATE")] {
        files.issue_with("a", key, "ca", HOST, "");
        let pkcs8 = files.read("a.key").replace("PRIVATE", label);
        let traditional = files.openssl("pkey -in a.key -traditional");
        for key in [pkcs8, traditional.replace(label, "PRIVATE")] {
            files.write("a.key", &key);
            files.connect("a", "a", "ca").await.unwrap();
        }
    }
}

#[tokio::test]
#[ignore = "needs openssl; `make test` runs it"]
async fn certificates_that_go_accepts_work_if_a_trusted_ca_signed_them() {
    let files = Files::new();
    files.root("other", P256);
    files.issue("middle", "ca", &[CA, POLICY, ANY_USAGE].concat());
    for extension in [POLICY, ANY_USAGE, CA] {
        for signer in ["ca", "middle"] {
            files.issue("a", signer, &[HOST, extension].concat());
            files.connect("a", "a", "ca").await.expect(extension);
        }
        let refusal = files.connect("a", "server", "other").await.unwrap_err();
        assert!(refusal.contains("not signed by a trusted CA"), "{refusal}");
    }
    files.issue("version-1", "ca", "");
    files.connect("version-1", "server", "ca").await.unwrap();
}

#[tokio::test]
#[ignore = "needs openssl; `make test` runs it"]
async fn signatures_with_ecdsa_and_sha512_are_verified() {
    let (files, others) = (Files::new(), Files::new());
    files.issue_with("middle", P384, "ca", CA, "-sha512");
    for signer in ["ca", "middle"] {
        files.issue_with("a", P256, signer, HOST, "-sha512");
        files.connect("a", "a", "ca").await.expect(signer);
    }
    // Each trusted CA has the name and the curve of the signer, but another key.
    for curve in [P256, P384] {
        files.root("signer", curve);
        others.root("signer", curve);
        files.write("namesake.crt", &others.read("signer.crt"));
        files.issue_with("a", P256, "signer", HOST, "-sha512");
        let refusal = files.connect("a", "server", "namesake").await.unwrap_err();
        assert!(refusal.contains("not signed by a trusted CA"), "{refusal}");
    }
}

#[tokio::test]
#[ignore = "needs openssl; `make test` runs it"]
async fn relaxed_certificates_keep_their_other_restrictions() {
    let files = Files::new();
    let for_servers = "extendedKeyUsage=serverAuth\n";
    let other_names = "nameConstraints=permitted;DNS:example.test\n";
    for (middle, expected) in [
        ([POLICY, ANY_USAGE].concat(), "EndEntityUsedAsCa"),
        ([CA, POLICY, for_servers].concat(), "extended key usage"),
        (
            [CA, POLICY, other_names].concat(),
            "NameConstraintViolation",
        ),
    ] {
        files.issue("middle", "ca", &middle);
        files.issue("a", "middle", &[HOST, ANY_USAGE].concat());
        let refusal = files.connect("a", "server", "ca").await.unwrap_err();
        assert!(refusal.contains(expected), "{middle}: {refusal}");
    }
}

#[test]
#[ignore = "needs openssl; `make test` runs it"]
fn the_signature_still_covers_a_dropped_extension() {
    let files = Files::new();
    files.issue("a", "ca", POLICY);
    let ca = Authorities::parse(&[files.read("ca.crt").into_bytes()]).unwrap();
    let provider = Protocol::default().provider;
    let verify = |der: &[u8]| {
        let (usage, algorithms) = (
            webpki::KeyUsage::client_auth(),
            provider.signature_verification_algorithms.all,
        );
        path::verify(&[der.into()], &ca.roots, usage, UnixTime::now(), algorithms)
    };
    let original = CertificateDer::from_pem_slice(files.read("a.crt").as_bytes()).unwrap();
    assert_eq!(verify(&original), Ok(()));
    let policy = [0x2b, 6, 1, 4, 1, 0x81, 0xfd, 0x59, 1];
    let start = original
        .windows(policy.len())
        .position(|bytes| bytes == policy);
    let mut changed = original.to_vec();
    changed[start.unwrap() + policy.len() - 1] = 2;
    let bad_signature = Err(webpki::Error::InvalidSignatureForPublicKey);
    assert_eq!(verify(&changed), bad_signature);
    assert_eq!(verify(&path::readable(&original)), bad_signature);
    for length in 0..original.len() {
        assert!(verify(&original[..length]).is_err());
    }
}

#[test]
#[ignore = "needs openssl; `make test` runs it"]
fn an_unusable_key_is_refused_with_the_cause() {
    let files = Files::new();
    for (key, expected) in [
        (
            RSA_1024,
            "has an RSA key of 1024 bits; use one of 2048 to 8192 bits",
        ),
        ("ED448", "has a key of the unsupported type Ed448"),
    ] {
        files.issue_with("a", key, "ca", HOST, "");
        let error = files.load_error("a");
        assert!(error.contains(expected), "{error}");
    }
    files.issue("a", "ca", HOST);
    for format in ["", "-traditional"] {
        files.openssl(&format!(
            "pkey -in server.key -aes128 -passout pass:word {format} -out a.key"
        ));
        let error = files.load_error("a");
        assert!(error.contains("the key is encrypted"), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs openssl; `make test` runs it"]
async fn an_unusable_chain_is_refused_with_the_cause() {
    let files = Files::new();
    files.root("small", RSA_1024);
    files.root("wide", "ED448");
    files.issue_with("middle", P256, "ca", CA, "-sha224");
    let unknown = "1.3.6.1.4.1.32473.2=critical,ASN1:NULL";
    for (signer, extensions, options, trusted, expected) in [
        (
            "ca",
            HOST,
            "-sha224",
            "ca",
            "'ca') is signed with ECDSA and SHA-224",
        ),
        (
            "middle",
            HOST,
            "",
            "ca",
            "'ca'), which is signed with ECDSA and SHA-224",
        ),
        (
            "ca",
            unknown,
            "",
            "ca",
            "has the critical extension 1.3.6.1.4.1.32473.2",
        ),
        (
            "small",
            HOST,
            "",
            "small",
            "'small'), which has an RSA key of 1024 bits",
        ),
        (
            "wide",
            HOST,
            "",
            "wide",
            "which has a key of the unsupported type Ed448",
        ),
    ] {
        files.issue_with("a", P256, signer, extensions, options);
        let refusal = files.connect("a", "server", trusted).await.unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[tokio::test]
#[ignore = "needs openssl; `make test` runs it"]
async fn the_rarer_keys_that_go_accepts_work() {
    let files = Files::new();
    files.root("wide", P521);
    for key in [
        P521,
        "RSA -pkeyopt rsa_keygen_bits:2560",
        "RSA -pkeyopt rsa_keygen_pubexp:3",
    ] {
        files.issue_with("a", key, "wide", HOST, "-sha512");
        files.connect("a", "server", "wide").await.unwrap();
    }
}

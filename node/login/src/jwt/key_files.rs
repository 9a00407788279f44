//! Reads key files in the forms that etcd accepts.

use std::path::Path;

use aws_lc_rs::signature::{
    EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair,
};
use x509_parser::pem::Pem;
use x509_parser::prelude::FromDer;
use x509_parser::x509::SubjectPublicKeyInfo;

const RSA: &str = "1.2.840.113549.1.1.1";
const ECDSA: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";
pub(super) const P256: &str = "1.2.840.10045.3.1.7";
pub(super) const P384: &str = "1.3.132.0.34";
/// The lengths of the RSA moduli that AWS-LC verifies with: 2048 to 8192 bits.
const MODULUS_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;

pub(super) enum Private {
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// The kind of key pair that a method needs.
#[derive(Clone, Copy)]
pub(super) enum Family {
    Rsa(&'static dyn RsaEncoding),
    /// With the object identifier of the curve.
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static str),
    Ed25519,
}

impl Family {
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Rsa(_) => "an RSA key of 2048 to 8192 bits",
            Self::Ecdsa(_, P256) => "an ECDSA key on the curve P-256",
            Self::Ecdsa(..) => "an ECDSA key on the curve P-384",
            Self::Ed25519 => "an Ed25519 key",
        }
    }
}

impl Private {
    pub(super) fn public_half(&self) -> &[u8] {
        match self {
            Self::Rsa(key, _) => key.public_key().as_ref(),
            Self::Ecdsa(key) => key.public_key().as_ref(),
            Self::Ed25519(key) => key.public_key().as_ref(),
        }
    }
}

pub(super) fn read(option: &str, path: &Path) -> Result<Vec<u8>, String> {
    raftery_fs::read_at_most(path, raftery_fs::CREDENTIALS_MIB_MAX)
        .map_err(|error| format!("cannot read {option} {}: {error}", path.display()))
}

/// Returns the first block of a file whose label ends with one of `labels`.
pub(super) fn read_pem(option: &str, path: &Path, labels: &[&str]) -> Result<Vec<u8>, String> {
    let text = raftery_fs::Text::decode(&read(option, path)?).text;
    let path = path.display();
    if text.contains("BEGIN ENCRYPTED") || text.contains("4,ENCRYPTED") {
        return Err(format!(
            "{option} {path} is encrypted; decrypt it with `openssl pkey`"
        ));
    }
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let has_label = |line: &&str| {
        let label = line
            .strip_prefix("-----BEGIN ")
            .and_then(|rest| rest.strip_suffix("-----"));
        label.is_some_and(|label| labels.iter().any(|end| label.ends_with(end)))
    };
    let block = lines.iter().position(has_label).and_then(|start| {
        let rest = lines[start..].join("\n");
        Pem::iter_from_buffer(rest.as_bytes()).next()?.ok()
    });
    let labels = labels.join(" or ").to_lowercase();
    let block = block.ok_or_else(|| format!("{option} {path} has no {labels} in PEM format"))?;
    Ok(block.contents)
}

/// Returns a public key as AWS-LC takes it, from a certificate, from X.509's form of keys, or from PKCS #1.
pub(super) fn public_key(der: &[u8], family: Family) -> Option<Vec<u8>> {
    let certificate = x509_parser::parse_x509_certificate(der).ok();
    let info = certificate.map(|(_, certificate)| certificate.tbs_certificate.subject_pki);
    let (kind, key) = match info.or_else(|| Some(SubjectPublicKeyInfo::from_der(der).ok()?.1)) {
        Some(info) => {
            let mut kind = info.algorithm.algorithm.to_id_string();
            if kind == ECDSA {
                kind = info.algorithm.parameters?.as_oid().ok()?.to_id_string();
            }
            (kind, info.subject_public_key.data.to_vec())
        }
        None => (RSA.to_owned(), der.to_vec()),
    };
    let fits = match family {
        Family::Rsa(_) => {
            kind == RSA && MODULUS_BYTES.contains(&integer(items(&key)?.first()?)?.len())
        }
        // The public half of a private key, with which it is compared, has both coordinates.
        Family::Ecdsa(_, curve) => kind == curve && key.first() == Some(&4),
        Family::Ed25519 => kind == ED25519,
    };
    fits.then_some(key)
}

/// Reads PKCS #8, PKCS #1 or SEC 1. The content decides, since some tools write the label of another format.
pub(super) fn private_key(der: &[u8], family: Family) -> Option<Private> {
    match family {
        Family::Rsa(padding) => {
            let key = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der));
            Some(Private::Rsa(key.ok()?, padding))
        }
        Family::Ecdsa(algorithm, _) => EcdsaKeyPair::from_private_key_der(algorithm, der)
            .ok()
            .map(Private::Ecdsa),
        Family::Ed25519 => Ed25519KeyPair::from_pkcs8(der).ok().map(Private::Ed25519),
    }
}

fn items(der: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(der, |all| all.collect_sequence_of(|item| item.read_der())).ok()
}

fn integer(der: &[u8]) -> Option<Vec<u8>> {
    let number = yasna::parse_der(der, |number| number.read_tagged_der()).ok()?;
    Some(
        number
            .value()
            .iter()
            .copied()
            .skip_while(|byte| *byte == 0)
            .collect(),
    )
}

//! Names what AWS-LC or webpki lack to use a certificate. Each text is the end of a sentence about it.

use x509_parser::parse_x509_certificate;
use x509_parser::public_key::{PublicKey, RSAPublicKey};

const RSA: &str = "1.2.840.113549.1.1.1";
const ECDSA: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";
/// P-256, P-384 and P-521.
const CURVES: [&str; 3] = ["1.2.840.10045.3.1.7", "1.3.132.0.34", "1.3.132.0.35"];
/// The first byte of a point that has both coordinates.
const UNCOMPRESSED: u8 = 4;
/// How much of an object identifier is printed. Strangers choose those in their certificates.
const ID_CHARS_MAX: usize = 64;

/// Algorithms that are in use and that rustls lacks, by their object identifiers.
const KEY_NAMES: [(&str, &str); 5] = [
    ("1.2.840.10040.4.1", "DSA"),
    ("1.2.840.113549.1.1.10", "RSA-PSS"),
    ("1.3.101.113", "Ed448"),
    ("1.3.132.0.10", "ECDSA secp256k1"),
    ("1.3.132.0.33", "ECDSA P-224"),
];
const SIGNATURE_NAMES: [(&str, &str); 5] = [
    ("1.2.840.10045.4.1", "ECDSA and SHA-1"),
    ("1.2.840.10045.4.3.1", "ECDSA and SHA-224"),
    ("1.2.840.113549.1.1.4", "RSA and MD5"),
    ("1.2.840.113549.1.1.5", "RSA and SHA-1"),
    ("1.2.840.113549.1.1.14", "RSA and SHA-224"),
];
/// The extensions that may be critical: key usage, alternative names, basic constraints, name constraints,
/// distribution points of revocation lists, policies, and extended key usage.
const KNOWN_EXTENSIONS: [&str; 7] = [
    "2.5.29.15",
    "2.5.29.17",
    "2.5.29.19",
    "2.5.29.30",
    "2.5.29.31",
    "2.5.29.32",
    "2.5.29.37",
];

/// Returns why the key of a certificate can't be used, if it can't.
pub(crate) fn key(der: &[u8]) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let public = certificate.public_key();
    let mut id = public.algorithm.algorithm.to_id_string();
    match (id.as_str(), public.parsed()) {
        (RSA, Ok(PublicKey::RSA(key))) => return rsa_key(&key),
        (ED25519, _) => return None,
        (ECDSA, Ok(PublicKey::EC(point))) => {
            let curve = public.algorithm.parameters.as_ref();
            id = match curve.and_then(|curve| curve.as_oid().ok()) {
                None => "ECDSA with explicit parameters".to_owned(),
                Some(curve) if !CURVES.contains(&curve.to_id_string().as_str()) => {
                    curve.to_id_string()
                }
                Some(_) if point.data().first() == Some(&UNCOMPRESSED) => return None,
                Some(_) => "ECDSA with a compressed point".to_owned(),
            };
        }
        _ => {}
    }
    Some(format!(
        "has a key of the unsupported type {:.ID_CHARS_MAX$}; use RSA, ECDSA P-256, P-384 or P-521, or Ed25519",
        name_of(&id, &KEY_NAMES).unwrap_or(&id)
    ))
}

fn rsa_key(key: &RSAPublicKey<'_>) -> Option<String> {
    let first = key.modulus.iter().position(|byte| *byte != 0)?;
    let bits = 8 * (key.modulus.len() - first) - key.modulus[first].leading_zeros() as usize;
    (!(2048..=8192).contains(&bits))
        .then(|| format!("has an RSA key of {bits} bits; use one of 2048 to 8192 bits"))
}

/// Returns why the signature on a certificate can't be verified, if its algorithm is the reason.
pub(crate) fn signature(der: &[u8]) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let id = certificate.signature_algorithm.algorithm.to_id_string();
    Some(format!(
        "is signed with {}, which is not supported; reissue it with SHA-256 or SHA-384",
        name_of(&id, &SIGNATURE_NAMES)?
    ))
}

/// Returns the first critical extension of a certificate that nobody here obeys.
pub(crate) fn extension(der: &[u8]) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let critical = certificate.extensions().iter().filter(|one| one.critical);
    let mut ids = critical.map(|one| one.oid.to_id_string());
    let id = ids.find(|id| !KNOWN_EXTENSIONS.contains(&id.as_str()))?;
    Some(format!(
        "has the critical extension {id:.ID_CHARS_MAX$}, which is not supported; reissue it without \
         that mark"
    ))
}

fn name_of(id: &str, names: &[(&str, &'static str)]) -> Option<&'static str> {
    let found = names.iter().find(|(known, _)| *known == id);
    found.map(|(_, name)| *name)
}

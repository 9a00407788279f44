//! Loads the private key of a certificate, in all forms that Go accepts.

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::CertifiedKey;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::certificate::Chain;
use crate::der;
use crate::unsupported::{self, KeyUse};

/// Returns the key in `pem` with its chain, or why it can't be used. No message quotes the key.
pub(crate) fn load(pem: &[u8], chain: &Chain) -> Result<CertifiedKey, String> {
    let (encoded, described) = (&chain.encoded[0], &chain.described[0]);
    let pem = raftery_fs::Text::decode(pem).text;
    let labelled = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| {
        if pem.contains("ENCRYPTED") {
            "the key is encrypted; decrypt it with `openssl pkey`"
        } else {
            "no private key in PEM format found"
        }
    })?;
    if let Some(why) = unsupported::key(encoded, KeyUse::Signing) {
        return Err(format!("{described} {why}"));
    }
    let (_, certificate) =
        x509_parser::parse_x509_certificate(encoded).map_err(|error| error.to_string())?;
    let public = certificate.public_key();
    // The content decides about the format. Some tools write the label of another one.
    let key = PrivateKeyDer::try_from(labelled.secret_der())
        .map_err(|_| "the key is not in the format PKCS #1, PKCS #8 or SEC 1")?;
    let mismatch = format!("the key does not match {described}");
    let key = any_supported_type(&key).or_else(|_| {
        let completed = with_public_half(&key, public);
        let completed = completed.and_then(|key| any_supported_type(&key).ok());
        completed.ok_or_else(|| format!("{mismatch}, or is damaged"))
    })?;
    if key.public_key().is_none_or(|own| *own != *public.raw) {
        return Err(mismatch);
    }
    Ok(CertifiedKey::new(chain.encoded.clone(), key))
}

/// Returns an ECDSA key with the public half from its certificate. That half is optional, and Java leaves
/// it out, but ring requires it. ring checks that both halves belong together.
fn with_public_half(
    key: &PrivateKeyDer<'_>,
    public: &SubjectPublicKeyInfo<'_>,
) -> Option<PrivateKeyDer<'static>> {
    let PublicKey::EC(point) = public.parsed().ok()? else {
        return None;
    };
    let sec1 = match key {
        PrivateKeyDer::Pkcs8(_) => der::octets(der::items(key.secret_der())?.get(2)?)?,
        _ => key.secret_der().to_vec(),
    };
    let secret = der::octets(der::items(&sec1)?.get(1)?)?;
    // Some tools drop leading zeros, and others add one.
    let secret: Vec<u8> = secret.into_iter().skip_while(|byte| *byte == 0).collect();
    let zeros = vec![0; (point.key_size() / 8).checked_sub(secret.len())?];
    let point = point.data();
    let completed = der::sequence(&[
        yasna::construct_der(|version| version.write_u8(1)),
        yasna::construct_der(|string| string.write_bytes(&[zeros, secret].concat())),
        der::tagged(1, |bits| bits.write_bitvec_bytes(point, 8 * point.len())),
    ]);
    Some(PrivateKeyDer::Sec1(completed.into()))
}

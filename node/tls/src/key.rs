//! Loads the private key of a certificate, in all forms that Go accepts.

use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::CertifiedKey;

use crate::certificate::Chain;
use crate::unsupported;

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
    if let Some(why) = unsupported::key(encoded) {
        return Err(format!("{described} {why}"));
    }
    let (_, certificate) =
        x509_parser::parse_x509_certificate(encoded).map_err(|error| error.to_string())?;
    let public = certificate.public_key();
    // The content decides about the format. Some tools write the label of another one.
    let key = PrivateKeyDer::try_from(labelled.secret_der())
        .map_err(|_| "the key is not in the format PKCS #1, PKCS #8 or SEC 1")?;
    let mismatch = format!("the key does not match {described}");
    let key = any_supported_type(&key).map_err(|_| format!("{mismatch}, or is damaged"))?;
    if key.public_key().is_none_or(|own| *own != *public.raw) {
        return Err(mismatch);
    }
    Ok(CertifiedKey::new(chain.encoded.clone(), key))
}

//! Finds a path from a certificate to a trusted CA, and accepts what Go accepts.
//!
//! webpki refuses some certificates that are in use with etcd, and has no options for them. So it gets a
//! copy without the part that it objects to. Signatures are still verified over the original.
//!
//! | Part | In the copy | Why that is safe |
//! |---|---|---|
//! | critical policies | dropped | every policy is acceptable here |
//! | extended key usages that include "any" | dropped | they restrict nothing |
//! | `CA:TRUE` in the first certificate | dropped | it signs no other one in the path |
//! | version 1 or 2 of the first certificate | version 3 | these lack only extensions |

use rustls::RootCertStore;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use webpki::{EndEntityCert, KeyUsage};

use crate::der;

// Parts of certificates, as DER.
const VERSION_TAG: u8 = 0xa0;
const VERSION_3: &[u8] = &[VERSION_TAG, 3, 2, 1, 2];
const EXTENSIONS_TAG: u8 = 0xa3;
const TRUE: &[u8] = &[1, 1, 0xff];
const BASIC_CONSTRAINTS: &[u8] = &[6, 3, 0x55, 0x1d, 19];
const POLICIES: &[u8] = &[6, 3, 0x55, 0x1d, 32];
const EXTENDED_KEY_USAGE: &[u8] = &[6, 3, 0x55, 0x1d, 37];
const ANY_EXTENDED_KEY_USAGE: &[u8] = &[6, 4, 0x55, 0x1d, 37, 0];

/// Verifies the first certificate of `chain`, which must not be empty. The others may lead to a root.
pub(crate) fn verify(
    chain: &[CertificateDer<'_>],
    roots: &RootCertStore,
    usage: KeyUsage,
    time: UnixTime,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> Result<(), webpki::Error> {
    let (mut certificates, mut copies) = (Vec::new(), Vec::new());
    for (index, original) in chain.iter().enumerate() {
        let copy = Relaxed::of(original, index == 0);
        certificates.push(copy.as_ref().map_or(original, |copy| &copy.whole).clone());
        copies.extend(copy);
    }
    let over_originals = |&algorithm| OverOriginals {
        algorithm,
        copies: &copies,
    };
    let algorithms: Vec<_> = algorithms.iter().map(over_originals).collect();
    let algorithms: Vec<_> = algorithms.iter().map(|one| one as _).collect();
    let (own, intermediates) = (&certificates[0], &certificates[1..]);
    EndEntityCert::try_from(own)?
        .verify_for_usage(
            &algorithms,
            &roots.roots,
            intermediates,
            time,
            usage,
            None,
            None,
        )
        .map(drop)
}

/// Returns the first certificate of a chain in a form from which webpki takes the key.
pub(crate) fn readable<'a>(own: &CertificateDer<'a>) -> CertificateDer<'a> {
    Relaxed::of(own, true).map_or_else(|| own.clone(), |copy| copy.whole)
}

/// A certificate without the parts that webpki objects to.
#[derive(Debug)]
struct Relaxed {
    whole: CertificateDer<'static>,
    /// The part of `whole` that a signature covers.
    signed: Vec<u8>,
    /// What the CA has signed instead.
    signed_original: Vec<u8>,
}

impl Relaxed {
    /// Returns `None` if the certificate needs no change, or is malformed.
    fn of(certificate: &[u8], is_first: bool) -> Option<Self> {
        let mut parts = der::items(certificate)?;
        let signed_original = parts.first()?.clone();
        let mut fields = der::items(&signed_original)?;
        if is_first {
            let has_version = fields.first()?.starts_with(&[VERSION_TAG]);
            fields.splice(..usize::from(has_version), [VERSION_3.to_vec()]);
        }
        let last = fields.last_mut()?;
        if last.starts_with(&[EXTENSIONS_TAG]) {
            let tag = yasna::Tag::context(3);
            let list = yasna::parse_der(last, |all| all.read_tagged(tag, |list| list.read_der()));
            let mut extensions = der::items(&list.ok()?)?;
            extensions.retain(|extension| is_dropped(extension, is_first) != Some(true));
            *last = der::tagged(3, |list| list.write_der(&der::sequence(&extensions)));
        }
        let signed = der::sequence(&fields);
        (signed != signed_original).then(|| {
            parts[0].clone_from(&signed);
            Self {
                whole: der::sequence(&parts).into(),
                signed,
                signed_original,
            }
        })
    }
}

/// Returns `None` if the extension is malformed.
fn is_dropped(extension: &[u8], is_first: bool) -> Option<bool> {
    let fields = der::items(extension)?;
    let contains = |wanted: &[u8]| {
        let values = der::items(&der::octets(fields.last()?)?)?;
        Some(values.iter().any(|value| value == wanted))
    };
    match fields.first()?.as_slice() {
        POLICIES => Some(fields.get(1)? == TRUE),
        EXTENDED_KEY_USAGE => contains(ANY_EXTENDED_KEY_USAGE),
        BASIC_CONSTRAINTS if is_first => contains(TRUE),
        _ => Some(false),
    }
}

/// An algorithm that verifies the original when it is asked about a copy.
#[derive(Debug)]
struct OverOriginals<'a> {
    algorithm: &'a dyn SignatureVerificationAlgorithm,
    copies: &'a [Relaxed],
}

impl SignatureVerificationAlgorithm for OverOriginals<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let copy = self.copies.iter().find(|copy| copy.signed == message);
        let message = copy.map_or(message, |copy| &copy.signed_original);
        self.algorithm
            .verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

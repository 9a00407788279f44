//! Takes sequences of DER apart and puts them together.

/// Returns the encoded items of a sequence, or `None` if `der` is anything else.
pub(crate) fn items(der: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(der, |all| all.collect_sequence_of(|item| item.read_der())).ok()
}

pub(crate) fn sequence(items: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|all| {
        all.write_sequence(|all| items.iter().for_each(|item| all.next().write_der(item)));
    })
}

pub(crate) fn octets(der: &[u8]) -> Option<Vec<u8>> {
    yasna::parse_der(der, |string| string.read_bytes()).ok()
}

/// Encodes a value with the explicit tag `[number]`.
pub(crate) fn tagged(number: u64, value: impl FnOnce(yasna::DERWriter<'_>)) -> Vec<u8> {
    yasna::construct_der(|all| all.write_tagged(yasna::Tag::context(number), value))
}

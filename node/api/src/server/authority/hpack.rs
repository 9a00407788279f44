//! Decodes the headers of a connection (HPACK, RFC 7541), and writes them as literals, which need no table.

use std::cell::RefCell;

use axum::http::uri::Authority;
use loona_hpack::Decoder;
use loona_hpack::encoder::encode_integer_into;
use loona_hpack::huffman::HuffmanDecoder;

use super::frames::BLOCK_BYTES_MAX;

/// Stands for an invalid authority. Without any, the HTTP/2 library would drop the scheme, too. No host has this
/// name, so `--host-whitelist` still refuses the request.
const REPLACEMENT: &[u8] = b"invalid";
/// The size of the table that HTTP/2 permits unless the server announces another.
const TABLE_BYTES_MAX: usize = 4 << 10;
/// What HTTP/2 counts for a header besides its name and its value.
const FIELD_OVERHEAD_BYTES: usize = 32;
/// The first byte of a header with a literal name that enters no table.
const LITERAL: u8 = 0;
/// Marks a string in Huffman's code.
const HUFFMAN: u8 = 0x80;

thread_local! {
    static HUFFMAN_DECODER: RefCell<HuffmanDecoder> = RefCell::new(HuffmanDecoder::new());
}

/// Must get all blocks of a connection, in their order.
pub(super) struct Rewriter(Decoder<'static>);

pub(super) struct Rewritten {
    pub(super) fields: Vec<u8>,
    pub(super) has_new_authority: bool,
}

impl Rewriter {
    pub(super) fn new() -> Self {
        let mut decoder = Decoder::new();
        decoder.set_max_allowed_table_size(TABLE_BYTES_MAX);
        Self(decoder)
    }

    /// Returns `None` if the block is malformed or too large.
    pub(super) fn rewrite(&mut self, block: &[u8]) -> Option<Rewritten> {
        let block = without_huffman(block)?;
        let (mut fields, mut bytes, mut has_new_authority) = (Vec::new(), 0, false);
        let decoded = self.0.decode_with_cb(&block, |name, value| {
            bytes += name.len() + value.len() + FIELD_OVERHEAD_BYTES;
            if bytes > BLOCK_BYTES_MAX {
                return;
            }
            let (name, value) = (&name[..], &value[..]);
            let is_invalid = name == b":authority" && Authority::try_from(value).is_err();
            has_new_authority |= is_invalid;
            fields.push(LITERAL);
            write_string(name, &mut fields);
            write_string(if is_invalid { REPLACEMENT } else { value }, &mut fields);
        });
        (decoded.is_ok() && bytes <= BLOCK_BYTES_MAX).then_some(Rewritten {
            fields,
            has_new_authority,
        })
    }
}

/// Returns the same block with plain strings. [`Decoder`] would build Huffman's table anew for each string, so that a
/// block of short ones could occupy the thread for half a second.
fn without_huffman(mut block: &[u8]) -> Option<Vec<u8>> {
    let mut plain = Vec::with_capacity(block.len());
    while let Some(&first) = block.first() {
        let (prefix_bits, is_literal) = match first {
            0x80.. => (7, false),      // a header from the table
            0x40..=0x7f => (6, true),  // a header that enters the table
            0x20..=0x3f => (5, false), // a new size of the table
            0x00..=0x1f => (4, true),
        };
        let (index, rest) = read_integer(block, prefix_bits)?;
        plain.extend_from_slice(&block[..block.len() - rest.len()]);
        block = rest;
        if is_literal && index == 0 {
            block = copy_string(block, &mut plain)?;
        }
        if is_literal {
            block = copy_string(block, &mut plain)?;
        }
    }
    Some(plain)
}

/// Appends the first string of `bytes` as a plain one, and returns what follows it.
fn copy_string<'a>(bytes: &'a [u8], plain: &mut Vec<u8>) -> Option<&'a [u8]> {
    let (length, rest) = read_integer(bytes, 7)?;
    let (string, rest) = rest.split_at_checked(length)?;
    if bytes[0] & HUFFMAN == 0 {
        write_string(string, plain);
    } else {
        let decoded = HUFFMAN_DECODER.with_borrow_mut(|decoder| decoder.decode(string));
        write_string(&decoded.ok()?, plain);
    }
    Some(rest)
}

/// Returns the first number of `bytes`, which may take five of them, and what follows it.
fn read_integer(bytes: &[u8], prefix_bits: u8) -> Option<(usize, &[u8])> {
    let (first, rest) = bytes.split_first()?;
    let prefix_max = (1_usize << prefix_bits) - 1;
    let mut number = usize::from(*first) & prefix_max;
    if number < prefix_max {
        return Some((number, rest));
    }
    for (at, byte) in rest.iter().take(4).enumerate() {
        number += usize::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return Some((number, &rest[at + 1..]));
        }
    }
    None
}

fn write_string(string: &[u8], block: &mut Vec<u8>) {
    encode_integer_into(string.len(), 7, 0, block).expect("a vector grows as needed");
    block.extend_from_slice(string);
}

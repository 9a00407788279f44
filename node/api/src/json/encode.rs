//! Converts a protobuf answer to JSON as etcd writes it, piece by piece.
//!
//! The fields on the wire are exactly those that JSON shows, since both leave out default values. The services
//! encode each field once, and the items of a list without other fields between them.

use std::io::Write as _;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::{Buf, Bytes};
use prost::encoding::decode_varint;

use super::schema::{Field, FieldKind, MessageType};

/// The most bytes of a field's number together with its value or length.
const HEAD_BYTES_MAX: usize = 15;

/// A bug: the answer of a service doesn't fit its descriptor.
#[derive(Debug, thiserror::Error)]
#[error("internal error: the response can't be converted to JSON")]
pub(super) struct Malformed;

/// Why [`Encoder::write`] has returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pause {
    NeedsInput,
    OutputIsFull,
    Done,
}

/// The state of one message's conversion.
pub(super) struct Encoder {
    /// The messages that have begun and not ended, the outermost first.
    open: Vec<OpenMessage>,
    /// The unconverted rest of a field of the type `bytes`.
    unwritten_bytes: usize,
}

struct OpenMessage {
    message: MessageType,
    /// The size of the fields that haven't begun.
    rest_bytes: usize,
    last_field: Option<&'static Field>,
}

impl Encoder {
    pub(super) fn begin(message: MessageType, bytes: usize, out: &mut Vec<u8>) -> Self {
        let mut encoder = Self {
            open: Vec::new(),
            unwritten_bytes: 0,
        };
        encoder.open(message, bytes, out);
        encoder
    }

    /// Converts and removes the beginning of `input`, until `out` has about `out_bytes_max`.
    pub(super) fn write(
        &mut self,
        input: &mut Bytes,
        out: &mut Vec<u8>,
        out_bytes_max: usize,
    ) -> Result<Pause, Malformed> {
        while let Some(open) = self.open.last() {
            let has_advanced = if out.len() >= out_bytes_max {
                return Ok(Pause::OutputIsFull);
            } else if self.unwritten_bytes > 0 {
                self.write_base64(input, out, out_bytes_max - out.len())
            } else if open.rest_bytes > 0 {
                self.write_field(input, out)?
            } else {
                open.end_field(out);
                out.push(b'}');
                self.open.pop();
                true
            };
            if !has_advanced {
                return Ok(Pause::NeedsInput);
            }
        }
        Ok(Pause::Done)
    }

    fn open(&mut self, message: MessageType, rest_bytes: usize, out: &mut Vec<u8>) {
        out.push(b'{');
        self.open.push(OpenMessage {
            message,
            rest_bytes,
            last_field: None,
        });
    }

    /// Writes a number or a string, or begins a message or bytes. Returns false if more input is needed.
    fn write_field(&mut self, input: &mut Bytes, out: &mut Vec<u8>) -> Result<bool, Malformed> {
        let open = self.open.last_mut().ok_or(Malformed)?;
        if input.len() < open.rest_bytes.min(HEAD_BYTES_MAX) {
            return Ok(false);
        }
        let mut rest = &input[..];
        let key = decode_varint(&mut rest).map_err(|_| Malformed)?;
        let value = decode_varint(&mut rest).map_err(|_| Malformed)?;
        let mut fields = open.message.fields().iter();
        let field = fields
            .find(|field| u64::from(field.number) == key >> 3)
            .ok_or(Malformed)?;
        let length = match field.kind {
            FieldKind::String | FieldKind::Bytes | FieldKind::Message(_) => value as usize,
            _ => 0,
        };
        if matches!(field.kind, FieldKind::String) && rest.len() < length {
            return Ok(false);
        }
        let head_bytes = input.len() - rest.len();
        let field_bytes = head_bytes.saturating_add(length);
        open.rest_bytes = open.rest_bytes.checked_sub(field_bytes).ok_or(Malformed)?;
        open.begin_field(field, out);
        input.advance(head_bytes);
        let written = match &field.kind {
            FieldKind::Bool => write!(out, "{}", value != 0),
            FieldKind::Int64 => write!(out, "\"{}\"", value.cast_signed()),
            FieldKind::Uint32 => write!(out, "{value}"),
            FieldKind::Uint64 => write!(out, "\"{value}\""),
            FieldKind::Enum(values) => {
                match values.iter().find(|(_, number)| *number == value as i32) {
                    Some((name, _)) => write!(out, "\"{name}\""),
                    None => write!(out, "{}", value as i32),
                }
            }
            FieldKind::String => {
                let string = input.split_to(length);
                serde_json::to_writer(out, &String::from_utf8_lossy(&string)).map_err(Into::into)
            }
            FieldKind::Bytes => {
                self.unwritten_bytes = length;
                out.write_all(if length == 0 { b"\"\"" } else { b"\"" })
            }
            FieldKind::Message(message) => {
                self.open(*message, length, out);
                Ok(())
            }
        };
        written.map(|()| true).map_err(|_| Malformed)
    }

    /// Continues a field of the type `bytes`. Returns false if more input is needed.
    fn write_base64(&mut self, input: &mut Bytes, out: &mut Vec<u8>, room: usize) -> bool {
        let mut bytes = self
            .unwritten_bytes
            .min(input.len())
            .min(room.div_ceil(4) * 3);
        if bytes < self.unwritten_bytes {
            // Only the last group of three may be incomplete.
            bytes -= bytes % 3;
        }
        let start = out.len();
        out.resize(start + bytes.div_ceil(3) * 4, 0);
        let written = BASE64_STANDARD.encode_slice(&input[..bytes], &mut out[start..]);
        written.expect("three bytes take four characters");
        input.advance(bytes);
        self.unwritten_bytes -= bytes;
        if self.unwritten_bytes == 0 {
            out.push(b'"');
        }
        bytes > 0
    }
}

impl OpenMessage {
    /// Writes what precedes the value of a field, or the next item of a list.
    fn begin_field(&mut self, field: &'static Field, out: &mut Vec<u8>) {
        match self.last_field {
            Some(last) if last.number == field.number && field.is_list => return out.push(b','),
            Some(_) => {
                self.end_field(out);
                out.push(b',');
            }
            None => {}
        }
        out.push(b'"');
        out.extend_from_slice(field.name.as_bytes());
        out.extend_from_slice(if field.is_list { b"\":[" } else { b"\":" });
        self.last_field = Some(field);
    }

    fn end_field(&self, out: &mut Vec<u8>) {
        if self.last_field.is_some_and(|last| last.is_list) {
            out.push(b']');
        }
    }
}

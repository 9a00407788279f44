//! Converts a JSON request to protobuf, by the rules of etcd's gateway.
//!
//! The bytes of protobuf are written directly. A tree of values could take a hundred times the memory of its text.

use std::borrow::Cow;

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use prost::encoding::{WireType, encode_key, encode_varint};

use super::schema::{Field, FieldKind, MessageType};
use super::syntax::{BadJson, Reader, Token, is_number};

/// Limit on a list of URLs or filters. The entrance limits the lists of transactions, as it does for gRPC.
pub(super) const LIST_ITEMS_MAX: usize = 1_024;
/// An error repeats at most so much of a token.
const SHOWN_BYTES_MAX: usize = 128;
/// The number of digits of the largest integer.
const DIGITS_MAX: i64 = 20;

/// Appends the message in `document` to `out`. Whatever follows the first value is ignored.
pub(super) fn decode(
    message: MessageType,
    document: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), BadJson> {
    // This limits the depth of the recursion below. As in etcd, errors of syntax come before all others.
    Reader::new(document).skip_value()?;
    let has_password = message
        .fields()
        .iter()
        .any(|field| field.name == "password");
    let mut reader = Reader::new(document);
    let first = reader.value()?;
    Decoder { out, has_password }.message(&mut reader, first, message)
}

struct Decoder<'o> {
    out: &'o mut Vec<u8>,
    /// If true, errors repeat no values.
    has_password: bool,
}

impl Decoder<'_> {
    fn message(
        &mut self,
        reader: &mut Reader,
        first: Token,
        message: MessageType,
    ) -> Result<(), BadJson> {
        self.expect(reader, first, "{")?;
        let (mut seen, mut oneofs) = (Vec::new(), Vec::new());
        reader.members(|reader, name| {
            let content = reader.content(name)?.unwrap_or_default();
            let mut fields = message.fields().iter();
            let Some(field) =
                fields.find(|field| field.name == content || field.camel_case_name == content)
            else {
                return reader.skip_value();
            };
            if seen.contains(&field.number) {
                return Err(reader.error(name.at, &format!("duplicate field {}", name.text)));
            }
            seen.push(field.number);
            let first = reader.value()?;
            if first.text == "null" {
                return Ok(());
            }
            if let Some(oneof) = &field.oneof {
                if oneofs.contains(&oneof) {
                    let what = format!("error parsing {}, oneof {oneof} is already set", name.text);
                    return Err(reader.error(name.at, &what));
                }
                oneofs.push(oneof);
            }
            match field.is_list {
                true => self.list(reader, first, field),
                false => self.value(reader, first, field),
            }
        })
    }

    fn list(&mut self, reader: &mut Reader, first: Token, field: &Field) -> Result<(), BadJson> {
        self.expect(reader, first, "[")?;
        let mut items = 0;
        reader.elements(|reader| {
            let item = reader.value()?;
            items += 1;
            if items > LIST_ITEMS_MAX && !matches!(field.kind, FieldKind::Message(_)) {
                let what = format!(
                    "field {} has more than {LIST_ITEMS_MAX} items",
                    field.camel_case_name
                );
                return Err(reader.error(item.at, &what));
            }
            self.value(reader, item, field)
        })
    }

    fn value<'a>(
        &mut self,
        reader: &mut Reader<'a>,
        first: Token<'a>,
        field: &Field,
    ) -> Result<(), BadJson> {
        let string = reader.content(first)?;
        let string = string.as_deref();
        let integer = || parse_integer(string.unwrap_or(first.text));
        let (kind, written) = match &field.kind {
            FieldKind::Message(message) => {
                let start = self.out.len();
                self.message(reader, first, *message)?;
                self.insert_head(field, start);
                return Ok(());
            }
            FieldKind::Bool => ("bool", self.number::<bool>(field, first.text.parse().ok())),
            FieldKind::Int64 => ("int64", self.number(field, fitting::<i64>(integer()))),
            FieldKind::Uint32 => ("uint32", self.number(field, fitting::<u32>(integer()))),
            FieldKind::Uint64 => ("uint64", self.number(field, fitting::<u64>(integer()))),
            FieldKind::Enum(values) => {
                let number =
                    match string.map(|string| values.iter().find(|(name, _)| name == string)) {
                        Some(Some((_, number))) => Some(*number),
                        // etcd drops an unknown name like an unknown field.
                        Some(None) => return Ok(()),
                        None => fitting::<i32>(integer()),
                    };
                ("enum", self.number(field, number))
            }
            FieldKind::String => ("string", string.map(|string| self.string(field, string))),
            FieldKind::Bytes => ("bytes", string.and_then(|string| self.bytes(field, string))),
        };
        written.ok_or_else(|| {
            let (name, shown) = (&field.camel_case_name, self.shown(first));
            reader.error(
                first.at,
                &format!("invalid value for {kind} field {name}: {shown}"),
            )
        })
    }

    fn number<N: Into<i128>>(&mut self, field: &Field, number: Option<N>) -> Option<()> {
        // Negative numbers are encoded as their two's complement.
        let bits = number?.into() as u64;
        encode_key(field.number, WireType::Varint, self.out);
        encode_varint(bits, self.out);
        Some(())
    }

    fn string(&mut self, field: &Field, string: &str) {
        let start = self.out.len();
        self.out.extend_from_slice(string.as_bytes());
        self.insert_head(field, start);
    }

    /// Accepts base64 in either alphabet, with or without padding.
    fn bytes(&mut self, field: &Field, base64: &str) -> Option<()> {
        let is_for_urls = base64.contains('-') || base64.contains('_');
        let alphabet = if is_for_urls {
            &alphabet::URL_SAFE
        } else {
            &alphabet::STANDARD
        };
        let padding = match base64.len() % 4 {
            0 => DecodePaddingMode::RequireCanonical,
            _ => DecodePaddingMode::RequireNone,
        };
        let config = GeneralPurposeConfig::new().with_decode_padding_mode(padding);
        let engine = GeneralPurpose::new(alphabet, config.with_decode_allow_trailing_bits(true));
        let base64 = match base64.contains('\n') || base64.contains('\r') {
            true => Cow::Owned(base64.replace(['\n', '\r'], "")),
            false => Cow::Borrowed(base64),
        };
        let start = self.out.len();
        engine.decode_vec(base64.as_bytes(), self.out).ok()?;
        self.insert_head(field, start);
        Some(())
    }

    /// Puts the number and the length of a field before its content, which begins at `start`.
    fn insert_head(&mut self, field: &Field, start: usize) {
        let end = self.out.len();
        encode_key(field.number, WireType::LengthDelimited, self.out);
        encode_varint((end - start) as u64, self.out);
        let head_bytes = self.out.len() - end;
        self.out[start..].rotate_right(head_bytes);
    }

    fn expect(&self, reader: &Reader, token: Token, bracket: &str) -> Result<(), BadJson> {
        if token.text == bracket {
            return Ok(());
        }
        Err(reader.syntax_error(token.at, &format!("unexpected token {}", self.shown(token))))
    }

    fn shown(&self, Token { text, .. }: Token) -> String {
        match text.len() {
            _ if self.has_password => "(hidden)".to_owned(),
            ..=SHOWN_BYTES_MAX => text.to_owned(),
            _ => format!("{}...", &text[..text.floor_char_boundary(SHOWN_BYTES_MAX)]),
        }
    }
}

fn fitting<N: TryFrom<i128>>(integer: Option<i128>) -> Option<N> {
    integer?.try_into().ok()
}

/// Returns the exact value of a JSON number such as `15`, `1.0` or `1.5e1`, if that is an integer.
fn parse_integer(text: &str) -> Option<i128> {
    if !is_number(text) {
        return None;
    }
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let significant = digits.trim_matches('0');
    if significant.is_empty() {
        return Some(0);
    }
    let zeros = digits.len() - digits.trim_end_matches('0').len();
    let scale = i64::from(exponent.parse::<i32>().ok()?) + zeros as i64 - fraction.len() as i64;
    if significant.len() as i64 + scale > DIGITS_MAX {
        return None;
    }
    let scale = u32::try_from(scale).ok()?;
    Some(sign * significant.parse::<i128>().ok()? * 10_i128.pow(scale))
}

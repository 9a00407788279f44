//! Turns a value into the text of one of its views, and withholds Kubernetes Secrets until the user asks for them.

mod json;
mod kubernetes;

use std::fmt::Write;

use serde::{Deserialize, Serialize};

use crate::text::escape_value;

/// A value is shown raw if it is larger than this, or if its formatted text would be.
const FORMATTED_BYTES_MAX: usize = 8 << 20;
/// The deepest nesting that is formatted.
const DEPTH_MAX: usize = 64;
/// A hex dump is five times as large as its bytes.
const HEX_BYTES_MAX: usize = 2 << 20;
const HEX_LINE_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum View {
    /// The same as `Raw`, unless the value is JSON or a Kubernetes object.
    Formatted,
    #[default]
    Raw,
    Hex,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Value {
    format: Format,
    text: String,
    /// Whether the whole text has `\xNN` for non-printable bytes, and doubled backslashes.
    is_escaped: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Format {
    Json,
    Kubernetes,
    Raw,
    Hex,
    /// The value may be a Secret, so the text is empty.
    Hidden,
}

impl Value {
    pub(crate) fn new(key: &[u8], value: &[u8], view: View, reveals_secret: bool) -> Self {
        let formatted = match view {
            _ if !reveals_secret && may_be_secret(key, value) => {
                Some((Format::Hidden, String::new()))
            }
            View::Formatted if value.len() <= FORMATTED_BYTES_MAX => (json::format(value))
                .map(|text| (Format::Json, text))
                .or_else(|| Some((Format::Kubernetes, kubernetes::format(value)?))),
            View::Formatted | View::Raw => None,
            View::Hex => Some((Format::Hex, hex_dump(value))),
        };
        let (format, (text, is_escaped)) = match formatted {
            Some((format, text)) => (format, (text, false)),
            None => (Format::Raw, escape_value(value)),
        };
        Self {
            format,
            text,
            is_escaped,
        }
    }
}

/// No test needs the whole value to be valid, so a damaged Secret stays hidden too. The metadata is hidden with the
/// data, because `kubectl apply` copies the data into an annotation.
fn may_be_secret(key: &[u8], value: &[u8]) -> bool {
    let names_the_kind = |rest: &[u8]| {
        let is_separator = |byte: &&u8| byte.is_ascii_whitespace() || b"\"':".contains(byte);
        let rest = &rest[rest.iter().take_while(is_separator).count()..];
        (rest.strip_prefix(b"Secret")).is_some_and(|end| {
            end.starts_with(b"List") || !end.first().is_some_and(u8::is_ascii_alphanumeric)
        })
    };
    after_each(key, b"/secrets/").next().is_some()
        || kubernetes::kind(value).is_some_and(|kind| matches!(kind, b"Secret" | b"SecretList"))
        // JSON and YAML, also within another object.
        || after_each(value, b"kind").any(names_the_kind)
}

/// Returns the bytes that follow each occurrence of a word.
fn after_each<'a>(bytes: &'a [u8], word: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    (0..bytes.len()).filter_map(move |at| bytes[at..].strip_prefix(word))
}

fn hex_dump(value: &[u8]) -> String {
    let (shown, omitted) = value.split_at(value.len().min(HEX_BYTES_MAX));
    let mut text = String::new();
    for (number, line) in shown.chunks(HEX_LINE_BYTES).enumerate() {
        let digits = Vec::from_iter(line.chunks(2).map(hex::encode)).join(" ");
        let characters = String::from_iter(line.iter().map(|&byte| match byte {
            b' '..=b'~' => char::from(byte),
            _ => '.',
        }));
        let offset = number * HEX_LINE_BYTES;
        let _ = writeln!(text, "{offset:06x}  {digits:39}  {characters}");
    }
    if !omitted.is_empty() {
        let _ = writeln!(text, "{} more bytes are in the raw view.", omitted.len());
    }
    text
}

#[cfg(test)]
mod value_test;

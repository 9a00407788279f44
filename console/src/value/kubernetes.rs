//! Prints an object that kube-apiserver has stored as protobuf, as a tree that resembles YAML.
//!
//! The wire format carries only the numbers of fields. `fields.txt` names the common ones. Any other field appears under
//! its number, and its content decides whether it is printed as text or as a message.

use std::collections::HashMap;
use std::fmt::Write;
use std::sync::LazyLock;

use prost::encoding::decode_varint;

use super::{DEPTH_MAX, FORMATTED_BYTES_MAX};
use crate::text::{escape_key, escape_value, is_control};

/// The message `runtime.Unknown` follows, with the type in field 1, the object in 2, and its compression in 3.
const MAGIC: &[u8] = b"k8s\0";

/// The names and the types of fields, by their message and their number.
type Schema = HashMap<(&'static str, u64), (&'static str, &'static str)>;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let lines = include_str!("fields.txt").lines();
    let messages = lines.filter_map(|line| line.split_once(' ').filter(|(name, _)| *name != "#"));
    let fields = messages.flat_map(|(message, fields)| {
        fields.split(' ').filter_map(move |field| {
            let (number, name) = field.split_once('=')?;
            let name_and_type = name.split_once(':').unwrap_or((name, ""));
            Some(((message, number.parse().ok()?), name_and_type))
        })
    });
    fields.collect()
});

#[derive(Clone, Copy)]
enum Wire<'a> {
    Varint(u64),
    Fixed(&'a [u8]),
    Bytes(&'a [u8]),
}

/// Reads only the start of the envelope.
pub(super) fn kind(value: &[u8]) -> Option<&[u8]> {
    bytes_of(bytes_of(value.strip_prefix(MAGIC)?, 1)?, 2)
}

/// Returns `None` if the value is no such object, is malformed, or exceeds the limit on size.
pub(super) fn format(value: &[u8]) -> Option<String> {
    let envelope = value.strip_prefix(MAGIC)?;
    let object = bytes_of(envelope, 2)?;
    let is_compressed = bytes_of(envelope, 3).is_some_and(|it| !it.is_empty());
    if is_compressed || !is_message(envelope) || !is_message(object) {
        return None;
    }
    let version = escape_key(bytes_of(bytes_of(envelope, 1)?, 1)?);
    let kind = escape_key(kind(value)?);
    let name = format!("{version}/{kind}");
    let is_known = SCHEMA.contains_key(&(name.as_str(), 1));
    let mut printer = Printer(format!("apiVersion: {version}\nkind: {kind}\n"));
    printer.message(object, if is_known { &name } else { "Object" }, 0)?;
    Some(printer.0)
}

/// Its methods return `None` once the text is too large.
struct Printer(String);

impl Printer {
    fn message(&mut self, bytes: &[u8], message: &str, depth: usize) -> Option<()> {
        let mut previous = None;
        for (number, wire) in fields(bytes) {
            let is_first = previous.replace(number) != Some(number);
            let Some(&(name, kind)) = SCHEMA.get(&(message, number)) else {
                self.field(&format!("{number}:"), wire, "", depth)?;
                continue;
            };
            if kind == "omitted" {
                continue;
            }
            let plain = name.trim_end_matches(['[', ']', '{', '}']);
            if plain == name {
                // Kubernetes also writes the strings and the messages that are not set.
                if !matches!(wire, Wire::Bytes([])) {
                    self.field(&format!("{name}:"), wire, kind, depth)?;
                }
                continue;
            }
            if is_first {
                self.line(depth, &format!("{plain}:"))?;
            }
            match wire {
                Wire::Bytes(entry) if name.ends_with('}') && is_message(entry) => {
                    let [key, value] = [1, 2].map(|it| bytes_of(entry, it).unwrap_or_default());
                    let label = format!("{}:", escape_key(key));
                    self.field(&label, Wire::Bytes(value), kind, depth + 1)?;
                }
                _ => self.field("-", wire, kind, depth + 1)?,
            }
        }
        Some(())
    }

    fn field(&mut self, label: &str, wire: Wire, kind: &str, depth: usize) -> Option<()> {
        let text = match (wire, kind) {
            (Wire::Varint(flag @ 0..=1), "bool") => (flag == 1).to_string(),
            (Wire::Varint(number), _) => number.cast_signed().to_string(),
            (Wire::Fixed(bytes), _) => escape_key(bytes),
            (Wire::Bytes(bytes), "time") if let Some(time) = time(bytes) => time.to_string(),
            (Wire::Bytes(bytes), "quantity") if let Some(text) = bytes_of(bytes, 1) => {
                escape_key(text)
            }
            (Wire::Bytes([]), _) => "\"\"".to_owned(),
            (Wire::Bytes(bytes), _) if depth < DEPTH_MAX && is_nested(bytes, kind) => {
                return self.nested(label, bytes, kind, depth);
            }
            (Wire::Bytes(bytes), _) => escape_value(bytes).0,
        };
        if !text.contains('\n') {
            return self.line(depth, &format!("{label} {text}"));
        }
        self.line(depth, &format!("{label} |"))?;
        text.lines().try_for_each(|line| self.line(depth + 1, line))
    }

    fn nested(&mut self, label: &str, bytes: &[u8], kind: &str, depth: usize) -> Option<()> {
        self.line(depth, label)?;
        let start = self.0.len();
        self.message(bytes, kind, depth + 1)?;
        // The first field of a list's item shares the line of its dash.
        if label == "-" && self.0.len() > start {
            self.0.replace_range(start - 1..start + 2 * depth + 1, "");
        }
        Some(())
    }

    fn line(&mut self, depth: usize, text: &str) -> Option<()> {
        let _ = writeln!(self.0, "{:1$}{text}", "", 2 * depth);
        (self.0.len() <= FORMATTED_BYTES_MAX).then_some(())
    }
}

/// Many short words are valid messages too, but few messages are printable.
fn is_nested(bytes: &[u8], kind: &str) -> bool {
    let is_printable = || std::str::from_utf8(bytes).is_ok_and(|text| !text.contains(is_control));
    kind != "text" && !(kind.is_empty() && is_printable()) && is_message(bytes)
}

fn time(bytes: &[u8]) -> Option<jiff::Timestamp> {
    let number = |wanted| {
        fields(bytes).find_map(|field| match field {
            (number, Wire::Varint(value)) if number == wanted => Some(value.cast_signed()),
            _ => None,
        })
    };
    jiff::Timestamp::new(number(1)?, number(2).unwrap_or(0).try_into().ok()?).ok()
}

fn bytes_of(message: &[u8], wanted: u64) -> Option<&[u8]> {
    fields(message).find_map(|field| match field {
        (number, Wire::Bytes(bytes)) if number == wanted => Some(bytes),
        _ => None,
    })
}

fn is_message(mut bytes: &[u8]) -> bool {
    while !bytes.is_empty() {
        if take_field(&mut bytes).is_none() {
            return false;
        }
    }
    true
}

/// Ends at the first malformed field.
fn fields(mut bytes: &[u8]) -> impl Iterator<Item = (u64, Wire<'_>)> {
    std::iter::from_fn(move || take_field(&mut bytes))
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<(u64, Wire<'a>)> {
    let tag = decode_varint(bytes).ok()?;
    let wire = match tag & 7 {
        0 => Wire::Varint(decode_varint(bytes).ok()?),
        1 => Wire::Fixed(bytes.split_off(..8)?),
        2 => {
            let length = usize::try_from(decode_varint(bytes).ok()?).ok()?;
            Wire::Bytes(bytes.split_off(..length)?)
        }
        5 => Wire::Fixed(bytes.split_off(..4)?),
        _ => return None,
    };
    (tag >= 8).then_some((tag >> 3, wire))
}

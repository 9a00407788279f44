//! Turns keys and values into text that shows every byte, and controls neither a terminal nor the order of text.

use std::fmt::Write;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use comfy_table::presets::NOTHING;

/// Returns a key as text. Control characters, characters that look like nothing or like a space, and bytes that are no
/// UTF-8 become `\xNN`. A backslash is doubled.
#[must_use]
pub fn escape_key(key: &[u8]) -> String {
    // Ordinary text in a value needs the joiners, the variation selectors and the special spaces.
    let is_modifier = |c| matches!(c, '\u{200c}' | '\u{200d}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0000}'..='\u{e0fff}');
    escape(key, |c| {
        is_control(c) || is_invisible(c) || is_modifier(c) || (c.is_whitespace() && c != ' ')
    })
}

/// Text from a cluster, such as the log of a container, must not control the terminal.
pub fn printable(text: &str) -> String {
    text.replace(is_control, " ")
}

/// Like [`printable`], but keeps line breaks.
pub fn printable_lines(text: &str) -> String {
    text.replace(|c| c != '\n' && is_control(c), " ")
}

/// Formats a number of things: `1 lease`, `2 leases`.
#[must_use]
pub fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Formats a duration, such as `0.4 ms`, `150 ms` or `2.5 s`.
#[must_use]
pub fn format_duration(micros: u64) -> String {
    let ms = micros as f64 / 1e3;
    match micros {
        0..10_000 => format!("{} ms", (ms * 10.0).round() / 10.0),
        10_000..1_000_000 => format!("{ms:.0} ms"),
        _ => format!("{} s", (ms / 100.0).round() / 10.0),
    }
}

/// Formats the age of a finding.
pub(crate) fn format_age(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}

/// Formats a table in the style of kubectl.
pub fn format_table(headings: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = comfy_table::Table::new();
    table.load_style(NOTHING).set_header(headings);
    table.add_rows(rows);
    let text = table.to_string();
    let lines = text
        .lines()
        .map(|line| line.strip_prefix(' ').unwrap_or(line).trim_end());
    lines.collect::<Vec<_>>().join("\n")
}

/// Reverses [`escape_key`]. Any other backslash stands for itself.
#[must_use]
pub fn unescape_key(mut text: &[u8]) -> Vec<u8> {
    let mut key = Vec::new();
    while let [first, ..] = text {
        let (byte, length) = match text {
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', b'x', high, low, ..] => {
                hex::decode([*high, *low]).map_or((*first, 1), |byte| (byte[0], 4))
            }
            _ => (*first, 1),
        };
        key.push(byte);
        text = &text[length..];
    }
    key
}

/// Returns a value as text, and whether anything had to be escaped. Line breaks and tabs stay. A value that needs no
/// escapes keeps its backslashes, so that JSON reads as it was written.
pub fn escape_value(value: &[u8]) -> (String, bool) {
    let is_escaped = |c| (is_control(c) || is_invisible(c)) && !matches!(c, '\n' | '\t');
    match std::str::from_utf8(value) {
        Ok(text) if !text.contains(is_escaped) => (text.to_owned(), false),
        _ => (escape(value, is_escaped), true),
    }
}

/// Returns a key for a list, where different keys must look different. A hash stands for the middle of a long one.
pub fn short_key(key: &[u8]) -> String {
    const START_BYTES: usize = 140;
    const END_BYTES: usize = 60;
    let text = match key.len() {
        length if length <= START_BYTES + END_BYTES => escape_key(key),
        length => format!(
            "{}…{} ({length} bytes, hash {:08x})",
            escape_key(&key[..START_BYTES]),
            escape_key(&key[length - END_BYTES..]),
            BuildHasherDefault::<DefaultHasher>::new().hash_one(key) >> 32
        ),
    };
    let start = text.strip_suffix(' ').map(|start| format!(r"{start}\x20"));
    start.unwrap_or(text)
}

#[rustfmt::skip]
fn is_invisible(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{180e}' | '\u{200b}' | '\u{200e}'
        | '\u{200f}' | '\u{2060}'..='\u{206f}' | '\u{3164}' | '\u{feff}' | '\u{ffa0}' | '\u{fff9}'..='\u{fffb}')
}

/// Includes the characters that reorder text.
#[must_use]
pub fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape(bytes: &[u8], is_escaped: impl Fn(char) -> bool) -> String {
    let mut text = String::with_capacity(bytes.len());
    let push_hex = |text: &mut String, bytes: &[u8]| {
        for byte in bytes {
            let _ = write!(text, "\\x{byte:02x}");
        }
    };
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\\' => text += r"\\",
                _ if is_escaped(c) => push_hex(&mut text, c.encode_utf8(&mut [0; 4]).as_bytes()),
                _ => text.push(c),
            }
        }
        push_hex(&mut text, chunk.invalid());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_can_be_typed_as_it_is_shown() {
        let key = b"a\xff\\x41\n";
        assert_eq!(unescape_key(escape_key(key).as_bytes()), key);
        assert_eq!(unescape_key(br"\d\xzz\x4"), br"\d\xzz\x4");
    }

    #[test]
    fn different_keys_look_different() {
        let long = |at| format!("{}x{}", "k".repeat(at), "k".repeat(500 - at));
        let short =
            ["a", "a ", "a\u{a0}", "a\u{200b}", "\u{feff}a"].map(|it| short_key(it.as_bytes()));
        assert_eq!(
            short,
            [
                "a",
                r"a\x20",
                r"a\xc2\xa0",
                r"a\xe2\x80\x8b",
                r"\xef\xbb\xbfa"
            ]
        );
        assert_ne!(
            short_key(long(250).as_bytes()),
            short_key(long(251).as_bytes())
        );
        assert!(short_key(long(500).as_bytes()).contains("kx (501 bytes, hash "));
    }

    #[test]
    fn values_are_escaped_only_if_they_need_it() {
        assert_eq!(
            escape_value(b"{\"a\": \"\\n\"}\n\t"),
            ("{\"a\": \"\\n\"}\n\t".to_owned(), false)
        );
        assert_eq!(
            escape_value(b"\\\xff\x1b\n"),
            ("\\\\\\xff\\x1b\n".to_owned(), true)
        );
        assert_eq!(escape_key("ä\n\u{202e}".as_bytes()), r"ä\x0a\xe2\x80\xae");
    }
}

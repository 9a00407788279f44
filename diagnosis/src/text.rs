//! Turns keys and values into text that shows every byte, and controls neither a terminal nor the order of text.

use std::fmt::Write;

use comfy_table::presets::NOTHING;

/// Returns a key as text. Control characters, and bytes that are no UTF-8, become `\xNN`. A backslash is doubled.
#[must_use]
pub fn escape_key(key: &[u8]) -> String {
    escape(key, is_control)
}

/// Text from a cluster, such as the log of a container, must not control the terminal.
pub fn printable(text: &str) -> String {
    text.replace(is_control, " ")
}

/// Like [`printable`], but keeps line breaks.
pub fn printable_lines(text: &str) -> String {
    text.replace(|c| c != '\n' && is_control(c), " ")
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
    let is_escaped = |c| is_control(c) && !matches!(c, '\n' | '\t');
    match std::str::from_utf8(value) {
        Ok(text) if !text.contains(is_escaped) => (text.to_owned(), false),
        _ => (escape(value, is_escaped), true),
    }
}

/// Returns the start of a long key for a list.
pub fn short_key(key: &[u8]) -> String {
    const BYTES_MAX: usize = 200;
    match key.split_at_checked(BYTES_MAX) {
        Some((start, rest)) if !rest.is_empty() => {
            format!("{}… ({} bytes)", escape_key(start), key.len())
        }
        _ => escape_key(key),
    }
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

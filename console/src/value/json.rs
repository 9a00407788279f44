//! Indents JSON. Only the white space changes, so numbers keep their digits and fields keep their order.

use std::fmt::Write;

use serde::de::IgnoredAny;

use super::{DEPTH_MAX, FORMATTED_BYTES_MAX};
use crate::text::is_control;

/// Returns `None` unless the value is a valid object or array within the limits.
pub(super) fn format(value: &[u8]) -> Option<String> {
    let source = std::str::from_utf8(value).ok()?;
    if !source.trim_start().starts_with(['{', '[']) {
        return None;
    }
    serde_json::from_str::<IgnoredAny>(source).ok()?;
    let (mut text, mut depth) = (String::new(), 0);
    let mut characters = source.chars();
    while let Some(c) = characters.find(|c| !c.is_ascii_whitespace()) {
        let is_first = text.ends_with(['{', '[']);
        let is_last = matches!(c, '}' | ']');
        depth -= usize::from(is_last);
        // An empty object or array stays on one line.
        if is_first != is_last || text.ends_with(',') {
            let _ = write!(text, "\n{:1$}", "", 2 * depth);
        }
        text.push(c);
        match c {
            '{' | '[' => depth += 1,
            ':' => text.push(' '),
            '"' => copy_string(&mut characters, &mut text),
            _ => {}
        }
        if depth > DEPTH_MAX || text.len() > FORMATTED_BYTES_MAX {
            return None;
        }
    }
    Some(text)
}

/// Copies up to the closing quote. Characters that would control the display get JSON's own escapes.
fn copy_string(characters: &mut impl Iterator<Item = char>, text: &mut String) {
    while let Some(c) = characters.next() {
        if is_control(c) {
            let _ = write!(text, "\\u{:04x}", u32::from(c));
            continue;
        }
        text.push(c);
        match c {
            '"' => return,
            '\\' => text.extend(characters.next()),
            _ => {}
        }
    }
}

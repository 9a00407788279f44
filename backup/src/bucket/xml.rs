//! Reads the flat XML of object stores. Names of objects can't mislead it, since XML escapes their `<`.

/// Returns the raw contents of all elements with this name and without attributes.
pub(super) fn elements<'a>(xml: &'a str, name: &str) -> Vec<&'a str> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    let rests = xml.split(&open).skip(1);
    Vec::from_iter(rests.filter_map(|rest| Some(rest.split_once(&close)?.0)))
}

/// Returns the text of the first element with this name, unless it is empty.
pub(super) fn text(xml: &str, name: &str) -> Option<String> {
    let raw = *elements(xml, name).first()?;
    (!raw.is_empty()).then(|| unescape(raw))
}

pub(super) fn unescape(raw: &str) -> String {
    quick_xml::escape::unescape(raw).map_or_else(|_| raw.to_owned(), Into::into)
}

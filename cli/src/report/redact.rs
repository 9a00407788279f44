//! Keeps secrets out of a report. It reads none on purpose, but people put them into manifests, and errors repeat them.

use serde_json::Value;

use crate::output::printable_lines;

pub(super) const MARK: &str = "[redacted]";
/// Fields of Kubernetes objects that have free text, prefixes of keys, or the operator's own notes.
const PRIVATE_FIELDS: [&str; 10] = [
    "annotations",
    "labels",
    "value",
    "args",
    "command",
    "read",
    "write",
    "prefix",
    "operator",
    "managedFields",
];
/// If a name ends with one of these and has a value, the rest of the line goes.
const PRIVATE_NAMES: [&str; 12] = [
    "password",
    "passwd",
    "secret",
    "token",
    "authorization",
    "credential",
    "credentials",
    "signature",
    "key",
    "key_id",
    "prefix",
    "value",
];
/// The rest of the line goes after these: a token, and bytes as Rust prints them.
const PRIVATE_STARTS: [&str; 5] = ["bearer ", "age-secret-key-", " b\"", "(b\"", "--password "];
/// Shorter values of variables, such as `true`, are also ordinary words.
const LITERAL_BYTES_MIN: usize = 6;

#[derive(Default)]
pub(super) struct Redactor {
    /// The values of the variables in a spec.
    literals: Vec<String>,
}

impl Redactor {
    /// Blanks the private fields of a Kubernetes object. From now on, texts lose the values of its variables too.
    pub(super) fn strip_object(&mut self, object: &mut Value) {
        if let (Some(_), Some(value)) = (object.get("name"), object["value"].as_str()) {
            let lines = value.lines().filter(|it| it.len() >= LITERAL_BYTES_MIN);
            self.literals.extend(lines.map(str::to_owned));
            self.literals.sort_by_key(|it| std::cmp::Reverse(it.len()));
        }
        for item in object.as_array_mut().into_iter().flatten() {
            self.strip_object(item);
        }
        for (name, field) in object.as_object_mut().into_iter().flatten() {
            match PRIVATE_FIELDS.contains(&name.as_str()) {
                true => *field = MARK.into(),
                false => self.strip_object(field),
            }
        }
    }

    pub(super) fn json(&self, value: &Value) -> Value {
        match value {
            Value::String(text) => self.text(text).into(),
            Value::Array(items) => items.iter().map(|item| self.json(item)).collect(),
            Value::Object(all) => all.iter().map(|(name, it)| (name, self.json(it))).collect(),
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        }
    }

    pub(super) fn text(&self, text: &str) -> String {
        let mut parts = text.split("-----BEGIN ");
        let mut text = parts.next().unwrap_or_default().to_owned();
        for block in parts {
            let end = block
                .split_once("-----END ")
                .and_then(|(_, it)| it.split_once("-----"));
            text = text + MARK + end.map_or("", |(_, rest)| rest);
        }
        let line = |line: &str| {
            let mut line = Vec::from_iter(line.split(' ').map(without_login)).join(" ");
            if let Some(at) = private_rest(&line.to_ascii_lowercase()) {
                line.replace_range(at.., MARK);
            }
            self.literals
                .iter()
                .fold(line, |line, it| line.replace(it, MARK))
        };
        Vec::from_iter(printable_lines(&text).split('\n').map(line)).join("\n")
    }
}

/// Removes the login and the query from a word with a URL, and all of a connection string.
fn without_login(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://") else {
        return word.to_owned();
    };
    if word.contains("mongodb://") || word.contains("mongodb+srv://") {
        return format!("{scheme}://{MARK}");
    }
    match (rest.rfind('@'), rest.find('?')) {
        (None, None) => word.to_owned(),
        (Some(at), None) => format!("{scheme}://{MARK}{}", &rest[at..]),
        (None, Some(query)) => format!("{scheme}://{}?{MARK}", &rest[..query]),
        // Either sign may be a part of the secret.
        (Some(_), Some(_)) => format!("{scheme}://{MARK}"),
    }
}

/// Returns the offset of the first private value in a line of lower case.
fn private_rest(line: &str) -> Option<usize> {
    let ends = |word: &'static str| line.match_indices(word).map(move |(at, _)| at + word.len());
    let values = PRIVATE_NAMES.into_iter().flat_map(ends).filter_map(|end| {
        // In a suggested command, this option has a quoted path.
        (!(line[..end].ends_with(" --key") && line[end..].starts_with(" '"))).then_some(())?;
        let rest = line[end..].trim_start_matches(['"', '\'', '\\']);
        let signs = ["=", ":", " =", " \"", " \\\"", " '"];
        let value = signs.iter().find_map(|sign| rest.strip_prefix(sign))?;
        Some(line.len() - value.trim_start().len())
    });
    values
        .chain(PRIVATE_STARTS.into_iter().flat_map(ends))
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_go_and_the_lines_around_them_stay() {
        for (line, expected) in [
            ("at mongodb+srv://db/x?a=b now", "at mongodb+srv://# now"),
            ("s3://id:a/b@c@bucket/x", "s3://#@bucket/x"),
            ("https://blob/x?sig=a", "https://blob/x?#"),
            ("https://u:a?b@host", "https://#"),
            ("İ AWS_SECRET_ACCESS_KEY=a b", "İ AWS_SECRET_ACCESS_KEY=#"),
            (r#"{\"Password\": \"a\"}"#, r#"{\"Password\": #"#),
            (r#"the key "/a" is damaged"#, "the key \"#"),
            (r#"left: b"a""#, "left: b\"#"),
            (
                "`raftery usage --key 'a b'` shows",
                "`raftery usage --key 'a b'` shows",
            ),
            ("Bearer a", "Bearer #"),
            ("a -----BEGIN X-----\nb\n-----END X----- c", "a # c"),
            ("keys: 3 at http://a:1/b", "keys: 3 at http://a:1/b"),
        ] {
            let text = Redactor::default().text(&format!("before\n{line}\nafter"));
            assert_eq!(
                text.replace(MARK, "#"),
                format!("before\n{expected}\nafter")
            );
        }
    }
}

//! Selects keys by prefixes and glob patterns.

use std::fmt::Write;
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use regex::bytes::Regex;

/// The keys that have one of the prefixes or match one of the patterns.
#[derive(Clone, Debug)]
pub struct Selection {
    prefixes: Vec<Vec<u8>>,
    patterns: Vec<Pattern>,
    /// For each prefix, the first noted key that continues it with a slash, and the first that continues it otherwise.
    examples: Arc<[[OnceLock<Vec<u8>>; 2]]>,
}

/// A range of keys, as etcd's requests name it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyRange {
    /// The first key.
    pub key: Bytes,
    /// The key after the last one, or a zero byte if there is no end.
    pub range_end: Bytes,
}

#[derive(Clone, Debug)]
struct Pattern {
    text: String,
    /// The bytes before the first wildcard.
    prefix: Vec<u8>,
    regex: Regex,
}

impl Selection {
    /// An empty prefix selects all keys. A pattern must match the whole key:
    ///
    /// | Syntax | Matches |
    /// |---|---|
    /// | `*`, `?` | any text, or one character, without a slash |
    /// | `**` | any text |
    /// | `[a-z]`, `[!.]` | one byte in, or not in, a set of ASCII characters; never a slash |
    /// | `{a,b}` | one of the patterns |
    /// | `+(a)` | the pattern, once or more |
    /// | `\xNN`, `\*` | that byte or character |
    pub fn new(prefixes: Vec<Vec<u8>>, patterns: &[String]) -> Result<Self> {
        ensure!(
            !prefixes.is_empty() || !patterns.is_empty(),
            "no keys are selected; name a prefix or a pattern"
        );
        let parse = |text: &String| {
            Pattern::parse(text).with_context(|| format!("cannot use the pattern '{text}'"))
        };
        let patterns = patterns.iter().map(parse).collect::<Result<_>>()?;
        let examples = prefixes.iter().map(|_| Default::default()).collect();
        Ok(Self {
            prefixes,
            patterns,
            examples,
        })
    }

    /// Selects the keys with one prefix.
    pub fn of_prefix(prefix: &[u8]) -> Self {
        Self {
            prefixes: vec![prefix.to_vec()],
            patterns: Vec::new(),
            examples: Arc::new([[OnceLock::new(), OnceLock::new()]]),
        }
    }

    /// Returns the prefixes as they were given.
    pub fn prefixes(&self) -> &[Vec<u8>] {
        &self.prefixes
    }

    /// Returns the patterns as they were given.
    pub fn patterns(&self) -> impl Iterator<Item = &str> {
        self.patterns.iter().map(|it| it.text.as_str())
    }

    /// The empty key, with which a restore raises the revision, is never selected.
    pub fn contains(&self, key: &[u8]) -> bool {
        let matches = |it: &Pattern| key.starts_with(&it.prefix) && it.regex.is_match(key);
        !key.is_empty()
            && (self.prefixes.iter().any(|it| key.starts_with(it))
                || self.patterns.iter().any(matches))
    }

    /// Notes a key for [`Selection::neighbour`]. Clones share their notes.
    pub fn note(&self, key: &[u8]) {
        for (prefix, examples) in self.prefixes.iter().zip(self.examples.iter()) {
            if let Some(rest) = key.strip_prefix(&prefix[..]) {
                let is_other = rest.first().is_some_and(|next| *next != b'/');
                examples[usize::from(is_other)].get_or_init(|| key.to_vec());
            }
        }
    }

    /// Returns a prefix such as `/shop` and a key of `/shop2/`, if the noted keys also include `/shop` or one of `/shop/`.
    pub fn neighbour(&self) -> Option<(&[u8], &[u8])> {
        let mut all = self.prefixes.iter().zip(self.examples.iter());
        all.find_map(|(prefix, [own, other])| {
            let (_, other) = own.get().zip(other.get())?;
            (*prefix.last()? != b'/').then_some((&prefix[..], &other[..]))
        })
    }

    /// Describes the [`Selection::neighbour`] for a command that only displays keys.
    pub fn neighbour_warning(&self) -> Option<String> {
        let (prefix, other) = self.neighbour()?;
        let (text, other) = (prefix.escape_ascii(), other.escape_ascii());
        Some(format!(
            "Warning: the prefix {text} also selects {other}. To select only {text}/, end the prefix with a slash."
        ))
    }

    /// Returns one or more disjoint ranges in ascending order. With patterns, they also cover other keys.
    pub fn ranges(&self) -> Vec<KeyRange> {
        let of_patterns = self.patterns.iter().map(|it| &it.prefix);
        let mut prefixes = Vec::from_iter(self.prefixes.iter().chain(of_patterns));
        prefixes.sort();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        prefixes
            .into_iter()
            .map(|it| KeyRange::of_prefix(it))
            .collect()
    }
}

/// Returns the pattern that selects the same keys as a prefix.
pub fn prefix_pattern(prefix: &[u8]) -> String {
    let escape = |byte: &u8| match *byte {
        b'*' | b'?' | b'[' | b'{' | b'}' | b'(' | b'\\' => format!(r"\{}", char::from(*byte)),
        b' '..=b'~' => char::from(*byte).to_string(),
        _ => format!(r"\x{byte:02x}"),
    };
    String::from_iter(prefix.iter().map(escape)) + "**"
}

impl KeyRange {
    fn of_prefix(prefix: &[u8]) -> Self {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let end = last.map_or(vec![0], |at| [&prefix[..at], &[prefix[at] + 1]].concat());
        Self {
            key: Bytes::copy_from_slice(if prefix.is_empty() { &[0] } else { prefix }),
            range_end: end.into(),
        }
    }
}

impl Pattern {
    fn parse(text: &str) -> Result<Self> {
        ensure!(!text.is_empty(), "it is empty");
        let (mut regex, mut prefix, mut has_wildcard) = (String::new(), Vec::new(), false);
        let (mut rest, mut closers) = (text.as_bytes(), Vec::new());
        while !rest.is_empty() {
            let set;
            let (piece, length) = match (rest, closers.last()) {
                ([b'*', b'*', ..], _) => (".*", 2),
                ([b'*', ..], _) => ("[^/]*", 1),
                ([b'?', ..], _) => (r"[^/\x80-\xbf][\x80-\xbf]*", 1),
                ([b'[', ..], _) => {
                    set = parse_set(rest)?;
                    (set.0.as_str(), set.1)
                }
                ([b'{', ..], _) => {
                    closers.push('}');
                    ("(?:", 1)
                }
                ([b'+', b'(', ..], _) => {
                    closers.push(')');
                    ("(?:", 2)
                }
                ([b',', ..], Some('}')) | ([b'|', ..], Some(')')) => ("|", 1),
                ([b'}', ..], Some('}')) | ([b')', ..], Some(')')) => (
                    if closers.pop() == Some(')') {
                        ")+"
                    } else {
                        ")"
                    },
                    1,
                ),
                ([b'}', ..], _) => bail!(r"a }} has no opening brace; write \}} for the character"),
                _ => {
                    let byte = take_literal(&mut rest)?;
                    write!(regex, r"\x{byte:02x}")?;
                    prefix.extend((!has_wildcard).then_some(byte));
                    continue;
                }
            };
            regex += piece;
            (rest, has_wildcard) = (&rest[length..], true);
        }
        if let Some(closer) = closers.pop() {
            bail!("a closing {closer} is missing");
        }
        let regex = Regex::new(&format!("(?s-u)^{regex}$")).ok();
        let regex = regex.context("it is too complex; split it into several patterns")?;
        Ok(Self {
            text: text.to_owned(),
            prefix,
            regex,
        })
    }
}

/// Returns the regular expression for the set at the start of `text`, and the set's length.
fn parse_set(text: &[u8]) -> Result<(String, usize)> {
    let is_negated = matches!(text.get(1), Some(b'!' | b'^'));
    let (mut rest, mut ranges) = (&text[1 + usize::from(is_negated)..], String::new());
    while ranges.is_empty() || !rest.starts_with(b"]") {
        ensure!(!rest.is_empty(), "a closing ] is missing");
        let first = take_literal(&mut rest)?;
        let last = match rest {
            [b'-', next, ..] if *next != b']' => {
                rest = &rest[1..];
                take_literal(&mut rest)?
            }
            _ => first,
        };
        ensure!(
            first <= last && last.is_ascii(),
            "a set takes only ASCII characters, and ascending ranges such as a-z"
        );
        write!(ranges, r"\x{first:02x}-\x{last:02x}")?;
    }
    let not = if is_negated { "^" } else { "" };
    Ok((
        format!("[[{not}{ranges}]&&[^/]]"),
        text.len() - rest.len() + 1,
    ))
}

fn take_literal(rest: &mut &[u8]) -> Result<u8> {
    let digit = |at: usize| char::from(*rest.get(at)?).to_digit(16);
    let (byte, length) = match **rest {
        [b'\\', b'x', ..] => {
            let (high, low) = digit(2)
                .zip(digit(3))
                .context(r"\x needs two hexadecimal digits")?;
            ((high * 16 + low) as u8, 4)
        }
        [b'\\', byte, ..] => (byte, 2),
        [] | [b'\\'] => bail!(r"it ends with a backslash; write \\ for the character"),
        [byte, ..] => (byte, 1),
    };
    *rest = &rest[length..];
    Ok(byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Result<Selection> {
        Selection::new(Vec::new(), &[text.to_owned()])
    }

    #[test]
    fn patterns_match_whole_keys() {
        for (text, selected, others) in [
            (
                "{namespaces/shop,{+([!.]),services/*,*.*/*}/shop/*}",
                "namespaces/shop pods/shop/x services/specs/shop/x a.io/kinds/shop/x",
                "namespaces/shop2 pods/other/shop minions/shop a.io/shop/x a.io/shop/other/x services/specs/other/shop",
            ),
            ("/a/*", "/a/ /a/b\n", "/a/b/c x/a/b"),
            ("/a/**", "/a/b/c", "/a"),
            ("a??", "aäb", "aä a/b"),
            (
                r"[a-c-].\*\x41,(|)",
                "b.*A,(|) -.*A,(|)",
                "d.*A,(|) bx*A,(|)",
            ),
        ] {
            let selection = pattern(text).unwrap();
            for (keys, expected) in [(selected, true), (others, false)] {
                for key in keys.split(' ') {
                    assert_eq!(selection.contains(key.as_bytes()), expected, "{text} {key}");
                }
            }
        }
        assert!(pattern(r"\xff*").unwrap().contains(b"\xff\xfe"));
    }

    #[test]
    fn a_prefix_without_its_slash_warns_of_a_neighbour() {
        for (prefix, keys, warns) in [
            ("/shop", "/shop/a /shop2/a", true),
            ("/shop", "/shop-test /shop/a", true),
            ("/shop", "/shop /shop/a /other", false),
            ("/shop", "/shop /shop2/a", true),
            ("/sh", "/shop/a /shop2/a", false),
            ("/shop/", "/shop//a /shop/a", false),
            ("", "/a b", false),
        ] {
            let selection = Selection::of_prefix(prefix.as_bytes());
            keys.split(' ').for_each(|it| selection.note(it.as_bytes()));
            assert_eq!(
                selection.neighbour_warning().is_some(),
                warns,
                "{prefix}: {keys}"
            );
        }
    }

    #[test]
    fn the_pattern_of_a_prefix_has_no_other_wildcard() {
        for byte in 0..=u8::MAX {
            let prefix = [b'+', byte, b'a'];
            let selection = pattern(&prefix_pattern(&prefix)).unwrap();
            assert_eq!(selection.ranges(), Selection::of_prefix(&prefix).ranges());
            assert!(selection.contains(&[&prefix[..], b"/b"].concat()), "{byte}");
        }
    }

    #[test]
    fn malformed_patterns_are_refused() {
        for text in [
            "", "{a", "a}", "+(a", "[", "[]", "[a-", "[z-a]", "[ä]", "a\\", r"\x4",
        ] {
            assert!(pattern(text).is_err(), "{text}");
        }
    }

    #[test]
    fn ranges_do_not_overlap() {
        let prefixes = vec![b"\xff".to_vec(), b"a/b".to_vec(), b"b\xff".to_vec()];
        let ranges = Selection::new(prefixes, &["a/*/c".to_owned()])
            .unwrap()
            .ranges();
        let ends = Vec::from_iter(
            ranges
                .iter()
                .flat_map(|it| [&it.key[..], &it.range_end[..]]),
        );
        assert_eq!(ends.join(&b' '), b"a/ a0 b\xff c \xff \0");
    }
}

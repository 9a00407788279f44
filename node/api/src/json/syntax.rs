//! Reads JSON token by token. Errors have the texts of Go's JSON libraries, which etcd passes on to its clients.

use std::borrow::Cow;

/// Limit on the objects and lists within each other. It permits every transaction that gRPC permits.
const DEPTH_MAX: usize = 160;

/// The reason why a document is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct BadJson(pub(super) String);

/// A string with its quotes, a number, a literal, or the bracket that opens an object or a list.
#[derive(Clone, Copy)]
pub(super) struct Token<'a> {
    pub(super) text: &'a str,
    /// The offset in the document.
    pub(super) at: usize,
}

pub(super) struct Reader<'a> {
    document: &'a [u8],
    at: usize,
}

pub(super) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

/// Returns true if `text` is a JSON number and nothing else.
pub(super) fn is_number(text: &str) -> bool {
    let mut reader = Reader::new(text.as_bytes());
    reader.number().is_ok() && reader.at == text.len()
}

impl<'a> Reader<'a> {
    pub(super) fn new(document: &'a [u8]) -> Self {
        Self { document, at: 0 }
    }

    /// Reads a whole value, and checks its syntax and its depth.
    pub(super) fn skip_value(&mut self) -> Result<(), BadJson> {
        self.skip_within(DEPTH_MAX)
    }

    fn skip_within(&mut self, depth: usize) -> Result<(), BadJson> {
        match self.value()?.text {
            bracket @ ("{" | "[") if depth == 0 => Err(BadJson(format!(
                "invalid character '{bracket}' exceeded max depth: JSON may have {DEPTH_MAX} levels, and a txn request \
                 {} levels of nested transactions",
                raftery_store::NESTED_TXNS_MAX
            ))),
            "{" => self.members(|reader, _| reader.skip_within(depth - 1)),
            "[" => self.elements(|reader| reader.skip_within(depth - 1)),
            _ => Ok(()),
        }
    }

    /// Reads the first token of a value.
    pub(super) fn value(&mut self) -> Result<Token<'a>, BadJson> {
        self.skip_spaces();
        let at = self.at;
        match self.peek() {
            Some(b'{' | b'[') => self.at += 1,
            Some(b'"') => self.string()?,
            Some(b'-' | b'0'..=b'9') => self.number()?,
            Some(b't') => self.literal("true")?,
            Some(b'f') => self.literal("false")?,
            Some(b'n') => self.literal("null")?,
            _ => return Err(self.unexpected("looking for beginning of value")),
        }
        match std::str::from_utf8(&self.document[at..self.at]) {
            Ok(text) => Ok(Token { text, at }),
            Err(_) => Err(self.syntax_error(at, "invalid UTF-8 in string")),
        }
    }

    /// Reads the rest of an object. `read_value` gets each name.
    pub(super) fn members(
        &mut self,
        mut read_value: impl FnMut(&mut Self, Token<'a>) -> Result<(), BadJson>,
    ) -> Result<(), BadJson> {
        self.sequence(b'}', "after object key:value pair", |reader| {
            reader.skip_spaces();
            if reader.peek() != Some(b'"') {
                return Err(reader.unexpected("looking for beginning of object key string"));
            }
            let name = reader.value()?;
            reader.skip_spaces();
            reader.expect(|byte| byte == b':', "after object key")?;
            read_value(reader, name)
        })
    }

    /// Reads the rest of a list.
    pub(super) fn elements(
        &mut self,
        read_element: impl FnMut(&mut Self) -> Result<(), BadJson>,
    ) -> Result<(), BadJson> {
        self.sequence(b']', "after array element", read_element)
    }

    /// Returns the content of a string, or `None` for another token.
    pub(super) fn content(&self, token: Token<'a>) -> Result<Option<Cow<'a, str>>, BadJson> {
        let Some(quoted) = token.text.strip_prefix('"') else {
            return Ok(None);
        };
        if !quoted.contains('\\') {
            return Ok(Some(quoted[..quoted.len() - 1].into()));
        }
        // Only half of a surrogate pair fails here.
        match serde_json::from_str::<String>(token.text) {
            Ok(content) => Ok(Some(content.into())),
            Err(_) => Err(self.syntax_error(token.at, "invalid escape code in string")),
        }
    }

    /// Returns an error about the token at this offset.
    pub(super) fn error(&self, at: usize, what: &str) -> BadJson {
        BadJson(format!("proto: {}: {what}", self.place(at)))
    }

    pub(super) fn syntax_error(&self, at: usize, what: &str) -> BadJson {
        BadJson(format!("proto: syntax error {}: {what}", self.place(at)))
    }

    fn place(&self, at: usize) -> String {
        let before = String::from_utf8_lossy(&self.document[..at]);
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        format!("(line {line}:{column})")
    }

    fn sequence(
        &mut self,
        end: u8,
        context: &str,
        mut read_item: impl FnMut(&mut Self) -> Result<(), BadJson>,
    ) -> Result<(), BadJson> {
        self.skip_spaces();
        if self.take(|byte| byte == end) {
            return Ok(());
        }
        loop {
            read_item(self)?;
            self.skip_spaces();
            if !self.take(|byte| byte == b',') {
                return self.expect(|byte| byte == end, context);
            }
        }
    }

    fn string(&mut self) -> Result<(), BadJson> {
        self.at += 1;
        loop {
            self.skip(|byte| byte >= b' ' && byte != b'"' && byte != b'\\');
            if !self.take(|byte| byte == b'\\') {
                return self.expect(|byte| byte == b'"', "in string");
            }
            let start = self.at - 1;
            let (is_valid, length) = match self.take(|byte| byte == b'u') {
                true => (
                    (0..4).all(|_| self.take(|byte| byte.is_ascii_hexdigit())),
                    6,
                ),
                false => (self.take(|byte| b"\"\\/bfnrt".contains(&byte)), 2),
            };
            if !is_valid {
                return Err(match self.document.get(start..start + length) {
                    None => BadJson("unexpected EOF".to_owned()),
                    Some(escape) => BadJson(format!(
                        "invalid escape sequence `{}` in string",
                        String::from_utf8_lossy(escape)
                    )),
                });
            }
        }
    }

    fn number(&mut self) -> Result<(), BadJson> {
        self.take(|byte| byte == b'-');
        if !self.take(|byte| byte == b'0') {
            self.digits()?;
        }
        if self.take(|byte| byte == b'.') {
            self.digits()?;
        }
        if self.take(|byte| matches!(byte, b'e' | b'E')) {
            self.take(|byte| matches!(byte, b'+' | b'-'));
            self.digits()?;
        }
        Ok(())
    }

    fn digits(&mut self) -> Result<(), BadJson> {
        self.expect(|byte| byte.is_ascii_digit(), "in numeric literal")?;
        self.skip(|byte| byte.is_ascii_digit());
        Ok(())
    }

    fn literal(&mut self, word: &str) -> Result<(), BadJson> {
        match word
            .bytes()
            .find(|letter| !self.take(|byte| byte == *letter))
        {
            None => Ok(()),
            Some(letter) => Err(self.unexpected(&format!(
                "in literal {word} (expecting '{}')",
                char::from(letter)
            ))),
        }
    }

    fn peek(&self) -> Option<u8> {
        self.document.get(self.at).copied()
    }

    fn take(&mut self, fits: impl Fn(u8) -> bool) -> bool {
        let is_taken = self.peek().is_some_and(fits);
        self.at += usize::from(is_taken);
        is_taken
    }

    fn expect(&mut self, fits: impl Fn(u8) -> bool, context: &str) -> Result<(), BadJson> {
        if self.take(fits) {
            Ok(())
        } else {
            Err(self.unexpected(context))
        }
    }

    fn skip(&mut self, fits: impl Fn(u8) -> bool) {
        self.at += self.document[self.at..]
            .iter()
            .take_while(|byte| fits(**byte))
            .count();
    }

    fn skip_spaces(&mut self) {
        self.skip(is_space);
    }

    fn unexpected(&self, context: &str) -> BadJson {
        let shown = match self.peek() {
            None => return BadJson("unexpected EOF".to_owned()),
            Some(b'"') => "\"".to_owned(),
            Some(_) if self.document[self.at..].starts_with("\u{feff}".as_bytes()) => {
                "\\ufeff".to_owned()
            }
            Some(byte) => byte.escape_ascii().to_string(),
        };
        BadJson(format!("invalid character '{shown}' {context}"))
    }
}

//! Finds the end of a document while its bytes arrive. The syntax is checked later.

/// The state after the bytes of a document so far.
#[derive(Default)]
pub(super) struct Boundary {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Boundary {
    /// Returns how many of these bytes belong to the document, if it ends among them. A document without brackets
    /// has no end.
    pub(super) fn find(&mut self, bytes: &[u8]) -> Option<usize> {
        for (index, byte) in bytes.iter().enumerate() {
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'"' => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => self.is_escaped = *byte == b'\\',
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' if self.depth <= 1 => return Some(index + 1),
                b'}' | b']' => self.depth -= 1,
                _ => {}
            }
        }
        None
    }
}

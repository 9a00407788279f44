//! Reads a file that a user has named in a setting.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The limit for certificates, revocation lists, keys and connection strings, in MiB.
pub const CREDENTIALS_MIB_MAX: u64 = 16;

/// The contents of a text file in UTF-8, or in UTF-16 with a byte order mark.
pub struct Text {
    /// It has no byte order marks, not even those that `cat` leaves in the middle of a bundle.
    pub text: String,
    /// Whether U+FFFD has replaced invalid bytes. They do no harm in the comments around a key or a certificate.
    pub is_lossy: bool,
}

impl Text {
    /// Reads and decodes a whole file.
    ///
    /// # Errors
    /// As [`read_at_most`].
    pub fn read(path: &Path, mib_max: u64) -> io::Result<Self> {
        read_at_most(path, mib_max).map(|bytes| Self::decode(&bytes))
    }

    /// Decodes the contents of a file that was read elsewhere.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Self {
        let (text, _, is_lossy) = encoding_rs::UTF_8.decode(bytes);
        let text = text.replace('\u{feff}', "");
        Self { text, is_lossy }
    }
}

/// Reads a whole file, which may be a pipe or a device.
///
/// # Errors
/// The file system's errors, without the path, or [`io::ErrorKind::FileTooLarge`].
pub fn read_at_most(path: &Path, mib_max: u64) -> io::Result<Vec<u8>> {
    let (mut bytes, bytes_max) = (Vec::new(), mib_max << 20);
    let read = File::open(path)?
        .take(bytes_max + 1)
        .read_to_end(&mut bytes)?;
    if read as u64 > bytes_max {
        let why = format!("the file is larger than the limit of {mib_max} MiB; check the path");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_decoded_as_editors_save_it() {
        let marked = "\u{feff}ä\r\n\u{feff}b";
        let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
        for (bytes, expected, is_lossy) in [
            (Vec::from(marked), "ä\r\nb", false),
            (utf16(u16::to_le_bytes), "ä\r\nb", false),
            (utf16(u16::to_be_bytes), "ä\r\nb", false),
            (b"\xe4\nb".to_vec(), "\u{fffd}\nb", true),
        ] {
            let decoded = Text::decode(&bytes);
            assert_eq!((&*decoded.text, decoded.is_lossy), (expected, is_lossy));
        }
    }

    #[test]
    fn only_a_file_within_the_limit_is_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(1 << 20).unwrap();
        assert_eq!(read_at_most(file.path(), 1).unwrap().len(), 1 << 20);
        file.as_file().set_len((1 << 20) + 1).unwrap();
        for path in [file.path(), Path::new("/dev/zero")] {
            let error = read_at_most(path, 1).unwrap_err();
            assert!(error.to_string().contains("limit of 1 MiB"), "{error}");
        }
    }
}

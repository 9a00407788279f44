//! Reads a file that a user has named in a setting.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The limit for certificates, revocation lists, keys and connection strings, in MiB.
pub const CREDENTIALS_MIB_MAX: u64 = 16;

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

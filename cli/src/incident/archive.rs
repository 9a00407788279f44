//! Packs files as `.tar.gz`, in the format ustar of POSIX.

use std::borrow::Cow;
use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;

const BLOCK_BYTES: usize = 512;
const NAME_BYTES_MAX: usize = 100;

/// All files are in the one `directory`, whatever their names contain.
pub(super) fn pack<'a>(
    directory: &str,
    time: Timestamp,
    files: impl Iterator<Item = (&'a str, Cow<'a, str>)>,
) -> io::Result<Vec<u8>> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    for (name, text) in files {
        packed.write_all(&header(directory, name, text.len(), time))?;
        packed.write_all(text.as_bytes())?;
        packed.write_all(&vec![
            0;
            text.len().next_multiple_of(BLOCK_BYTES) - text.len()
        ])?;
    }
    packed.write_all(&[0; 2 * BLOCK_BYTES])?;
    packed.finish()
}

fn header(directory: &str, name: &str, bytes: usize, time: Timestamp) -> [u8; BLOCK_BYTES] {
    let name = name.replace(
        |c: char| !c.is_ascii_alphanumeric() && !"-._".contains(c),
        "_",
    );
    let (mode, owner, seconds) = (0o600, 0, time.as_second());
    let numbers = format!("{mode:07o}\0{owner:07o}\0{owner:07o}\0{bytes:011o}\0{seconds:011o}\0");
    let mut block = [0; BLOCK_BYTES];
    for (offset, field) in [
        // The end of a name tells the files apart.
        (0, &name[name.len().saturating_sub(NAME_BYTES_MAX)..]),
        (100, &numbers),
        // The checksum counts its own field as spaces.
        (148, "        "),
        // A regular file.
        (156, "0"),
        (257, "ustar"),
        (263, "00"),
        (345, directory),
    ] {
        block[offset..][..field.len()].copy_from_slice(field.as_bytes());
    }
    let checksum: u32 = block.into_iter().map(u32::from).sum();
    block[148..155].copy_from_slice(format!("{checksum:06o}\0").as_bytes());
    block
}

//! Packs files as `.tar.gz`.

use std::borrow::Cow;
use std::io;

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;

/// All files are in the one `directory`, whatever their names contain.
pub(super) fn pack<'a>(
    directory: &str,
    time: Timestamp,
    files: impl Iterator<Item = (&'a str, Cow<'a, str>)>,
) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, text) in files {
        let is_unsafe = |c: char| !c.is_ascii_alphanumeric() && !"-._".contains(c);
        let path = format!("{directory}/{}", name.replace(is_unsafe, "_"));
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(time.as_second().unsigned_abs());
        header.set_size(text.len() as u64);
        archive.append_data(&mut header, path, text.as_bytes())?;
    }
    archive.into_inner()?.finish()
}

//! The files in which the node keeps its own certificates and keys.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use raftery_tls::{Identity, Issued, Tls};
use tracing::warn;

/// Replaces a file atomically and durably by one that only its owner can read.
pub(super) fn replace(path: &Path, text: &str) -> io::Result<()> {
    let dir = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)?;
    let new = path.with_extension("new");
    // The file of an interrupted attempt may have got other permissions. If it stays, `open` fails.
    let _ = fs::remove_file(&new);
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    // The directory itself may be new.
    dir.ancestors()
        .take(2)
        .try_for_each(|dir| File::open(dir)?.sync_all())
}

/// Lets `tls` use a stored certificate. A missing or damaged one is skipped, since it can be replaced.
pub(super) fn restore(tls: &Tls, certificate: &Path, key: &Path) {
    let load = || {
        let stored = Issued {
            certificate: fs::read_to_string(certificate)?,
            key: fs::read_to_string(key)?,
        };
        tls.set_identity(Identity::from(&stored))
            .map_err(io::Error::other)
    };
    if let Err(error) = load()
        && error.kind() != io::ErrorKind::NotFound
    {
        warn!(path = %certificate.display(), %error, "cannot use the stored certificate; it will be replaced");
    }
}

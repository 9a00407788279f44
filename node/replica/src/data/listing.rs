//! Lists and chooses names in the data directory.

use std::io;
use std::path::{Path, PathBuf};

use raftery_fs::{Fs, path_error};

/// Returns the names in a directory; none if there is no such directory.
pub(super) fn names_in<F: Fs>(fs: &F, dir: &Path) -> io::Result<Vec<String>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match fs.list(dir) {
        Ok(names) => Ok(names.into_iter().flat_map(|n| n.into_string()).collect()),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(Vec::new()),
        Err(error) => Err(path_error("list", dir)(error)),
    }
}

/// Returns true for `count` numbers of 16 hexadecimal digits, joined by `-`, before the extension.
pub(super) fn is_numbered(name: &str, count: usize, extension: &str) -> bool {
    let is_number = |part: &str| part.len() == 16 && part.bytes().all(|b| b.is_ascii_hexdigit());
    name.strip_suffix(extension)
        .is_some_and(|stem| stem.split('-').count() == count && stem.split('-').all(is_number))
}

/// Returns the first of the paths `STEM-1`, `STEM-2` and so on that does not exist in `dir`.
pub fn unused_path<F: Fs>(fs: &F, dir: &Path, stem: &str) -> PathBuf {
    let names = names_in(fs, dir).unwrap_or_default();
    let mut candidates = (1..=names.len() + 1).map(|number| format!("{stem}-{number}"));
    let unused = candidates.find(|name| !names.contains(name));
    dir.join(unused.expect("there are more candidates than names"))
}

pub(super) fn has_etcd_database<F: Fs>(fs: &F, data_dir: &Path) -> bool {
    fs.open_read_only(&data_dir.join("member/snap/db")).is_ok()
}

//! Reads, replaces and lists whole files.

use std::io;
use std::path::Path;

use raftery_fs::{Fs, FsFile, parent_dir, unless_missing};

use crate::error::ConvertError;

/// Returns the contents that the disk has, which are durable. Returns `None` if there is no such file.
pub(crate) fn read<F: Fs>(fs: &F, path: &Path) -> Result<Option<Vec<u8>>, ConvertError> {
    let read = |file: F::File| {
        file.sync_and_drop_cache()?;
        let mut bytes = vec![0; usize::try_from(file.size()?).map_err(io::Error::other)?];
        file.read_at(0, &mut bytes)?;
        Ok(bytes)
    };
    unless_missing(fs.open(path).and_then(read)).map_err(ConvertError::io("read", path))
}

/// Replaces a file durably. A crash leaves the old or the new contents.
pub(crate) fn replace<F: Fs>(fs: &F, path: &Path, bytes: &[u8]) -> Result<(), ConvertError> {
    let temporary = path.with_file_name("converting.tmp");
    let write = || {
        let file = fs.create(&temporary)?;
        file.write_at(0, bytes)?;
        file.sync_data()?;
        fs.rename(&temporary, path)
    };
    if let Err(error) = write() {
        // The copy must not keep a full disk full.
        let _ = fs.remove_file(&temporary);
        return Err(ConvertError::io("replace", path)(error));
    }
    sync_dir(fs, parent_dir(path))
}

/// Removes what an interrupted [`replace`] has left in `dir`, and makes the other names durable.
pub(crate) fn tidy<F: Fs>(fs: &F, dir: &Path) -> Result<(), ConvertError> {
    let temporary = dir.join("converting.tmp");
    let tidied = unless_missing(fs.remove_file(&temporary)).and_then(|_| fs.sync_dir(dir));
    unless_missing(tidied).map_err(ConvertError::io("sync", dir))?;
    Ok(())
}

pub(crate) fn sync_dir<F: Fs>(fs: &F, dir: &Path) -> Result<(), ConvertError> {
    fs.sync_dir(dir).map_err(ConvertError::io("sync", dir))
}

/// Returns the sorted names in a directory, or `None` if there is no such directory.
pub(crate) fn list<F: Fs>(fs: &F, dir: &Path) -> Result<Option<Vec<String>>, ConvertError> {
    let names = unless_missing(fs.list(dir)).map_err(ConvertError::io("list", dir))?;
    Ok(names.map(|names| {
        let mut names: Vec<_> = names.into_iter().flat_map(|it| it.into_string()).collect();
        names.sort_unstable();
        names
    }))
}

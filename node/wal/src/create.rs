//! Creating a log atomically: it is built in a temporary directory, which is renamed once
//! everything in it is durable. A crash leaves the whole log or none.

use std::io;
use std::path::{Path, PathBuf};

use raftery_fs::{Fs, parent_dir};

use crate::WalError;

/// Suffix of the directory in which a new log is built.
pub(crate) const TEMPORARY_SUFFIX: &str = ".tmp";

/// A log that is being built in a temporary directory.
pub(crate) struct TemporaryLog {
    pub(crate) temporary: PathBuf,
}

/// Creates an empty temporary directory beside `dir`, named like `dir` with this suffix. Also syncs
/// all parent directories, so that only the final rename remains to be synced. Recovery repeats
/// that sync in case a crash prevented it.
pub(crate) fn start_new_log<F: Fs>(
    fs: &F,
    dir: &Path,
    suffix: &str,
) -> Result<TemporaryLog, WalError> {
    let temporary = with_suffix(dir, suffix);
    remove_log_dir(fs, &temporary)?;
    fs.create_dir_all(&temporary)
        .map_err(WalError::io("create", &temporary))?;
    // An earlier attempt may have created parent directories and failed to sync them, so sync all.
    let mut above = parent_dir(dir);
    loop {
        match fs.sync_dir(above) {
            // A directory that this process may not open wasn't created by it, so it needs no sync.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
            synced => synced.map_err(WalError::sync(above))?,
        }
        if above.parent().is_none() || above == Path::new(".") {
            break;
        }
        above = parent_dir(above);
    }
    Ok(TemporaryLog { temporary })
}

impl TemporaryLog {
    /// Renames the temporary directory to `dir` and syncs the rename. The files in it are durable
    /// already.
    pub(crate) fn move_into_place<F: Fs>(self, fs: &F, dir: &Path) -> Result<(), WalError> {
        let Self { temporary } = self;
        fs.sync_dir(&temporary)
            .map_err(WalError::sync(&temporary))?;
        fs.rename(&temporary, dir)
            .map_err(WalError::io("rename", &temporary))?;
        let parent = parent_dir(dir);
        fs.sync_dir(parent).map_err(WalError::sync(parent))
    }
}

/// Returns the path of `dir` with a suffix appended to its name.
pub(crate) fn with_suffix(dir: &Path, suffix: &str) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_os_string();
    name.push(suffix);
    dir.with_file_name(name)
}

pub(crate) fn remove_log_dir<F: Fs>(fs: &F, dir: &Path) -> Result<(), WalError> {
    let names = match fs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names.map_err(WalError::io("list", dir))?,
    };
    for name in names {
        let path = dir.join(name);
        fs.remove_file(&path)
            .map_err(WalError::io("remove", &path))?;
    }
    fs.remove_dir(dir).map_err(WalError::io("remove", dir))
}

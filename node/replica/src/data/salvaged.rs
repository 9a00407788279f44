//! A remedy salvages a sole member's data into its data directory, and the next start imports that file.
//!
//! The file's name shows that the import is still due. So a start without the import's flags serves no empty cluster,
//! and a remedy that is repeated later salvages the present data again.

use std::path::{Path, PathBuf};

use raftery_config::{BUMP_FLAG, ClusterStart, ClusterState, NodeConfig, Remedy, shell_path};
use raftery_fs::{Fs, RealFs};
use tracing::{info, warn};

use super::listing::{names_in, unused_path};

const PREFIX: &str = "salvaged-";

/// Returns the salvaged file and the remedies, if a node without data and without an import would bootstrap an empty
/// cluster beside it.
pub(super) fn find_forgotten(config: &NodeConfig) -> Option<(PathBuf, String)> {
    let ClusterStart::Static {
        state: ClusterState::New,
        ..
    } = config.start
    else {
        return None;
    };
    let (dir, name) = (&config.data_dir, &config.name);
    let file = files_in(dir).max_by_key(|it| it.metadata().and_then(|it| it.modified()).ok())?;
    let path = shell_path(&file);
    let import =
        Remedy::to("import it").start_with(name, format!("--import-file={path} {BUMP_FLAG}"));
    let kept = shell_path(&unused_path(&RealFs, dir, "unused-snapshot"));
    let empty = Remedy::to("start empty and without users, at revision 1")
        .run(format!("mv {path} {kept}"))
        .start([name]);
    Some((file, format!("{import} {empty}")))
}

/// Renames the file of a finished import, if it is salvaged data.
pub fn retire(config: &NodeConfig) {
    let dir = &config.data_dir;
    let Some(Ok(imported)) = config.import.file.as_deref().map(Path::canonicalize) else {
        return;
    };
    let Some(file) = files_in(dir).find(|it| it.canonicalize().is_ok_and(|it| it == imported))
    else {
        return;
    };
    let retired = unused_path(&RealFs, dir, "imported-snapshot");
    match (RealFs.rename(&file, &retired)).and_then(|()| RealFs.sync_dir(dir)) {
        Ok(()) => {
            info!(file = %retired.display(), "the salvaged data is imported; delete this file when you are sure");
        }
        Err(error) => {
            warn!(%error, file = %file.display(), "cannot rename the salvaged data; move it away, because it is out of date");
        }
    }
}

fn files_in(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let is_salvaged = |name: &String| {
        let number = name.strip_prefix(PREFIX).unwrap_or_default();
        number.trim_end_matches(".db").parse::<u64>().is_ok()
    };
    let names = names_in(&RealFs, dir).unwrap_or_default();
    (names.into_iter().filter(is_salvaged)).map(|name| dir.join(name))
}

//! The data with which a new cluster begins.

use std::path::PathBuf;

use crate::error::ConfigError;
use crate::options::Options;

/// The largest `--bump-revision`, which members accept, too.
const BUMP_MAX: u64 = 1 << 50;

/// The data with which a new cluster begins.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ImportConfig {
    /// A snapshot or a data directory of etcd.
    pub file: Option<PathBuf>,
    /// Whether a new cluster waits for `raftery import`.
    pub is_awaited: bool,
    /// The revision rises by this number after an import, and after `--force-new-cluster`.
    pub bump_revision: u64,
    /// Whether data is imported without its users and roles.
    pub drop_users: bool,
}

impl ImportConfig {
    pub(crate) fn from_options(options: &Options) -> Result<Self, ConfigError> {
        let config = Self {
            file: options
                .import_file
                .clone()
                .filter(|path| !path.as_os_str().is_empty()),
            is_awaited: options.wait_for_import == Some(true),
            bump_revision: options.bump_revision.unwrap_or(0),
            drop_users: options.drop_users == Some(true),
        };
        let flags = [
            ("import-file", config.file.is_some()),
            ("wait-for-import", config.is_awaited),
            ("bump-revision", config.bump_revision > 0),
            ("drop-users", config.drop_users),
        ];
        if options.managed == Some(true)
            && let Some((flag, _)) = flags.into_iter().find(|(_, is_given)| *is_given)
        {
            return Err(ConfigError::ManagedAndStatic { flag });
        }
        if config.is_awaited && config.file.is_some() {
            return Err(ConfigError::Import(
                "--wait-for-import excludes --import-file; remove one of them",
            ));
        }
        if config.bump_revision > BUMP_MAX {
            return Err(ConfigError::Import(
                "--bump-revision exceeds 2^50; 1000000000 suits most clusters",
            ));
        }
        Ok(config)
    }
}

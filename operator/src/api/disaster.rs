//! Predicts what a manifest does if it is applied again after the cluster is lost with its volumes.

use super::backup_job::BackupJob;
use super::cluster::RaftClusterSpec;
use super::defaults::ClusterDefaults;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterDisaster {
    RestoresBackup,
    WaitsForImport,
    NoBackup,
    /// The restore doesn't read the location to which the cluster is backed up now.
    ReadsOtherLocation,
    RestoresOldState,
}

impl AfterDisaster {
    /// `spec` contains the `applied` defaults. Their record is lost with the volumes, so the new
    /// cluster takes the installation's `present` ones. Returns `None` if the backup is invalid.
    pub(crate) fn predict(
        spec: &RaftClusterSpec,
        applied: &ClusterDefaults,
        present: &ClusterDefaults,
        namespace: &str,
        name: &str,
    ) -> Option<Self> {
        let Some(backup) = BackupJob::run(spec) else {
            return Some(Self::NoBackup);
        };
        let backup = backup.ok()?;
        let mut new = spec.clone();
        new.backup.take_if(|_| applied.backup.is_some());
        new.bootstrap.take_if(|_| applied.bootstrap.is_some());
        present.clone().apply(&mut new, namespace, name).ok()?;
        new.default_to_own_backup();
        let sources = BackupJob::restore(&new)
            .into_iter()
            .chain(BackupJob::own_backup(&new));
        let finds_backup = sources.flatten().any(|it| it.place() == backup.place());
        Some(match new.restore() {
            Some(restore) if restore.names_a_state() => Self::RestoresOldState,
            Some(_) if finds_backup => Self::RestoresBackup,
            None if new.awaits_import() => Self::WaitsForImport,
            Some(_) | None => Self::ReadsOtherLocation,
        })
    }
}

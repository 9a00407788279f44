//! Predicts what a manifest does if it is applied again after the cluster is lost with its volumes.

use super::backup_job::BackupJob;
use super::cluster::RaftClusterSpec;
use super::defaults::ClusterDefaults;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterDisaster {
    RestoresBackup,
    WaitsForImport,
    StartsEmpty,
    /// The restore doesn't read the location to which the cluster is backed up now.
    ReadsOtherLocation,
    RestoresOldState,
}

impl AfterDisaster {
    /// `spec` contains the `applied` defaults. Their record is lost with the volumes, so the new
    /// cluster takes the installation's `present` ones. Returns `None` without a valid backup.
    pub(crate) fn predict(
        spec: &RaftClusterSpec,
        applied: &ClusterDefaults,
        present: &ClusterDefaults,
        namespace: &str,
        name: &str,
    ) -> Option<Self> {
        let backup = BackupJob::run(spec)?.ok()?;
        let mut new = spec.clone();
        new.backup.take_if(|_| applied.backup.is_some());
        new.bootstrap.take_if(|_| applied.bootstrap.is_some());
        present.clone().apply(&mut new, namespace, name).ok()?;
        let sources = BackupJob::restore(&new)
            .into_iter()
            .chain(BackupJob::own_backup(&new));
        let finds_backup = sources.flatten().any(|it| it.place() == backup.place());
        Some(match new.restore() {
            Some(restore) if restore.names_a_state() => Self::RestoresOldState,
            Some(_) if finds_backup => Self::RestoresBackup,
            Some(_) => Self::ReadsOtherLocation,
            None if new.awaits_import() => Self::WaitsForImport,
            None if new.backup.is_none() => Self::ReadsOtherLocation,
            None => Self::StartsEmpty,
        })
    }
}

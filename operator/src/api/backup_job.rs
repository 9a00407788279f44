//! The validated work of the pod `<name>-backup`.
//!
//! A mistake here only stops that pod, so it doesn't make the whole spec invalid.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use raftery_plan::restore::Point;
use serde::Serialize;

use super::backup::BackupSettings;
use super::bootstrap::IfMissing;
use super::cluster::RaftClusterSpec;
use super::invalid::{InvalidSpec, require};

/// In `file://` URLs, this directory is the root of the volume.
pub(crate) const BACKUP_ROOT: &str = "/backup";

#[derive(Clone, Debug, Serialize)]
pub(crate) struct BackupJob {
    pub(crate) url: String,
    pub(crate) task: BackupTask,
    /// It has a claim exactly if the URL is a directory, and a client certificate exactly if the
    /// operator issues none.
    pub(crate) settings: BackupSettings,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) enum BackupTask {
    Run {
        interval: Duration,
        retention: Option<Duration>,
    },
    Restore {
        time: Option<Timestamp>,
        revision: Option<i64>,
        history: Option<String>,
        may_start_empty: bool,
        /// Without it, the hash is that of older operators.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        is_only_own: bool,
    },
}

impl BackupJob {
    /// Returns the job of `spec.backup`.
    pub(crate) fn run(spec: &RaftClusterSpec) -> Option<Result<Self, InvalidSpec>> {
        let backup = spec.backup.as_ref()?;
        let parse = || {
            let task = BackupTask::Run {
                interval: backup.interval.parse_field("spec.backup.interval")?,
                retention: (backup.retention.as_ref())
                    .map(|it| it.parse_field("spec.backup.retention"))
                    .transpose()?,
            };
            Self::new(spec, task, backup.settings.clone())
        };
        Some(parse())
    }

    /// Returns the job of `spec.bootstrap.backup`.
    pub(crate) fn restore(spec: &RaftClusterSpec) -> Option<Result<Self, InvalidSpec>> {
        let restore = spec.restore()?;
        let defaults = spec.backup.as_ref().map(|backup| backup.settings.clone());
        let parse = || {
            let time = restore.time.as_deref().map(str::parse).transpose();
            let task = BackupTask::Restore {
                time: time.map_err(|_| {
                    let rule = "must be a time that exists, such as 2027-01-05T10:00:00Z";
                    InvalidSpec::new("spec.bootstrap.backup.time", rule)
                })?,
                revision: restore.revision,
                history: restore.history.clone(),
                may_start_empty: restore.if_missing != IfMissing::Fail && !restore.names_a_state(),
                is_only_own: restore.is_only_own(),
            };
            let settings = restore.settings.clone().or(defaults.unwrap_or_default());
            Self::new(spec, task, settings)
        };
        Some(parse())
    }

    /// Returns the job that restores a state of `spec.backup` in place.
    pub(crate) fn in_place(spec: &RaftClusterSpec, point: Point) -> Result<Self, InvalidSpec> {
        let missing = || InvalidSpec::new("spec.backup", "must stay until the restore is done");
        let task = BackupTask::Restore {
            time: point.time,
            revision: point.revision,
            history: point.history,
            may_start_empty: false,
            is_only_own: false,
        };
        Ok(Self {
            task,
            ..Self::run(spec).ok_or_else(missing)??
        })
    }

    /// Returns the job of `spec.backup` if a restore must look there too: it asks for the newest data
    /// of another place, which the cluster's own backup may continue.
    pub(crate) fn own_backup(spec: &RaftClusterSpec) -> Option<Result<Self, InvalidSpec>> {
        spec.restore().filter(|it| !it.names_a_state())?;
        let source = Self::restore(spec)?.ok()?;
        Self::run(spec).filter(|own| !own.as_ref().is_ok_and(|own| own.place() == source.place()))
    }

    /// Returns the job of `spec.backup` if the restore names a state. That backup shows whether the name is a leftover.
    pub(crate) fn witness_of_leftover(spec: &RaftClusterSpec) -> Option<Result<Self, InvalidSpec>> {
        spec.restore().filter(|it| it.names_a_state())?;
        Self::run(spec)
    }

    pub(crate) fn is_restore(&self) -> bool {
        matches!(self.task, BackupTask::Restore { .. })
    }

    /// Returns whether this is the restore that a new cluster does without `spec.bootstrap`.
    pub(crate) fn restores_only_own(&self) -> bool {
        matches!(self.task, BackupTask::Restore { is_only_own, .. } if is_only_own)
    }

    /// Returns the path of a `file://` URL within its volume.
    pub(crate) fn directory(&self) -> Option<&str> {
        let path = self.url.strip_prefix("file://")?;
        Some(path.strip_prefix(BACKUP_ROOT)?.trim_matches('/'))
    }

    pub(super) fn place(&self) -> (&str, Option<&str>) {
        (
            self.url.trim_end_matches('/'),
            self.settings.volume_claim_name.as_deref(),
        )
    }

    fn new(
        spec: &RaftClusterSpec,
        task: BackupTask,
        mut settings: BackupSettings,
    ) -> Result<Self, InvalidSpec> {
        let field = match task {
            BackupTask::Restore { is_only_own, .. } if !is_only_own => "spec.bootstrap.backup",
            BackupTask::Run { .. } | BackupTask::Restore { .. } => "spec.backup",
        };
        let url = settings.url.take();
        let url = url.ok_or_else(|| InvalidSpec::new(field, "must have a url"))?;
        let (is_file, has_client_ca) = (url.starts_with("file:"), spec.tls.has_client_ca());
        settings.volume_claim_name.take_if(|_| !is_file);
        settings.client_secret_ref.take_if(|_| !has_client_ca);
        require(
            settings.volume_claim_name.is_some() == is_file,
            field,
            "must have a volumeClaimName for its file:// URL",
        )?;
        // A pod with two volumes of one claim never starts.
        let own = spec.backup.as_ref().map(|it| &it.settings);
        let is_scratch = |claim: &String| Some(claim) == settings.scratch_claim_name.as_ref();
        require(
            !(own.into_iter().chain([&settings]))
                .any(|it| it.volume_claim_name.as_ref().is_some_and(is_scratch)),
            field,
            "must have different PVCs in scratchClaimName and volumeClaimName",
        )?;
        require(
            settings.client_secret_ref.is_some() == has_client_ca,
            field,
            "must have a clientSecretRef, because spec.tls.clientCASecretRef is set",
        )?;
        Ok(Self {
            url,
            task,
            settings,
        })
    }
}

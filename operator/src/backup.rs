//! Decides what the Deployment `<name>-backup` runs.
//!
//! ```text
//! the cluster   is founded ──► waits for its import ──► serves clients
//! the pod       none           spec.bootstrap.backup    spec.backup
//! ```
//!
//! Without `spec.bootstrap`, a new cluster restores its own backup from `spec.backup`. A restore in place goes through
//! these stages again, and takes the place of `spec.bootstrap`.
//!
//! This plan is separate from the plan for the membership, so that neither waits for the other. A
//! wrong guess about the stage costs no data: only a cluster that has never served takes an import.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use raftery_plan::certificates::{ClientSecret, Holder};
use raftery_plan::restore::Phase;

use crate::api::{
    BackupJob, ClientAccess, DesiredCluster, ImportPhase, RaftClusterStatus, Release, V0_12, V0_13,
    is_at_least,
};
use crate::observe::{ObservedBackup, Snapshot};
use crate::resources::{
    BackupSecret, BackupWorkload, CA_KEY, OwnBackup, backup_secrets, endpoint_for, watches_orders,
};

/// The variables that the program takes from the credentials begin with one of these.
const CREDENTIAL_PREFIXES: [&str; 4] = ["AWS_", "GOOGLE_", "AZURE_", "ETCDCTL_"];

/// How far the cluster has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    #[default]
    Founding,
    Importing,
    Serving,
}

pub(crate) enum BackupPlan {
    /// No pod is needed, and the Deployment is deleted.
    Remove,
    /// The Deployment stays as it is until the operator or the cluster gets further.
    Wait(String),
    /// The Deployment stays as it is until a person acts.
    Hold {
        reason: &'static str,
        message: String,
    },
    Run(Box<BackupWorkload>),
}

/// The members as the pod finds them.
pub(crate) struct Members<'a> {
    pub(crate) stage: Stage,
    /// The cluster is stopped, and the pod has nothing left to store.
    pub(crate) is_stopped: bool,
    /// The last one that has reached all members, so that a bad image doesn't stop the backup too.
    pub(crate) release: &'a Release,
    pub(crate) access: ClientAccess,
    /// The Secret `<name>-backup-tls`.
    pub(crate) certificate: Option<&'a ClientSecret>,
}

impl Stage {
    /// While no member answers, the stage follows from the last status.
    pub(crate) fn of(
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        status: &RaftClusterStatus,
    ) -> Self {
        let nodes = || {
            let ordinals = snapshot.observed.ordinals.values();
            ordinals.filter_map(|seen| seen.node.as_ref()?.identity.as_ref())
        };
        if let Some(note) = desired.restore.as_ref().filter(|it| it.is_under_way()) {
            // The status still describes the old cluster.
            let is_waiting =
                nodes().any(|own| own.import.is_some() && own.lineage != note.request.lineage);
            return match note.phase {
                Phase::Restoring if is_waiting => Self::Importing,
                Phase::Replacing | Phase::Restoring => Self::Founding,
                _ => Self::Serving,
            };
        }
        let phase = status.import.as_ref().map(|import| &import.phase);
        if nodes().any(|own| own.open) || phase.is_some_and(|it| *it == ImportPhase::Finished) {
            Self::Serving
        } else if nodes().any(|own| own.is_importing()) || phase.is_some() {
            Self::Importing
        } else if status.backup.is_some() || (status.founded && !desired.goal.awaits_import) {
            Self::Serving
        } else {
            Self::Founding
        }
    }
}

/// `operator_image` is the nodes' image of the operator's own version.
pub(crate) fn plan(
    desired: &DesiredCluster,
    seen: &ObservedBackup,
    members: &Members<'_>,
    operator_image: &str,
) -> BackupPlan {
    let in_place = desired.restore.as_ref().filter(|it| it.refounds());
    let (run, restore) = (
        BackupJob::run(&desired.spec),
        match in_place {
            Some(note) => Some(BackupJob::in_place(&desired.spec, note.point())),
            None => BackupJob::restore(&desired.spec),
        },
    );
    let job = match (members.stage, run, restore) {
        (Stage::Serving, Some(job), _) | (Stage::Importing, _, Some(job)) => job,
        (Stage::Serving, None, _) | (_, None, None) => return BackupPlan::Remove,
        // The restore of a spec.bootstrap.backup that was removed must end.
        (Stage::Importing, Some(_), None) if seen.deployment.is_some() => {
            return BackupPlan::Remove;
        }
        (Stage::Importing, Some(_), None) => {
            return BackupPlan::Wait("the backup begins once the import is finished".to_owned());
        }
        (Stage::Founding, ..) => {
            return BackupPlan::Wait("waiting until the members have joined".to_owned());
        }
    };
    let edit = desired.goal.edit_command();
    let hold = |reason, message| BackupPlan::Hold { reason, message };
    let is_bootstrap = members.stage == Stage::Importing && in_place.is_none();
    let witness = BackupJob::witness_of_leftover(&desired.spec).filter(|_| is_bootstrap);
    let checks_leftover = witness.is_some();
    let own = witness.or(BackupJob::own_backup(&desired.spec).filter(|_| is_bootstrap));
    let (job, own) = match (job, own.transpose()) {
        (Ok(job), Ok(own)) => (job, own),
        (Err(error), _) | (_, Err(error)) => {
            return hold("InvalidSpec", format!("{error}. Correct it with {edit}."));
        }
    };
    match &seen.blocking {
        Some(object) if object.is_left_over() => return BackupPlan::Wait(object.to_string()),
        Some(object) => return hold("NameTaken", object.to_string()),
        None => {}
    }
    let secrets = Vec::from_iter([&job].into_iter().chain(&own).flat_map(backup_secrets));
    if let Some(what) = secrets
        .iter()
        .find_map(|it| find_missing(it, &seen.secrets))
    {
        let get = desired.goal.kubectl("get secrets");
        return hold(
            "SecretMissing",
            format!("{what}. Create or complete it; see {get}."),
        );
    }
    match members.certificate {
        _ if job.settings.client_secret_ref.is_some() => {}
        Some(ClientSecret::Managed(secret)) if secret.certificate.is_some() => {}
        Some(ClientSecret::NameTaken(why)) => return hold("NameTaken", why.clone()),
        Some(ClientSecret::Unavailable(why)) => return BackupPlan::Wait(why.clone()),
        Some(ClientSecret::Managed(_) | ClientSecret::Unwanted) | None => {
            let secret = Holder::Backup.secret_name(desired.name());
            return BackupPlan::Wait(format!(
                "waiting for Secret {secret}, which is first written when the cluster has a leader"
            ));
        }
    }
    let secret_versions = |job: &BackupJob| -> Vec<String> {
        let read_once = backup_secrets(job).into_iter().filter(|it| !it.is_reloaded);
        read_once
            .filter_map(|it| seen.secrets.get(it.name)?.resource_version())
            .collect()
    };
    let server = (desired.tls.server_secret.as_ref()).and_then(|name| seen.secrets.get(name));
    let version = &members.release.version;
    let has_order_file = is_at_least(version, V0_12) && !job.is_restore();
    let is_watched = has_order_file && seen.deployment.as_ref().is_some_and(watches_orders);
    let mut order = desired.restore.as_ref().and_then(|it| it.order.clone());
    // The last write needs a process that began after clients were locked out.
    let live_order = order.take_if(|it| is_watched && !it.stores_last_write);
    let needs_newer_image =
        (job.restores_only_own() || checks_leftover) && !is_at_least(version, V0_13);
    BackupPlan::Run(Box::new(BackupWorkload {
        secret_versions: secret_versions(&job),
        own: own.map(|job| OwnBackup {
            secret_versions: secret_versions(&job),
            job,
        }),
        order,
        live_order,
        has_order_file,
        receipt: (desired.restore.as_ref()).and_then(|it| it.receipt_for_pod().map(str::to_owned)),
        is_stopped: members.is_stopped,
        endpoint: endpoint_for(desired, members.access),
        has_server_ca: server.is_none_or(|secret| has_key(secret, CA_KEY)),
        member_image: members.release.image.clone(),
        other_image: needs_newer_image.then(|| operator_image.to_owned()),
        job,
    }))
}

fn find_missing(
    BackupSecret {
        field, name, keys, ..
    }: &BackupSecret<'_>,
    secrets: &BTreeMap<String, Arc<Secret>>,
) -> Option<String> {
    let Some(secret) = secrets.get(*name) else {
        return Some(format!("Secret {name} of {field} does not exist"));
    };
    let is_credential = |key: &String| CREDENTIAL_PREFIXES.iter().any(|it| key.starts_with(it));
    let missing = match keys.iter().find(|key| !has_key(secret, key)) {
        Some(key) => *key,
        None if keys.is_empty() && !secret.data.iter().flatten().any(|it| is_credential(it.0)) => {
            "such as AWS_ACCESS_KEY_ID, GOOGLE_SERVICE_ACCOUNT_KEY or AZURE_STORAGE_ACCOUNT_KEY"
        }
        None => return None,
    };
    Some(format!("Secret {name} of {field} has no key {missing}"))
}

fn has_key(secret: &Secret, key: &str) -> bool {
    let value = secret.data.as_ref().and_then(|data| data.get(key));
    value.is_some_and(|value| !value.0.is_empty())
}

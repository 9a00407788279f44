//! Describes the backup of a RaftCluster, and how to restore it after a lost quorum.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use raftery_config::shell_quote;
use raftery_status::BackupStatus;
use raftery_status::names::conditions::STALLED;
use raftery_status::names::reasons::QUORUM_LOST;

use super::resource::RaftCluster;
use super::screen::Screen;
use crate::args::version_numbers;

/// Members restore in place from this version on.
const IN_PLACE_VERSION: [u64; 3] = [0, 10, 0];

/// A RaftCluster that was created again during an outage has its backup only in the spec or its defaults.
pub(super) fn of(cluster: &RaftCluster) -> Option<BackupStatus> {
    cluster.status.backup.clone().or_else(|| {
        let source = || cluster.spec.bootstrap.backup.as_ref()?.url.as_deref();
        Some(BackupStatus {
            url: cluster.backup_url().or_else(source)?.to_owned(),
            ..BackupStatus::default()
        })
    })
}

pub(super) fn describe(backup: &BackupStatus) -> String {
    let mut parts = vec![backup.url.clone()];
    parts.extend(backup.revision.map(|it| format!("revision {it}")));
    if let (Some(Time(from)), Some(Time(until))) =
        (&backup.recoverable_from, &backup.recoverable_until)
    {
        parts.push(format!("restores from {from} until {until}"));
    }
    parts.push(match &backup.verified_at {
        Some(Time(at)) => format!("verified at {at}"),
        None if backup.revision.is_none() => "contents not reported".to_owned(),
        None => "not verified yet".to_owned(),
    });
    if let Some(fork) = &backup.fork {
        parts.push(format!(
            "forked from history {} with revision {}",
            fork.history, fork.revision
        ));
    }
    if let Some((is_complete, last)) = backup.complete.zip(backup.stopped_at_revision) {
        let verb = if is_complete { "has" } else { "lacks" };
        parts.push(format!("{verb} the cluster's last revision {last}"));
    }
    parts.join(", ")
}

/// Adds the steps of a restore. They delete volumes, so they are left to the user.
pub(super) fn show_restore(cluster: &RaftCluster, backup: &BackupStatus, screen: &mut Screen) {
    let version = cluster.status.version.as_deref().and_then(version_numbers);
    if cluster.backup_url().is_some()
        && cluster.status.lineage.is_some()
        && version >= Some(IN_PLACE_VERSION)
    {
        let advice = format!(
            "To restore the backup instead, run {}. This deletes the members' volumes, and loses \
             all writes after the backup's revision. The command first performs a test restore, \
             and asks for confirmation.",
            cluster.kubectl("raftery restore", &["--discard"])
        );
        return screen.paragraph("", &advice);
    }
    let unguard = match cluster.spec.deletion_protection {
        true => "Set spec.deletionProtection to false. ",
        false => "",
    };
    let (name, namespace) = (&cluster.metadata.name, &cluster.metadata.namespace);
    screen.paragraph(
        "",
        "To restore the backup instead, create the cluster again. This deletes the members' \
         volumes, and loses all writes after the backup's revision:",
    );
    let claims = format!(
        "`kubectl delete pvc -l raftery.dev/cluster={},raftery.dev/component=node -n {}`",
        shell_quote(name),
        shell_quote(namespace)
    );
    let steps = [
        "If Argo CD, Flux or another tool applies the manifest, suspend its sync. Otherwise it \
         would create the RaftCluster again on the old volumes."
            .to_owned(),
        format!(
            "Check the backup with `raftery backup verify {}`, with its credentials and its key.",
            shell_quote(&backup.url)
        ),
        "Make sure that the old members are stopped, and that your manifest names this URL, \
         without a leftover time, revision or history in spec.bootstrap.backup."
            .to_owned(),
        format!(
            "{unguard}Run {} and {claims}.",
            cluster.kubectl("delete raftcluster", &[])
        ),
        "Once the PVCs are gone, apply the manifest or resume the sync.".to_owned(),
    ];
    for (number, step) in (1..).zip(steps) {
        screen.paragraph(&format!("{number}. "), &step);
    }
}

/// Explains the only way back for a cluster that has lost its quorum and lists no survivor.
/// Returns false if this is no such cluster, or if it has no backup.
pub(super) fn show_last_resort(cluster: &RaftCluster, screen: &mut Screen) -> bool {
    let stalled = cluster.condition(STALLED, "True");
    let is_lost = stalled.is_some_and(|it| it.reason == QUORUM_LOST);
    let status = &cluster.status;
    let Some(backup) = of(cluster).filter(|_| is_lost && status.recovery.is_none()) else {
        return false;
    };
    screen.paragraph(
        "",
        &format!(
            "{cluster} has lost its quorum, and its status lists no survivor. If members can still \
             start with their data, wait for them: then nothing is lost."
        ),
    );
    screen.paragraph("Backup:  ", &describe(&backup));
    screen.section();
    show_restore(cluster, &backup, screen);
    true
}

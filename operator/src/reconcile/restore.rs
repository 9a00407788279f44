//! Gathers what the planner needs for a restore in place.

use raftery_plan::largest_quota;
use raftery_plan::restore::{Report, Room, Seen};
use raftery_status::names::conditions::BACKUP_CURRENT;

use super::pass::Pass;
use crate::api::{DesiredCluster, QUOTA_BYTES_DEFAULT};
use crate::backup::{BackupPlan, Stage};
use crate::observe::{Snapshot, requested_bytes};
use crate::resources::restore::{is_fenced, note_of, reset_of};
use crate::status::{BackupInputs, with_fields};
use crate::template::Template;

/// A restore is refused once its backup pod has restarted so often.
const RESTARTS_MAX: u32 = 3;

impl Pass<'_> {
    /// New members would get `template`.
    pub(super) fn observe_restore(
        &self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        backup: &BackupInputs,
        template: &Template,
    ) -> Seen {
        let children = &snapshot.children;
        let set = children.statefulset.as_ref();
        let fenced = children
            .pods
            .iter()
            .filter(|(_, pod)| is_fenced(pod.spec.as_ref()));
        let seen = Seen {
            copy: children.client_service.as_deref().and_then(note_of),
            reset: children.client_service.as_deref().and_then(reset_of),
            is_set_fenced: set.is_some_and(|set| is_fenced(set.spec.template.spec.as_ref())),
            fenced_pods: fenced.map(|(ordinal, _)| *ordinal).collect(),
            ..Seen::default()
        };
        if desired.restore.is_none() && desired.goal.restore.is_none() {
            return seen;
        }
        let report = report(desired, backup);
        // A pod that answers may take long to catch up, and a fork hinders no restore.
        let trouble = self.status.condition(BACKUP_CURRENT).filter(|it| {
            matches!(&*it.reason, "BackupFailing" | "MembersRestarting")
                || (report.is_none() && it.status != "True")
        });
        Seen {
            lineage: self.status.lineage.as_ref().and_then(|it| it.parse().ok()),
            cluster_version: self.cluster_version(snapshot),
            room: room(desired, snapshot, template),
            unfit: why_unfit(desired, backup).or_else(|| crash_loop(desired, backup)),
            trouble: trouble.map(|it| it.message.clone()),
            report,
            ..seen
        }
    }

    /// Takes the cluster version from the members, or from the status if none responds.
    pub(super) fn cluster_version(&self, snapshot: &Snapshot) -> Option<u32> {
        let reported = snapshot.versions.values().map(|it| it.cluster_version);
        let noted = self.status.cluster_version.as_ref();
        (reported.max()).or_else(|| noted?.current.try_into().ok())
    }
}

/// A proof says nothing about another URL, key or credentials, so only the present pod counts.
fn report(desired: &DesiredCluster, backup: &BackupInputs) -> Option<Report> {
    let (BackupPlan::Run(workload), seen) = backup.planned.as_ref()? else {
        return None;
    };
    seen.pod
        .as_ref()
        .filter(|pod| pod.template == workload.hash(desired))?;
    let mut report = seen.report()?.order.clone()?;
    report.refusal = report
        .refusal
        .map(|it| with_fields(desired, &workload.job, &it));
    Some(report)
}

/// Between its crashes, the pod reports that it is working, so no timeout for a lasting failure would end the restore.
fn crash_loop(desired: &DesiredCluster, backup: &BackupInputs) -> Option<String> {
    let (BackupPlan::Run(workload), seen) = backup.planned.as_ref()? else {
        return None;
    };
    let pod = (seen.pod.as_ref()).filter(|pod| pod.template == workload.hash(desired))?;
    // Restarts from before the order do not count.
    let earlier = match (&workload.order, &workload.live_order) {
        (Some(_), _) => 0,
        (None, Some(_)) => seen.restarts_before_order()?,
        (None, None) => return None,
    };
    let exit = pod
        .last_exit
        .as_ref()
        .filter(|_| pod.restarts >= earlier.saturating_add(RESTARTS_MAX))?;
    Some(format!(
        "the backup pod has restarted {} times, most recently after {}. If it lacks memory, raise the limit in \
         spec.backup.resources",
        pod.restarts,
        with_fields(desired, &workload.job, exit)
    ))
}

fn room(desired: &DesiredCluster, snapshot: &Snapshot, template: &Template) -> Room {
    let volume = requested_bytes(&snapshot.children.claim_template(desired));
    let quota_bytes = template.inputs.quota_bytes.unwrap_or(QUOTA_BYTES_DEFAULT);
    let fitting = largest_quota(volume.unwrap_or_default().unsigned_abs());
    Room {
        grown_bytes: volume.filter(|_| volume > desired.spec.storage.size.bytes()),
        quota_bytes,
        data_bytes_max: quota_bytes.min(fitting.cast_signed()),
    }
}

fn why_unfit(desired: &DesiredCluster, backup: &BackupInputs) -> Option<String> {
    if desired.spec.backup.is_none() {
        return Some("the cluster has no spec.backup".to_owned());
    }
    if let Some((BackupPlan::Hold { message, .. }, _)) = &backup.planned {
        return Some(message.clone());
    }
    if backup.stage == Stage::Importing {
        return Some("the cluster's import is not finished".to_owned());
    }
    backup.held.clone()
}

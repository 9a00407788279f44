//! A restore in place: the clients that write, the backup's pod, and the rules.

use std::time::Duration;

use jiff::Timestamp;
use raftery_plan::restore::{Attempt, LastWrite, Note, Phase, Proof, Report, Reset, Room, Seen};
use raftery_plan::{ClusterId, Lineage, Plan, Step};

use super::Model;
use super::raft::Raft;

/// The backup's pod reads the data of a small cluster in this time.
const PASS_TIME: Duration = Duration::from_secs(2);
const COMPARED: &str = "compared";

#[derive(Clone, Debug, Default)]
pub struct Restores {
    /// Trial restores fail.
    pub is_damaged: bool,
    /// The backup can be read, but takes no writes.
    pub is_read_only: bool,
    /// The backup's pod runs 0.11.0, which only takes an order when it starts.
    pub has_old_backup: bool,
    /// Each pass over all data takes this much longer.
    pub time_for_data: Duration,
    /// The number of writes that clients were told to be durable.
    pub acknowledged: i64,
    /// The keys of the requests that have replaced the data.
    pub replaced: Vec<String>,
    /// The attempt that the client Service has.
    pub attempt: Option<Attempt>,
    /// The annotation `raftery.dev/abandon-restore`.
    pub abandon: Option<ClusterId>,
    /// The restored clusters that were erased again.
    pub abandoned: Vec<ClusterId>,
    /// The note of the client Service.
    copy: Option<Note>,
    pub(super) reset: Option<Reset>,
    /// The clusters whose data restores have given up.
    pub(super) old_clusters: Vec<ClusterId>,
    report: Option<Report>,
    pod_started: Timestamp,
    /// The last write that the backup has verified.
    verified: Option<LastWrite>,
    /// The keys that the backup has proven, that a person has confirmed, and that may lose writes.
    proven: Vec<String>,
    confirmed: Vec<String>,
    discarding: Vec<String>,
    /// `status.lineage`.
    lineage: Option<Lineage>,
}

impl Model {
    /// Sets the annotation to the present lineage and these options. Returns its value.
    pub fn ask_for_restore(&mut self, options: &str) -> String {
        let value = format!("{},{options}", self.lineage());
        self.annotate_restore(&value);
        value
    }

    /// # Panics
    /// If the value is malformed.
    pub fn annotate_restore(&mut self, value: &str) {
        self.spec.has_backup = true;
        self.spec.restore = value.parse().ok();
        let Some(request) = &self.spec.restore else {
            panic!("malformed request {value}");
        };
        if !request.is_dry_run && !request.cancels {
            self.restores.confirmed.push(request.key.clone());
        }
        if request.discards {
            self.restores.discarding.push(request.key.clone());
        }
    }

    pub fn restore_phase(&self) -> Option<Phase> {
        Some(self.notes.restore.as_ref()?.phase)
    }

    /// Returns whether the notes, the Service or a pod shows a restore that has not ended.
    pub fn is_restoring(&self) -> bool {
        self.notes.restore.as_ref().is_some_and(Note::is_busy)
            || self.restores.copy.is_some()
            || self.pods.values().any(|pod| pod.is_fenced)
    }

    pub(crate) fn lose_status(&mut self) {
        (self.notes, self.restores.lineage) = (raftery_plan::Notes::default(), None);
        self.storage.restarts.clear();
        self.known_quarantines.clear();
    }

    pub(super) fn observe_restore(&self) -> Seen {
        let restores = &self.restores;
        let fenced = self
            .pods
            .iter()
            .filter(|(_, pod)| pod.is_fenced && !self.has_orphans);
        Seen {
            copy: restores.copy.clone(),
            reset: restores.reset.clone(),
            is_set_fenced: self.statefulset.as_ref().is_some_and(|set| set.is_fenced),
            fenced_pods: fenced.map(|(ordinal, _)| *ordinal).collect(),
            lineage: restores.lineage.filter(|_| self.notes.founded),
            cluster_version: Some(10),
            room: Room {
                data_bytes_max: 1000,
                ..Room::default()
            },
            unfit: (!self.raft.open || self.raft.is_importing()).then(|| "no data yet".to_owned()),
            trouble: (restores.is_read_only.then_some("access denied"))
                .or_else(|| self.why_backup_refused())
                .map(str::to_owned),
            report: restores.report.clone(),
        }
    }

    /// Writes the note to the Service and its fence to the StatefulSet.
    pub(super) fn apply_restore(&mut self, plan: &Plan) {
        let note = plan.notes.restore.clone().filter(Note::is_under_way);
        if let Some(set) = &mut self.statefulset {
            set.is_fenced = note.as_ref().is_some_and(Note::is_fenced);
            set.reset = plan.notes.reset_for_pods().cloned();
        }
        if note == self.restores.copy && plan.notes.reset == self.restores.reset {
            return;
        }
        if let Some(note) = &note {
            self.check_receipt(note);
        }
        let was_replacing = self.is_replacing();
        if note.as_ref().is_some_and(|it| it.phase == Phase::Restoring) && was_replacing {
            self.check_old_data();
        }
        (self.restores.copy, self.restores.reset) = (note, plan.notes.reset.clone());
        self.workload_version += 1;
        if let Some(note) = self
            .restores
            .copy
            .as_ref()
            .filter(|_| self.is_replacing() && !was_replacing)
        {
            let key = note.request.key.clone();
            self.require(
                !self.restores.replaced.contains(&key),
                "nothing restores twice",
            );
            // Nothing shows a lineage whose members are all silent after the loss of the status.
            let is_unknowable =
                self.restores.lineage.is_none() && !self.voters().any(|id| self.is_live(id));
            self.require(
                note.request.lineage == self.lineage() || (note.request.discards && is_unknowable),
                "a restore only ends the lineage that it names",
            );
            self.restores.replaced.push(key);
        } else if was_replacing && !self.is_replacing() {
            self.restores.old_clusters.extend(self.raft.cluster_id);
            self.raft = Raft {
                config_index: self.raft.config_index + 1,
                ..Raft::default()
            };
        }
    }

    /// Clients write through any member that lets them in, also past the Service.
    pub(super) fn run_restores(&mut self) {
        let is_open = self.raft.open && !self.raft.is_importing() && self.raft.leader.is_some();
        let listens = |is_fenced| {
            let mut members = self.raft.members.iter();
            is_open
                && members.any(|(id, it)| {
                    self.is_live(*id) && self.pods[&it.ordinal].is_fenced == is_fenced
                })
        };
        let (clients_write, backup_reads) = (
            listens(false),
            self.notes.restore.is_some() && listens(true),
        );
        self.restores.acknowledged += i64::from(clients_write);
        if self.raft.leader.is_some() && self.before_recovery.is_none() {
            self.restores.lineage = Some(self.lineage());
        }
        if self.restore_phase() == Some(Phase::Restoring) {
            self.import_half();
        }
        if self.why_backup_refused().is_none() {
            self.answer_order(clients_write, backup_reads);
        }
    }

    /// Returns why the new pod that an order needs cannot be created. It is admitted like a member's.
    fn why_backup_refused(&self) -> Option<&'static str> {
        let order = self.notes.restore.as_ref()?.order.as_ref()?;
        let needs_pod = (order.stores_last_write || self.restores.has_old_backup)
            && self.restores.report.iter().all(|it| it.id != order.id);
        self.why_successor_refused().filter(|_| needs_pod)
    }

    fn answer_order(&mut self, is_serving: bool, is_fenced: bool) {
        let (lineage, restores) = (self.lineage(), &mut self.restores);
        let Some(
            note @ Note {
                order: Some(order), ..
            },
        ) = &self.notes.restore
        else {
            return;
        };
        let key = &note.request.key;
        let prepares = !order.stores_last_write;
        restores.report.take_if(|report| report.id != order.id);
        let report = restores.report.get_or_insert_with(|| {
            restores.pod_started = self.now;
            Report {
                id: order.id,
                is_preparing: prepares,
                ..Report::default()
            }
        });
        let receipt = (note.receipt_for_pod()).filter(|_| !restores.is_damaged);
        let pass = |is_spared: bool| (PASS_TIME + restores.time_for_data) * u32::from(!is_spared);
        let proven_at = restores.pod_started + pass(receipt.is_some());
        let compared_at = proven_at + pass(receipt.is_some_and(|it| it.contains(COMPARED)));
        let can_read = if order.stores_last_write {
            is_fenced
        } else {
            is_serving
        };
        report.hindrance = (!can_read || restores.is_read_only).then(|| "no access".to_owned());
        if self.now >= proven_at && report.proof.is_none() && report.refusal.is_none() {
            if restores.is_damaged {
                report.refusal = Some("checksum mismatch".to_owned());
                return;
            }
            let revision = order.point.revision.unwrap_or(restores.acknowledged);
            restores
                .proven
                .extend(receipt.is_none().then(|| key.clone()));
            report.receipt = prepares.then(|| format!("{key} {revision} "));
            report.proof = Some(Proof {
                revision,
                new_revision: i64::MAX,
                bytes: 1000,
                ..Proof::default()
            });
        }
        let is_compared = self.now >= compared_at && report.hindrance.is_none();
        let Some(proof) = report.proof.as_ref().filter(|_| is_compared) else {
            return;
        };
        if prepares {
            let (wanted, last) = (proof.revision, restores.acknowledged);
            report.receipt = Some(format!("{key} {wanted} {COMPARED} {last}"));
            report.is_preparing = false;
        } else if order.stores_last_write && report.last_write.is_none() {
            report.last_write = Some(LastWrite {
                lineage,
                history: lineage.to_string(),
                revision: restores.acknowledged,
            });
            restores.verified.clone_from(&report.last_write);
        }
    }

    /// The backup's pod forgets its work.
    pub fn restart_backup_pod(&mut self) {
        self.restores.report = None;
    }

    fn check_receipt(&self, note: &Note) {
        let Some(proof) = note.proof.as_ref().filter(|_| note.phase == Phase::Storing) else {
            return;
        };
        let (receipt, own) = (
            note.receipt_for_pod(),
            format!("{} {} ", note.request.key, proof.revision),
        );
        self.require(
            receipt.is_none_or(|it| it.starts_with(&own)),
            "a receipt is for the state that was confirmed",
        );
        self.require(
            receipt.is_none_or(|it| it.contains(COMPARED))
                || proof.warnings.iter().any(|it| it.contains("locked out")),
            "slow work is left for the fence only after a warning",
        );
    }

    /// Returns whether the old members are given up, so that the rules which protect them have ended.
    pub(crate) fn is_replacing(&self) -> bool {
        (self.restores.copy.as_ref()).is_some_and(|note| note.phase == Phase::Replacing)
    }

    /// Checks a step that gives up old members, at the moment at which it takes effect.
    pub(super) fn check_replacing(&self, step: &Step) {
        if matches!(step, Step::DeleteClaim { .. }) {
            self.check_old_data();
        }
    }

    fn check_old_data(&self) {
        let restores = &self.restores;
        let Some(note) = &restores.copy else { return };
        let key = &note.request.key;
        self.require(
            restores.confirmed.contains(key),
            "only a person starts a restore",
        );
        self.require(
            restores.proven.contains(key),
            "a backup is proven before data is deleted",
        );
        let is_safe = match &note.undo {
            Some(undo) => note.undo == restores.verified && undo.revision == restores.acknowledged,
            None => restores.discarding.contains(key),
        };
        self.require(
            is_safe,
            "each acknowledged write is in a verified backup, or was given up",
        );
    }
}

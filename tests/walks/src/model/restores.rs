//! A restore in place: the clients that write, the backup's pod, and the rules.

use std::time::Duration;

use raftery_plan::restore::{LastWrite, Note, Phase, Proof, Report, Reset, Room, Seen};
use raftery_plan::{ClusterId, Lineage, Plan, Step};

use super::Model;
use super::raft::Raft;

const TRIAL_TIME: Duration = Duration::from_secs(4);

#[derive(Clone, Debug, Default)]
pub struct Restores {
    /// Trial restores fail.
    pub is_damaged: bool,
    /// The backup can be read, but takes no writes.
    pub is_read_only: bool,
    /// The nodes cannot erase their own data.
    pub has_old_members: bool,
    /// The number of writes that clients were told to be durable.
    pub acknowledged: i64,
    /// The keys of the requests that have replaced the data.
    pub replaced: Vec<String>,
    /// The note of the client Service.
    copy: Option<Note>,
    reset: Option<Reset>,
    /// The clusters whose data restores have given up.
    pub(super) old_clusters: Vec<ClusterId>,
    report: Option<Report>,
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
            room: Room {
                data_bytes_max: 1000,
                ..Room::default()
            },
            unfit: (!self.raft.open || self.raft.is_importing()).then(|| "no data yet".to_owned()),
            trouble: restores.is_read_only.then(|| "access denied".to_owned()),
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
            self.require(
                note.request.lineage == self.lineage(),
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
        self.answer_order(backup_reads);
    }

    fn answer_order(&mut self, can_read: bool) {
        let (lineage, restores) = (self.lineage(), &mut self.restores);
        let Some(Note {
            order: Some(order),
            request,
            ..
        }) = &self.notes.restore
        else {
            return;
        };
        restores.report.take_if(|report| report.id != order.id);
        let report = restores.report.get_or_insert_with(|| Report {
            id: order.id,
            ..Report::default()
        });
        if order.stores_last_write
            && can_read
            && !restores.is_read_only
            && report.last_write.is_none()
        {
            report.last_write = Some(LastWrite {
                lineage,
                history: lineage.to_string(),
                revision: restores.acknowledged,
            });
            restores.verified.clone_from(&report.last_write);
        }
        if self.now < order.id + TRIAL_TIME || report.proof.is_some() || report.refusal.is_some() {
            return;
        }
        if restores.is_damaged {
            report.refusal = Some("checksum mismatch".to_owned());
            return;
        }
        restores.proven.push(request.key.clone());
        report.proof = Some(Proof {
            revision: order.point.revision.unwrap_or(restores.acknowledged),
            new_revision: i64::MAX,
            bytes: 1000,
            ..Proof::default()
        });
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

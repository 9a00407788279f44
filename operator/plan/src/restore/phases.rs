//! Takes requests for a restore, and advances its note by at most one phase in each plan.

use std::time::Duration;

use jiff::Timestamp;

use super::{reset, spare, volumes};
use crate::admission::Admission;
use crate::clients::format_bytes;
use crate::notes::Notes;
use crate::observed::{MachineState, Observed};
use crate::restore_state::request::Request;
use crate::restore_state::{Note, Order, Phase, Proof, Report};
use crate::spec::Spec;
use crate::view::ClusterView;
use crate::{quarantine, split};

/// A dry run suspends the retention for so long. A later confirmation repeats the proof.
const PROOF_VALID_FOR: Duration = Duration::from_secs(3600);
/// A pod that reports no error gets so long for a trial restore, or a second for each MiB of the quota if that is more.
const WORK_TIME: Duration = Duration::from_secs(3600);
/// Pods need this time to end and to start, even if the spec has less patience.
const RESTART_TIME: Duration = Duration::from_secs(90);
/// Elections take less time.
const LEADER_LOST_AFTER: Duration = Duration::from_secs(30);
/// The cache shows a new pod within this time.
const CACHE_DELAY: Duration = Duration::from_secs(20);
/// A restore goes on without the early comparison once that has failed for so long.
const HINDRANCE_TIME: Duration = Duration::from_secs(30);
const HINDRANCE_CHARS_MAX: usize = 500;
const EARLIER_KEYS_MAX: usize = 16;
const READ_ONLY: &str = "the cluster is paused or blocked";
const UNPROVEN: &str = "no pod has run successfully with the last change of the spec yet. Wait \
                        for its rollout, or undo it";
const NO_LEADER: &str = "no leader with a quorum responds";

/// Returns the notes for this plan.
pub(crate) fn refresh(
    spec: &Spec,
    observed: &Observed,
    admission: &Admission,
    mut notes: Notes,
    now: Timestamp,
) -> Notes {
    // Only a lost status explains a copy without a note.
    let known = notes
        .restore
        .take()
        .or_else(|| observed.restore.copy.clone());
    if known.is_none() && spec.restore.is_none() {
        return notes;
    }
    if !notes.founded
        && (known.as_ref()).is_some_and(|it| matches!(it.phase, Phase::Fencing | Phase::Storing))
    {
        rebuild_lost_notes(observed, &mut notes);
    }
    notes.restore.clone_from(&known);
    let mut view = ClusterView::new(spec, observed, notes, now);
    view.admission = admission;
    let before = known.as_ref().map(|note| note.phase);
    let requested = spec
        .restore
        .as_ref()
        .map(|it| take(&view, known.clone(), it));
    let Some(mut note) = requested.or(known) else {
        return view.notes;
    };
    if !spec.paused
        && !observed.is_blocked()
        && view.is_restore_copied()
        && let Err(cause) = advance(&view, &mut note)
    {
        note.end(Phase::Refused, Some(cause), now);
    }
    let is_decided = before != Some(note.phase) && note.phase == Phase::Replacing;
    let reset = is_decided.then(|| reset::order(&view, &note));
    let mut notes = view.notes;
    if let Some(reset) = reset {
        notes.reset = reset;
    }
    if [before, Some(note.phase)].contains(&Some(Phase::Replacing)) {
        forget_members(&mut notes);
    }
    if before != Some(note.phase) && note.is_under_way() {
        (notes.progress, notes.leaderless_since) = (None, None);
    }
    notes.restore = Some(note);
    notes
}

/// The parts that usually do this don't run during a restore.
fn rebuild_lost_notes(observed: &Observed, notes: &mut Notes) {
    notes.founded = true;
    notes.fence.clone_from(&observed.fence);
    notes.proven_template = (observed.statefulset.as_ref()).map(|set| set.template.clone());
}

/// The next cluster has other IDs, and is founded on blank disks.
pub(super) fn forget_members(notes: &mut Notes) {
    (notes.founded, notes.cluster_id) = (false, None);
    (notes.fence, notes.recovery, notes.recover_called) = (None, None, None);
    notes.members.clear();
    notes.quarantined.clear();
}

/// Returns the note after a look at the annotation.
fn take(view: &ClusterView<'_>, known: Option<Note>, request: &Request) -> Note {
    let Some(mut note) = known else {
        return begin(view, request, Vec::new());
    };
    let is_same = note.request.key == request.key;
    let is_open = matches!(
        note.phase,
        Phase::Proving | Phase::Proven | Phase::Fencing | Phase::Storing
    );
    if note.earlier.contains(&request.key) {
        remember(&mut note.earlier, &request.key);
    } else if request.cancels && request.lineage == note.request.lineage {
        if !is_same {
            remember(&mut note.earlier, &request.key);
        }
        if is_open {
            note.end(Phase::Cancelled, None, view.now);
        }
    } else if is_same && is_open {
        // A GitOps tool may revert the annotation before the next plan.
        note.request.discards =
            request.discards || (note.request.discards && !note.request.is_dry_run);
        let is_confirmed = note.request.is_dry_run && !request.is_dry_run;
        note.request.is_dry_run &= request.is_dry_run;
        if is_confirmed && view.spec.paused {
            note.end(Phase::Refused, Some(READ_ONLY.to_owned()), view.now);
        }
    } else if !is_same && note.is_under_way() {
        // It must not begin by itself when this restore is cancelled.
        remember(&mut note.earlier, &request.key);
    } else if !is_same {
        remember(&mut note.earlier, &note.request.key);
        return begin(view, request, note.earlier);
    }
    note
}

fn remember(keys: &mut Vec<String>, key: &str) {
    keys.retain(|known| known != key);
    keys.insert(0, key.to_owned());
    keys.truncate(EARLIER_KEYS_MAX);
}

/// A request begins now or never, so that it cannot surprise anybody later.
fn begin(view: &ClusterView<'_>, request: &Request, earlier: Vec<String>) -> Note {
    let mut note = Note {
        request: request.clone(),
        phase: Phase::Proving,
        since: view.now,
        order: None,
        proof: None,
        receipt: None,
        revision_before: None,
        undo: None,
        cause: None,
        room: view.observed.restore.room,
        cluster_version: None,
        troubled_since: None,
        old_claims: Vec::new(),
        absent: Vec::new(),
        spare: None,
        earlier,
    };
    let refusal = if !view.notes.founded {
        Some("the RaftCluster is new or has lost its status, so the annotation may be a leftover")
    } else if view.spec.paused || view.observed.is_blocked() {
        Some(READ_ONLY)
    } else if view.identities().next().is_none() && view.observed.restore.lineage.is_none() {
        Some("the cluster's lineage is not known")
    } else {
        None
    };
    match refusal {
        _ if request.cancels => note.end(Phase::Cancelled, None, view.now),
        Some(cause) => note.end(Phase::Refused, Some(cause.to_owned()), view.now),
        None => note.enter(Phase::Proving, view.now),
    }
    note
}

/// Fails with the cause of a refusal.
fn advance(view: &ClusterView<'_>, note: &mut Note) -> Result<(), String> {
    let next = match note.phase {
        Phase::Proving => await_proof(view, note)?,
        Phase::Proven => await_confirmation(view, note)?,
        Phase::Fencing | Phase::Storing => await_last_write(view, note)?,
        Phase::Replacing => {
            let is_gone = view.has_ended_old_members() && view.observed.fence.is_none();
            is_gone.then_some(Phase::Restoring)
        }
        Phase::Restoring => {
            let lineage = note.request.lineage;
            let is_open = view
                .identities()
                .any(|(_, own)| own.open && own.lineage != lineage);
            is_open.then_some(Phase::Done)
        }
        Phase::Done | Phase::Refused | Phase::Cancelled => None,
    };
    if let Some(phase) = next {
        keep_receipt(view, note);
        note.absent.retain(|ordinal| view.node(*ordinal).is_none());
        note.enter(phase, view.now);
    }
    Ok(())
}

/// A receipt changes with each write of a client, so the note takes it only with a new phase.
fn keep_receipt(view: &ClusterView<'_>, note: &mut Note) {
    let state = |it: &Proof| (it.history.clone(), it.revision);
    if let Some(report) = report(view, note).filter(|it| it.receipt.is_some())
        && report.proof.as_ref().map(state) == note.proof.as_ref().map(state)
        // A pod that has restarted may not have come as far as its predecessor.
        && (!report.is_preparing || note.receipt.is_none())
    {
        note.receipt.clone_from(&report.receipt);
    }
}

fn await_proof(view: &ClusterView<'_>, note: &mut Note) -> Result<Option<Phase>, String> {
    check_cluster(view, note)?;
    volumes::check_early(view, note)?;
    let Some(proof) = checked_proof(view, note)? else {
        // A pod that has the order works on it, whatever else it complains about.
        let trouble = view
            .observed
            .restore
            .trouble
            .clone()
            .filter(|_| report(view, note).is_none());
        return overdue(view, note, trouble).map_or(Ok(None), Err);
    };
    if tries_template(view) {
        return overdue(view, note, Some(UNPROVEN.to_owned())).map_or(Ok(None), Err);
    }
    let mut proof = proof.clone();
    if let Some(report) = report(view, note).filter(|it| it.is_preparing) {
        let Some(cause) = why_unprepared(view, note, report) else {
            return Ok(None);
        };
        proof.warnings.push(format!(
            "clients may be locked out for longer, because the backup could not be compared with \
             the cluster in advance: {cause}"
        ));
    }
    (note.proof, note.revision_before) = (Some(proof), highest_revision(view));
    if note.request.is_dry_run {
        spare::choose(view, note);
        return volumes::check(view, note).map(|()| Some(Phase::Proven));
    }
    start_fencing(view, note)
}

/// Returns a cause once it is no use waiting for the comparison that shortens the downtime.
fn why_unprepared(view: &ClusterView<'_>, note: &mut Note, report: &Report) -> Option<String> {
    if has_lost_quorum(view) {
        return Some(NO_LEADER.to_owned());
    }
    let hindrance = report.hindrance.as_ref();
    let hindrance = hindrance.map(|it| it.chars().take(HINDRANCE_CHARS_MAX).collect());
    overdue_after(view, note, hindrance, HINDRANCE_TIME)
}

fn await_confirmation(view: &ClusterView<'_>, note: &mut Note) -> Result<Option<Phase>, String> {
    note.order
        .take_if(|_| view.time_since(note.since) >= PROOF_VALID_FOR);
    // A pod that has restarted may have other settings, for which the receipt does not hold.
    let has_begun_again =
        report(view, note).is_some_and(|it| it.is_preparing && it.hindrance.is_none());
    match note.order {
        _ if note.request.is_dry_run => Ok(None),
        Some(_) if !tries_template(view) && !has_begun_again => {
            check_cluster(view, note).and_then(|()| start_fencing(view, note))
        }
        _ => Ok(Some(Phase::Proving)),
    }
}

/// The new members must get a template that works. The operator also begins such trials by itself,
/// when it raises the quota, so a restore waits for the result.
fn tries_template(view: &ClusterView<'_>) -> bool {
    // Without a quorum there may never be a result. But the trial itself costs a small cluster its quorum.
    let leaderless = view.notes.leaderless_since.map(|at| view.time_since(at));
    let is_moot = leaderless >= Some(view.spec.patience() * 2)
        || (leaderless >= Some(LEADER_LOST_AFTER) && view.has_running_canary());
    view.is_on_trial() && !is_moot
}

fn has_lost_quorum(view: &ClusterView<'_>) -> bool {
    let leaderless = view.notes.leaderless_since.map(|at| view.time_since(at));
    !view.may_have_quorum() && leaderless >= Some(LEADER_LOST_AFTER)
}

fn start_fencing(view: &ClusterView<'_>, note: &mut Note) -> Result<Option<Phase>, String> {
    note.absent = Vec::from_iter((0..view.spec.replicas).filter(|at| view.node(*at).is_none()));
    if has_lost_quorum(view) {
        note.cause = Some(NO_LEADER.to_owned());
    } else if let Some(ordinal) = view.volume_kept_by_pod().filter(|_| !note.request.discards) {
        let claim = view.spec.claim_name(ordinal);
        return Err(format!(
            "PVC {claim} is being deleted. Wait until its member has moved"
        ));
    }
    note.spare = spare::choose(view, note);
    volumes::check(view, note).map(|()| Some(Phase::Fencing))
}

fn await_last_write(view: &ClusterView<'_>, note: &mut Note) -> Result<Option<Phase>, String> {
    check_cluster(view, note)?;
    let is_proven = checked_proof(view, note)?.is_some();
    if let Some(ordinal) = note.spare {
        let waited = view.time_since(note.since);
        if spare::has_returned(view, ordinal, waited, restart_time(view))? {
            volumes::check_again(view, note)?;
            (note.spare, note.since) = (None, view.now);
        }
        return Ok(None);
    }
    let gap = find_gap_in_fence(view, note);
    match (note.phase, &gap) {
        (Phase::Fencing, None) => {
            note.cause.take_if(|cause| cause != NO_LEADER);
            return Ok(Some(Phase::Storing));
        }
        // Clients may have written since the pod has looked, so it will get a new order.
        (Phase::Storing, _) if view.pod_with_other_port(true).is_some() => {
            return Ok(Some(Phase::Fencing));
        }
        _ => {}
    }
    let stored = report(view, note).and_then(|it| it.last_write.clone());
    let stored = stored.filter(|it| {
        note.phase == Phase::Storing && gap.is_none() && it.lineage == note.request.lineage
    });

    let trouble = gap
        .or_else(|| (!view.may_have_quorum()).then(|| NO_LEADER.to_owned()))
        .or_else(|| view.observed.restore.trouble.clone());
    // A quorum that was lost before gets no time to return, but one that returns gets all of it.
    let lost = note.cause.take().filter(|cause| cause == NO_LEADER);
    if lost.is_some() && view.may_have_quorum() {
        (note.since, note.troubled_since) = (view.now, None);
    }
    note.cause = lost
        .filter(|_| !view.may_have_quorum())
        .or_else(|| overdue(view, note, trouble));
    let is_given_up = note.cause.is_some() && note.request.discards;
    if !is_proven || (stored.is_none() && !is_given_up) {
        return Ok(None);
    }
    if stored.is_some() && view.is_on_trial() {
        return Err(UNPROVEN.to_owned());
    }
    let kept = match volumes::choose(view, note, stored.is_none() && !view.may_have_quorum()) {
        Ok(kept) => kept,
        Err(_) if view.time_since(note.since) < restart_time(view) => return Ok(None),
        Err(cause) => return Err(cause),
    };
    let others = view
        .observed
        .ordinals
        .keys()
        .filter(|at| !kept.contains(at));
    let claims = others.filter_map(|ordinal| view.claim(*ordinal));
    note.old_claims = claims.map(|claim| claim.version.uid.clone()).collect();
    (note.undo, note.cause, note.room) = (stored, None, view.observed.restore.room);
    note.cluster_version = view.observed.restore.cluster_version;

    Ok(Some(Phase::Replacing))
}

/// Returns why clients may still reach a member.
fn find_gap_in_fence(view: &ClusterView<'_>, note: &Note) -> Option<String> {
    if !view.creates_pods(true) {
        return Some("the StatefulSet has not taken the fenced port".to_owned());
    }
    // The cache may not show a pod yet.
    let has_waited = note.phase == Phase::Storing || view.time_since(note.since) >= CACHE_DELAY;
    let is_awaited =
        |at: &u32| view.pod(*at).is_none() && !(has_waited && view.is_pod_refused(*at));
    let missing = || (0..view.pods_requested()).find(is_awaited);
    let ordinal = view.pod_with_other_port(true).or_else(missing)?;
    Some(format!(
        "pod {} has not restarted",
        view.spec.pod_name(ordinal)
    ))
}

/// Returns the cause once a trouble has lasted, or the pod has taken too long without one.
fn overdue(view: &ClusterView<'_>, note: &mut Note, trouble: Option<String>) -> Option<String> {
    overdue_after(view, note, trouble, restart_time(view))
}

fn overdue_after(
    view: &ClusterView<'_>,
    note: &mut Note,
    trouble: Option<String>,
    patience: Duration,
) -> Option<String> {
    note.troubled_since = trouble
        .as_ref()
        .map(|_| note.troubled_since.unwrap_or(view.now));
    let lasted = note.troubled_since.map(|since| view.time_since(since));
    let limit = WORK_TIME.max(Duration::from_secs(
        view.observed.restore.room.quota_bytes.unsigned_abs() >> 20,
    ));
    let slow = || {
        format!(
            "the backup's pod has not finished within {} minutes",
            limit.as_secs() / 60
        )
    };
    (trouble.filter(|_| lasted >= Some(patience)))
        .or_else(|| (view.time_since(note.since) >= limit).then(slow))
}

fn restart_time(view: &ClusterView<'_>) -> Duration {
    view.spec.patience().max(RESTART_TIME)
}

fn check_cluster(view: &ClusterView<'_>, note: &Note) -> Result<(), String> {
    let (seen, asked) = (&view.observed.restore, note.request.lineage);
    let current = view
        .identities()
        .filter(|(_, own)| !view.is_left_behind(own));
    let mut lineages = Vec::from_iter(current.map(|(_, own)| own.lineage));
    lineages.extend(seen.lineage.filter(|_| lineages.is_empty()));
    let other = lineages.into_iter().find(|lineage| *lineage != asked);
    Err(if let Some(lineage) = other {
        format!("the request is for lineage {asked}, but the cluster has lineage {lineage}")
    } else if view.pending_recovery().is_some()
        || view.has_ended(asked)
        || (view.notes.recovery.iter()).any(|it| it.ended == asked)
    {
        "a recovery is in progress".to_owned()
    } else if split::find(view).is_some() && !note.request.discards {
        "the cluster has split, and the backup can hold only one of its histories".to_owned()
    } else if let (Err(cause), false) = (quarantine::check_restore(view), note.request.discards) {
        cause
    } else if view.spec.replicas == 0 {
        "the cluster is stopped. Start it, so that its last write can be verified".to_owned()
    } else if view.notes.failed_rollout.is_some() || view.observed.has_bad_secret {
        "new pods would not start with the current spec. Correct it first".to_owned()
    } else if view.lacks_slot() && view.leader.is_some() && !note.is_under_way() {
        UNPROVEN.to_owned()
    } else {
        return seen.unfit.clone().map_or(Ok(()), Err);
    })
}

/// Returns the pod's proof once there is one, unless the cluster cannot take its data.
fn checked_proof<'a>(view: &ClusterView<'a>, note: &Note) -> Result<Option<&'a Proof>, String> {
    let report = report(view, note);
    let Some(proof) = report.and_then(|it| it.proof.as_ref()) else {
        return report
            .and_then(|it| it.refusal.clone())
            .map_or(Ok(None), Err);
    };
    let room = view.observed.restore.room.data_bytes_max;
    // In Fencing, a pod that has restarted may have proven a later "newest" state.
    let pinned = note.proof.as_ref().filter(|_| note.phase != Phase::Fencing);
    Err(if proof.bytes > room {
        format!(
            "the restored data takes {}, but the members have room for {}. Raise \
             spec.storage.quota or spec.storage.size",
            format_bytes(proof.bytes.unsigned_abs()),
            format_bytes(room.unsigned_abs())
        )
    } else if highest_revision(view) >= Some(proof.new_revision) {
        "the backup is so far behind that clients would see the revision decrease. Wait until \
         the condition BackupCurrent is true"
            .to_owned()
    } else if let Some(pinned) = pinned.filter(|it| it.revision != proof.revision) {
        let (now, then) = (proof.revision, pinned.revision);
        format!(
            "the backup now restores to revision {now}, but the test restore had revision {then}"
        )
    } else {
        return Ok(Some(proof));
    })
}

fn report<'a>(view: &ClusterView<'a>, note: &Note) -> Option<&'a Report> {
    let id = note.order.as_ref()?.id;
    view.observed
        .restore
        .report
        .as_ref()
        .filter(|it| it.id == id)
}

fn highest_revision(view: &ClusterView<'_>) -> Option<i64> {
    view.identities().map(|(_, own)| own.revision).max()
}

impl Note {
    fn enter(&mut self, phase: Phase, now: Timestamp) {
        (self.phase, self.since, self.troubled_since) = (phase, now, None);
        self.order = match phase {
            Phase::Proving | Phase::Storing => Some(Order {
                id: now,
                point: self.point(),
                stores_last_write: phase == Phase::Storing,
            }),
            Phase::Proven | Phase::Fencing | Phase::Replacing => self.order.take(),
            Phase::Restoring | Phase::Done | Phase::Refused | Phase::Cancelled => None,
        };
        if phase == Phase::Proving || self.order.is_none() {
            self.receipt = None;
        }
    }

    fn end(&mut self, phase: Phase, cause: Option<String>, now: Timestamp) {
        self.enter(phase, now);
        (self.cause, self.spare) = (cause, None);
    }
}

impl ClusterView<'_> {
    /// Returns whether a restore keeps clients out, or has left pods that still do.
    pub fn is_closed_for_restore(&self) -> bool {
        self.notes.restore.as_ref().is_some_and(Note::is_under_way)
            || self.pod_with_other_port(false).is_some()
    }

    /// A phase only has effects once the client Service has it, so a lost status loses nothing.
    pub(super) fn is_restore_copied(&self) -> bool {
        let phase = |note: &Option<Note>| {
            let note = note.as_ref().filter(|it| it.is_under_way())?;
            Some((note.phase, note.request.key.clone()))
        };
        phase(&self.notes.restore) == phase(&self.observed.restore.copy)
    }

    pub(crate) fn has_ended_old_members(&self) -> bool {
        let note = (self.notes.restore.as_ref()).filter(|it| it.phase == Phase::Replacing);
        note.is_some_and(|it| self.ordinals_to_replace(it).next().is_none())
            && self.all_identities().next().is_none()
            && self.old_pod_on_kept_volume().is_none()
            && (self.notes.reset.is_none()
                || (self.pods_requested() == 0 && self.creates_pods(true)))
    }

    /// Only a new pod gets the order to erase its data. One on a lost machine ends when that returns.
    pub(super) fn old_pod_on_kept_volume(&self) -> Option<u32> {
        let reset = self.notes.reset.as_ref()?;
        self.pods().find_map(|(ordinal, pod)| {
            let is_dead = pod.terminating && self.is_machine_away(ordinal);
            (reset.covers(self.claim(ordinal)?) && !is_dead).then_some(ordinal)
        })
    }

    pub(super) fn is_fenced(&self, ordinal: u32) -> bool {
        self.observed.restore.fenced_pods.contains(&ordinal)
    }

    pub(super) fn creates_pods(&self, is_fenced: bool) -> bool {
        self.observed.restore.is_set_fenced == is_fenced
            && (self.observed.statefulset.as_ref()).is_some_and(|set| set.is_settled)
    }

    pub(super) fn ordinals_to_replace(&self, note: &Note) -> impl Iterator<Item = u32> {
        self.observed.ordinals.keys().copied().filter(|ordinal| {
            (self.claim(*ordinal)).is_some_and(|it| note.old_claims.contains(&it.version.uid))
        })
    }

    /// A deleted pod on a lost machine never ends. It does not count unless anybody hears from it.
    fn pod_with_other_port(&self, is_fenced: bool) -> Option<u32> {
        self.pods().find_map(|(ordinal, pod)| {
            let is_away = matches!(
                self.machine_state(ordinal),
                Some(MachineState::NotReady(_) | MachineState::Lost)
            );
            let is_heard = self.responds(ordinal)
                || self.member_at(ordinal).is_some_and(|it| self.is_heard(it));
            let is_dead = pod.terminating && is_away && !is_heard;
            (self.is_fenced(ordinal) != is_fenced && !is_dead).then_some(ordinal)
        })
    }
}

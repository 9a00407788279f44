//! Decides whether a member works, and whether another disk would help if it does not.

use std::fmt;
use std::time::Duration;

use crate::observed::{Container, Exit, MachineState, WaitingFor};
use crate::view::{ClusterView, PlacedMember, Presence};

/// A container that was restarted this often fails for a lasting reason.
pub(crate) const CRASH_LOOP_RESTARTS: u32 = 3;
/// The same for I/O errors, which a storage system may return for a short time. Kubernetes needs some
/// minutes for this many restarts.
const IO_ERROR_RESTARTS: u32 = 5;
const EXIT_IO_ERROR: i32 = 11;
const EXIT_DATA_DAMAGED: i32 = 12;
/// Time limit for pulling an image, and for reading the disk, while there is no error.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(900);
/// After a reboot, the status of a pod may show its old container for this long.
const POD_STATUS_DELAY: Duration = Duration::from_secs(20);
/// A member that has been unreachable for less time may only be restarting.
const RESTART_TIME: Duration = Duration::from_secs(10);
/// A voter with a restored disk gets this long to regain its vote, which keeps its ID and its data.
const READMISSION_TIME: Duration = Duration::from_secs(30);

/// Why a member needs another disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    DiskLost,
    DiskDamaged,
    RolledBack,
    ClaimDeleted,
    Outvoted,
    Silent,
    MachineLost,
    VolumeUnavailable,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DiskLost => "its disk was lost",
            Self::DiskDamaged => "its disk is damaged",
            Self::RolledBack => "its disk was reset to an earlier state",
            Self::ClaimDeleted => "its PVC is being deleted",
            Self::Outvoted => "its data differs from that of the majority",
            Self::Silent => "it does not respond",
            Self::MachineLost => "its Kubernetes node is lost",
            Self::VolumeUnavailable => "its volume cannot be mounted",
        })
    }
}

impl Exit {
    pub(crate) fn is_out_of_memory(&self) -> bool {
        self.reason == "OOMKilled"
    }

    /// The node lacks memory, refuses an option (2), is too old for its data (14), or cannot be
    /// executed (126 to 128). It would do the same on any disk.
    pub(crate) fn is_caused_by_template(&self) -> bool {
        self.is_out_of_memory() || matches!(self.code, 2 | 14 | 126..=128)
    }

    /// The container was stopped in an orderly way (0), or its machine lost power (255).
    pub(crate) fn is_shutdown(&self) -> bool {
        matches!(self.code, 0 | 255)
    }
}

impl<'a> ClusterView<'a> {
    /// Returns how a container ended, if it is down and has failed several times in a row.
    pub(crate) fn repeated_exit(&self, ordinal: u32) -> Option<&'a Exit> {
        let pod = self.pod(ordinal)?;
        let is_down = matches!(pod.container, Container::Exited | Container::Starting);
        let is_repeated = self.recent_restarts(ordinal) >= CRASH_LOOP_RESTARTS;
        pod.last_exit
            .as_ref()
            .filter(|exit| is_down && is_repeated && !exit.is_shutdown())
    }

    /// Returns how often a container was restarted since its member last ran steadily.
    pub(crate) fn recent_restarts(&self, ordinal: u32) -> u32 {
        let note = self
            .notes
            .members
            .iter()
            .find(|note| note.ordinal == ordinal);
        let restarts = self.pod(ordinal).map_or(0, |pod| pod.restarts);
        restarts.saturating_sub(note.map_or(0, |note| note.old_restarts))
    }

    /// Returns whether a member responds to the operator and to the leader, is up to date, and is
    /// not about to stop.
    pub(crate) fn is_up_to_date(&self, placed: PlacedMember<'a>) -> bool {
        matches!(self.presence(placed), Presence::ExpectedMember(own) if !own.rolled_back)
            && !self.is_quarantined(placed)
            && self.is_heard(placed)
            && (placed.member.caught_up || self.is_leader(placed))
            && self.pod(placed.ordinal).is_some_and(|pod| !pod.terminating)
    }

    /// Returns whether a voter is up to date and its pod is ready. No pod is ready before the
    /// founding is over, or while the members have different data.
    pub(crate) fn is_well(&self, placed: PlacedMember<'a>) -> bool {
        let is_founded = self.leader.is_some_and(|it| it.identity.is_founded());
        self.is_up_to_date(placed)
            && self
                .pod(placed.ordinal)
                .is_some_and(|pod| pod.ready || !is_founded || self.is_corrupt())
    }

    /// Returns whether a member contributes nothing to the quorum, and is not merely restarting.
    pub(crate) fn is_dead(&self, placed: PlacedMember<'a>) -> bool {
        self.is_quarantined(placed)
            || self.has_lost_its_data(placed)
            || self.time_unreachable(placed) >= RESTART_TIME
    }

    pub(crate) fn has_lost_its_data(&self, placed: PlacedMember<'a>) -> bool {
        matches!(
            self.fault(placed),
            Some(Fault::DiskLost | Fault::DiskDamaged | Fault::RolledBack)
        )
    }

    /// Returns why a member needs another disk, or `None` if it works, if another disk cannot help,
    /// or if only a person may decide that.
    pub(crate) fn fault(&self, placed: PlacedMember<'a>) -> Option<Fault> {
        if self.is_quarantined(placed) {
            return None;
        }
        let ordinal = placed.ordinal;
        let fault = match self.presence(placed) {
            _ if self.awaits_readmission(placed) => None,
            Presence::ExpectedMember(own) if own.rolled_back || own.is_held() => {
                Some(Fault::RolledBack)
            }
            Presence::ExpectedMember(_) => self.fault_of_kubelet(ordinal),
            _ if self.is_heard(placed) && self.refuses_operator(ordinal) => {
                self.fault_of_kubelet(ordinal)
            }
            _ if self.is_heard(placed) => None,
            Presence::OtherDisk => Some(Fault::DiskLost),
            Presence::Unassigned => None,
            Presence::NoResponse => {
                let unreachable = self.time_unreachable(placed);
                let silent = self.note(placed).and_then(|note| note.silent_since);
                let silent = silent.map_or(Duration::ZERO, |since| self.time_since(since));
                self.fault_at(ordinal, unreachable, silent.min(unreachable))
            }
        };
        fault
            .or(self.is_claim_deleted(placed).then_some(Fault::ClaimDeleted))
            .or(self.is_outvoted(placed).then_some(Fault::Outvoted))
    }

    /// Returns whether a voter with a restored disk can regain its vote, for which it needs a
    /// response from every other voter.
    pub(crate) fn is_readmissible(&self, placed: PlacedMember<'a>) -> bool {
        matches!(self.presence(placed), Presence::ExpectedMember(own) if own.rolled_back && !own.is_held())
            && !placed.member.is_learner
            && !self.is_quarantined(placed)
            && (self.other_voters(placed)).all(|it| self.is_heard(it) || self.is_quarantined(it))
    }

    pub(crate) fn awaits_readmission(&self, placed: PlacedMember<'a>) -> bool {
        let since = self.note(placed).and_then(|note| note.readmissible_since);
        self.is_readmissible(placed)
            && since.is_none_or(|it| self.time_since(it) < READMISSION_TIME)
    }

    /// A container can outlive its kubelet. Its pod is then never ready again.
    fn fault_of_kubelet(&self, ordinal: u32) -> Option<Fault> {
        let MachineState::NotReady(since) = self.machine_state(ordinal)? else {
            return None;
        };
        (self.time_since(since) >= self.spec.node_lost_after).then_some(Fault::MachineLost)
    }

    /// A cache may still show the claim of the previous member at this ordinal.
    pub(crate) fn is_claim_deleted(&self, placed: PlacedMember<'a>) -> bool {
        let claim = self.claim(placed.ordinal);
        claim.is_some_and(|claim| claim.terminating && claim.member == Some(placed.member.id))
    }

    /// Returns the fault of a node that has been `unreachable`, and `silent`, for these times.
    pub(crate) fn fault_at(
        &self,
        ordinal: u32,
        unreachable: Duration,
        silent: Duration,
    ) -> Option<Fault> {
        let (unresponsive_after, lost_after) =
            (self.spec.unresponsive_after, self.spec.node_lost_after);
        if self.responds(ordinal) {
            return None;
        }
        match self.machine_state(ordinal) {
            // A deleted Kubernetes node may register again, and a network volume may move.
            Some(MachineState::Lost) => {
                return (unreachable >= unresponsive_after).then_some(Fault::MachineLost);
            }
            Some(MachineState::NotReady(since)) => {
                let is_lost =
                    self.time_since(since) >= lost_after && unreachable >= unresponsive_after;
                return is_lost.then_some(Fault::MachineLost);
            }
            Some(MachineState::Cordoned) => return None,
            Some(MachineState::Ready(_)) | None => {}
        }
        let pod = self.pod(ordinal)?;
        let time_to_start = self.time_to_start(ordinal);

        // An empty disk is worth another try even if no voter has this template yet.
        let is_empty = self.member_at(ordinal).is_none() && pod.template == self.safe_template();
        if !is_empty && !self.works_for_another_voter(ordinal, &pod.template) {
            return None;
        }
        if matches!(pod.container, Container::Waiting(WaitingFor::Volume, _)) {
            return (time_to_start.min(unreachable) >= lost_after)
                .then_some(Fault::VolumeUnavailable);
        }
        let is_damage = |exit: &Exit| match exit.code {
            EXIT_IO_ERROR => self.recent_restarts(ordinal) >= IO_ERROR_RESTARTS,
            code => code == EXIT_DATA_DAMAGED,
        };
        if pod.container == Container::Exited && self.repeated_exit(ordinal).is_some_and(is_damage)
        {
            return Some(Fault::DiskDamaged);
        }
        (silent.min(time_to_start) >= unresponsive_after).then_some(Fault::Silent)
    }

    /// Returns whether nothing but the node itself explains why it does not respond. A container
    /// that starts is not silent, but a restart does not end the silence of one that `was_silent`.
    pub(crate) fn is_silent(&self, ordinal: u32, was_silent: bool) -> bool {
        let Some(pod) = self.pod(ordinal) else {
            return false;
        };
        if self.responds(ordinal) || self.is_machine_away(ordinal) {
            return false;
        }
        match pod.container {
            Container::Creating | Container::Waiting(..) => false,
            Container::Started(since) => match self.machine_state(ordinal) {
                Some(MachineState::Ready(ready)) if since < ready => {
                    self.time_since(ready) >= POD_STATUS_DELAY
                }
                _ => true,
            },
            Container::Exited | Container::Starting => pod.last_exit.as_ref().is_some_and(|exit| {
                let keeps_failing = self.repeated_exit(ordinal).is_some();
                !exit.is_caused_by_template() && (was_silent || keeps_failing)
            }),
        }
    }

    /// Returns how long the leader has heard nothing from a member.
    pub(crate) fn time_unreachable(&self, placed: PlacedMember<'a>) -> Duration {
        let noted = self.note(placed).and_then(|note| note.unreachable_since);
        let noted = noted.map_or(Duration::ZERO, |since| self.time_since(since));
        // The member may have responded while no operator was running.
        let is_replaced = self
            .note(placed)
            .is_some_and(|note| note.replacing_since.is_some());
        match placed.member.last_heard_ms {
            Some(ms) => noted.min(Duration::from_millis(ms)),
            None if is_replaced => noted,
            None => noted.min(self.time_in_term()),
        }
    }

    fn works_for_another_voter(&self, ordinal: u32, template: &str) -> bool {
        self.voters().any(|other| {
            other.ordinal != ordinal
                && self.is_heard(other)
                && self
                    .pod(other.ordinal)
                    .is_some_and(|pod| pod.template == template)
        })
    }
}

//! Names the faults of one member that only its peers or the ledger can see.

use raftery_behaviour::{CLOCK_DIFFERENCE_MAX_MS, Reason, agreed_offset_ms};
use raftery_proto::insight::connection_failure::Obstacle;
use raftery_proto::insight::{ConnectionFailure, MemberResponse, Peer};

use super::Sightings;
use super::symptoms::{DISK_FULL, is_disk_full, lack_of_cpu};
use crate::evidence::describe_reason;
use crate::finding::{Finding, Level};
use crate::text::format_age;

pub(super) const NETWORK_RUNBOOK: &str = "Network partition";
pub(super) const CERTIFICATE_RUNBOOK: &str = "A peer certificate is refused";
pub(super) const CERTIFICATE_REMEDY: &str = "Install a peer certificate from the cluster's CA, or add the missing CA on all members. They load these files without a restart.";
const CRASH_RUNBOOK: &str = "Crash loop";
const CRASH_LOOP_RESTARTS: u32 = 3;
/// An event that is over remains a warning for so long.
const WARNING_MS: u64 = 15_000;
/// A planned restart is mentioned for so long, or until the member is penalised.
const PLANNED_NOTE_MS: u64 = 60_000;

impl Sightings {
    /// Returns the present faults of a member. Those that cut it off come first.
    pub(super) fn faults(&self, peer: &Peer) -> Vec<Finding> {
        let mut faults = Vec::from_iter(self.obstacle(peer));
        faults.extend(self.crash_loop(peer.id));
        faults.extend(self.refilling_disk(peer.id));
        faults.extend(self.slowness(peer.id));
        faults.extend(self.wrong_clock(peer.id));
        faults
    }

    /// Returns what has happened to a member lately, and is over.
    pub(super) fn events(&self, id: u64) -> impl Iterator<Item = Finding> {
        let penalties = self.recent(id).filter(|(_, seen)| seen.is_penalty);
        let penalised_ago_ms = penalties.map(|(_, seen)| seen.last_ago_ms).min();
        let note_ms = penalised_ago_ms.map_or(PLANNED_NOTE_MS, |ms| {
            ms.saturating_add(1).min(PLANNED_NOTE_MS)
        });
        self.recent(id).filter_map(move |(reason, seen)| {
            let (title, remedy, runbook) = match reason {
                Reason::Paused { .. } => (
                    "Paused as the leader",
                    "Look for a stop of its process or its virtual machine, for swapping, and for CPU throttling.",
                    "Frequent leader elections",
                ),
                Reason::DiskStalled { .. } => (
                    "Disk stalled as the leader",
                    "Check its storage, and other workloads that use it.",
                    "Slow disks",
                ),
                Reason::PlannedRestart if seen.last_ago_ms < note_ms => {
                    let ago = format_age(seen.last_ago_ms);
                    let text = format!("It started again {ago} ago, which cost no points.");
                    let note = Finding::new(Level::Plain, "Planned restart", text);
                    return Some(note.with_cause(reason.name(), Some(seen.last_ago_ms)));
                }
                _ => return None,
            };
            let level = match seen.last_ago_ms < WARNING_MS {
                true => Level::Warning,
                false => Level::Plain,
            };
            let (what, ago) = (describe_reason(&reason, |id| format!("member {id}")), format_age(seen.last_ago_ms));
            let finding = Finding::new(level, title, format!("{what}. That was {ago} ago."));
            let finding = finding.with_cause(reason.name(), Some(seen.last_ago_ms));
            Some(finding.with_remedy(remedy).with_runbook(runbook))
        })
    }

    /// Returns the longest failure of this kind to connect to a member.
    pub(super) fn failure_to(&self, id: u64, obstacle: Obstacle) -> Option<&ConnectionFailure> {
        let peers = self.views().flat_map(|view| &view.members);
        longest(peers.filter(|it| it.id == id), obstacle)
    }

    /// Returns the reason why a member that runs is cut off from all others.
    fn obstacle(&self, peer: &Peer) -> Option<Finding> {
        let own = self.view(peer.id);
        let is_reached = self.views().any(|other| reaches(other, peer.id));
        let calls = own.is_some_and(|own| own.members.iter().any(|it| reaches(own, it.id)));
        let incoming = self.failure_to(peer.id, Obstacle::Certificate);
        let outgoing = own.and_then(|own| longest(own.members.iter(), Obstacle::Certificate));
        if let Some(refusal) = (incoming.filter(|_| !is_reached)).or(outgoing.filter(|_| !calls)) {
            let text = format!(
                "A certificate has been refused on its peer connections for {}: {}.",
                format_age(refusal.for_ms),
                refusal.error
            );
            let finding = Finding::new(Level::Bad, "Certificate refused", text)
                .with_cause("certificate_refused", Some(refusal.for_ms));
            return Some(
                (finding.with_remedy(CERTIFICATE_REMEDY)).with_runbook(CERTIFICATE_RUNBOOK),
            );
        }
        let blocked = self.failure_to(peer.id, Obstacle::BlockedPort);
        // A connection whose packets are dropped takes some time to fail.
        let is_blocked = blocked.is_some() || (calls && self.is_heard(peer) == Some(false));
        let has_other_cause =
            own.is_some_and(|it| is_starting(it) || self.has_changed_peer_url(it));
        // With one peer, the fault may as well be in that peer's outgoing connections.
        let is_seen_by_two = self
            .members_that_respond()
            .iter()
            .filter(|it| it.id != peer.id)
            .count()
            > 1;
        if is_reached || !is_blocked || has_other_cause || !(is_seen_by_two || blocked.is_some()) {
            return None;
        }
        let error = blocked.map(|it| format!(": {}", it.error));
        let text = format!(
            "It connects to the other members, but none of them can connect to {}{}.",
            peer.peer_urls.join(","),
            error.unwrap_or_default()
        );
        let remedy = "Open that port in its firewall or NetworkPolicy, and check that it listens there and that its host name resolves.";
        let finding = Finding::new(Level::Bad, "Peer port blocked", text)
            .with_cause("peer_port_blocked", blocked.map(|it| it.for_ms));
        Some(finding.with_remedy(remedy).with_runbook(NETWORK_RUNBOOK))
    }

    fn crash_loop(&self, id: u64) -> Option<Finding> {
        let loops = self.recent(id).filter_map(|(reason, seen)| match reason {
            Reason::CrashLoop {
                restarts,
                within_ms,
            } => Some((restarts, seen.last_ago_ms.saturating_add(within_ms), seen)),
            Reason::Restarted { .. } if seen.is_penalty && seen.count >= CRASH_LOOP_RESTARTS => {
                Some((seen.count, seen.first_ago_ms, seen))
            }
            _ => None,
        });
        let (restarts, age_ms, seen) = loops.max_by_key(|it| it.0)?;
        let [age, last] = [age_ms, seen.last_ago_ms].map(format_age);
        let text = format!("It has restarted {restarts} times in {age}, the last time {last} ago.");
        let remedy = "Read the end of its previous log, and look for an exit code, an OOM kill or a failed liveness probe.";
        let finding = Finding::new(Level::Warning, "Crash loop", text);
        let finding = finding.with_cause("crash_loop", Some(age_ms));
        Some(finding.with_remedy(remedy).with_runbook(CRASH_RUNBOOK))
    }

    /// A member with a full disk releases its reserve and takes it back, so its free space looks fine in between.
    fn refilling_disk(&self, id: u64) -> Option<Finding> {
        let (_, seen) = self.recent(id).find(|(reason, seen)| {
            matches!(reason, Reason::DiskFull { .. })
                && seen.count > 1
                && seen.last_ago_ms < WARNING_MS
        })?;
        let (count, age) = (seen.count, format_age(seen.first_ago_ms));
        let text = format!("Its disk has become full {count} times in {age}.");
        let finding = Finding::new(Level::Warning, DISK_FULL, text)
            .with_cause("disk_full", Some(seen.first_ago_ms))
            .with_remedy(
                "Expand the volume, or free space on it. Delete no file in the data directory.",
            );
        (!is_disk_full(self.view(id)?)).then(|| finding.with_runbook("RafteryVolumeNearlyFull"))
    }

    /// Returns the lasting causes of a member's slowness, unless its own figures show them already.
    fn slowness(&self, id: u64) -> impl Iterator<Item = Finding> {
        self.lasting(id).filter_map(move |(reason, seen)| {
            let (title, remedy, runbook) = match reason {
                Reason::PacketLoss { .. } => (
                    "Packet loss",
                    "Check its network interface for errors and drops, and the switch port or the overlay network of its host.",
                    NETWORK_RUNBOOK,
                ),
                Reason::CpuStarved { .. } if self.view(id).and_then(lack_of_cpu).is_none() => (
                    "CPU starvation",
                    "Raise or remove the CPU limit, or move other workloads off the host.",
                    "CPU throttling",
                ),
                Reason::FarBehind { .. } if seen.is_penalty => (
                    "Far behind",
                    "Check its disk, and the bandwidth between it and the leader.",
                    "RafteryMemberBehind",
                ),
                _ => return None,
            };
            let (what, age) = (describe_reason(&reason, |id| format!("member {id}")), format_age(seen.streak_ms));
            let finding = Finding::new(Level::Warning, title, format!("{what}. This began {age} ago."));
            let finding = finding.with_cause(reason.name(), Some(seen.streak_ms));
            Some(finding.with_remedy(remedy).with_runbook(runbook))
        })
    }

    fn wrong_clock(&self, id: u64) -> Option<Finding> {
        // The member that has measured most clocks finds the largest majority.
        let views = self.views().filter(|it| offset_ms(it, id).is_some());
        let view = views.max_by_key(|it| clocks(it).count())?;
        let offset_ms = offset_ms(view, id)?.saturating_sub(agreed_offset_ms(clocks(view))?);
        (offset_ms.unsigned_abs() > CLOCK_DIFFERENCE_MAX_MS).then(|| {
            let what = describe_reason(&Reason::WrongClock { offset_ms }, |id| format!("member {id}"));
            let text = format!("{what}, compared with the majority. The data is safe, but its logs and the verdicts that it writes have wrong times.");
            let finding = Finding::new(Level::Warning, "Wrong clock", text)
                .with_cause("wrong_clock", self.lasting_ms(id, "wrong_clock"));
            let remedy = "Repair the time synchronisation (NTP) of its host.";
            finding.with_remedy(remedy).with_runbook("A clock is wrong")
        })
    }
}

/// Returns true if another member has just answered a ping of this one.
pub(super) fn reaches(view: &MemberResponse, id: u64) -> bool {
    id != view.id && (view.members.iter()).any(|it| it.id == id && it.round_trip_micros.is_some())
}

/// Returns true while a new process and its peers may still be connecting.
pub(super) fn is_starting(view: &MemberResponse) -> bool {
    view.process.is_none_or(|it| it.uptime_seconds < 5)
}

fn longest<'a>(
    peers: impl Iterator<Item = &'a Peer>,
    obstacle: Obstacle,
) -> Option<&'a ConnectionFailure> {
    let failures = peers.filter_map(|it| it.connection_failure.as_ref());
    (failures.filter(|it| it.obstacle() == obstacle)).max_by_key(|it| it.for_ms)
}

fn clocks(view: &MemberResponse) -> impl Iterator<Item = i64> {
    view.members.iter().filter_map(|it| offset_ms(view, it.id))
}

fn offset_ms(view: &MemberResponse, id: u64) -> Option<i64> {
    let peer = view.members.iter().find(|it| it.id == id)?;
    (id == view.id).then_some(0).or(peer.clock_offset_ms)
}

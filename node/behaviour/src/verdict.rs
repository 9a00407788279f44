//! Verdicts: points that a member gets, with the reason.

use serde::{Deserialize, Serialize};

use crate::observation::MemberId;

/// The points of a member in one window for one reason. A member may get several verdicts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The judged member.
    pub member: MemberId,
    /// Positive for a reward, negative for a penalty, 0 if the verdict is only informative.
    pub points: i32,
    /// Why the member got these points.
    pub reason: Reason,
}

/// The reason for a verdict, with the figures that decided it. Add new reasons at the end: verdicts
/// are stored in the Raft log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// All heartbeats were acknowledged and there were no other problems.
    AcknowledgedInTime {
        /// Number of acknowledged heartbeats.
        acknowledged: u32,
    },
    /// The member was the leader, without problems.
    Led,
    /// Some heartbeats weren't acknowledged in time.
    HeartbeatsMissed {
        /// Number of missed heartbeats.
        missed: u32,
        /// Number of acknowledged heartbeats.
        acknowledged: u32,
    },
    /// The member was silent for an election timeout or longer.
    Unreachable {
        /// Time since the member's last message, in milliseconds; `None` if this leader never
        /// received one.
        last_heard_ms: Option<u64>,
    },
    /// No heartbeat was due, so there was nothing to judge.
    NotMeasured,
    /// The member's disk is much slower than those of the others.
    SlowDisk {
        /// The 95th percentile of its sync times, or the age of its oldest write if that is higher,
        /// in microseconds.
        sync_micros: u64,
        /// The median sync time of all members, in microseconds.
        median_micros: u64,
    },
    /// The member takes much longer than the others to acknowledge entries.
    SlowAcknowledgements {
        /// The 95th percentile of the times that it took to acknowledge entries, in microseconds.
        append_micros: u64,
        /// The median of these times over all followers, in microseconds.
        median_micros: u64,
    },
    /// Most of the member's network links are much slower than the other links.
    SlowLinks {
        /// Number of the member's slow links.
        slow: u32,
        /// Number of all links of the member.
        links: u32,
        /// Round trip of a fast link in this cluster (the lower quartile), in microseconds.
        fast_micros: u64,
    },
    /// The member has left entries unacknowledged for too long.
    FarBehind {
        /// Age of the oldest unacknowledged entry, in milliseconds.
        lag_ms: u64,
        /// The largest acceptable age of an unacknowledged entry, in milliseconds.
        limit_ms: u64,
    },
    /// The member's log was far behind the leader's and has caught up.
    CaughtUp,
    /// The member took over leadership when the previous leader asked it to.
    TookOver,
    /// The member requested votes although there was a leader.
    Campaigned {
        /// Number of requests.
        times: u32,
    },
    /// Its process restarted.
    Restarted {
        /// Number of restarts.
        times: u32,
    },
    /// It needed a snapshot.
    SnapshotNeeded {
        /// Number of snapshots.
        times: u32,
    },
    /// The member's disk lost a part of the log, and the member repaired the log.
    Repaired {
        /// Number of repairs.
        times: u32,
    },
    /// Its disk became full.
    DiskFull {
        /// Number of times.
        times: u32,
    },
    /// The judgement of a former leader by its followers.
    JudgedByFollowers {
        /// Number of windows that the followers remember.
        windows: u32,
        /// Number of windows in which the followers found the member slow.
        slow: u32,
        /// The term in which the member led.
        term: u64,
    },
    /// The member fetched damaged values from its peers. This costs no points. Needs cluster version 11.
    ValuesRepaired {
        /// Number of values.
        values: u32,
    },
    /// The member has announced its stop, and has been absent for a short time. This and all later reasons need
    /// [`Rules::CAUSES`](crate::Rules::CAUSES).
    PlannedStop {
        /// Time since the announcement, in milliseconds.
        absent_ms: u64,
    },
    /// Its process started again after an announced stop.
    PlannedRestart,
    /// Its process has restarted too often.
    CrashLoop {
        /// Number of restarts.
        restarts: u32,
        /// Time since the first of them, in milliseconds.
        within_ms: u64,
    },
    /// The member's links lose packets, and those between the other members don't.
    PacketLoss {
        /// Number of the member's links that lose packets.
        lossy: u32,
        /// Number of all links of the member.
        links: u32,
    },
    /// The member's process gets far less CPU time than it needs.
    CpuStarved {
        /// How late its timers fire, in microseconds.
        delay_micros: u64,
        /// The same for the other members.
        median_micros: u64,
    },
    /// The member lost its leadership because its process was paused.
    Paused {
        /// Length of the pause, as the member measured it, in milliseconds.
        paused_ms: u64,
    },
    /// The member lost its leadership because a write to its disk hung.
    DiskStalled {
        /// Age of that write when the member stepped down, in milliseconds.
        stalled_ms: u64,
    },
    /// The member is unreachable because it or the leader refuses the other's certificate.
    CertificateRefused {
        /// As in [`Reason::Unreachable`].
        last_heard_ms: Option<u64>,
    },
    /// The member runs and connects to the leader, but no member can connect to it.
    PeerPortBlocked,
    /// Two members can't reach each other, although both reach a third one. Each of them gets this verdict.
    LinkDown {
        /// The member at the other end.
        peer: MemberId,
    },
    /// The link between two members loses packets, and neither is at fault. Each of them gets this verdict.
    LinkLossy {
        /// The member at the other end.
        peer: MemberId,
    },
    /// The member's wall clock differs from those of a majority.
    WrongClock {
        /// How far it is ahead, in milliseconds.
        offset_ms: i64,
    },
}

impl Reason {
    /// Returns the reason's name in the ledger's documents, metrics and logs.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::AcknowledgedInTime { .. } => "acknowledged_in_time",
            Self::Led => "led",
            Self::HeartbeatsMissed { .. } => "heartbeats_missed",
            Self::Unreachable { .. } => "unreachable",
            Self::NotMeasured => "not_measured",
            Self::SlowDisk { .. } => "slow_disk",
            Self::SlowAcknowledgements { .. } => "slow_acknowledgements",
            Self::SlowLinks { .. } => "slow_links",
            Self::FarBehind { .. } => "far_behind",
            Self::CaughtUp => "caught_up",
            Self::TookOver => "took_over",
            Self::Campaigned { .. } => "campaigned",
            Self::Restarted { .. } => "restarted",
            Self::SnapshotNeeded { .. } => "snapshot_needed",
            Self::Repaired { .. } => "repaired",
            Self::DiskFull { .. } => "disk_full",
            Self::JudgedByFollowers { .. } => "judged_by_followers",
            Self::ValuesRepaired { .. } => "values_repaired",
            Self::PlannedStop { .. } => "planned_stop",
            Self::PlannedRestart => "planned_restart",
            Self::CrashLoop { .. } => "crash_loop",
            Self::PacketLoss { .. } => "packet_loss",
            Self::CpuStarved { .. } => "cpu_starved",
            Self::Paused { .. } => "paused",
            Self::DiskStalled { .. } => "disk_stalled",
            Self::CertificateRefused { .. } => "certificate_refused",
            Self::PeerPortBlocked => "peer_port_blocked",
            Self::LinkDown { .. } => "link_down",
            Self::LinkLossy { .. } => "link_lossy",
            Self::WrongClock { .. } => "wrong_clock",
        }
    }

    /// Returns true for the reward of a window without problems.
    pub(crate) fn is_health(&self) -> bool {
        matches!(self, Self::AcknowledgedInTime { .. } | Self::Led)
    }

    /// Returns true if this reason means that the member is currently slow.
    #[must_use]
    pub fn is_slowness(&self) -> bool {
        match self {
            Self::HeartbeatsMissed { .. }
            | Self::Unreachable { .. }
            | Self::SlowDisk { .. }
            | Self::SlowAcknowledgements { .. }
            | Self::SlowLinks { .. }
            | Self::FarBehind { .. }
            | Self::PacketLoss { .. }
            | Self::CpuStarved { .. }
            | Self::CertificateRefused { .. }
            | Self::PeerPortBlocked => true,
            Self::AcknowledgedInTime { .. }
            | Self::Led
            | Self::NotMeasured
            | Self::CaughtUp
            | Self::TookOver
            | Self::Campaigned { .. }
            | Self::Restarted { .. }
            | Self::SnapshotNeeded { .. }
            | Self::Repaired { .. }
            | Self::DiskFull { .. }
            | Self::JudgedByFollowers { .. }
            | Self::ValuesRepaired { .. }
            | Self::PlannedStop { .. }
            | Self::PlannedRestart
            | Self::CrashLoop { .. }
            | Self::Paused { .. }
            | Self::DiskStalled { .. }
            | Self::LinkDown { .. }
            | Self::LinkLossy { .. }
            | Self::WrongClock { .. } => false,
        }
    }
}

/// The kind of a verdict, by the sign of its points.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Points above 0.
    Reward,
    /// Points below 0.
    Penalty,
    /// No points.
    Neutral,
}

impl Kind {
    /// Returns the kind's name in the ledger's documents and metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Reward => "reward",
            Self::Penalty => "penalty",
            Self::Neutral => "neutral",
        }
    }
}

impl Verdict {
    pub(crate) fn new(member: MemberId, points: i32, reason: Reason) -> Self {
        Self {
            member,
            points,
            reason,
        }
    }

    /// Returns true if this verdict increases the member's fast score. Missed heartbeats without a
    /// penalty don't: either the leader or the link may have lost them, or the cluster's settings
    /// assign them no points ([`crate::Points::missed`]).
    #[must_use]
    pub fn is_slow(&self) -> bool {
        let is_shared = self.points == 0 && matches!(self.reason, Reason::HeartbeatsMissed { .. });
        self.reason.is_slowness() && !is_shared
    }

    /// Returns whether this verdict is a reward, a penalty or neither.
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self.points {
            1.. => Kind::Reward,
            0 => Kind::Neutral,
            ..0 => Kind::Penalty,
        }
    }
}

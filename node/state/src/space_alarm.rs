//! Decides when a member raises and ends its alarm NOSPACE.

use std::time::Duration;

use raftery_raft::{Instant, MemberId};

use crate::alarms::Alarms;
use crate::command::Command;
use crate::quota::Quota;

/// A member's space usage at one moment.
#[derive(Clone, Copy, Debug)]
pub struct SpaceUsage<'a> {
    /// The size of the store.
    pub bytes: u64,
    /// The part of it that isn't history.
    pub live_bytes: u64,
    /// Whether writes that add data are refused because disks are full.
    pub refuses_new_data: bool,
    /// The alarms in the applied state.
    pub alarms: &'a Alarms,
}

/// Compares one member's space with its alarm.
#[derive(Debug)]
pub struct SpaceAlarm {
    member: MemberId,
    quota: Quota,
    /// How long writes wait for a compaction that is due.
    request_timeout: Duration,
    /// The size of the store at the last check, and when it last changed.
    bytes: u64,
    resized_at: Instant,
    /// Whether the last check found a lack of space.
    is_full: bool,
    /// Whether a check has seen the reason of the alarm. Otherwise a refused write has raised it.
    is_measured: bool,
}

impl SpaceAlarm {
    /// Creates the value for a member that starts now.
    #[must_use]
    pub fn new(now: Instant, member: MemberId, quota: Quota, request_timeout: Duration) -> Self {
        Self {
            member,
            quota,
            request_timeout,
            bytes: 0,
            resized_at: now,
            is_full: false,
            is_measured: false,
        }
    }

    /// Replaces the quota, which changes with the rules; see [`Quota::beside_retention`].
    pub fn set_quota(&mut self, quota: Quota) {
        self.quota = quota;
    }

    /// Returns the command that raises or ends the alarm, unless the alarm is right. Call this several times a
    /// second, but not while the previous command is under way.
    pub fn check(&mut self, now: Instant, usage: SpaceUsage<'_>) -> Option<Command> {
        let (quota, bytes) = (self.quota, usage.bytes);
        if std::mem::replace(&mut self.bytes, bytes) != bytes {
            self.resized_at = now;
        }
        let has_alarm = usage.alarms.lacks_space(self.member);
        // Writes wait for a compaction that is due. A leader with other settings never proposes it.
        let expects_room = !has_alarm
            && now.since(self.resized_at) < self.request_timeout
            && quota.is_compaction_due(bytes, usage.live_bytes, usage.alarms);
        self.is_full = (bytes >= quota.alarm_bytes() && !expects_room) || usage.refuses_new_data;
        self.is_measured = self.is_full || (self.is_measured && has_alarm);
        let is_refusing = has_alarm && !self.is_measured && quota.is_tight(bytes);
        let (id, has_space) = (self.member.0, !self.is_full && !is_refusing);
        (has_space == has_alarm).then_some(Command::ReportSpace { id, has_space })
    }

    /// Called when the command of the last check is applied.
    pub fn on_reported(&mut self) {
        self.is_measured = self.is_full;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: MemberId = MemberId(1);
    const MIB: u64 = 1 << 20;

    /// A member with a quota of 160 MiB. Its alarm begins at 150 MiB, and writes may be refused above 140 MiB.
    struct Member(SpaceAlarm, Alarms);

    impl Member {
        fn new(compacts: bool) -> Self {
            let quota = Quota {
                bytes: 160 * MIB,
                request_bytes_max: 20 * MIB,
                compacts,
            };
            let alarm = SpaceAlarm::new(Instant::default(), ME, quota, Duration::from_secs(7));
            Self(alarm, Alarms::default())
        }

        /// Returns whether the alarm is active after a check.
        fn check(&mut self, second: u64, mib: u64, refuses_new_data: bool) -> bool {
            let usage = SpaceUsage {
                bytes: mib * MIB,
                live_bytes: 10 * MIB,
                refuses_new_data,
                alarms: &self.1,
            };
            let command = self.0.check(Instant(Duration::from_secs(second)), usage);
            if let Some(Command::ReportSpace { id, has_space }) = command {
                assert_eq!(has_space, self.1.lacks_space(ME), "it changes nothing");
                self.1.report_space(MemberId(id), has_space);
                self.0.on_reported();
            }
            self.1.lacks_space(ME)
        }
    }

    #[test]
    fn the_alarm_follows_the_size_and_the_disks() {
        let mut member = Member::new(false);
        let sizes = [149, 150, 151, 149].map(|mib| member.check(0, mib, false));
        assert_eq!(sizes, [false, true, true, false]);
        let disks = [true, true, false].map(|is_full| member.check(0, 145, is_full));
        assert_eq!(disks, [true, true, false]);
    }

    #[test]
    fn the_alarm_of_a_refused_write_lasts_while_space_is_tight() {
        let mut member = Member::new(false);
        member.1.report_space(ME, false);
        let sizes = [145, 141, 139, 145].map(|mib| member.check(0, mib, false));
        assert_eq!(sizes, [true, true, false, false]);
    }

    #[test]
    fn a_due_compaction_delays_the_alarm_for_one_request() {
        let mut member = Member::new(true);
        let checks = [
            (1, 155),
            (7, 156),
            (13, 156),
            (14, 156),
            (15, 157),
            (16, 80),
        ];
        let alarms = checks.map(|(second, mib)| member.check(second, mib, false));
        assert_eq!(alarms, [false, false, false, true, true, false]);
    }
}

//! Alarms: states of the cluster that people should know of. Every member has the same list.
//!
//! | alarm | is active | effect |
//! |---|---|---|
//! | NOSPACE, reported by a member | while the member lacks space | none: members without space refuse writes by themselves |
//! | NOSPACE, raised by a client | until a client ends it | all members refuse writes that add data |
//! | CORRUPT | until a client ends it | all members refuse all writes |

use std::collections::BTreeSet;

use raftery_raft::MemberId;
use serde::{Deserialize, Serialize};

/// The most raised alarms. Further ones aren't recorded. etcd has no limit.
const RAISED_ALARMS_MAX: usize = 64;

/// The kind of an alarm. It is displayed with etcd's name.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, derive_more::Display,
)]
pub enum AlarmKind {
    /// Space for more data is lacking.
    #[display("NOSPACE")]
    NoSpace,
    /// Members have different data.
    #[display("CORRUPT")]
    Corrupt,
}

/// An alarm.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Alarm {
    /// The kind of the alarm.
    pub kind: AlarmKind,
    /// The member that the alarm is about; 0 for the whole cluster. Clients may name any number.
    pub member: MemberId,
}

/// The alarms of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Alarms {
    raised: BTreeSet<Alarm>,
    /// The members that have reported a lack of space.
    lacking_space: BTreeSet<MemberId>,
}

impl Alarms {
    /// Returns all active alarms.
    #[must_use]
    pub fn active(&self) -> BTreeSet<Alarm> {
        let reported = self.lacking_space.iter().copied().map(no_space);
        reported.chain(self.raised.iter().copied()).collect()
    }

    /// Returns the active alarms that affect the clients of `member`: all but those that other members
    /// have reported about themselves.
    #[must_use]
    pub fn affecting(&self, member: MemberId) -> BTreeSet<Alarm> {
        let own = self.lacking_space.get(&member).copied().map(no_space);
        own.into_iter().chain(self.raised.iter().copied()).collect()
    }

    /// Returns the alarm because of which a write must be refused.
    #[must_use]
    pub fn refuses_write(&self, adds_data: bool) -> Option<AlarmKind> {
        let is_raised = |kind| self.raised.iter().any(|alarm| alarm.kind == kind);
        if is_raised(AlarmKind::Corrupt) {
            Some(AlarmKind::Corrupt)
        } else {
            (adds_data && is_raised(AlarmKind::NoSpace)).then_some(AlarmKind::NoSpace)
        }
    }

    /// Returns true if `member` has reported a lack of space.
    #[must_use]
    pub fn lacks_space(&self, member: MemberId) -> bool {
        self.lacking_space.contains(&member)
    }

    /// Raises an alarm. Returns true if it is active now.
    pub(crate) fn raise(&mut self, alarm: Alarm) -> bool {
        if self.raised.len() < RAISED_ALARMS_MAX {
            self.raised.insert(alarm);
        }
        self.raised.contains(&alarm)
    }

    /// Ends an alarm. Returns true if it was active. A member that still lacks space reports that again.
    pub(crate) fn end(&mut self, alarm: Alarm) -> bool {
        let was_reported =
            alarm.kind == AlarmKind::NoSpace && self.lacking_space.remove(&alarm.member);
        self.raised.remove(&alarm) || was_reported
    }

    pub(crate) fn report_space(&mut self, member: MemberId, has_space: bool) {
        if has_space {
            self.lacking_space.remove(&member);
        } else {
            self.lacking_space.insert(member);
        }
    }
}

fn no_space(member: MemberId) -> Alarm {
    Alarm {
        kind: AlarmKind::NoSpace,
        member,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CORRUPT: Alarm = Alarm {
        kind: AlarmKind::Corrupt,
        member: MemberId(0),
    };

    #[test]
    fn an_alarm_is_listed_once_and_a_lack_of_space_affects_only_its_member() {
        let [one, two] = [MemberId(1), MemberId(2)];
        let mut alarms = Alarms::default();
        alarms.report_space(one, false);
        alarms.report_space(two, false);
        assert!(alarms.raise(no_space(one)));
        assert!(alarms.raise(CORRUPT));
        assert_eq!(
            alarms.active(),
            [no_space(one), no_space(two), CORRUPT].into()
        );
        assert_eq!(
            alarms.affecting(MemberId(3)),
            [no_space(one), CORRUPT].into()
        );
        assert!(alarms.end(no_space(two)));
        assert!(!alarms.end(no_space(two)));
        assert!(alarms.end(no_space(one)));
        assert_eq!(alarms.active(), [CORRUPT].into());
    }

    #[test]
    fn only_raised_alarms_refuse_writes() {
        let mut alarms = Alarms::default();
        alarms.report_space(MemberId(1), false);
        assert_eq!(alarms.refuses_write(true), None);
        alarms.raise(no_space(MemberId(1)));
        assert_eq!(alarms.refuses_write(true), Some(AlarmKind::NoSpace));
        assert_eq!(alarms.refuses_write(false), None);
        alarms.raise(CORRUPT);
        assert_eq!(alarms.refuses_write(false), Some(AlarmKind::Corrupt));
    }

    #[test]
    fn the_number_of_raised_alarms_is_limited() {
        let mut alarms = Alarms::default();
        let raised = (0..1_000).filter(|id| alarms.raise(no_space(MemberId(*id))));
        assert_eq!(raised.count(), RAISED_ALARMS_MAX);
        assert!(alarms.raise(no_space(MemberId(0))));
    }
}

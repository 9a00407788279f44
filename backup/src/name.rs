//! The names of a backup's objects, and the times and stamps that go into them.

use jiff::Timestamp;
pub(crate) use raftery_catalog::name::{AuthStamp, HistoryId, Kind, Name};
use raftery_proto::imports::Users;

pub(crate) fn stamp_of(users: &Users) -> AuthStamp {
    AuthStamp {
        revision: users.revision,
        is_enabled: users.is_enabled,
    }
}

pub(crate) fn has_stamp(users: &Users, stamp: AuthStamp) -> bool {
    let theirs = stamp_of(users);
    stamp == theirs || (stamp.is_blank() && theirs.is_blank())
}

/// Returns a whole millisecond that isn't after the present.
pub(crate) fn now_rounded_down() -> Timestamp {
    time_of(Timestamp::now().as_millisecond())
}

/// Returns a whole millisecond that is after the present.
pub(crate) fn now_rounded_up() -> Timestamp {
    time_of(Timestamp::now().as_millisecond() + 1)
}

pub(crate) fn time_of(unix_ms: i64) -> Timestamp {
    Timestamp::from_millisecond(unix_ms).unwrap_or(Timestamp::MAX)
}

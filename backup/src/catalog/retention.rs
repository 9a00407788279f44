//! Decides which objects are no longer needed.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::history::History;
use crate::name::{Kind, Name};

/// Only the newest point matters. Older ones stay so long for readers that have just listed them.
const POINTS_STAY: Duration = Duration::from_secs(600);
/// A base has all users that were stored so long before it. Current users that go are stored again, with the
/// present key.
const USERS_OVERLAP: SignedDuration = SignedDuration::from_mins(10);

/// Returns the objects of one cluster that no restore to a time within the retention needs, in the order for
/// their deletion. Data goes only if a verified base replaces it.
pub(crate) fn expired(
    histories: &[History],
    cluster_id: u64,
    now: Timestamp,
    retention: Duration,
) -> Vec<Name> {
    let before = |age| now.checked_sub(age).unwrap_or(Timestamp::MIN);
    let (cutoff, points_cutoff) = (before(retention), before(POINTS_STAY.min(retention)));
    let (mut names, mut is_replaced) = (Vec::new(), false);
    for history in histories
        .iter()
        .rev()
        .filter(|it| it.id.cluster_id == cluster_id)
    {
        let bases = Vec::from_iter(
            history
                .bases()
                .filter(|(_, base)| history.is_verified(base.name)),
        );
        if is_replaced && history.times().1 < cutoff {
            names.extend(history.names_to_delete());
            continue;
        }
        is_replaced |= !bases.is_empty();
        let oldest_kept = bases.iter().rfind(|(_, base)| base.name.time <= cutoff);
        let newest_point = history.points().last().map(|(_, name)| name);
        let users_then = oldest_kept
            .and_then(|(_, base)| history.users().filter(|it| it.time < base.name.time).last());
        let is_expired = |name: &Name| match (name.kind, oldest_kept) {
            (Kind::Point { .. }, _) => name.time < points_cutoff && Some(*name) != newest_point,
            (_, None) => false,
            (Kind::Base { .. }, Some((_, kept))) => *name < kept.name,
            (Kind::Changes { last, .. }, Some((revision, _))) => last <= *revision,
            (Kind::Users(_), Some((_, kept))) => {
                Some(*name) < users_then || kept.name.time.duration_since(name.time) > USERS_OVERLAP
            }
            (Kind::Verified { base, .. } | Kind::Mismatch { base, .. }, Some((revision, kept))) => {
                base < *revision || name.time < kept.name.time
            }
        };
        names.extend(history.names_to_delete().into_iter().filter(is_expired));
    }
    names
}

//! Finds out whether a cluster still writes a backup.
//!
//! Its backup process stores a recovery point in each interval, even if the cluster is idle. Only new names in
//! successive listings count, so no host's clock has to agree with another.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::catalog::{Catalog, History};
use crate::name::{HistoryId, Name};

/// A running process may be this late with an upload, for example because it restarts.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// What the earlier attempts of a restore have listed.
#[derive(Default)]
pub struct Activity {
    names: BTreeSet<Name>,
    /// The first listing, or the last one with a new object.
    changed_at: Option<Instant>,
    has_seen_upload: bool,
    /// The history and revision that a named restore has found. Only a download shows which revision a time stands for.
    pub(super) named_state: Cell<Option<(HistoryId, i64)>>,
}

impl Activity {
    /// Fails until the histories of this one's owner have had no new object for longer than its interval.
    pub(super) fn ensure_ended(
        &mut self,
        catalog: &Catalog,
        history: &History,
        now: Instant,
    ) -> Result<()> {
        let own = (catalog.histories.iter()).filter(|it| it.owner() == history.owner());
        let names = BTreeSet::from_iter(own.flat_map(|it| &it.objects).map(|it| it.name));
        if !names.is_subset(&self.names) {
            self.has_seen_upload = self.changed_at.replace(now).is_some();
        }
        self.names = names;
        let (id, quiet) = (history.id, history.interval().saturating_add(DELAY_MAX));
        let finding = match self.has_seen_upload {
            true => format!(
                "another cluster still writes the history {id}. Stop that cluster, or give this one a URL of its own"
            ),
            false => format!("checking that no other cluster still writes the history {id}"),
        };
        ensure!(
            self.changed_at.is_some_and(|at| now - at >= quiet),
            "{finding}. The restore begins after {} s without an upload. To restore it now, set --history to {id}",
            quiet.as_secs()
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::catalog::{Label, Object};

    /// Lists one recovery point of an idle cluster whose interval is a minute. Its clock is years behind.
    fn listing(minute: u32) -> Catalog {
        let history = "0001-00000000000000ab";
        let name = format!("{history}/point-000000000009-20010105T10{minute:02}00.000Z.zst");
        let name = Name::parse(&name).unwrap();
        let point = Object {
            name,
            bytes: 1,
            stored_at: name.time,
        };
        let settings = Label::parse(&format!("{history}/settings-1-3600000-60000")).unwrap();
        Catalog::new(vec![point], vec![settings], Vec::new(), Timestamp::now())
    }

    #[test]
    fn the_wait_ends_once_an_upload_is_overdue() {
        let (mut activity, mut now) = (Activity::default(), Instant::now());
        for (pause, minute, expected) in [
            (0, 0, Some("checking")),
            (89, 0, Some("checking")),
            (600, 10, Some("another cluster")),
            (89, 10, Some("another cluster")),
            (1, 10, None),
        ] {
            now += Duration::from_secs(pause);
            let catalog = listing(minute);
            let result = activity.ensure_ended(&catalog, &catalog.histories[0], now);
            match (result, expected) {
                (Err(error), Some(start)) if error.to_string().starts_with(start) => {}
                (Ok(()), None) => {}
                other => panic!("after {pause} s: {other:?}"),
            }
        }
    }
}

//! Decides whether a key still needs a write, and tells the plan's own writes from those of other clients.

use raftery_proto::mvccpb::KeyValue;
use serde::{Deserialize, Serialize};

/// One of the two contents that a plan has for a key. A rewind leads to `Past`, and its undo to `Preview`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Side {
    Preview,
    Past,
}

impl Side {
    pub(super) fn other(self) -> Self {
        match self {
            Self::Preview => Self::Past,
            Self::Past => Self::Preview,
        }
    }
}

/// The progress of one key. It is part of the format of plans.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct KeyState {
    /// The content after the plan's latest write, or at the preview.
    pub(super) side: Side,
    /// The revision that wrote this content, or 0 if the key was missing at the preview.
    pub(super) revision: i64,
    /// The key's version with this content, or 0 if it does not exist.
    version: i64,
    /// Set while the outcome of a write is unknown. The write can only get a revision above this one.
    pub(super) sent_after: Option<i64>,
    /// The revision of the latest known write by another client since the preview, or 0.
    foreign_revision: i64,
}

impl KeyState {
    pub(super) fn at_preview(pair: Option<&KeyValue>) -> Self {
        Self {
            side: Side::Preview,
            revision: pair.map_or(0, |it| it.mod_revision),
            version: pair.map_or(0, |it| it.version),
            sent_after: None,
            foreign_revision: 0,
        }
    }

    /// Returns true if the key must get the content of its other side.
    pub(super) fn needs_write(self, goal: Side) -> bool {
        match self.foreign_revision {
            0 => self.side != goal,
            // A compare cannot see that another client has created and deleted a key. If the plan has created the
            // key afterwards, it deletes the key again.
            foreign => foreign < self.revision && self.exists(),
        }
    }

    pub(super) fn is_conflict(self, goal: Side) -> bool {
        self.side != goal && !self.needs_write(goal)
    }

    pub(super) fn expected_mod_revision(self) -> i64 {
        if self.exists() { self.revision } else { 0 }
    }

    pub(super) fn after_own_write(self, revision: i64, is_put: bool) -> Self {
        Self {
            side: self.side.other(),
            revision,
            version: if is_put { self.version + 1 } else { 0 },
            sent_after: None,
            ..self
        }
    }

    pub(super) fn after_foreign_write(self, revision: i64) -> Self {
        Self {
            foreign_revision: self.foreign_revision.max(revision),
            ..self
        }
    }

    /// Takes a write from the cluster's history, where a delete has the version 0. `sent_value` is the content of
    /// the write whose outcome is unknown.
    pub(super) fn after_event(self, event: &KeyValue, sent_value: Option<&[u8]>) -> Self {
        if event.mod_revision == self.revision {
            self
        } else if self.is_sent_write(event, sent_value) {
            self.after_own_write(event.mod_revision, sent_value.is_some())
        } else {
            self.after_foreign_write(event.mod_revision)
        }
    }

    fn is_sent_write(self, event: &KeyValue, sent_value: Option<&[u8]>) -> bool {
        let Some(sent_after) = self.sent_after else {
            return false;
        };
        let is_next_write = match self.exists() {
            true => self.foreign_revision < self.revision && event.create_revision <= self.revision,
            false => self.foreign_revision <= sent_after,
        };
        let has_content = match sent_value {
            Some(value) => {
                event.version == self.version + 1 && event.lease == 0 && event.value == value
            }
            None => event.version == 0,
        };
        event.mod_revision > sent_after && is_next_write && has_content
    }

    fn exists(self) -> bool {
        self.version > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(mod_revision: i64, version: i64, value: &'static str) -> KeyValue {
        KeyValue {
            create_revision: mod_revision + 1 - version,
            mod_revision,
            version,
            value: value.into(),
            ..KeyValue::default()
        }
    }

    fn delete(mod_revision: i64) -> KeyValue {
        KeyValue {
            mod_revision,
            ..KeyValue::default()
        }
    }

    #[test]
    fn the_history_decides_the_outcome_of_an_unanswered_create() {
        let leased = KeyValue {
            lease: 1,
            ..put(11, 1, "old")
        };
        let toggled = |at| vec![put(at, 1, "new"), delete(at + 1), put(13, 1, "old")];
        // The flags say whether a resume and an undo write the key.
        for (events, expected) in [
            (vec![], [true, false]),
            (vec![put(11, 1, "old")], [false, true]),
            (vec![put(10, 1, "old")], [false, false]),
            (vec![put(11, 1, "new")], [false, false]),
            (vec![put(12, 2, "old")], [false, false]),
            (vec![leased], [false, false]),
            (vec![put(11, 1, "old"), put(12, 2, "old")], [false, false]),
            (vec![put(11, 1, "old"), delete(12)], [false, false]),
            (toggled(8), [true, true]),
            (toggled(11), [false, false]),
        ] {
            let mut state = KeyState::at_preview(None);
            state.sent_after = Some(10);
            // After a kill, the same events are replayed again.
            for _ in 0..2 {
                state =
                    (events.iter()).fold(state, |it, event| it.after_event(event, Some(b"old")));
                let writes = [Side::Past, Side::Preview].map(|goal| state.needs_write(goal));
                assert_eq!(writes, expected, "{events:?}");
            }
        }
    }

    #[test]
    fn a_recreated_key_is_not_an_unanswered_update() {
        let mut state = KeyState::at_preview(Some(&put(5, 1, "new")));
        state.sent_after = Some(10);
        let mut event = put(20, 2, "old");
        let side = |event: &KeyValue| state.after_event(event, Some(b"old")).side;
        assert_eq!(side(&event), Side::Preview);
        event.create_revision = 5;
        assert_eq!(side(&event), Side::Past);
    }
}

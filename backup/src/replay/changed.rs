//! Remembers the keys that have changed since a base, so that their old writes can be dropped as the base arrives.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use raftery_etcd_file::Record;

use crate::format::Bitmap;

/// Stands for the version of a key before a delete, which only shows that the key existed.
const ANY_VERSION: u32 = u32::MAX;

#[derive(Default)]
pub(super) struct ChangedKeys {
    hashers: [RandomState; 2],
    /// A hash of 96 bits stands for a key, which may be long.
    keys: HashMap<[u32; 3], Changes>,
    /// Marks the last write of each key, among the writes after the base.
    pub(super) newest: Bitmap,
    /// The number of these keys that must exist in the base.
    pub(super) expected_in_base: usize,
}

/// The changes of one key. A key that doesn't exist has version 0.
pub(super) struct Changes {
    base_version: u32,
    version: u32,
    last_position: u32,
}

impl ChangedKeys {
    /// Returns `None` if the write doesn't fit, or doesn't follow from the previous one. Only a survey can go on then.
    pub(super) fn add(&mut self, record: &Record, keys_max: usize) -> Option<()> {
        let last_position = u32::try_from(self.newest.len()).ok()?;
        let version = u32::try_from(record.put.as_ref().map_or(0, |it| it.version)).ok()?;
        let before = match record.put {
            Some(_) => version.checked_sub(1)?,
            None => ANY_VERSION,
        };
        let key = self.hash(&record.key);
        if let Some(known) = self.keys.get_mut(&key) {
            fits(before, known.version.into()).then_some(())?;
            self.newest.set(known.last_position as usize, false);
            (known.version, known.last_position) = (version, last_position);
        } else {
            (self.keys.len() < keys_max).then_some(())?;
            self.expected_in_base += usize::from(before != 0);
            self.keys.insert(
                key,
                Changes {
                    base_version: before,
                    version,
                    last_position,
                },
            );
        }
        self.newest.push(true);
        Some(())
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Changes> {
        self.keys.get(&self.hash(key))
    }

    fn hash(&self, key: &[u8]) -> [u32; 3] {
        let [a, b] = self.hashers.each_ref().map(|it| it.hash_one(key));
        [a as u32, (a >> 32) as u32, b as u32]
    }
}

impl Changes {
    /// Returns true if the first change follows from this version of the key.
    pub(super) fn follow(&self, version: i64) -> bool {
        fits(self.base_version, version)
    }
}

fn fits(expected: u32, version: i64) -> bool {
    match expected {
        ANY_VERSION => version > 0,
        _ => version == i64::from(expected),
    }
}

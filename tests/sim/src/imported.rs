//! The data that runs with an import begin with.

use std::sync::LazyLock;

use raftery_fs::MemFs;
use raftery_state::ImportSource;
use raftery_store::{ImportedPut, ImportedWrite, logical_bytes_of};

use crate::clients::WriteId;
use crate::disk::open_state;
use crate::key::Key;

/// Clients never reach this number. The values from here on fill several segments, and some are packed.
const FIRST_ID: u64 = 3_000_001_900;
const WRITE_COUNT: u64 = 36;

/// The source, and its writes.
pub(crate) static IMPORTED: LazyLock<(ImportSource, Vec<ImportedWrite>)> = LazyLock::new(|| {
    let write = |(revision, (key, id)): (i64, (Key, WriteId))| ImportedWrite {
        position: (revision, 0),
        key: key.name(),
        put: Some(ImportedPut {
            create_revision: 2 + i64::from(key.0),
            version: 1 + (revision - 2) / i64::try_from(Key::COUNT).expect("a few registers"),
            lease: 0,
            value: id.value(),
        }),
    };
    let writes = Vec::from_iter((2..).zip(imported_puts()).map(write));
    let state = open_state(&MemFs::new(0), 0).expect("the disk works");
    let dir = state.store.stage_dir().expect("the store is new");
    let mut stage = dir.create(0).expect("the disk works");
    stage.append(&writes).expect("the disk works");
    let summary = stage.summary();
    let (revision, _) = summary.newest.expect("there are writes");
    let source = ImportSource {
        revision,
        compact_revision: revision / 2,
        writes: WRITE_COUNT,
        bytes: summary.logical_bytes - logical_bytes_of(WRITE_COUNT, 0),
        hash: summary.hash,
        leases: 0,
        leases_hash: 0,
        bump: 0,
    };
    (source, writes)
});

/// Returns the put of each revision from 2 on.
pub(crate) fn imported_puts() -> impl Iterator<Item = (Key, WriteId)> {
    let keys = (0..).map(Key).take(Key::COUNT).cycle();
    keys.zip((0..WRITE_COUNT).map(|number| WriteId(FIRST_ID + 10 * number)))
}

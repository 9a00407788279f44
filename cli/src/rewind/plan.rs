//! An open plan. Its keys and their states are in memory, and its values stay in the file.

use std::collections::HashMap;
use std::fs::{File, TryLockError};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use raftery_client::Selection;

use super::format::{self, Change, Record, Summary};
use super::key_state::{KeyState, Side};

/// The file is locked while this value lives. A key is addressed by its position in `entries`.
pub(super) struct Plan {
    file: File,
    path: PathBuf,
    /// The end of the last complete record.
    end: u64,
    pub(super) summary: Summary,
    pub(super) entries: Vec<Entry>,
    positions: HashMap<Bytes, usize>,
    /// The positions in the order of the writes that lead to `goal`.
    order: Vec<usize>,
    pub(super) goal: Side,
    pub(super) replayed_revision: i64,
    pub(super) is_undo_started: bool,
    /// The keys that differ, but have no entry. The file does not store them.
    pub(super) skipped: Vec<(Skip, Vec<u8>)>,
}

/// The reason for which a plan leaves a key as it is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Skip {
    Leased,
    Changed,
    New,
    DeletedLater,
}

pub(super) struct Entry {
    pub(super) key: Bytes,
    pub(super) state: KeyState,
    /// The cluster refuses the write, or its undo, because of its size. Each run checks this again.
    pub(super) is_too_large: bool,
    pub(super) create_revision: i64,
    value_bytes: [Option<usize>; 2],
    offset: u64,
}

impl Entry {
    pub(super) fn new(change: Change, offset: u64) -> Self {
        Self {
            key: change.key,
            state: change.state,
            is_too_large: false,
            create_revision: change.create_revision,
            value_bytes: change.values.map(|value| value.map(|it| it.len())),
            offset,
        }
    }

    pub(super) fn exists_on(&self, side: Side) -> bool {
        self.value_bytes[side as usize].is_some()
    }

    /// Returns the size of the value before and after the next write.
    pub(super) fn sizes(&self) -> [Option<usize>; 2] {
        [self.state.side, self.state.side.other()].map(|side| self.value_bytes[side as usize])
    }
}

impl Plan {
    pub(super) fn open(path: &Path, goal: Side) -> Result<Self> {
        let file = File::options().read(true).write(true).open(path);
        let plan = (file.map_err(Into::into)).and_then(|it| Self::load(it, path, goal));
        plan.with_context(|| format!("cannot use the plan {}", path.display()))
    }

    /// `path` is only for messages.
    pub(super) fn load(file: File, path: &Path, goal: Side) -> Result<Self> {
        ensure!(file.metadata()?.is_file(), "it is not a regular file");
        if let Err(TryLockError::WouldBlock) = file.try_lock() {
            bail!("another process is using it; wait for that process, or stop it");
        }
        let (mut end, length) = (format::read_version(&file)?, file.metadata()?.len());
        let mut entries = Vec::new();
        let (summary, end) = loop {
            match format::read(&file, end, length)? {
                Some((Record::Change(change), next)) => {
                    entries.push(Entry::new(change, end));
                    end = next;
                }
                Some((Record::Summary(summary), next)) => break (summary, next),
                _ => bail!(
                    "it is incomplete at offset {end}; use a copy of it, or start a new rewind"
                ),
            }
        };
        let mut plan = Self {
            file,
            path: path.to_owned(),
            end,
            positions: entries.iter().map(|it| it.key.clone()).zip(0..).collect(),
            order: write_order(&entries, goal),
            entries,
            goal,
            replayed_revision: summary.preview_revision,
            summary,
            is_undo_started: false,
            skipped: Vec::new(),
        };
        while let Some((record, next)) = format::read(&plan.file, plan.end, length)? {
            plan.apply(&record)?;
            plan.end = next;
        }
        plan.file.set_len(plan.end)?;
        Ok(plan)
    }

    pub(super) fn selection(&self) -> Result<Selection> {
        Selection::new(self.summary.prefixes.clone(), &self.summary.patterns)
    }

    pub(super) fn position(&self, key: &[u8]) -> Option<usize> {
        self.positions.get(key).copied()
    }

    /// Returns the keys that need a write, in the order of the writes.
    pub(super) fn pending(&self) -> Vec<usize> {
        self.select(|it| it.state.needs_write(self.goal) && !it.is_too_large)
    }

    /// Returns the keys with a write whose outcome is unknown.
    pub(super) fn unanswered(&self) -> Vec<usize> {
        self.select(|it| it.state.sent_after.is_some())
    }

    pub(super) fn select(&self, keeps: impl Fn(&Entry) -> bool) -> Vec<usize> {
        let order = self.order.iter().copied();
        order.filter(|at| keeps(&self.entries[*at])).collect()
    }

    /// Returns the value before and after the next write.
    pub(super) fn values(&self, at: usize) -> Result<[Option<Bytes>; 2]> {
        let Entry { offset, state, .. } = self.entries[at];
        let cannot_read = || format!("cannot read the plan {}", self.path.display());
        let record = format::read(&self.file, offset, self.end).with_context(cannot_read)?;
        let Some((Record::Change(mut change), _)) = record else {
            bail!("{}: another process has changed it", cannot_read());
        };
        Ok([state.side, state.side.other()].map(|side| change.values[side as usize].take()))
    }

    pub(super) fn goal_value(&self, at: usize) -> Result<Option<Bytes>> {
        let [before, after] = self.values(at)?;
        Ok(if self.entries[at].state.side == self.goal {
            before
        } else {
            after
        })
    }

    pub(super) fn set_state(&mut self, at: usize, state: KeyState) -> Result<()> {
        match self.entries[at].state == state {
            true => Ok(()),
            false => self.append(&Record::State(at, state)),
        }
    }

    pub(super) fn set_sent_after(&mut self, at: usize, revision: Option<i64>) -> Result<()> {
        let mut state = self.entries[at].state;
        state.sent_after = revision;
        self.set_state(at, state)
    }

    /// The record survives a kill at once, and a power loss after [`Plan::sync`].
    pub(super) fn append(&mut self, record: &Record) -> Result<()> {
        let bytes = format::encode(record)?;
        (self.file.write_all_at(&bytes, self.end)).with_context(|| self.cannot_write())?;
        self.end += bytes.len() as u64;
        self.apply(record)
    }

    pub(super) fn sync(&self) -> Result<()> {
        self.file.sync_all().with_context(|| self.cannot_write())
    }

    fn apply(&mut self, record: &Record) -> Result<()> {
        match *record {
            Record::State(at, state) if at < self.entries.len() => self.entries[at].state = state,
            Record::Replayed(revision) => self.replayed_revision = revision,
            Record::UndoStarted => self.is_undo_started = true,
            Record::State(..) | Record::Change(_) | Record::Summary(_) => {
                bail!("unexpected record at offset {}", self.end)
            }
        }
        Ok(())
    }

    fn cannot_write(&self) -> String {
        format!("cannot write the plan {}", self.path.display())
    }
}

/// Deletes come first, newest key first, because they free quota. The other keys follow in the order of their
/// creation, so that an owner returns before the objects that refer to it. An undo retraces these steps.
fn write_order(entries: &[Entry], goal: Side) -> Vec<usize> {
    let mut order = Vec::from_iter(0..entries.len());
    order.sort_by_key(|at| match entries[*at].value_bytes[Side::Past as usize] {
        Some(_) => entries[*at].create_revision,
        None => -entries[*at].create_revision,
    });
    if goal == Side::Preview {
        order.reverse();
    }
    order
}

/// There must be at least one key.
pub(super) fn common_prefix<'a>(keys: &[&'a [u8]]) -> &'a [u8] {
    let shared = |key: &&[u8]| key.iter().zip(keys[0]).take_while(|(a, b)| a == b).count();
    &keys[0][..keys.iter().map(shared).min().unwrap_or(0)]
}

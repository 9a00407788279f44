//! Compares the past keys with the present ones, and writes the difference into a new plan.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use raftery_client::{is_namespace_or_crd, is_terminating};
use raftery_proto::mvccpb::KeyValue;
use tempfile::{NamedTempFile, TempPath};

use super::format::{self, Change, Record, Summary};
use super::key_state::{KeyState, Side};
use super::plan::{Plan, Skip};

/// The beginnings of Kubernetes' objects: in protobuf, encrypted, compressed, custom resources and their definitions.
const KUBERNETES_PREFIXES: [&[u8]; 5] = [
    b"k8s\0",
    b"k8s:enc:",
    b"\0k8s",
    b"{\"apiVersion\":",
    b"{\"kind\":\"CustomResourceDefinition\"",
];

/// Takes all past keys, then any survivors, and then all present keys.
pub(super) struct Draft {
    path: PathBuf,
    part: NamedTempFile,
    is_exact: bool,
    past_values: File,
    /// The past keys that have not been found in the present yet.
    past: BTreeMap<Vec<u8>, PastKey>,
    skipped: Vec<(Skip, Vec<u8>)>,
    pub(super) summary: Summary,
}

struct PastKey {
    create_revision: i64,
    is_leased: bool,
    is_survivor: bool,
    offset: u64,
    value_bytes: usize,
}

/// The temporary name of a plan. The file is removed unless it is saved.
pub(super) struct Unsaved(TempPath);

impl Draft {
    pub(super) fn create(path: &Path, is_exact: bool) -> Result<Self> {
        ensure!(
            path.symlink_metadata().is_err(),
            "{} exists, and a plan never replaces a file. Choose another file with --plan, or use that one with \
             --resume or --undo",
            path.display()
        );
        let create = || {
            let directory = path.with_file_name(".");
            let mut names = tempfile::Builder::new();
            let part = (names.prefix("rewind-").suffix(".part")).tempfile_in(&directory)?;
            format::write_version(part.as_file())?;
            anyhow::Ok((part, tempfile::tempfile_in(&directory)?))
        };
        let (part, past_values) = create().with_context(|| cannot_write(path))?;
        Ok(Self {
            path: path.to_owned(),
            part,
            is_exact,
            past_values,
            past: BTreeMap::new(),
            skipped: Vec::new(),
            summary: Summary::default(),
        })
    }

    pub(super) fn add_past(&mut self, pair: &KeyValue) -> Result<()> {
        let past = PastKey {
            create_revision: pair.create_revision,
            is_leased: pair.lease != 0,
            is_survivor: false,
            offset: self.past_values.stream_position()?,
            value_bytes: pair.value.len(),
        };
        // A shared key would keep the whole response in memory.
        self.past.insert(pair.key.to_vec(), past);
        (self.past_values.write_all(&pair.value)).with_context(|| cannot_write(&self.path))
    }

    /// Takes the past keys from another plan, whose goal must be the past.
    pub(super) fn add_past_of(&mut self, source: &Plan) -> Result<()> {
        self.summary.past_revision = source.summary.past_revision;
        for (at, entry) in source.entries.iter().enumerate() {
            if let Some(value) = source.goal_value(at)? {
                self.add_past(&KeyValue {
                    key: entry.key.clone(),
                    create_revision: entry.create_revision,
                    value,
                    ..KeyValue::default()
                })?;
            }
        }
        Ok(())
    }

    pub(super) fn has_past_keys(&self) -> bool {
        !self.past.is_empty()
    }

    /// Takes a key that existed at `--deleted-until`. If it is missing now, it stays missing.
    pub(super) fn add_survivor(&mut self, key: &[u8]) {
        if let Some(past) = self.past.get_mut(key) {
            past.is_survivor = true;
        }
    }

    pub(super) fn add_present(&mut self, pair: &KeyValue) -> Result<()> {
        if is_namespace_or_crd(&pair.key) && is_terminating(&pair.value) {
            self.summary.terminating_namespace = Some((pair.key.clone(), pair.mod_revision));
        }
        let past = self.past.remove(&pair.key[..]);
        self.compare(pair.key.clone(), past.as_ref(), Some(pair))
    }

    pub(super) fn finish(mut self) -> Result<(Plan, Unsaved)> {
        while let Some((key, past)) = self.past.pop_first() {
            self.compare(key.into(), Some(&past), None)?;
        }
        let summary = std::mem::take(&mut self.summary);
        self.append(&Record::Summary(summary))?;
        let (file, part) = self.part.into_parts();
        let plan = Plan::load(file, &self.path, Side::Past);
        let mut plan = plan.with_context(|| cannot_write(&self.path))?;
        plan.skipped = self.skipped;
        Ok((plan, Unsaved(part)))
    }

    fn compare(
        &mut self,
        key: Bytes,
        past: Option<&PastKey>,
        present: Option<&KeyValue>,
    ) -> Result<()> {
        let past_value = past.map(|it| self.read_past(it)).transpose()?;
        let values = [present.map(|it| it.value.clone()), past_value];
        if values[0] == values[1] {
            return Ok(());
        }
        let skip = match (past, present) {
            (Some(past), None) if past.is_survivor => Some(Skip::DeletedLater),
            (Some(past), _) if past.is_leased => Some(Skip::Leased),
            (_, Some(present)) if present.lease != 0 => Some(Skip::Leased),
            (Some(_), Some(_)) if !self.is_exact => Some(Skip::Changed),
            (None, Some(_)) if !self.is_exact => Some(Skip::New),
            _ => None,
        };
        if let Some(skip) = skip {
            self.summary.leased_keys += u64::from(skip == Skip::Leased);
            self.summary.changed_keys += u64::from(skip == Skip::Changed);
            self.summary.new_keys += u64::from(skip == Skip::New);
            self.skipped.push((skip, key.to_vec()));
            return Ok(());
        }
        let is_object = |value: &Bytes| KUBERNETES_PREFIXES.iter().any(|it| value.starts_with(it));
        self.summary.has_kubernetes_objects |= values.iter().flatten().any(is_object);
        let present_creation = present.map_or(0, |it| it.create_revision);
        self.append(&Record::Change(Change {
            key,
            create_revision: past.map_or(present_creation, |it| it.create_revision),
            state: KeyState::at_preview(present),
            values,
        }))
    }

    fn read_past(&self, past: &PastKey) -> Result<Bytes> {
        let mut value = vec![0; past.value_bytes];
        let read = self.past_values.read_exact_at(&mut value, past.offset);
        read.with_context(|| cannot_write(&self.path))?;
        Ok(value.into())
    }

    fn append(&mut self, record: &Record) -> Result<()> {
        (self.part.write_all(&format::encode(record)?)).with_context(|| cannot_write(&self.path))
    }
}

impl Unsaved {
    /// Makes the plan durable under its name. Fails if another file has taken that name.
    pub(super) fn save(self, plan: &Plan, path: &Path) -> Result<()> {
        plan.sync()?;
        let named = self.0.persist_noclobber(path).map_err(|it| it.error);
        let synced = named.and_then(|()| File::open(path.with_file_name("."))?.sync_all());
        synced.with_context(|| cannot_write(path))
    }
}

fn cannot_write(path: &Path) -> String {
    format!(
        "cannot write the plan {} (--plan chooses another place)",
        path.display()
    )
}

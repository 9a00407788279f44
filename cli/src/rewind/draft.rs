//! Compares the past keys with the present ones, and writes the difference into a new plan.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use raftery_proto::mvccpb::KeyValue;
use tempfile::{NamedTempFile, TempPath};

use super::format::{self, Change, Record, Summary};
use super::key_state::{KeyState, Side};
use super::plan::Plan;

/// The beginnings of Kubernetes' objects: in protobuf, encrypted, and custom resources.
const KUBERNETES_PREFIXES: [&[u8]; 3] = [b"k8s\0", b"k8s:enc:", b"{\"apiVersion\":"];
const NAMESPACE_PREFIX: &[u8] = b"k8s\0\n\x0f\n\x02v1\x12\tNamespace";
const TERMINATING_PHASE: &[u8] = b"\n\x0bTerminating";

/// Takes all past keys, and then all present ones.
pub(super) struct Draft {
    path: PathBuf,
    part: NamedTempFile,
    is_exact: bool,
    past_values: File,
    /// The past keys that have not been found in the present yet.
    past: BTreeMap<Vec<u8>, PastKey>,
    pub(super) summary: Summary,
}

struct PastKey {
    create_revision: i64,
    is_leased: bool,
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
            summary: Summary::default(),
        })
    }

    pub(super) fn add_past(&mut self, pair: &KeyValue) -> Result<()> {
        let past = PastKey {
            create_revision: pair.create_revision,
            is_leased: pair.lease != 0,
            offset: self.past_values.stream_position()?,
            value_bytes: pair.value.len(),
        };
        if is_terminating_namespace(&pair.value) {
            let key = Bytes::copy_from_slice(&pair.key);
            self.summary.terminating_namespace = Some((key, pair.mod_revision));
        }
        // A shared key would keep the whole response in memory.
        self.past.insert(pair.key.to_vec(), past);
        (self.past_values.write_all(&pair.value)).with_context(|| cannot_write(&self.path))
    }

    pub(super) fn add_present(&mut self, pair: &KeyValue) -> Result<()> {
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
        Ok((
            plan.with_context(|| cannot_write(&self.path))?,
            Unsaved(part),
        ))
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
        if past.is_some_and(|it| it.is_leased) || present.is_some_and(|it| it.lease != 0) {
            self.summary.leased_keys += 1;
            return Ok(());
        }
        if present.is_some() && !self.is_exact {
            match past {
                Some(_) => self.summary.changed_keys += 1,
                None => self.summary.new_keys += 1,
            }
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

fn is_terminating_namespace(value: &[u8]) -> bool {
    value.starts_with(NAMESPACE_PREFIX)
        && (value.windows(TERMINATING_PHASE.len())).any(|it| it == TERMINATING_PHASE)
}

fn cannot_write(path: &Path) -> String {
    format!(
        "cannot write the plan {} (--plan chooses another place)",
        path.display()
    )
}

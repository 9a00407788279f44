//! Reads and converts the store.
//!
//! The new manifest lists all segments as sealed, and its checkpoint is that of the last frame. So the
//! changes that old frames have recorded are never read again, and can stay as they are.

mod manifest;
mod segment;

use std::path::{Path, PathBuf};

use raftery_fs::Fs;
use raftery_state::ClusterState;
use tracing::info;

use self::manifest::{Manifest, SealedSegment};
use self::segment::{DATA_START, Segment};
use crate::checkpoint::{self, LAYOUT_CONVERTED};
use crate::entries::Translator;
use crate::error::{ConvertError, Unknown};
use crate::files;

/// A store that was read completely.
pub(crate) struct OldStore {
    manifest_path: PathBuf,
    segment_dir: PathBuf,
    /// The converted manifest.
    manifest: Manifest,
}

impl OldStore {
    /// Returns `None` if the node ended before it created its store.
    pub(crate) fn read<F: Fs>(
        fs: &F,
        dir: &Path,
        translator: Translator,
    ) -> Result<Option<Self>, ConvertError> {
        let manifest_path = dir.join("manifest");
        files::tidy(fs, dir)?;
        let Some(bytes) = files::read(fs, &manifest_path)? else {
            return Ok(None);
        };
        let manifest = Manifest::decode(&bytes, &manifest_path)?;
        let mut store = Self {
            segment_dir: dir.join(format!("{:016x}", manifest.epoch)),
            manifest_path,
            manifest,
        };
        files::tidy(fs, &store.segment_dir)?;
        if store.manifest.checkpoint.first() != Some(&LAYOUT_CONVERTED) {
            store.replay(fs, translator)?;
        }
        Ok(Some(store))
    }

    /// The files are replaced one at a time.
    pub(crate) fn room_needed(&self) -> u64 {
        let largest = self.manifest.segments.iter().map(|sealed| sealed.bytes);
        largest.max().unwrap_or(0) + self.manifest.encode().len() as u64
    }

    pub(crate) fn convert<F: Fs>(self, fs: &F) -> Result<(), ConvertError> {
        files::replace(fs, &self.manifest_path, &self.manifest.encode())?;
        let segments = &self.manifest.segments;
        for (number, sealed) in (1..).zip(segments) {
            let mut segment = self.read_sealed(fs, sealed)?;
            let (frames, end) = segment.old_frames();
            // If this is damage and not an earlier attempt's work, opening the store finds it.
            if frames.is_empty() {
                continue;
            }
            check_end(&segment, end)?;
            segment.convert_frames(&frames);
            files::replace(fs, &segment.path, &segment.bytes)?;
            info!("converted segment {number} of {}", segments.len());
        }
        Ok(())
    }

    /// Brings the manifest to the state after the last valid frame, by the rules of e2a9e84's recovery.
    fn replay<F: Fs>(&mut self, fs: &F, translator: Translator) -> Result<(), ConvertError> {
        let manifest_place = self.manifest_path.display().to_string();
        let cluster = checkpoint::decode(&self.manifest.checkpoint, translator);
        let mut cluster = cluster.map_err(|why| why.at(&manifest_place))?;
        let listed = self.manifest.segments.clone();
        for (number, sealed) in (1..).zip(&listed) {
            let segment = self.read_sealed(fs, sealed)?;
            let (frames, end) = segment.old_frames();
            check_end(&segment, end)?;
            self.replay_frames(&segment, &frames, &mut cluster, translator)?;
            info!("checked segment {number} of {}", listed.len());
        }
        // The segments that aren't listed may end with writes that were never synced.
        while let Some(segment) =
            Segment::read(fs, &self.segment_dir, self.manifest.next_number, 0)?
            && segment.first_sequence == self.manifest.next_sequence
        {
            let (frames, end) = segment.old_frames();
            self.replay_frames(&segment, &frames, &mut cluster, translator)?;
            if end > DATA_START {
                self.manifest.segments.push(SealedSegment {
                    number: self.manifest.next_number,
                    generation: 0,
                    salt: segment.salt,
                    bytes: end as u64,
                });
            }
            self.manifest.next_number += 1;
            self.manifest.next_sequence += frames.len() as u64;
        }
        if self.manifest.next_sequence < self.manifest.durable_before {
            let reason = "the store ends before its last durable frame";
            return Err(ConvertError::damaged(&self.segment_dir, 0, reason));
        }
        self.manifest.durable_before = self.manifest.next_sequence;
        let encoded = cluster.encode().map_err(Unknown::from);
        self.manifest.checkpoint = encoded.map_err(|why| why.at(&manifest_place))?.into();
        Ok(())
    }

    fn replay_frames(
        &mut self,
        segment: &Segment,
        offsets: &[usize],
        cluster: &mut ClusterState,
        translator: Translator,
    ) -> Result<(), ConvertError> {
        let manifest = &mut self.manifest;
        for &offset in offsets {
            let at = |why: Unknown| why.at(format!("{}: offset {offset}", segment.path.display()));
            let frame = segment.frame(offset).map_err(at)?;
            manifest.revision = manifest.revision.max(frame.revision_max);
            if frame.entry.index <= manifest.applied.index {
                continue;
            }
            manifest.applied = frame.entry;
            manifest.compact_revision = frame.compaction.unwrap_or(manifest.compact_revision);
            if let Some(recorded) = frame.recorded {
                checkpoint::apply_recorded(cluster, frame.entry, recorded, translator)
                    .map_err(at)?;
            }
        }
        Ok(())
    }

    /// Returns the segment without what follows its last frame.
    fn read_sealed<F: Fs>(&self, fs: &F, sealed: &SealedSegment) -> Result<Segment, ConvertError> {
        let (dir, number, generation) = (&self.segment_dir, sealed.number, sealed.generation);
        let segment = Segment::read(fs, dir, number, generation)?
            .filter(|it| it.salt == sealed.salt && it.bytes.len() as u64 >= sealed.bytes);
        let mut segment = segment.ok_or_else(|| {
            let reason = "the file is missing, is too short or has a wrong header";
            ConvertError::damaged(&Segment::path(dir, number, generation), 0, reason)
        })?;
        let bytes = usize::try_from(sealed.bytes).expect("at most the length of a vector");
        segment.bytes.truncate(bytes);
        Ok(segment)
    }
}

fn check_end(sealed: &Segment, end: usize) -> Result<(), ConvertError> {
    if end == sealed.bytes.len() {
        return Ok(());
    }
    let reason = "a durable frame is invalid";
    Err(ConvertError::damaged(&sealed.path, end, reason))
}

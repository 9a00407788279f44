//! Stores the proof that this member's history has diverged, so that it stays quarantined after a restart.
//!
//! The file is named after the lineage. It has no effect once the member continues alone under a new one.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raftery_driver::Divergence;
use raftery_fs::{Fs, RealFs, small};
use raftery_raft::{LogId, LogIndex, MemberId, Term};
use tracing::error;

/// How long to wait before the file is written again, for instance on a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(crate) struct QuarantineFile(PathBuf);

impl QuarantineFile {
    pub(crate) fn new(data_dir: &Path, lineage: u64) -> Self {
        Self(data_dir.join(format!("diverged-{lineage:016x}")))
    }

    /// Returns the stored proof. A damaged file quarantines the member, too.
    pub(crate) fn read(&self, fs: &impl Fs) -> io::Result<Option<Divergence>> {
        let bytes = small::read(fs, &self.0)?;
        Ok(bytes.map(|bytes| parse(&bytes).unwrap_or_default()))
    }

    fn write(&self, fs: &impl Fs, divergence: Divergence) -> io::Result<()> {
        let Divergence {
            leader,
            own,
            theirs,
        } = divergence;
        small::replace(fs, &self.0, format!("{leader} {own} {theirs}\n").as_bytes())
    }

    /// Writes the proof, and repeats that until it succeeds.
    pub(crate) async fn store(self, divergence: Divergence) {
        loop {
            let file = self.clone();
            match tokio::task::spawn_blocking(move || file.write(&RealFs, divergence)).await {
                Ok(Err(error)) => error!(%error, "cannot record the quarantine; will retry"),
                Ok(Ok(())) | Err(_) => return,
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }
}

fn parse(bytes: &[u8]) -> Option<Divergence> {
    let entry = |text: &str| {
        let (index, term) = text.split_once('@')?;
        Some(LogId {
            term: Term(term.parse().ok()?),
            index: LogIndex(index.parse().ok()?),
        })
    };
    let mut words = std::str::from_utf8(bytes).ok()?.split_whitespace();
    Some(Divergence {
        leader: MemberId(u64::from_str_radix(words.next()?, 16).ok()?),
        own: entry(words.next()?)?,
        theirs: entry(words.next()?)?,
    })
}

#[cfg(test)]
mod tests {
    use raftery_fs::MemFs;

    use super::*;

    #[test]
    fn a_proof_holds_for_its_lineage_even_if_it_is_damaged() {
        let (fs, dir) = (MemFs::new(1), Path::new("/data"));
        fs.create_dir_all(dir).unwrap();
        let at = |term, index| LogId {
            term: Term(term),
            index: LogIndex(index),
        };
        let divergence = Divergence {
            leader: MemberId(0xab),
            own: at(3, 300),
            theirs: at(4, 20),
        };
        let file = QuarantineFile::new(dir, 7);
        assert_eq!(file.read(&fs).unwrap(), None);
        file.write(&fs, divergence).unwrap();
        assert_eq!(file.read(&fs).unwrap(), Some(divergence));
        assert_eq!(QuarantineFile::new(dir, 8).read(&fs).unwrap(), None);
        small::replace(&fs, &file.0, b"\xff").unwrap();
        assert!(file.read(&fs).unwrap().is_some());
    }
}

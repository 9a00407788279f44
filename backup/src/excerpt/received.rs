//! Checks that an excerpt is whole, and reads it.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek};

use anyhow::{Context, Result, ensure};
use crc32c::Crc32cReader;
use raftery_client::Change;
use raftery_etcd_file::{Put, Record};
use raftery_proto::mvccpb::KeyValue;

use super::items::{Conclusion, Item};
use crate::format::read_frame;
use crate::survey::Survey;
use crate::workplace::Workplace;

const INCOMPLETE: &str = "the data from the backup is incomplete; run the command again";

/// An excerpt in a temporary file. Its methods block.
pub struct Excerpt {
    /// Its contents and its source.
    pub conclusion: Conclusion,
    file: File,
    /// The number of void items at the start.
    void: usize,
}

impl Excerpt {
    /// Fails if any byte is missing or changed.
    pub fn open(mut file: File) -> Result<Self> {
        file.rewind()?;
        let (mut input, mut count, mut void) = (Crc32cReader::new(BufReader::new(&file)), 0, 0);
        let conclusion = loop {
            let item: Item = read_frame(&mut input)
                .context(INCOMPLETE)?
                .context(INCOMPLETE)?;
            count += 1;
            if item.starts_over {
                void = count;
            }
            if let Some(conclusion) = item.conclusion {
                break conclusion;
            }
        };
        let (expected, mut checksum) = (input.crc32c(), [0; 4]);
        input.read_exact(&mut checksum).context(INCOMPLETE)?;
        ensure!(u32::from_be_bytes(checksum) == expected, INCOMPLETE);
        Ok(Self {
            conclusion,
            file,
            void,
        })
    }

    /// Passes each key that exists at the excerpt's revision to `each`, in the order of their last writes.
    pub fn keys(
        &mut self,
        place: &Workplace,
        mut each: impl FnMut(KeyValue) -> Result<()>,
    ) -> Result<()> {
        let base_revision = self.conclusion.base_revision;
        let records = self.writes()?.map(|item| {
            let KeyValue {
                key,
                mod_revision,
                version,
                ..
            } = item?.pair.unwrap_or_default();
            let put = (version > 0).then(|| Put {
                version,
                ..Put::default()
            });
            Ok(Record {
                revision: mod_revision,
                sub: 0,
                key,
                put,
            })
        });
        let survey = Survey::of(place, records, || Ok(-1), base_revision)?;
        for (at, item) in self.writes()?.enumerate() {
            if let Some(pair) = item?.pair.filter(|_| survey.is_visible_at_end(at)) {
                each(pair)?;
            }
        }
        Ok(())
    }

    /// Returns the changes, oldest first.
    pub fn changes(&mut self) -> Result<impl Iterator<Item = Result<Change>>> {
        Ok(self.writes()?.map(|item| {
            let item = item?;
            let (kind, pair) = (item.kind(), item.pair.unwrap_or_default());
            Ok(Change {
                revision: pair.mod_revision,
                key: pair.key,
                kind,
                unix_ms: item.unix_ms,
            })
        }))
    }

    fn writes(&mut self) -> Result<impl Iterator<Item = io::Result<Item>>> {
        self.file.rewind()?;
        let mut input = BufReader::new(&self.file);
        let items = std::iter::from_fn(move || read_frame::<Item>(&mut input).transpose());
        Ok(items
            .skip(self.void)
            .take_while(|item| !item.as_ref().is_ok_and(|it| it.conclusion.is_some())))
    }
}

//! Chains in a directory, compared with a plain model.

use std::io::Write as _;
use std::sync::{Arc, Mutex};

use fastrand::Rng;
use raftery_proto::mvccpb::{Event, KeyValue};
use tempfile::TempDir;

use super::changed::ChangedKeys;
use super::*;
use crate::bucket::{Bucket, IfAbsent};
use crate::catalog::Moment;
use crate::format::{Fingerprint, Header, OpenRevision};
use crate::keys::Keys;
use crate::name::{Kind, Name};
use crate::workplace::{Reporter, Unit};

struct Chain {
    bucket: Bucket,
    place: Workplace,
    _directory: TempDir,
}

struct Silent;

impl Reporter for Silent {
    fn report(&self, _: &'static str, _: Unit, _: u64, _: u64) {}
    fn note(&self, _: &str) {}
}

#[derive(Default)]
struct Positions(Mutex<Vec<u64>>);

impl Reporter for Positions {
    fn report(&self, _: &'static str, _: Unit, done: u64, _: u64) {
        self.0.lock().unwrap().push(done);
    }
    fn note(&self, _: &str) {}
}

/// Each pair has a key and its new version, which is 0 for a delete. The first revision is 2.
fn writes(pairs: impl IntoIterator<Item = (u8, i64)>) -> Vec<Record> {
    let write = |(revision, (key, version)): (i64, (u8, i64))| Record {
        revision,
        sub: 0,
        key: vec![key].into(),
        put: (version > 0).then(|| Put {
            create_revision: 1,
            version,
            ..Put::default()
        }),
    };
    (2..).zip(pairs).map(write).collect()
}

fn compacted(all: &[Record], at: i64) -> Vec<Record> {
    let is_replaced = |old: &Record| {
        all.iter()
            .any(|it| it.key == old.key && (old.revision + 1..=at).contains(&it.revision))
    };
    let is_kept = |it: &&Record| it.revision >= at || (it.put.is_some() && !is_replaced(it));
    all.iter().filter(is_kept).cloned().collect()
}

impl Chain {
    /// The base has the first writes, and any change to its SHA-256. Objects with changes overlap.
    async fn new(all: &[Record], in_base: usize, sha256_change: u8) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let url = directory.path().display().to_string();
        let bucket = Bucket::open(&url, Keys::default(), IfAbsent::Fail)?;
        let place = Workplace::new(url.into(), Arc::new(Silent))?;
        let any = Name::parse("0001-0000000000000001/point-000000000001-20260105T100000.000Z.zst");
        let name = |kind| Name {
            kind,
            ..any.unwrap()
        };
        let write = |mut writer: SnapshotWriter| {
            for (key, value) in all[..in_base].iter().map(Record::encode) {
                writer.push(&key, &value);
            }
            writer.finish(&Contents {
                compact_revision: -1,
                index: 1,
                term: 1,
                leases: Vec::new(),
                users: Default::default(),
            })
        };
        let (_, pages, mut sha256) =
            write(SnapshotWriter::new(write(SnapshotWriter::measuring()).0));
        sha256[0] ^= sha256_change;
        let (mut file, revision) = (place.file()?, in_base as i64 + 1);
        file.write_all(&[&pages[..], &sha256[..]].concat())?;
        bucket
            .put_base(
                &place,
                name(Kind::Base { revision }),
                Fingerprint::at_origin(revision),
                file,
            )
            .await?;
        for start in (0..all.len()).step_by(4) {
            let some = &all[start..all.len().min(start + 6)];
            let (first, last) = (some[0].revision, some[some.len() - 1].revision);
            let frames = some.iter().flat_map(frame).collect();
            bucket
                .put(
                    &place,
                    name(Kind::Changes { first, last }),
                    Header::default(),
                    frames,
                )
                .await?;
        }
        Ok(Self {
            bucket,
            place,
            _directory: directory,
        })
    }

    async fn fetch(&self, revision: i64) -> Result<Fetched> {
        let history = self.bucket.catalog().await?.histories.remove(0);
        let (_, base) = history.bases().next().unwrap();
        fetch(
            &self.bucket,
            &self.place,
            &history,
            base,
            Moment::Revision(revision),
        )
        .await
    }
}

fn frame(record: &Record) -> bytes::Bytes {
    let put = record.put.clone().unwrap_or_default();
    let mut open = OpenRevision::new(record.revision, 0, false);
    open.push(&Event {
        r#type: record.put.is_none().into(),
        kv: Some(KeyValue {
            key: record.key.clone(),
            create_revision: put.create_revision,
            version: put.version,
            value: put.value,
            ..KeyValue::default()
        }),
        ..Event::default()
    });
    open.finish().frame
}

async fn restore(place: &Workplace, mut fetched: Fetched) -> Result<Vec<Record>> {
    let read = move |place: &Workplace| {
        let mut all = Vec::new();
        fetched.drop_history(place)?;
        fetched.restore(place, VERIFYING, &mut |record| {
            all.push(record);
            Ok(())
        })?;
        Ok(all)
    };
    place.blocking(read).await
}

#[tokio::test]
async fn bitmap_and_survey_give_the_same_records_and_hash() -> Result<()> {
    for seed in 0..30 {
        let (mut rng, mut versions) = (Rng::with_seed(seed), [0; 3]);
        let all = writes((0..12).map(|_| {
            let key = rng.u8(..3);
            let version = &mut versions[usize::from(key)];
            *version = if *version > 0 && rng.bool() {
                0
            } else {
                *version + 1
            };
            (key, *version)
        }));
        let in_base = rng.usize(..=all.len());
        let chain = Chain::new(&all, in_base, 0).await?;
        let all = &all[..rng.usize(in_base..=all.len())];
        let revision = all.len() as i64 + 1;
        let expected = compacted(all, revision);

        let no_files = Workplace::without_files(Arc::new(Silent));
        assert_eq!(
            restore(&no_files, chain.fetch(revision).await?).await?,
            expected,
            "seed {seed}"
        );
        let mut surveyed = chain.fetch(revision).await?;
        surveyed.changes.keys = None;
        assert_eq!(
            restore(&chain.place, surveyed).await?,
            expected,
            "seed {seed}"
        );

        let (compact_revision, is_empty) = (
            rng.i64(1..=revision),
            expected.iter().all(|it| it.put.is_none()),
        );
        let mut hashed = compacted(all, compact_revision);
        hashed.retain(|it| {
            it.revision > compact_revision
                || (it.put.is_some() && (is_empty || expected.contains(it)))
        });
        let right = hashed.iter().fold(crc32c(b"key"), |hash, it| it.hash(hash));
        for hash in [right, !right] {
            let fetched = chain.fetch(revision).await?;
            let compared = chain.place.blocking(move |it| {
                fetched.compare(
                    it,
                    Hash {
                        revision,
                        compact_revision,
                        hash,
                    },
                )
            });
            assert_eq!(compared.await.is_ok(), hash == right, "seed {seed}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_write_that_does_not_follow_is_named() -> Result<()> {
    for last in [(1, 1), (1, 3), (2, 0), (2, 2), (3, 0), (3, 2)] {
        for in_base in [0, 3] {
            let chain = Chain::new(&writes([(1, 1), (2, 1), (2, 0), last]), in_base, 0).await?;
            let error = restore(&chain.place, chain.fetch(5).await?)
                .await
                .unwrap_err();
            assert!(
                error.to_string().contains("revision 5 doesn't follow"),
                "{last:?}: {error}"
            );
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_base_that_was_damaged_before_its_compression_is_refused() -> Result<()> {
    let chain = Chain::new(&writes([(1, 1)]), 1, 1).await?;
    let error = restore(&chain.place, chain.fetch(2).await?)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("SHA-256"), "{error}");
    Ok(())
}

#[tokio::test]
async fn progress_advances_within_large_objects() -> Result<()> {
    let mut all = writes((0..8).map(|key| (key, 1)));
    for put in all.iter_mut().filter_map(|it| it.put.as_mut()) {
        let mut value = vec![0; 200_000];
        fastrand::fill(&mut value);
        put.value = value.into();
    }
    let (chain, positions) = (
        Chain::new(&all, 4, 0).await?,
        Arc::new(Positions::default()),
    );
    let place = Workplace::without_files(Arc::<Positions>::clone(&positions));
    restore(&place, chain.fetch(9).await?).await?;
    let positions = positions.0.lock().unwrap();
    let is_small = |step: &[u64]| (step[0]..step[0] + 200_000).contains(&step[1]);
    assert!(positions.windows(2).all(is_small), "{positions:?}");
    assert!(positions.last() > Some(&1_600_000));
    Ok(())
}

#[test]
fn only_new_keys_count_against_the_limit() {
    let mut keys = ChangedKeys::default();
    let all = writes([(1, 1), (1, 2), (2, 1)]);
    assert!(
        all.iter()
            .map(|it| keys.add(it, 1).is_some())
            .eq([true, true, false])
    );
}

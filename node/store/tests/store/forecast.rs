//! Compares the forecast of an index with the stage that builds it.

use std::path::Path;

use bytes::Bytes;
use raftery_fs::MemFs;
use raftery_store::{ImportedPut, ImportedWrite, IndexForecast, Store, StoreOptions};

const WRITES: u32 = 20_000;

/// Maps the number of a write to the number of its key, and to its lease. A delete has none.
type Shape = fn(u32) -> (u32, Option<i64>);

/// The name, the length of the keys, the writes in each revision, and the writes.
#[rustfmt::skip]
const SHAPES: [(&str, usize, u32, Shape); 10] = [
    ("one key", 8, 1, |_| (0, Some(0))),
    ("long histories", 8, 1, |n| (n % 100, Some(0))),
    ("two writes each", 24, 1, |n| (n / 2, Some(0))),
    ("one write each", 24, 1, |n| (n, Some(0))),
    ("long keys", 600, 1, |n| (n, Some(0))),
    ("single deletes", 24, 1, |n: u32| (n / 2, n.is_multiple_of(2).then_some(0))),
    ("deleted ranges", 24, 2_000, |n| (n % 2_000, (n % 4_000 < 2_000).then_some(0))),
    ("a lease for each key", 24, 1, |n| (n, Some(i64::from(n) << 32))),
    ("shared leases", 24, 1, |n| (n, Some(i64::from(n % 50)))),
    ("changing leases", 24, 1, |n| (n % 500, Some(i64::from(n / 3)))),
];

/// Returns the memory of the stage, and its forecast.
fn stage(
    key_bytes: usize,
    per_revision: u32,
    shape: Shape,
    exact_bytes_max: u64,
) -> (u64, IndexForecast) {
    let mut forecast = IndexForecast::exact_up_to(exact_bytes_max);
    let writes = Vec::from_iter((0..WRITES).map(|number| {
        let (key, lease) = shape(number);
        let key = Bytes::from(format!("{key:0key_bytes$}"));
        let position = (i64::from(number / per_revision) + 2, number % per_revision);
        forecast.add(position, &key, lease);
        let put = lease.map(|lease| ImportedPut {
            create_revision: 2,
            version: 1,
            lease,
            value: Bytes::new(),
        });
        ImportedWrite { position, key, put }
    }));
    let options = StoreOptions {
        segment_bytes: 1 << 20,
        ..StoreOptions::default()
    };
    let store = Store::create(MemFs::new(1), Path::new("/store"), options, Bytes::new()).unwrap();
    let mut stage = store.stage_dir().unwrap().create(1).unwrap();
    stage.append(&writes).unwrap();
    (stage.memory_bytes(), forecast)
}

#[test]
fn a_forecast_closely_bounds_the_memory_of_a_stage() {
    for (name, key_bytes, per_revision, shape) in SHAPES {
        let (real, forecast) = stage(key_bytes, per_revision, shape, u64::MAX);
        let (min, max) = (forecast.min_bytes(), forecast.max_bytes());
        let sizes = [real / 10 * 9, min, real, max, real / 10 * 11];
        assert!(sizes.is_sorted(), "{name}: {sizes:?}");
    }
}

#[test]
fn a_forecast_beyond_its_limit_still_bounds_the_memory() {
    const LIMIT: u64 = 500_000;
    for (name, key_bytes, per_revision, shape) in SHAPES {
        let (real, forecast) = stage(key_bytes, per_revision, shape, LIMIT);
        let sizes = [LIMIT, forecast.min_bytes(), real, forecast.max_bytes()];
        assert!(sizes.is_sorted(), "{name}: {sizes:?}");
    }
}

//! Compares the memory that watchers count for with what they allocate.

use std::time::{Duration, Instant};

use raftery_store::KeyRange;

use crate::*;

const STREAM: StreamId = StreamId(1);
const APPLIED: i64 = 10;
/// The first nodes of trees and tables, which belong to the memory of the stream.
const STREAM_BYTES: i64 = 512;
const WATCHERS: i64 = 2_000;

/// Checks the count after each creation and each cancellation. Returns the highest ratio of allocated to counted bytes.
fn check(start_revision: i64, range: impl Fn(i64) -> KeyRange) -> f64 {
    let mut watchers = Watchers::default();
    watchers.open(STREAM, Duration::MAX);
    let (mut allocated, mut ratio_max) = (0, 0.0_f64);
    for step in 0..2 * WATCHERS {
        let change = allocation_counter::measure(|| {
            if step < WATCHERS {
                let request = WatchRequest::new(range(step), start_revision);
                watchers.create(STREAM, &request, APPLIED, Instant::now());
            } else {
                watchers.cancel(STREAM, step - WATCHERS, APPLIED).unwrap();
            }
        });
        allocated += change.bytes_current;
        let counted = watchers.bytes_of(STREAM) as i64 + STREAM_BYTES;
        assert!(
            allocated <= counted,
            "step {step}: {allocated} bytes count as {counted}"
        );
        if step < WATCHERS {
            ratio_max = ratio_max.max(allocated as f64 / counted as f64);
        }
    }
    ratio_max
}

#[test]
fn watchers_count_for_at_least_what_they_allocate() {
    for width in [8, 1_000] {
        let key = |number: i64| KeyRange::Key(format!("{number:0width$}").into());
        let prefix = |number: i64| {
            KeyRange::from_etcd(
                format!("{number:0width$}/").into(),
                format!("{number:0width$}0").into(),
            )
        };
        for ratio in [check(0, key), check(0, prefix)] {
            assert!(ratio > 0.5, "watchers take only {ratio} of their count");
        }
        check(0, |_| key(0));
        check(0, |number| prefix(number / 2));
        check(APPLIED, key);
    }
}

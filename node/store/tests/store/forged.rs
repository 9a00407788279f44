//! Fuzzes snapshots with valid checksums but nonsensical contents. They must be accepted or
//! rejected without a panic.
//!
//! `RAFTERY_FUZZ_SECONDS=3600` sets the duration; `SEED=n` repeats a single run.

use std::time::{Duration, Instant};

use crate::common::{Generator, create};
use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use fastrand::Rng;
use raftery_fs::MemFs;
use raftery_store::{SnapshotChunk, SnapshotError, SnapshotReceiver};

const HEADER_BYTES: usize = 40;
const SECONDS: u64 = 5;

/// Returns the stream of a small snapshot.
fn stream() -> Vec<u8> {
    let mut node = create(&MemFs::new(1)).unwrap();
    let mut draw = Generator::new(1);
    for _ in 0..60 {
        let entry = draw.entry(node.store.revision());
        node.apply(&entry).unwrap();
    }
    let snapshot = node.snapshot().unwrap();
    let mut stream = Vec::new();
    loop {
        let chunk = snapshot.read_chunk(stream.len() as u64, 3_000).unwrap();
        if chunk.bytes.is_empty() {
            return stream;
        }
        stream.extend_from_slice(&chunk.bytes);
    }
}

/// Changes some bytes, mostly in the header and manifest, then corrects the checksums of both.
fn forge(rng: &mut Rng, stream: &mut [u8]) {
    let manifest = u32::from_le_bytes(stream[12..16].try_into().unwrap());
    let end = HEADER_BYTES + usize::try_from(manifest).unwrap();
    for _ in 0..rng.usize(1..4) {
        let within = if rng.u8(0..8) > 0 { end } else { stream.len() };
        let at = rng.usize(8..within);
        let number: u64 = match rng.u8(0..4) {
            0 => u64::MAX,
            1 => 1 << rng.u32(0..64),
            2 => 0,
            _ => rng.u64(..),
        };
        let bytes = rng.usize(1..=8).min(within - at);
        stream[at..at + bytes].copy_from_slice(&number.to_le_bytes()[..bytes]);
    }
    let crc = crc32c(&stream[HEADER_BYTES..end - 4]);
    stream[end - 4..end].copy_from_slice(&crc.to_le_bytes());
    let crc = crc32c(&stream[..32]);
    stream[32..36].copy_from_slice(&crc.to_le_bytes());
}

fn receive(stream: &[u8], mut receiver: SnapshotReceiver<MemFs>) -> Result<(), SnapshotError> {
    let id = u64::from_le_bytes(stream[16..24].try_into().unwrap());
    for (number, bytes) in stream.chunks(3_000).enumerate() {
        let offset = number as u64 * 3_000;
        let crc = crc32c_append(crc32c(&id.to_le_bytes()), &offset.to_le_bytes());
        receiver.write(&SnapshotChunk {
            snapshot: id,
            offset,
            bytes: Bytes::copy_from_slice(bytes),
            crc: crc32c_append(crc, bytes),
        })?;
    }
    receiver.finish().map(drop)
}

#[test]
fn a_forged_snapshot_is_taken_or_refused_without_a_panic() {
    let sound = stream();
    let run = |seed| {
        let mut rng = Rng::with_seed(seed);
        let mut stream = sound.clone();
        forge(&mut rng, &mut stream);
        let fs = MemFs::new(2);
        let node = create(&fs).unwrap();
        let announced = u64::from_le_bytes(stream[24..32].try_into().unwrap());
        let receiver = node.store.receive_snapshot(announced, 0);
        receiver.is_ok_and(|receiver| receive(&stream, receiver).is_ok())
    };
    if let Ok(seed) = std::env::var("SEED") {
        run(seed.parse().unwrap());
        return;
    }
    let seconds = std::env::var("RAFTERY_FUZZ_SECONDS");
    // Only long runs use new seeds.
    let first = seconds.as_ref().map_or(1, |_| fastrand::u64(..) >> 16);
    let seconds = seconds.map_or(SECONDS, |text| text.parse().unwrap());
    let began = Instant::now();
    let (mut runs, mut taken) = (0, 0);
    while began.elapsed() < Duration::from_secs(seconds) {
        let seed = first + runs;
        let outcome = std::panic::catch_unwind(|| run(seed));
        taken += u64::from(outcome.unwrap_or_else(|_| panic!("SEED={seed} repeats it")));
        runs += 1;
    }
    println!("figure: {runs} forged snapshots, {taken} taken");
    assert!(taken < runs, "all were taken");
}

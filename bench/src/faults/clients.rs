//! The puts of the fault benchmarks, which the rig's writer sends, and the check for lost puts.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::BytesMut;
use raftery_proto::etcdserverpb::RangeRequest;
use raftery_rig::writer::{Pace, Settings, Writer};

use crate::wire::Connection;
use crate::writer::Puts;

/// Number of clients that share a constant rate. Every member gets the same number of clients,
/// whether two or three members are available.
const CLIENT_COUNT: usize = 12;
/// Number of keys, which are written in turn. Reusing them limits the amount of data. There are
/// enough of them that a put can still be read back long after it was acknowledged.
const KEY_COUNT: u64 = 50_000;
const KEY_PREFIX: &str = "faults/";
const KEY_RANGE_END: &str = "faults0";
/// Keys per request when the acknowledged puts are read back.
const KEYS_PER_READ: i64 = 5_000;
/// Each value begins with the put's sequence number, which has this length.
const PUT_NUMBER_BYTES: usize = 8;

/// How many puts the clients send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PutLoad {
    /// A constant number of puts per second, regardless of their results.
    Constant(u32),
    /// A number of concurrent callers, each with one put at a time.
    Callers(u32),
}

/// Starts the clients, spread evenly over the members.
pub(crate) fn start_writer(
    endpoints: Vec<String>,
    load: PutLoad,
    timeout: Duration,
    value_bytes: usize,
) -> Writer {
    let (clients, pace) = match load {
        PutLoad::Constant(per_second) => (CLIENT_COUNT, Pace::Constant(per_second)),
        PutLoad::Callers(callers) => (callers as usize, Pace::ClosedLoop),
    };
    let puts = Puts {
        key: Box::new(|sequence| format!("{KEY_PREFIX}{:08}", sequence % KEY_COUNT)),
        value: Box::new(move |sequence| {
            let mut value = BytesMut::zeroed(value_bytes.max(PUT_NUMBER_BYTES));
            value[..PUT_NUMBER_BYTES].copy_from_slice(&sequence.to_be_bytes());
            value.freeze()
        }),
        shared: HashMap::new(),
    };
    let settings = Settings {
        clients,
        pace,
        timeout,
    };
    puts.start(endpoints, settings)
}

/// Checks whether the puts that were acknowledged between two times can still be read. Returns
/// the number of lost puts and the number of checked puts. Puts whose keys were overwritten
/// since aren't checked.
pub(crate) async fn count_lost_puts(
    writer: &Writer,
    endpoint: &str,
    from: Duration,
    to: Duration,
) -> Result<(u64, u64)> {
    let overwritten = writer.sent().saturating_sub(KEY_COUNT);
    let checked: Vec<u64> = writer
        .history()
        .between(from, to)
        .iter()
        .map(|put| put.sequence)
        .filter(|sequence| *sequence >= overwritten)
        .collect();
    let found = read_put_numbers(endpoint).await?;
    // A later put may have overwritten the key while the keys were read back.
    let is_lost = |sequence: &&u64| {
        let stored = found[(**sequence % KEY_COUNT) as usize];
        stored.is_none_or(|stored| stored < **sequence)
    };
    let lost = checked.iter().filter(is_lost).count();
    Ok((lost as u64, checked.len() as u64))
}

/// Reads all keys. Returns for each key the sequence number of the put that wrote its value.
async fn read_put_numbers(endpoint: &str) -> Result<Vec<Option<u64>>> {
    let mut connection = Connection::open(endpoint, None).await?;
    let mut found = vec![None; KEY_COUNT as usize];
    let mut from = KEY_PREFIX.as_bytes().to_vec();
    loop {
        let request = RangeRequest {
            key: from.into(),
            range_end: KEY_RANGE_END.into(),
            limit: KEYS_PER_READ,
            ..Default::default()
        };
        let page = connection
            .range(&request)
            .await
            .context("cannot read back the acknowledged puts")?;
        for pair in &page.kvs {
            let key = std::str::from_utf8(&pair.key).unwrap_or_default();
            let number = key
                .strip_prefix(KEY_PREFIX)
                .and_then(|key| key.parse().ok());
            let sequence = pair.value.first_chunk().copied().map(u64::from_be_bytes);
            if let Some(entry) = number.and_then(|number: usize| found.get_mut(number)) {
                *entry = sequence;
            }
        }
        match page.kvs.last() {
            Some(last) if page.more => from = [&last.key[..], b"\0"].concat(),
            _ => return Ok(found),
        }
    }
}

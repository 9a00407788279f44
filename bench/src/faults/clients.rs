//! The puts of the fault benchmarks, which the rig's writer sends, and the check for lost puts.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::BytesMut;
use raftery_proto::etcdserverpb::{PutRequest, RangeRequest};
use raftery_rig::writer::{Pace, Protocol, Put, Settings, Writer};

use crate::fault_case::FaultCase;
use crate::wire::Connection;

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
/// Each value begins with the put's sequence number.
const VALUE_BYTES: usize = 256;
const PUTS_PER_SECOND: u32 = 200;
/// Number of callers that each send one put at a time to a leader with a slow disk.
const CALLERS: usize = 32;
/// The timeout of a request during a failover.
pub(super) const FAILOVER_TIMEOUT: Duration = Duration::from_millis(200);
/// The timeout of a put in the other cases, where slow responses count.
const PUT_TIMEOUT: Duration = Duration::from_secs(5);

struct Puts;

impl Protocol for Puts {
    type Connection = Connection;

    async fn connect(&self, endpoint: &str) -> Result<Connection> {
        Connection::open(endpoint, None).await
    }

    fn key(&self, _: usize, sequence: u64) -> String {
        format!("{KEY_PREFIX}{:08}", sequence % KEY_COUNT)
    }

    async fn put(&self, connection: &mut Connection, put: &Put) -> Result<i64> {
        let mut value = BytesMut::zeroed(VALUE_BYTES);
        value[..size_of::<u64>()].copy_from_slice(&put.sequence.to_be_bytes());
        let request = PutRequest {
            key: put.key.clone().into(),
            value: value.freeze(),
            ..Default::default()
        };
        let answer = connection.put(&request).await?;
        Ok(answer.header.unwrap_or_default().revision)
    }
}

/// Starts the clients of a case, spread evenly over the members.
pub(super) fn start_writer(endpoints: Vec<String>, case: FaultCase) -> Writer {
    let constant = Pace::Constant(PUTS_PER_SECOND);
    let (clients, pace, timeout) = match case {
        FaultCase::LeaderKilled | FaultCase::LeaderFrozen => {
            (CLIENT_COUNT, constant, FAILOVER_TIMEOUT)
        }
        FaultCase::Loss => (CLIENT_COUNT, constant, PUT_TIMEOUT),
        FaultCase::LeaderSync200 => (CALLERS, Pace::ClosedLoop, PUT_TIMEOUT),
        // The load generator sends all requests.
        FaultCase::GreedySmall | FaultCase::GreedyLargeNarrow => (0, Pace::ClosedLoop, PUT_TIMEOUT),
    };
    let settings = Settings {
        clients,
        pace,
        timeout,
    };
    Writer::start(Puts, endpoints, settings, |tasks, it| {
        tasks.spawn_local(it.run())
    })
}

/// Returns how many of the puts that were acknowledged between two times cannot be read. Puts whose keys were
/// overwritten since aren't checked.
pub(crate) async fn count_lost_puts(
    writer: &Writer,
    endpoint: &str,
    from: Duration,
    to: Duration,
) -> Result<usize> {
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
    Ok(checked.iter().filter(is_lost).count())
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

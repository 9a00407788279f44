//! The largest values, long lists and bursts of events.

use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::Result;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{SideBySide, System, through_json};
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
use raftery_proto::mvccpb::KeyValue;

use super::super::{delete, everything, put, txn};
use super::exchange::{Exchange, url};

/// With its key, such a value is just below the limit of 1.5 MiB.
const VALUE_BYTES_MAX: usize = (3 << 19) - 100;
const TRANSACTIONS: usize = 40;
const PUTS_PER_TRANSACTION: usize = 125;
const LARGE_KEYS: usize = 4;
const KEYS: usize = TRANSACTIONS * PUTS_PER_TRANSACTION + LARGE_KEYS;

#[test]
fn large_values_lists_and_bursts_are_answered_as_by_etcd() -> Outcome {
    through_json(|| tokio::runtime::Runtime::new()?.block_on(compare()))
}

async fn compare() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    let mut watches = Vec::new();
    for system in [&both.etcd, &both.raftery] {
        let all = r#"{"create_request":{"key":"AA==","range_end":"AA=="}}"#;
        let watch = Exchange::post(&url(system), "watch", all).await?;
        watches.push(tokio::spawn(events(watch, 2 * KEYS + LARGE_KEYS)));
    }
    for number in 0..TRANSACTIONS {
        let write = |key| Request::RequestPut(put(format!("{number}/{key}"), vec![0xfb; key % 7]));
        both.same(txn((0..PUTS_PER_TRANSACTION).map(write).collect()))
            .await
            .raftery?;
    }
    for number in 0..2 * LARGE_KEYS {
        let mut value = vec![0; VALUE_BYTES_MAX - number];
        fastrand::Rng::with_seed(number as u64).fill(&mut value);
        let request = PutRequest {
            prev_kv: true,
            ..put(format!("large/{}", number / 2), value)
        };
        let replace = async |system: &System| {
            Ok(digest(
                system.call(request.clone()).await?.prev_kv.as_slice(),
            ))
        };
        both.compare("a large value", replace).await.raftery?;
    }
    let list = async |system: &System| Ok(digest(&system.call(everything()).await?.kvs));
    assert_eq!(both.compare("all keys", list).await.raftery?.0, KEYS);
    let all = DeleteRangeRequest {
        prev_kv: true,
        ..delete("\0", "\0")
    };
    let remove = async |system: &System| Ok(digest(&system.call(all.clone()).await?.prev_kvs));
    assert_eq!(
        both.compare("all deleted keys", remove).await.raftery?.0,
        KEYS
    );
    let told = tokio::time::timeout(
        std::time::Duration::from_secs(60),
        futures::future::try_join_all(watches),
    );
    let told = told.await??.into_iter().collect::<Result<Vec<_>>>()?;
    assert!(told[0] == told[1], "the events differ");
    Ok(())
}

/// Returns the number and a hash of the pairs, which are too large to be printed.
fn digest(pairs: &[KeyValue]) -> (usize, u64) {
    let mut hasher = DefaultHasher::new();
    pairs.hash(&mut hasher);
    (pairs.len(), hasher.finish())
}

async fn events(mut watch: Exchange, count: usize) -> Result<Vec<serde_json::Value>> {
    let mut events = Vec::new();
    while events.len() < count {
        let mut message = watch.message().await?;
        anyhow::ensure!(message["error"].is_null(), "{message}");
        events.extend(
            message["result"]["events"]
                .as_array_mut()
                .map(std::mem::take)
                .unwrap_or_default(),
        );
    }
    Ok(events)
}

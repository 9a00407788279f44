//! Tests of the KV service's limits.

use std::time::Duration;

use futures::future::join_all;
use raftery_config::NodeConfig;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use tonic::Code;

use crate::testing::{TestMember, run_for};

#[tokio::test]
async fn puts_that_keep_large_values_stop_at_the_quota() {
    const VALUE_BYTES: usize = 256 << 10;
    const FITTING: usize = 8;
    let member = TestMember::with_config(NodeConfig {
        quota_backend_bytes: (FITTING * VALUE_BYTES) as u64,
        ..NodeConfig::default()
    })
    .await;
    let put = async |value: Vec<u8>| {
        let request = pb::PutRequest {
            key: "key".into(),
            ignore_value: value.is_empty(),
            value: value.into(),
            ..Default::default()
        };
        KvClient::new(member.channel()).put(request).await
    };
    put(vec![0; VALUE_BYTES]).await.unwrap();
    let answers = join_all((0..200).map(|_| put(Vec::new()))).await;
    let written = answers.iter().flatten().count();
    assert!((FITTING - 1..2 * FITTING).contains(&written), "{written}");
    for refusal in answers.into_iter().filter_map(Result::err) {
        assert_eq!(refusal.code(), Code::ResourceExhausted, "{refusal}");
    }
}

#[tokio::test]
async fn a_refused_write_raises_an_alarm_until_it_fits() {
    let member = TestMember::with_config(NodeConfig {
        quota_backend_bytes: 1_000_000,
        ..NodeConfig::default()
    })
    .await;
    let has_alarm = || !member.handle.alarms().active().is_empty();
    let wait_for_alarm = async |expected: bool| {
        let reached = async {
            while has_alarm() != expected {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), reached)
            .await
            .unwrap();
    };
    let mut kv = KvClient::new(member.channel());
    let put = |bytes: usize| pb::PutRequest {
        key: "key".into(),
        value: vec![0; bytes].into(),
        ..Default::default()
    };
    for _ in 0..2 {
        kv.put(put(400_000)).await.unwrap();
    }
    assert!(!has_alarm());
    let refusal = kv.put(put(400_000)).await.unwrap_err();
    assert!(refusal.message().contains("space exceeded"), "{refusal}");
    wait_for_alarm(true).await;
    run_for(Duration::from_secs(1)).await;
    assert!(has_alarm());

    let header = kv.put(put(1)).await.unwrap().into_inner().header.unwrap();
    let compaction = pb::CompactionRequest {
        revision: header.revision,
        physical: true,
    };
    kv.compact(compaction).await.unwrap();
    wait_for_alarm(false).await;
}

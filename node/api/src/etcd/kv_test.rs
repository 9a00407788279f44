//! Tests of the KV service's limits.

use futures::future::join_all;
use raftery_config::NodeConfig;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use tonic::Code;

use crate::testing::TestMember;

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

//! A member remembers failures, alarms, administrative requests and slow fsyncs, and warns about its certificates.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use etcd_client::{AlarmAction, AlarmType};
use raftery_e2e::bare::{Cluster, LOOPBACK, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::replace_file;
use raftery_e2e::wait;
use raftery_proto::etcdserverpb::PutRequest;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::insight as pb;
use raftery_proto::insight::insight_client::InsightClient;
use tonic::transport::Endpoint;

use super::{TIMEOUT, insight, log_lines, member, post, requests};
use crate::snapshots::channel;

const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

#[tokio::test(flavor = "multi_thread")]
async fn a_member_remembers_an_incident_after_its_repair() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    let fsync_delay = cluster.directory().join("fsync-delay");
    cluster.set("test-playground-file", &fsync_delay.display().to_string());
    cluster.set("bcrypt-cost", "4");
    cluster.start().await?;
    let node = &cluster.nodes[0];
    let mut client = node.client().await?;
    // On a busy machine, reads can fail while the member starts.
    let start = member(node).await?.recent.context("no sample")?.at_unix_ms;

    // These are mistakes of the sender.
    for (key, value_bytes) in [("", 1), ("key", 1_800_000), ("key", 3_000_000)] {
        assert!(client.put(key, vec![0; value_bytes], None).await.is_err());
    }
    let nospace = AlarmType::Nospace;
    client.alarm(AlarmAction::Activate, nospace, None).await?;
    for _ in 0..2 {
        assert!(client.put("key", "", None).await.is_err());
    }
    let refusal = post(node, "kv/put", r#"{"key":"a2V5"}"#).await?;
    assert!(refusal.contains(NO_SPACE), "{refusal}");
    let during = member(node).await?;
    assert_eq!(counts(&during.recent_failures, start), [(NO_SPACE, 3)]);
    let failed: u64 = during.recent_failures.iter().map(|it| it.count).sum();
    let recent = during.recent.context("no sample")?;
    assert_eq!(u64::from(recent.failed_requests), failed);
    let alarm = pb::Alarm {
        kind: "NOSPACE".to_owned(),
        member: 0,
    };
    assert_eq!(during.all_alarms, std::slice::from_ref(&alarm));
    assert_eq!(served(node).await?.alarms[0].until_unix_ms, None);
    assert!(during.last_term > 0 && during.last_index >= during.commit_index);
    assert_eq!(during.members[0].peer_urls, [node.peer_url()]);
    let process = during.process.context("no process")?;
    assert!(process.connections > 0 && Some(process.connections) < process.connections_max);
    assert!(process.anonymous_bytes > Some(0) && process.anonymous_bytes < process.resident_bytes);
    assert!(process.memory_limit_bytes > process.resident_bytes);

    client.alarm(AlarmAction::Get, nospace, None).await?;
    client.alarm(AlarmAction::Deactivate, nospace, None).await?;
    for revision in [2, 3] {
        client.put("key", "", None).await?;
        client.compact(revision, None).await?;
    }
    assert!(client.member_remove(0xabc).await.is_err());
    post(node, "auth/user/add", r#"{"name":"ann","password":"x"}"#).await?;
    let describe = |it: &pb::Action| {
        let name = it.method.rsplit('/').next().unwrap_or_default();
        format!("{name} {}: {} {}", it.subject, it.count, it.code)
    };
    assert_eq!(
        Vec::from_iter(requests(node).await?.actions.iter().map(describe)),
        [
            "Alarm raise NOSPACE: 1 OK",
            "Alarm disarm NOSPACE: 1 OK",
            "Compact revision 3: 2 OK",
            "MemberRemove member abc: 1 NotFound",
            "UserAdd user ann: 1 OK",
        ]
    );
    let (after, _) = wait::until("the failures are sampled", TIMEOUT, async || {
        let served = served(node).await?;
        let failures = counts(&served.failures, start);
        ensure!(failures == [(NO_SPACE, 3)], "{served:?}");
        Ok(served)
    })
    .await?;
    let sampled: u32 = after.samples.iter().map(|it| it.failed_requests).sum();
    let failed: u64 = after.failures.iter().map(|it| it.count).sum();
    assert_eq!(u64::from(sampled), failed);
    assert_eq!(after.alarms.len(), 1);
    assert_eq!(after.alarms[0].alarm, Some(alarm));
    assert!(after.alarms[0].until_unix_ms >= Some(recent.at_unix_ms));

    replace_file(&fsync_delay, "2500")?;
    let put = PutRequest {
        key: "key".into(),
        ..Default::default()
    };
    wait::until("a client gives up", TIMEOUT, async || {
        let mut kv = KvClient::new(channel(node)?);
        let _ = tokio::time::timeout(Duration::from_millis(1_500), kv.put(put.clone())).await;
        let stalled = member(node).await?;
        let has_given_up = |it: &pb::Failures| it.error.contains("canceled");
        ensure!(stalled.recent_failures.iter().any(has_given_up));
        ensure!(stalled.process.context("no process")?.pending_sync_micros > 500_000);
        Ok(())
    })
    .await?;
    wait::until("a sample has a slow fsync", TIMEOUT, async || {
        let samples = served(node).await?.samples;
        let is_slow = |it: &&pb::Sample| it.sync_mean_micros >= 2_500_000;
        let slow = samples.iter().find(is_slow).context("none is slow")?;
        ensure!(slow.syncs > 0 && slow.sync_p99_micros >= 4_096_000);
        ensure!(slow.resident_bytes > 0 && slow.total_bytes > 0);
        ensure!(samples.iter().any(|it| it.cpu_ms > 0));
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_near_its_expiry_is_logged_and_described() -> Outcome {
    let (now, hour) = (SystemTime::now(), Duration::from_secs(3_600));
    let mut cluster = Cluster::with_tls(1)?;
    let mut profile = cluster.nodes[0].server_profile();
    profile.validity = now - 9 * hour..now + hour;
    let first = cluster.pki().client.issue(&profile)?.certificate()?;
    cluster.start().await?;
    let node = &cluster.nodes[0];
    let warnings = async |count| {
        let logged = async || {
            let lines = log_lines(node, "certificate expires soon")?;
            ensure!(lines.len() == count, "{lines:?}");
            Ok(lines)
        };
        wait::until("the node warns", TIMEOUT, logged).await
    };
    let (lines, _) = warnings(1).await?;
    assert_eq!(lines[0]["port"], "client");
    assert_eq!(lines[0]["certificate"], first.to_string());

    let endpoint = Endpoint::from_shared(node.client_url())?;
    let tls = cluster.pki().user().tls()?;
    let mut insight = InsightClient::new(tls.channel(endpoint, Some(LOOPBACK)));
    let described = insight.member(pb::MemberRequest {}).await?.into_inner();
    let certificates = described.certificates;
    let ports = Vec::from_iter(certificates.iter().map(|it| &it.port));
    assert_eq!(ports, ["client", "peer", "admin"]);
    let times = [
        certificates[0].not_before_unix_ms,
        certificates[0].not_after_unix_ms,
    ];
    let times = times.map(|ms| UNIX_EPOCH + Duration::from_millis(ms));
    assert_eq!(times, [first.not_before, first.not_after]);

    let second = cluster.pki().client.issue(&profile)?.certificate()?;
    let (lines, _) = warnings(2).await?;
    assert_eq!(lines[1]["certificate"], second.to_string());
    Ok(())
}

async fn served(node: &Node) -> Result<pb::ServedResponse> {
    let response = insight(node)?.served(pb::ServedRequest::default()).await?;
    Ok(response.into_inner())
}

fn counts(failures: &[pb::Failures], after_unix_ms: u64) -> Vec<(&str, u64)> {
    let later = failures
        .iter()
        .filter(|it| it.until_unix_ms > after_unix_ms);
    later.map(|it| (&*it.error, it.count)).collect()
}

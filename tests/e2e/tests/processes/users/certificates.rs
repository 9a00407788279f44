//! The common names of certificates as users.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::profile;
use raftery_e2e::wait;
use raftery_proto::etcdserverpb as pb;
use raftery_tls::Usage;

use super::{Caller, DENIED, INVALID_TOKEN, TIMEOUT, next, put, range, refusal, start};

fn with_certificate(cluster: &Cluster, node: usize, name: &str) -> Result<Caller> {
    let profile = profile(name, &[], Usage::Client);
    let files = cluster.pki().client.issue(&profile)?;
    Caller::of(&cluster.nodes[node], Some(&files))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_common_name_is_the_user_unless_there_is_a_token() -> Outcome {
    let cluster = start(Cluster::with_tls(1)?).await?;
    let caller = |name| with_certificate(&cluster, 0, name);
    let (root, alice, stranger) = (caller("root")?, caller("alice")?, caller("Root")?);
    let roots_token = stranger.enable_users().await?;
    root.call(put("b", 0)).await?;
    alice.call(put("a", 0)).await?;
    assert_eq!(refusal(alice.call(put("b", 0)).await), DENIED);
    assert_eq!(refusal(stranger.call(range("a", "")).await), DENIED);

    roots_token.through(&alice).call(put("b", 0)).await?;
    let alices_token = root.log_in("alice").await?;
    assert_eq!(refusal(alices_token.call(put("b", 0)).await), DENIED);
    let delete = pb::AuthUserDeleteRequest {
        name: "alice".into(),
    };
    root.call(delete).await?;
    assert_eq!(refusal(alice.call(put("a", 0)).await), DENIED);
    // The certificate of root doesn't stand in for a token that has ended.
    assert_eq!(refusal(alices_token.call(put("a", 0)).await), INVALID_TOKEN);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn turning_authentication_on_fails_no_request_of_a_root_certificate() -> Outcome {
    const CLIENTS: usize = 6;
    let cluster = start(Cluster::with_tls(3)?).await?;
    let callers = (0..CLIENTS).map(|number| with_certificate(&cluster, number % 3, "root"));
    let callers = callers.collect::<Result<Vec<_>>>()?;
    callers[0].add_users().await?;
    let (rounds, is_done) = (AtomicI64::new(0), AtomicBool::new(false));

    let work = async |(lease, caller): (i64, &Caller)| {
        let key = format!("key {lease}");
        let (_, mut events) = caller.watch(key.clone().into(), Bytes::new()).await?;
        while !is_done.load(Ordering::Relaxed) {
            let grant = pb::LeaseGrantRequest { id: lease, ttl: 60 };
            caller.call(grant).await?;
            caller.call(put(key.clone(), lease)).await?;
            ensure!(next(&mut events).await?.events.len() == 1);
            ensure!(caller.keep_alive(lease).await?.ttl > 0);
            ensure!(caller.call(range(key.clone(), "")).await?.count == 1);
            caller.call(pb::LeaseRevokeRequest { id: lease }).await?;
            ensure!(next(&mut events).await?.events.len() == 1);
            rounds.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    };
    let switch = async {
        for caller in callers.iter().cycle().take(15) {
            let before = rounds.load(Ordering::Relaxed);
            caller.call(pb::AuthEnableRequest {}).await?;
            wait::until("clients go on", TIMEOUT, async || {
                ensure!(rounds.load(Ordering::Relaxed) > before, "no further round");
                Ok(())
            })
            .await?;
            caller.call(pb::AuthDisableRequest {}).await?;
        }
        is_done.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    tokio::try_join!(try_join_all((1..).zip(&callers).map(work)), switch)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn teams_gain_nothing_without_authentication_and_guess_no_lease() -> Outcome {
    let cluster = start(Cluster::with_tls(1)?).await?;
    let root = with_certificate(&cluster, 0, "root")?;
    let mut team = with_certificate(&cluster, 0, "raftery:team:shop:1")?;
    let old_token = root.enable_users().await?.token;
    root.call(pb::AuthDisableRequest {}).await?;
    for token in [None, Some("forged.1".to_owned()), old_token] {
        team.token = token;
        assert_eq!(refusal(team.call(put("a", 0)).await), DENIED);
        assert_eq!(refusal(team.call(range("a", "")).await), DENIED);
        assert_eq!(refusal(team.call(pb::AuthEnableRequest {}).await), DENIED);
    }
    let grant = || root.call(pb::LeaseGrantRequest { id: 0, ttl: 60 });
    let (first, second) = (grant().await?.id, grant().await?.id);
    assert!(first.abs_diff(second) > 1 << 24, "{first:x} {second:x}");
    Ok(())
}

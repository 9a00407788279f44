//! The writes that a rule refuses, and those that it must not affect.

use std::time::Duration;

use anyhow::{Context, ensure};
use etcd_client::{DeleteOptions, LockOptions, PutOptions, Txn, TxnOp};
use futures::future::join_all;
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process, wait};
use raftery_proto::quotas::DeleteRequest;
use tokio::process::Command;
use tonic::Code;

use super::{
    COMPACTIONS, NO_SPACE, TIMEOUT, assert_refused, assert_refused_as,
    check_compacted_without_alarm, counted, keeping_an_hour, key_counts, quotas, set, tenants,
};

const QUOTA_BYTES: usize = 4 << 20;
const VALUE_BYTES: usize = 100_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_fills_or_overwrites_stops_no_other() -> Outcome {
    let mut cluster = keeping_an_hour(3, QUOTA_BYTES)?;
    cluster.set("auto-compaction-at-quota", "true");
    cluster.start().await?;
    set(&cluster, tenants(Some(350_000), None)).await?;
    let (mut loud, mut calm) = (
        cluster.nodes[0].client().await?,
        cluster.nodes[1].client().await?,
    );
    let value = || vec![0; VALUE_BYTES];
    for key in ["/loud/1", "/loud/2", "/loud/3"] {
        loud.put(key, value(), None).await?;
    }
    assert_refused(loud.put("/loud/4", value(), None).await);
    for number in 0..2 * QUOTA_BYTES / VALUE_BYTES {
        tokio::try_join!(
            loud.put("/loud/1", value(), None),
            calm.put(format!("/calm/{number}"), "value", None)
        )?;
    }
    check_compacted_without_alarm(&cluster).await?;

    // The member that takes the put may not have applied the delete yet.
    for _ in 0..10 {
        calm.delete("/loud/3", None).await?;
        loud.put("/loud/4", value(), None).await?;
        loud.delete("/loud/4", None).await?;
        calm.put("/loud/3", value(), None).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_prefix_refuses_each_kind_of_new_key() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let node = &cluster.nodes[0];
    let mut client = node.client().await?;
    client.put("/secret/1", vec![0; 10_000], None).await?;
    set(&cluster, tenants(None, Some(1))).await?;
    let bytes = counted(node).await?.rules[0].prefixes[0].bytes;
    set(&cluster, tenants(Some(bytes), None)).await?;
    let fill = r#"raftery_prefix_quota_fill_ratio{rule="tenants"}"#;
    assert_eq!(node.metric_text(fill).await?, "1.0");

    let lease = client.lease_grant(600, None).await?.id();
    let put = Txn::new().and_then([TxnOp::put("/secret/2", "", None)]);
    assert_refused(client.put("/secret/2", "", None).await);
    assert_refused(client.txn(put.clone()).await);
    assert_refused(client.txn(Txn::new().and_then([TxnOp::txn(put)])).await);
    let leased = LockOptions::new().with_lease(lease);
    // These two services lose the code, as in etcd.
    assert_refused_as(
        Code::Unknown,
        client.lock("/secret/lock", Some(leased)).await,
    );
    assert_refused_as(
        Code::Unknown,
        client.campaign("/secret/leader", "me", lease).await,
    );

    client.put("/secret/1", vec![0; 10_900], None).await?;
    client.put("/secret/1", vec![0; 11_100], None).await?;
    assert_refused(client.put("/secret/1", vec![0; 12_200], None).await);
    let keep = PutOptions::new().with_ignore_value();
    client.put("/secret/1", "", Some(keep)).await?;

    let refusals = r#"raftery_prefix_quota_refusals_total{rule="tenants"}"#;
    assert_eq!(node.metric(refusals).await?, 6);
    assert_eq!(counted(node).await?.rules[0].refusals, 6);
    assert_eq!(node.log().matches("has reached its quota").count(), 1);
    assert!(!node.log().contains("secret"), "the log contains a key");

    let name = "tenants".to_owned();
    quotas(node)?.delete(DeleteRequest { name }).await?;
    client.put("/secret/2", "", None).await?;
    assert!(node.metric_text(fill).await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_count_in_flight_even_after_their_clients_leave() -> Outcome {
    let mut cluster =
        Cluster::started_with_fixed_timers(2, "the leader must outlast a pause of its follower")
            .await?;
    set(&cluster, tenants(None, Some(3))).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let mut client = cluster.nodes[leader].client().await?;
    client.put("/a/first", "", None).await?;
    cluster.nodes[1 - leader].freeze()?;
    for number in 0..6 {
        let put = client.put(format!("/a/{number}"), "", None);
        let _ = tokio::time::timeout(Duration::from_millis(120), put).await;
    }
    cluster.nodes[1 - leader].thaw()?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    client.put("after all others", "", None).await?;
    let all = DeleteOptions::new().with_prefix();
    let written = client.delete("/a/", Some(all)).await?.deleted();
    assert!(written <= 3, "{written} keys");

    let puts =
        (0..20).map(async |number| client.clone().put(format!("/a/{number}"), "", None).await);
    let results = join_all(puts).await;
    results
        .into_iter()
        .filter(Result::is_err)
        .for_each(assert_refused);
    assert_eq!(
        key_counts(&counted(&cluster.nodes[leader]).await?),
        ["tenants /a/ 3"]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_option_or_else_the_rules_turn_compaction_on() -> Outcome {
    for (option, has_rule, compacts) in [
        (Some("true"), false, true),
        (Some("false"), true, false),
        (None, false, false),
    ] {
        let mut cluster = Cluster::new(1)?;
        cluster.set("quota-backend-bytes", &QUOTA_BYTES.to_string());
        if let Some(option) = option {
            cluster.set("auto-compaction-retention", "1h");
            cluster.set("auto-compaction-at-quota", option);
        }
        cluster.start().await?;
        let node = &cluster.nodes[0];
        set(&cluster, tenants(None, Some(1))).await?;
        if !has_rule {
            let name = "tenants".to_owned();
            quotas(node)?.delete(DeleteRequest { name }).await?;
        }
        let (mut client, mut refusal) = (node.client().await?, None);
        for _ in 0..=QUOTA_BYTES / VALUE_BYTES {
            refusal = refusal.or(client.put("/a/1", vec![0; VALUE_BYTES], None).await.err());
        }
        if compacts {
            assert!(refusal.is_none(), "{refusal:?}");
            continue;
        }
        assert!(
            refusal
                .context("all puts have fit")?
                .to_string()
                .contains(NO_SPACE)
        );
        assert_eq!(node.metric(COMPACTIONS).await?, 0);
        if has_rule {
            // The rule is checked before the cluster's quota.
            assert_refused(client.put("/a/2", vec![0; VALUE_BYTES], None).await);
        } else {
            set(&cluster, tenants(None, Some(1))).await?;
            client.put("/a/1", vec![0; VALUE_BYTES], None).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_rule_beside_a_retention_needs_a_choice() -> Outcome {
    let mut cluster = keeping_an_hour(1, QUOTA_BYTES)?;
    cluster.start().await?;
    let node = &cluster.nodes[0];
    wait::until("the rule is refused", TIMEOUT, async || {
        let refusal = quotas(node)?.set(tenants(None, Some(1))).await.err();
        let refusal = refusal.context("the rule was accepted")?;
        let names_flag = refusal.message().contains("--auto-compaction-at-quota");
        ensure!(
            refusal.code() == Code::FailedPrecondition && names_flag,
            "{refusal}"
        );
        Ok(())
    })
    .await?;
    assert_eq!(counted(node).await?.rules, []);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_both_writes_and_asks_for_the_choice() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("quota-backend-bytes", &QUOTA_BYTES.to_string());
    cluster.start().await?;
    set(&cluster, tenants(None, Some(1))).await?;
    let node = &mut cluster.nodes[0];
    node.kill()?;
    node.set("auto-compaction-retention", "1h");
    node.start()?;
    node.serves(TIMEOUT).await?;

    set(&cluster, tenants(None, Some(2))).await?;
    let mut client = cluster.nodes[0].client().await?;
    for _ in 0..=QUOTA_BYTES / VALUE_BYTES {
        client.put("/a/1", vec![0; VALUE_BYTES], None).await?;
    }
    let mut status = Command::new(environment::raftery()?);
    status.args(["status", "--endpoint", &cluster.nodes[0].client_url()]);
    let shown = process::run(&mut status).await?;
    assert!(shown.contains("--auto-compaction-at-quota"), "{shown}");
    Ok(())
}

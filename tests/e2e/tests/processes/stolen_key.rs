//! Attacks on a managed cluster with the certificate and the key of one follower.

mod thief;

use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_client::GetOptions;
use raftery_e2e::bare::{Cluster, LOOPBACK};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use raftery_proto::admin::Member;
use tonic::Code;

use self::thief::{PLANTED_KEY, Thief};
use crate::impostor::check_status;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn a_stolen_key_is_useless_at_another_address() -> Outcome {
    const FOREIGN_ADDRESS: &str = "127.0.0.99";
    let cluster = start_cluster().await?;
    let before = observe(&cluster).await?;
    let thief = Thief::new(&cluster, FOREIGN_ADDRESS).await?;

    let attacks = thief.attack().await?.into_iter();
    let own_name = [
        thief.write().await?,
        thief.raise_term().await,
        thief.lead().await?,
    ];
    for answer in attacks.map(|attack| attack.answer).chain(own_name) {
        // Only errors of the connection have a source.
        assert!(std::error::Error::source(&answer).is_some(), "{answer:?}");
    }
    assert_eq!(observe(&cluster).await?, before);
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let log = cluster.nodes[leader].log();
    assert!(log.contains(&format!("is used from {FOREIGN_ADDRESS}")));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn at_its_address_a_stolen_key_speaks_for_one_member() -> Outcome {
    let mut cluster = start_cluster().await?;
    let before = observe(&cluster).await?;
    let thief = Thief::new(&cluster, LOOPBACK).await?;

    for attack in thief.attack().await? {
        let (code, reason) = attack.expected;
        check_status(&attack.answer, code, reason).map_err(|error| error.context(attack.name))?;
        thief.to_leader.check_reveals_nothing(&attack.answer)?;
    }
    assert_eq!(observe(&cluster).await?, before);

    // The thief's connection works: it can write, as the member can for its clients.
    let mut client = cluster.nodes[0].client().await?;
    wait::until("the thief's write is applied", TIMEOUT, async || {
        check_status(&thief.write().await?, Code::Ok, "accepted")?;
        ensure!(client.get(PLANTED_KEY, None).await?.count() == 1);
        Ok(())
    })
    .await?;

    // The highest term in the member's own name costs one election.
    check_status(&thief.raise_term().await, Code::Ok, "accepted")?;
    wait::until("a leader of a later term is elected", TIMEOUT, async || {
        ensure!(cluster.leader(TIMEOUT).await?.1.term > before[0].term);
        Ok(())
    })
    .await?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    client.put("after", "value", None).await?;
    assert_eq!(observe(&cluster).await?[0].members, before[0].members);
    Ok(())
}

async fn start_cluster() -> Result<Cluster> {
    let mut cluster = Cluster::with_tls(3)?;
    cluster.fix_timers("asserts that the term is unchanged");
    cluster.start_managed().await?;
    let mut client = cluster.nodes[0].client().await?;
    client.put("kept", "value", None).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    Ok(cluster)
}

/// What no attack may change on a member.
#[derive(PartialEq, Debug)]
struct MemberView {
    leader_id: u64,
    term: u64,
    members: Vec<Member>,
    data: Vec<(Vec<u8>, Vec<u8>)>,
}

/// Fails if a member has exited, has lost its vote, or can't write.
async fn observe(cluster: &Cluster) -> Result<Vec<MemberView>> {
    let mut views = Vec::new();
    for node in &cluster.nodes {
        let mut client = node.client().await?;
        client.put("written", "value", None).await?;
        let mut all = client
            .get("", Some(GetOptions::new().with_all_keys()))
            .await?;
        let status = node.admin()?.status().await?;
        ensure!(status.rolled_back.is_empty(), "{}", status.rolled_back);
        let records = status.members.into_iter().map(|member| Member {
            id: member.id,
            name: member.name,
            peer_urls: member.peer_urls,
            client_urls: member.client_urls,
            incarnation: member.incarnation,
            is_learner: member.is_learner,
            ..Member::default()
        });
        views.push(MemberView {
            leader_id: status.leader_id,
            term: status.term,
            members: records.collect(),
            data: all
                .take_kvs()
                .into_iter()
                .map(etcd_client::KeyValue::into_key_value)
                .collect(),
        });
    }
    Ok(views)
}

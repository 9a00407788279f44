//! Users on clusters whose members lag, join, restart and are upgraded.

use anyhow::{Result, ensure};
use bytes::Bytes;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use raftery_proto::authpb::permission::Type;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::alarm_request::AlarmAction;
use tonic::Status;

use super::{Caller, DENIED, INVALID_TOKEN, NO_USER, TIMEOUT, grant, put, range, refusal, start};

/// Returns the leader and a follower as anonymous callers, and the index of that follower.
async fn leader_and_follower(cluster: &Cluster) -> Result<(Caller, Caller, usize)> {
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let follower = (leader + 1) % cluster.nodes.len();
    let caller = |index: usize| Caller::of(&cluster.nodes[index], None);
    Ok((caller(leader)?, caller(follower)?, follower))
}

/// Sends a request to a frozen node and thaws it, so that the request arrives with the entries that it has missed.
async fn thaw_with<T>(node: &mut Node, request: impl Future<Output = T>) -> Result<T> {
    let thaw = async {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        node.thaw()
    };
    let (answer, thawed) = tokio::join!(request, thaw);
    thawed.map(|()| answer)
}

/// Uses a key in one of the ways that members check differently.
async fn use_key(caller: &Caller, key: String, way: usize) -> Result<(), Status> {
    match way % 3 {
        0 => caller.call(put(key, 0)).await.map(drop),
        1 => caller.call(range(key, "")).await.map(drop),
        _ => match caller.watch(key.into(), Bytes::new()).await?.0 {
            response if response.canceled => Err(Status::unknown(response.cancel_reason)),
            _ => Ok(()),
        },
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_on_one_member_holds_at_once_on_another() -> Outcome {
    let mut cluster = start(Cluster::new(3)?).await?;
    let (leader, follower, index) = leader_and_follower(&cluster).await?;
    let node = &mut cluster.nodes[index];
    leader.add_users().await?;
    follower.call(range("a", "")).await?;
    for round in 0..12 {
        node.freeze()?;
        leader.call(pb::AuthEnableRequest {}).await?;
        let root = leader.log_in("root").await?;
        let alice = leader.log_in("alice").await?.through(&follower);
        thaw_with(node, use_key(&alice, "a".into(), round)).await??;

        let key = format!("key {round}");
        node.freeze()?;
        let granted = grant("alice", Type::Readwrite, key.clone(), "");
        root.call(granted).await?;
        thaw_with(node, use_key(&alice, key.clone(), round)).await??;

        // A watcher may be created by the old rights. Its stream ends before it gets a later event.
        node.freeze()?;
        let revoke = pb::AuthRoleRevokePermissionRequest {
            role: "alice".into(),
            key: key.clone().into(),
            range_end: Bytes::new(),
        };
        root.call(revoke).await?;
        let answer = thaw_with(node, use_key(&alice, key, round % 2)).await?;
        assert_eq!(refusal(answer), DENIED, "round {round}");

        node.freeze()?;
        root.call(pb::AuthDisableRequest {}).await?;
        thaw_with(node, use_key(&follower, "z".into(), round)).await??;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_compact_expire_leases_and_forward_changes_with_authentication() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    cluster.set("auto-compaction-mode", "periodic");
    cluster.set("auto-compaction-retention", "1s");
    let mut cluster = start(cluster).await?;
    let (_, follower, _) = leader_and_follower(&cluster).await?;
    let root = follower.enable_users().await?;
    let alice = follower.log_in("alice").await?;

    alice.call(pb::LeaseGrantRequest { id: 1, ttl: 2 }).await?;
    let written = alice.call(put("a", 1)).await?.header.unwrap_or_default();
    wait::until("the lease expires", TIMEOUT, async || {
        ensure!(alice.call(range("a", "")).await?.count == 0, "it exists");
        Ok(())
    })
    .await?;
    wait::until("the history is compacted", TIMEOUT, async || {
        let old = pb::RangeRequest {
            revision: written.revision,
            ..range("a", "")
        };
        let answer = refusal(alice.call(old).await);
        ensure!(answer.ends_with("has been compacted"), "{answer:?}");
        Ok(())
    })
    .await?;

    for (action, expected) in [
        (AlarmAction::Activate, "database space exceeded"),
        (AlarmAction::Deactivate, ""),
    ] {
        let alarm = pb::AlarmRequest {
            action: action.into(),
            member_id: written.member_id,
            alarm: pb::AlarmType::Nospace.into(),
        };
        assert_eq!(refusal(alice.call(alarm).await), DENIED);
        assert_eq!(root.call(alarm).await?.alarms.len(), 1);
        let answer = refusal(alice.call(put("a", 0)).await);
        assert_eq!(answer.rsplit(": ").next(), Some(expected));
    }

    cluster.add_node();
    let new = &mut cluster.nodes[3];
    let add = pb::MemberAddRequest {
        peer_ur_ls: vec![new.peer_url()],
        is_learner: true,
    };
    assert_eq!(refusal(alice.call(add.clone()).await), DENIED);
    let id = root.call(add).await?.member.unwrap_or_default().id;
    new.start()?;
    wait::until("the new member is promoted", TIMEOUT, async || {
        Ok(root.call(pb::MemberPromoteRequest { id }).await?)
    })
    .await?;
    let peer_ur_ls = vec![new.peer_url()];
    let update = pb::MemberUpdateRequest { id, peer_ur_ls };
    root.call(update).await?;
    let (left, _) = wait::until("the new member is removed", TIMEOUT, async || {
        Ok(root.call(pb::MemberRemoveRequest { id }).await?)
    })
    .await?;
    assert_eq!(left.members.len(), 3);
    Ok(())
}

/// Waits until a node serves, and checks that it knows alice's password, token and rights.
async fn check_users(node: &Node, alice: &Caller, revision: u64) -> Result<()> {
    let nobody = Caller::of(node, None)?;
    let (status, _) = wait::until("the node answers", TIMEOUT, async || {
        Ok(nobody.call(pb::AuthStatusRequest {}).await?)
    })
    .await?;
    assert_eq!((status.enabled, status.auth_revision), (true, revision));
    assert_eq!(refusal(nobody.call(range("a", "")).await), NO_USER);
    for alice in [alice.through(&nobody), nobody.log_in("alice").await?] {
        alice.call(put("a", 0)).await?;
        assert_eq!(refusal(alice.call(put("b", 0)).await), DENIED);
    }
    Ok(())
}

/// etcd has lost its users after restarts and after snapshots.
#[tokio::test(flavor = "multi_thread")]
async fn users_survive_restarts_snapshots_and_a_forced_new_cluster() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("segment-bytes", &(1 << 20).to_string());
    let mut cluster = start(cluster).await?;
    let first = &mut cluster.nodes[0];
    let root = Caller::of(first, None)?.enable_users().await?;
    let alice = root.log_in("alice").await?;
    root.add_user("bob").await?;
    let deleted = root.log_in("bob").await?;
    let delete = pb::AuthUserDeleteRequest { name: "bob".into() };
    root.call(delete).await?;
    let revision = root.call(pb::AuthStatusRequest {}).await?.auth_revision;
    let changed = first.admin()?.status().await?.last_index;
    first.kill()?;
    first.start()?;
    check_users(first, &alice, revision).await?;

    wait::until("the users' entries are gone", TIMEOUT, async || {
        let writer = alice.through(&Caller::of(first, None)?);
        for _ in 0..16 {
            let value = vec![7; 500 << 10].into();
            let large = pb::PutRequest {
                value,
                ..put("a", 0)
            };
            writer.call(large).await?;
        }
        // A process that is killed before its first sync of the store never cuts the log.
        let base = first.admin()?.status().await?.base_index;
        ensure!(base > changed, "the running log begins at {base}");
        // After a restart, the log contains only entries that the store may lack.
        first.kill()?;
        first.start()?;
        check_users(first, &alice, revision).await?;
        let base = first.admin()?.status().await?.base_index;
        ensure!(base > changed, "the log begins at {base}");
        Ok(())
    })
    .await?;

    let root = root.through(&Caller::of(first, None)?);
    cluster.add_node();
    let add = pb::MemberAddRequest {
        peer_ur_ls: vec![cluster.nodes[1].peer_url()],
        is_learner: false,
    };
    root.call(add).await?;
    cluster.nodes[1].start()?;
    check_users(&cluster.nodes[1], &alice, revision).await?;
    let log = cluster.nodes[1].log();
    assert!(log.contains("installed the leader's snapshot"));
    let deleted = deleted.through(&Caller::of(&cluster.nodes[1], None)?);
    assert_eq!(refusal(deleted.call(range("a", "")).await), INVALID_TOKEN);

    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    let second = &mut cluster.nodes[1];
    second.set("force-new-cluster", "true");
    second.start()?;
    let nobody = Caller::of(second, None)?;
    let log_in = async || Ok(nobody.log_in("alice").await?);
    let (recovered, _) = wait::until("alice logs in", TIMEOUT, log_in).await?;
    check_users(second, &recovered, revision).await?;
    // Members of the abandoned lineage could still issue such tokens.
    let earlier = alice.through(&nobody);
    assert_eq!(refusal(earlier.call(range("a", "")).await), INVALID_TOKEN);
    Ok(())
}

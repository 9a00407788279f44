//! Tests of messages that a member must refuse from its peers without being disturbed.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::GetOptions;
use raftery_e2e::bare::{Cluster, LOOPBACK};
use raftery_e2e::etcd::unpackable;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::peer_proxy::{PeerProxies, SnapshotFault};
use raftery_e2e::wait;
use raftery_proto::peer::{
    Append, Command, Entry, Handshake, LogId, Message, PeerFrame, PeerNotice, SnapshotChunk, Start,
    entry, message, peer_notice,
};
use tonic::Code;

use crate::impostor::{Impostor, check_status, handshake};

const TIMEOUT: Duration = Duration::from_secs(30);
const PEERS_REFUSED: &str = "raftery_peers_refused_total";
const SNAPSHOTS_REFUSED: &str = "raftery_snapshots_refused_total";

#[tokio::test(flavor = "multi_thread")]
async fn a_spoiled_or_broken_snapshot_is_refused_and_counted_and_a_whole_one_is_taken() -> Outcome {
    /// Number of values of 1 MiB, which need more than one segment of the log.
    const VALUES: usize = 160;
    const INSTALLED: &str = "installed the leader's snapshot";
    let mut cluster = Cluster::with_fixed_timers(3, "a new leader would break off a snapshot")?;
    let proxies = PeerProxies::in_front_of(&mut cluster).await?;
    cluster.start().await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let lagging = (leader + 1) % 3;
    cluster.nodes[lagging].kill()?;
    // The last index that the stopped member can have. Other entries, such as ledger batches, may
    // be appended at any time.
    let had = cluster.nodes[leader].admin()?.status().await?.last_index;

    let mut client = cluster.nodes[leader].client().await?;
    for number in 0..VALUES {
        client
            .put(format!("big-{number}"), unpackable(1 << 20), None)
            .await?;
    }
    // After a restart, the log contains only entries that the store may lack, so the lagging member
    // needs a snapshot.
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        if index != lagging {
            node.kill()?;
            node.start()?;
        }
    }
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let base = cluster.nodes[leader].admin()?.status().await?.base_index;
    assert!(
        base > had,
        "the log still begins at {base}, so the member at {had} needs no snapshot"
    );
    use SnapshotFault::{CutShort, Held, WrongByte};
    proxies.inject_snapshot_faults(lagging, &[WrongByte, CutShort, Held]);
    let node = &mut cluster.nodes[lagging];
    node.start()?;
    wait::until("two snapshots are refused", TIMEOUT, async || {
        let refused = node.metric(SNAPSHOTS_REFUSED).await?;
        ensure!(refused == 2, "{refused} snapshots are refused");
        Ok(())
    })
    .await?;
    let log = node.log();
    for reason in ["checksum mismatch", "truncated: "] {
        assert!(log.contains(reason), "the log doesn't contain {reason:?}");
    }
    assert!(!log.contains(INSTALLED));
    assert!(node.admin()?.status().await?.applied_index <= had);

    proxies.release_snapshots(lagging);
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let node = &mut cluster.nodes[lagging];
    node.serves(TIMEOUT).await?;
    assert!(node.log().contains(INSTALLED));
    assert_eq!(node.metric(SNAPSHOTS_REFUSED).await?, 2);
    let counted = GetOptions::new()
        .with_prefix()
        .with_count_only()
        .with_serializable();
    let mut client = node.client().await?;
    let found = client.get("big-", Some(counted)).await?;
    assert_eq!(usize::try_from(found.count())?, VALUES);
    let first = GetOptions::new().with_serializable();
    let first = client.get("big-0", Some(first)).await?;
    assert_eq!(first.kvs()[0].value(), unpackable(1 << 20).as_bytes());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn what_no_member_of_the_cluster_would_say_is_refused_and_counted_and_changes_nothing()
-> Outcome {
    let mut cluster =
        Cluster::started_with_fixed_timers(3, "sends messages in the leader's name").await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let (leader, status) = cluster.leader(TIMEOUT).await?;
    let index = (leader + 1) % 3;
    let own_status = cluster.nodes[index].admin()?.status().await?;
    let impostor = Impostor::of(&cluster.nodes[index], &own_status, status.member_id).await?;
    let client = &mut cluster.nodes[index].client().await?;
    client.put("kept", "x", None).await?;
    let revision = revision(client).await?;
    let node = &cluster.nodes[index];

    let hello = &impostor.hello;
    let strangers = [
        (
            Handshake {
                cluster_id: hello.cluster_id ^ 1,
                ..hello.clone()
            },
            "cluster ID mismatch",
        ),
        (
            Handshake {
                lineage: hello.lineage ^ 1,
                ..hello.clone()
            },
            "cluster ID mismatch",
        ),
        (
            Handshake {
                to: hello.to ^ 1,
                ..hello.clone()
            },
            "it may use an old URL",
        ),
        (
            Handshake {
                protocol_min: 99,
                protocol_max: 99,
                ..hello.clone()
            },
            "peer protocol 99 to 99",
        ),
        (
            Handshake {
                cluster_version_max: 0,
                ..hello.clone()
            },
            "runs a release before 0.11.0",
        ),
    ];
    let before = node.metric(PEERS_REFUSED).await?;
    for (hello, reason) in &strangers {
        let refused = impostor.send(vec![handshake(hello)]).await;
        check_status(&refused, Code::FailedPrecondition, reason)?;
        impostor.check_reveals_nothing(&refused)?;
    }
    let frames = [
        (unknown_message(), "peer message without a valid body"),
        (message_from_another_member(hello), "on the stream of"),
        (entry(hello, 15 << 20), "entry has 15728640 bytes"),
        (command(13 << 20), "request has 13631488 bytes"),
    ];
    let refused_frames = frames.len();
    for (frame, reason) in frames {
        let refused = impostor.send(vec![handshake(hello), frame]).await;
        check_status(&refused, Code::InvalidArgument, reason)?;
    }
    let refused = impostor
        .send(vec![handshake(hello), entry(hello, 17 << 20)])
        .await;
    check_status(&refused, Code::OutOfRange, "message length")?;
    let counted = node.metric(PEERS_REFUSED).await? - before;
    assert_eq!(counted as usize, strangers.len() + refused_frames + 1);

    let before = node.metric(SNAPSHOTS_REFUSED).await?;
    // A snapshot whose sender falls silent must not block later ones.
    let _silent = impostor.begin_snapshot().await?;
    let chunk = SnapshotChunk {
        offset: 0,
        data: vec![7; 100].into(),
        crc: 0,
    };
    let spoiled = impostor.send_snapshot(1000, vec![chunk]).await;
    check_status(&spoiled, Code::DataLoss, "checksum mismatch")?;
    let broken = impostor.send_snapshot(1000, vec![]).await;
    check_status(&broken, Code::DataLoss, "truncated: 0 of 1000 bytes")?;
    assert_eq!(node.metric(SNAPSHOTS_REFUSED).await? - before, 3);

    // None of this may have changed anything.
    assert_eq!(self::revision(client).await?, revision);
    assert!(!node.log().contains("installed the leader's snapshot"));
    cluster.wait_until_all_ready(TIMEOUT).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let now = cluster.nodes[index].admin()?.status().await?;
    assert_eq!(now.members.len(), 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_members_word_neither_ends_another_nor_takes_its_vote() -> Outcome {
    let mut cluster = Cluster::with_fixed_timers(3, "the member that lies must be a follower")?;
    let proxies = PeerProxies::in_front_of(&mut cluster).await?;
    cluster.start().await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let (liar, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let notice = |kind: peer_notice::Kind| PeerNotice {
        kind: kind.into(),
        cluster_version_max: 99,
        start: Some(Start::default()),
        ..PeerNotice::default()
    };
    let later_start = PeerNotice {
        remembered: Some(Start {
            boot: u64::MAX,
            id: 1,
        }),
        ..notice(peer_notice::Kind::RolledBack)
    };
    let lost_entries = PeerNotice {
        term: 1 << 40,
        acknowledged: 1 << 40,
        ..notice(peer_notice::Kind::RolledBack)
    };
    for (lie, times) in [
        (notice(peer_notice::Kind::Removed), 2),
        (later_start, 4),
        (lost_entries, 2),
    ] {
        tokio::time::timeout(TIMEOUT, proxies.answer_handshakes_with(liar, lie, times)).await??;
        for index in [leader, other] {
            let node = &mut cluster.nodes[index];
            node.serves(TIMEOUT).await?;
            assert_eq!(node.admin()?.status().await?.rolled_back, "");
        }
    }
    proxies.forward_handshakes(liar);
    cluster.wait_until_caught_up(TIMEOUT).await?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handshake_in_another_members_name_does_not_take_its_vote() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let (leader, status) = cluster.leader(TIMEOUT).await?;
    let victim = (leader + 1) % 3;
    let id = cluster.nodes[victim].admin()?.status().await?.member_id;
    let impostor = Impostor::of(&cluster.nodes[leader], &status, id).await?;
    let hello = Handshake {
        boot: u64::MAX,
        start: 1,
        ..impostor.hello.clone()
    };
    let mut client = impostor.client.clone();
    let answers = client.deliver(futures::stream::iter([handshake(&hello)]));
    let answer = answers.await?.into_inner().message().await?;
    answer.context("no answer")?;

    let node = &mut cluster.nodes[victim];
    node.kill()?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    // The leader receives answers from it, so its handshake was accepted.
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let status = cluster.nodes[victim].admin()?.status().await?;
    assert_eq!(status.rolled_back, "");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_in_another_members_name_does_not_cut_off_its_clients() -> Outcome {
    /// The member connects again, which takes a tenth of a second.
    const SHORT_TIMEOUT: Duration = Duration::from_secs(3);
    let cluster = Cluster::started(3).await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    let (leader, status) = cluster.leader(TIMEOUT).await?;
    let victim = (leader + 1) % 3;
    let id = cluster.nodes[victim].admin()?.status().await?.member_id;
    let mut client = cluster.nodes[victim].client().await?;
    client.put("before", "value", None).await?;

    let impostor = Impostor::of(&cluster.nodes[leader], &status, id).await?;
    let frames = futures::stream::iter([handshake(&impostor.hello)]);
    let answers = impostor.client.clone().deliver(frames).await?;
    answers.into_inner().message().await?.context("no answer")?;
    for number in 0..10 {
        let put = client.put(format!("after-{number}"), "value", None);
        tokio::time::timeout(SHORT_TIMEOUT, put).await??;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_is_lost_on_the_way_to_the_leader_is_sent_again() -> Outcome {
    /// Well below the time that a request may take: 5 s and two election timeouts.
    const SHORT_TIMEOUT: Duration = Duration::from_secs(3);
    let mut cluster = Cluster::with_fixed_timers(3, "the proxy of the leader drops the write")?;
    let proxies = PeerProxies::in_front_of(&mut cluster).await?;
    cluster.start().await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let mut client = cluster.nodes[(leader + 1) % 3].client().await?;
    let put = client.put("key", "value", None);
    let lose = async {
        proxies.drop_one_command(leader).await?;
        proxies.cut(leader);
        Ok::<_, anyhow::Error>(std::time::Instant::now())
    };
    // `lose` comes first, so that the proxy drops commands before the put is sent.
    let (cut, put) = tokio::time::timeout(TIMEOUT, async { tokio::join!(lose, put) }).await?;
    let (_, took) = (put?, cut?.elapsed());
    assert!(took < SHORT_TIMEOUT, "{took:?}");
    let read = client.get("key", None).await?;
    assert_eq!(read.kvs().first().context("it is absent")?.version(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_catches_up_from_a_leader_that_has_moved() -> Outcome {
    const NEW_HOST: &str = "127.0.0.21";
    let mut cluster = Cluster::with_tls(3)?;
    cluster.fix_timers("the member that has moved must lead");
    cluster.start().await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let (moved, lagging) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.nodes[lagging].kill()?;

    let node = &cluster.nodes[moved];
    let id = node.admin()?.status().await?.member_id;
    let url = format!("https://{NEW_HOST}:{}", node.node_address().peer_port());
    let mut profile = node.peer_profile();
    profile.hosts = vec![NEW_HOST.to_owned(), LOOPBACK.to_owned()];
    let mut client = cluster.nodes[leader].client().await?;
    // The answer waits for a quorum, which needs the member at its new URL.
    let update = client.member_update(id, [url.clone()]);
    let restart = async {
        wait::until("the new URL is recorded", TIMEOUT, async || {
            let members = cluster.nodes[leader].admin()?.status().await?.members;
            ensure!(members.iter().any(|member| member.peer_urls.contains(&url)));
            Ok(())
        })
        .await?;
        cluster.nodes[moved].kill()?;
        cluster.pki().peer.issue(&profile)?;
        cluster.nodes[moved].set("listen-peer-urls", &url);
        cluster.nodes[moved].start()
    };
    let (updated, restarted) = tokio::join!(update, restart);
    restarted?;
    updated?;
    cluster.nodes[moved].serves(TIMEOUT).await?;
    wait::until("the moved member leads", TIMEOUT, async || {
        let (leader, _) = cluster.leader(TIMEOUT).await?;
        cluster.nodes[leader].admin()?.transfer(id).await
    })
    .await?;

    cluster.nodes[lagging].start()?;
    cluster.nodes[lagging].serves(TIMEOUT).await?;
    Ok(())
}

async fn revision(client: &mut etcd_client::Client) -> Result<i64> {
    let read = client.get("kept", None).await?;
    Ok(read
        .header()
        .context("the answer has no header")?
        .revision())
}

/// Returns a message of an unknown type, as a member of a newer version might send it.
fn unknown_message() -> PeerFrame {
    PeerFrame {
        messages: vec![Message::default()],
        ..PeerFrame::default()
    }
}

fn message_from_another_member(hello: &Handshake) -> PeerFrame {
    let body = message::Body::TimeoutNow(raftery_proto::peer::TimeoutNow {});
    PeerFrame {
        messages: vec![Message {
            from: hello.from ^ 1,
            to: hello.to,
            term: 1 << 40,
            body: Some(body),
            stamp: None,
        }],
        ..PeerFrame::default()
    }
}

fn entry(hello: &Handshake, bytes: usize) -> PeerFrame {
    let at = |index| {
        Some(LogId {
            term: 1 << 40,
            index,
        })
    };
    let append = Append {
        prev: at(1),
        entries: vec![Entry {
            id: at(2),
            payload: Some(entry::Payload::Data(vec![0; bytes].into())),
        }],
        commit: 0,
    };
    PeerFrame {
        messages: vec![Message {
            from: hello.from,
            to: hello.to,
            term: 1 << 40,
            body: Some(message::Body::Append(append)),
            stamp: None,
        }],
        ..PeerFrame::default()
    }
}

fn command(bytes: usize) -> PeerFrame {
    PeerFrame {
        commands: vec![Command {
            term: 1 << 40,
            data: vec![1; bytes].into(),
        }],
        ..PeerFrame::default()
    }
}

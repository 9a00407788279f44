//! Tests of membership changes outside Kubernetes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd::{self, Etcdctl};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{http, wait};

const TIMEOUT: Duration = Duration::from_secs(30);
const READY: &str = "ready to serve client requests";

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_added_and_removed_with_etcdctl_and_a_removed_one_ends() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let etcdctl = cluster.etcdctl();
    etcdctl.run(&["put", "before", "it came"]).await?;
    let mut new_member = add_member(&cluster, &etcdctl, "m4").await?;
    new_member.start()?;
    let id = wait_until_voter(&cluster, &mut new_member).await?;
    let own = etcd::read_locally(&new_member.client_url(), "before").await?;
    assert_eq!(own["before"], "it came");

    // After a crash it resumes with the same member ID.
    new_member.kill()?;
    new_member.start()?;
    new_member.serves(TIMEOUT).await?;
    assert_eq!(new_member.admin()?.status().await?.member_id, id);

    etcdctl
        .run(&["member", "remove", &format!("{id:x}")])
        .await?;
    let status = new_member.process()?.ended(TIMEOUT).await?;
    let code = status
        .code()
        .context("the removed member was killed by a signal")?;
    assert!(
        code > 2,
        "a removed member needs an exit code of its own, not {code}"
    );
    // Its data directory records the removal, so it exits again.
    new_member.start()?;
    let again = new_member.process()?.ended(TIMEOUT).await?;
    assert_eq!(again.code(), Some(code));
    let members = etcdctl.run(&["member", "list"]).await?;
    assert_eq!(members.lines().count(), 3, "{members}");
    for node in &mut cluster.nodes {
        node.serves(TIMEOUT).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_away_follows_a_leader_that_was_added_meanwhile() -> Outcome {
    let mut cluster = Cluster::started_with_fixed_timers(3, "asserts who leads").await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let away = (leader + 1) % 3;
    cluster.nodes[away].kill()?;
    let etcdctl = Etcdctl::new(&[cluster.nodes[leader].client_url()]);
    let mut new_member = add_member(&cluster, &etcdctl, "m4").await?;
    new_member.start()?;
    let id = wait_until_voter(&cluster, &mut new_member).await?;
    etcdctl.run(&["move-leader", &format!("{id:x}")]).await?;

    // The restarted member doesn't know the address of the new leader yet.
    cluster.nodes[away].start()?;
    cluster.nodes[away].serves(TIMEOUT).await?;
    let status = cluster.nodes[away].admin()?.status().await?;
    assert_eq!(status.leader_id, id);
    assert_eq!(status.members.len(), 4);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_members_can_be_added_before_the_first_is_started() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let etcdctl = cluster.etcdctl();
    let mut new_members = Vec::new();
    for name in ["m4", "m5"] {
        new_members.push(add_member(&cluster, &etcdctl, name).await?);
    }
    let third = add_member(&cluster, &etcdctl, "m6").await;
    let refused = third.err().context("a third member was added")?;
    assert!(
        refused.to_string().contains("not enough started members"),
        "{refused:#}"
    );
    for new_member in &mut new_members {
        new_member.start()?;
    }
    for new_member in &mut new_members {
        wait_until_voter(&cluster, new_member).await?;
    }
    cluster.nodes.append(&mut new_members);
    cluster.wait_until_names_published(TIMEOUT).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_living_member_can_not_be_removed_while_another_is_down() -> Outcome {
    let mut cluster =
        Cluster::started_with_fixed_timers(3, "a new leader takes all members for alive").await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let [down, living] = [(leader + 1) % 3, (leader + 2) % 3];
    let id = cluster.nodes[living].admin()?.status().await?.member_id;
    let down_id = cluster.nodes[down].admin()?.status().await?.member_id;
    cluster.nodes[down].kill()?;
    // The leader takes it for alive until an election timeout has passed.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let etcdctl = Etcdctl::new(&[cluster.nodes[leader].client_url()]);
    let remove = async |id| etcdctl.run(&["member", "remove", &format!("{id:x}")]).await;
    let refused = remove(id).await.err().context("it was removed")?;
    assert!(
        refused.to_string().contains("unhealthy cluster"),
        "{refused:#}"
    );
    remove(down_id).await?;
    Ok(())
}

/// Adds a member and returns its node, which isn't started yet.
async fn add_member(cluster: &Cluster, etcdctl: &Etcdctl, name: &str) -> Result<Node> {
    let mut new_member = Node::new(cluster.directory(), name);
    let peer_urls = format!("--peer-urls={}", new_member.peer_url());
    let output = etcdctl.run(&["member", "add", name, &peer_urls]).await?;
    ensure!(output.contains(" added to cluster "), "{output}");
    let members = setting(&output, "ETCD_INITIAL_CLUSTER")?;
    assert_eq!(setting(&output, "ETCD_INITIAL_CLUSTER_STATE")?, "existing");
    new_member.set("initial-cluster", &members);
    new_member.set("initial-cluster-state", "existing");
    new_member.set("initial-cluster-token", "e2e");
    Ok(new_member)
}

/// Waits until a new member votes. Returns its ID.
async fn wait_until_voter(cluster: &Cluster, new_member: &mut Node) -> Result<u64> {
    new_member.serves(TIMEOUT).await?;
    let id = new_member.admin()?.status().await?.member_id;
    wait::until("the new member votes", TIMEOUT, async || {
        let (_, leader) = cluster.leader(TIMEOUT).await?;
        let member = leader.members.iter().find(|member| member.id == id);
        ensure!(
            member.is_some_and(|member| !member.is_learner),
            "{member:?}"
        );
        Ok(())
    })
    .await?;
    Ok(id)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_member_continues_alone_and_gets_new_members() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    // With another follower down, the put is acknowledged only once it is on the first member's disk.
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let follower = if leader == 1 { 2 } else { 1 };
    cluster.nodes.remove(follower).kill()?;
    cluster.etcdctl().run(&["put", "before", "kept"]).await?;
    for node in &mut cluster.nodes {
        node.kill()?;
    }
    cluster.nodes.truncate(1);
    cluster.nodes[0].set("force-new-cluster", "true");
    cluster.nodes[0].start()?;
    cluster.nodes[0].serves(TIMEOUT).await?;
    let etcdctl = cluster.etcdctl();
    assert_eq!(etcdctl.run(&["member", "list"]).await?.lines().count(), 1);

    let mut new_member = add_member(&cluster, &etcdctl, "m4").await?;
    new_member.start()?;
    wait_until_voter(&cluster, &mut new_member).await?;
    let own = etcd::read_locally(&new_member.client_url(), "before").await?;
    assert_eq!(own["before"], "kept");

    // The flag has no effect a second time.
    cluster.nodes[0].kill()?;
    cluster.nodes[0].start()?;
    cluster.nodes[0].serves(TIMEOUT).await?;
    assert_eq!(etcdctl.run(&["member", "list"]).await?.lines().count(), 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_leader_hands_over_and_the_rest_goes_on() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    let (leader, status) = cluster.leader(TIMEOUT).await?;
    let id = format!("{:x}", status.member_id);
    cluster.etcdctl().run(&["member", "remove", &id]).await?;
    let mut removed = cluster.nodes.remove(leader);
    removed.process()?.ended(TIMEOUT).await?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    let etcdctl = Etcdctl::new(&cluster.client_urls());
    etcdctl.run(&["put", "after", "it left"]).await?;
    assert_eq!(etcdctl.run(&["member", "list"]).await?.lines().count(), 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_can_be_removed_right_after_a_change_of_leader() -> Outcome {
    let mut cluster =
        Cluster::started_with_fixed_timers(4, "only the test may move leadership").await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    while cluster.nodes.len() > 2 {
        cluster.wait_until_caught_up(TIMEOUT).await?;
        let (leader, status) = cluster.leader(TIMEOUT).await?;
        let next = (leader + 1) % cluster.nodes.len();
        let next_id = cluster.nodes[next].admin()?.status().await?.member_id;
        let old = cluster.nodes[leader].client().await?;
        let mut new = cluster.nodes[next].client().await?;
        new.get("connected", None).await?;
        old.maintenance_client().move_leader(next_id).await?;
        new.cluster_client().member_remove(status.member_id).await?;
        let mut removed = cluster.nodes.remove(leader);
        removed.process()?.ended(TIMEOUT).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_says_that_it_is_ready_and_is_healthy() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let etcdctl = cluster.etcdctl();
    let mut learner = Node::new(cluster.directory(), "m2");
    let peer_urls = format!("--peer-urls={}", learner.peer_url());
    let output = etcdctl
        .run(&["member", "add", "m2", "--learner", &peer_urls])
        .await?;
    learner.set(
        "initial-cluster",
        &setting(&output, "ETCD_INITIAL_CLUSTER")?,
    );
    learner.set("initial-cluster-state", "existing");
    learner.set("initial-cluster-token", "e2e");
    learner.start()?;
    wait::until("the learner says that it is ready", TIMEOUT, async || {
        ensure!(
            learner.log().contains(READY),
            "the learner hasn't logged it yet"
        );
        Ok(())
    })
    .await?;
    let health = http::get(&format!("{}/health", learner.client_url())).await?;
    assert_eq!(health, (200, r#"{"health":"true","reason":""}"#.to_owned()));
    let (code, ready) = http::get(&format!("{}/readyz", learner.client_url())).await?;
    assert_eq!(code, 503);
    let failed: Vec<_> = ready
        .lines()
        .filter(|line| line.starts_with("[-]"))
        .collect();
    assert_eq!(failed, ["[-]non_learner failed: not supported for learner"]);

    let id = format!("{:x}", learner.admin()?.status().await?.member_id);
    // A learner needs 90 % of the log on its disk. In so short a log, one entry under way is too much.
    let (promoted, _) = wait::until("the learner is in sync", TIMEOUT, async || {
        match etcdctl.run(&["member", "promote", &id]).await {
            Err(error) if error.to_string().contains("in sync with leader") => Err(error),
            answer => Ok(answer),
        }
    })
    .await?;
    promoted?;
    learner.serves(TIMEOUT).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_says_that_it_is_ready_is_listed_with_its_client_urls() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    let node = &mut cluster.nodes[0];
    node.start()?;
    let began = Instant::now();
    while !node.log().contains(READY) {
        assert!(began.elapsed() < TIMEOUT, "the node isn't ready in time");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let listed = node.client().await?.cluster_client().member_list().await?;
    assert_eq!(listed.members()[0].client_urls(), [node.client_url()]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_an_emptied_data_directory_is_refused_by_the_cluster_it_founded() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let node = &mut cluster.nodes[(leader + 1) % 3];
    node.kill()?;
    std::fs::remove_dir_all(&node.data)?;
    node.start()?;
    let status = node.process()?.ended(TIMEOUT).await?;
    assert!(status.code().is_some_and(|code| code != 0), "{status}");
    let log = node.log();
    let last = log.lines().last().unwrap_or_default();
    assert!(
        last.contains("incarnation") || last.contains("member"),
        "the last log line doesn't name the cause: {last}"
    );
    println!("last log line: {last}");

    let (_, after) = cluster.leader(TIMEOUT).await?;
    assert_eq!(after.cluster_id, before.cluster_id);
    assert_eq!(after.members.len(), 3);
    Ok(())
}

/// Returns the value of `NAME="value"` in etcdctl's output.
pub(crate) fn setting(printed: &str, name: &str) -> Result<String> {
    let line = printed
        .lines()
        .find_map(|line| line.strip_prefix(&format!("{name}=")));
    let line = line.with_context(|| format!("{name} is missing in: {printed}"))?;
    Ok(line.trim_matches('"').to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_added_while_the_leader_is_being_replaced() -> Outcome {
    let mut cluster =
        Cluster::started_with_fixed_timers(3, "the request must meet no leader").await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let [asked, voter] = [1, 2].map(|step| (leader + step) % 3);
    cluster.nodes[voter].freeze()?;
    cluster.nodes[leader].kill()?;
    wait::until("the member knows no leader", TIMEOUT, async || {
        ensure!(
            cluster.nodes[asked]
                .metric("etcd_server_has_leader")
                .await?
                == 0
        );
        Ok(())
    })
    .await?;
    let mut client = cluster.nodes[asked].client().await?;
    let options = etcd_client::MemberAddOptions::new().with_is_learner();
    let mut add = std::pin::pin!(client.member_add(["http://127.0.0.1:1"], Some(options)));
    let early = tokio::time::timeout(Duration::from_millis(300), &mut add).await;
    assert!(early.is_err(), "{early:?}");
    cluster.nodes[voter].thaw()?;
    cluster.nodes[leader].start()?;
    assert_eq!(add.await?.member_list().len(), 4);
    Ok(())
}

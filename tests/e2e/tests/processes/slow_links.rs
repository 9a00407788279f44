//! Clients of members whose links are long, narrow or full, or whose connections hang.

mod users;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Client, GetOptions, KeyValue};
use futures::future::{join_all, try_join_all};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::is_soak;
use raftery_e2e::etcd::unpackable;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::{ConnectionKind, Link, Network};
use raftery_e2e::{http, wait};
use tokio::time::{Instant, sleep, timeout, timeout_at};

const MEMBERS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit of a quiet client's call.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between the calls of a quiet client, and after an error of a greedy one.
const PAUSE: Duration = Duration::from_millis(100);
const LEASE_TTL: Duration = Duration::from_secs(10);
/// Go's client waits this long before it opens another stream of renewals.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// A cluster whose members talk through proxies.
struct Proxied {
    cluster: Cluster,
    network: Network,
    leader: usize,
    follower: usize,
    term: u64,
}

impl Proxied {
    async fn start(mut cluster: Cluster) -> Result<Self> {
        let (network, proxy_ports) = Network::between(cluster.node_addresses()).await?;
        cluster.advertise(&proxy_ports);
        cluster.start().await?;
        cluster.wait_until_caught_up(TIMEOUT).await?;
        let (leader, status) = cluster.leader(TIMEOUT).await?;
        Ok(Self {
            cluster,
            network,
            leader,
            follower: (leader + 1) % MEMBERS,
            term: status.term,
        })
    }

    async fn check_same_term(&self) -> Result<()> {
        for node in &self.cluster.nodes {
            let term = node.wait_for_status(TIMEOUT).await?.term;
            ensure!(
                term == self.term,
                "{} went from term {} to {term}",
                node.name,
                self.term
            );
        }
        Ok(())
    }
}

/// A lease whose client knows all members.
struct Lease {
    id: i64,
    /// One for each member, in the order in which they are used.
    clients: Vec<Client>,
    first_member: String,
}

impl Lease {
    async fn grant(cluster: &Cluster, first: usize) -> Result<Self> {
        let mut clients = try_join_all(cluster.nodes.iter().map(Node::client)).await?;
        clients.rotate_left(first);
        let seconds = LEASE_TTL.as_secs() as i64;
        let id = clients[0].lease_grant(seconds, None).await?.id();
        Ok(Self {
            id,
            clients,
            first_member: cluster.nodes[first].name.clone(),
        })
    }

    /// Renews the lease until `end`. Fails if the client gives up, or if the lease has expired.
    async fn hold_until(&self, end: Instant) -> Result<()> {
        let lost = || format!("the lease that began at {} is lost", self.first_member);
        if let Ok(ended) = timeout_at(end, self.renew()).await {
            ended.with_context(lost)?;
        }
        // The first member may lag, and refuse calls.
        let mut client = self.clients[1].clone();
        let left = client.lease_time_to_live(self.id, None).await?.ttl();
        ensure!(left >= 0, "{}: it has expired", lost());
        Ok(())
    }

    /// Renews as Go's client does: after a third of the time to live that the last answer named, and
    /// at the next member only if the stream ends. Gives up after that whole time without an answer.
    async fn renew(&self) -> Result<()> {
        const SILENCE: &str = "no renewal was answered within the time to live";
        let mut deadline = Instant::now() + LEASE_TTL;
        for mut client in self.clients.iter().cycle().cloned() {
            // Opening the stream includes a renewal.
            let opened = timeout_at(deadline, client.lease_keep_alive(self.id)).await;
            if let Ok((mut keeper, mut answers)) = opened.context(SILENCE)? {
                let mut ttl = LEASE_TTL;
                loop {
                    deadline = Instant::now() + ttl;
                    sleep(ttl / 3).await;
                    let renewal = async {
                        keeper.keep_alive().await?;
                        answers.message().await
                    };
                    let answer = timeout_at(deadline, renewal).await.context(SILENCE)?;
                    let Ok(Some(answer)) = answer else { break };
                    ensure!(answer.ttl() > 0, "a renewal found it expired");
                    ttl = Duration::from_secs(answer.ttl().unsigned_abs());
                }
            }
            sleep(RECONNECT_PAUSE).await;
        }
        bail!("the client knows no member")
    }
}

/// Puts a key and reads it back, linearizably.
async fn put_and_get(client: &mut Client, key: &str, value: &str) -> Result<()> {
    let put = timeout(CALL_TIMEOUT, client.put(key, value, None)).await;
    put.context("a put timed out")?.context("a put failed")?;
    let get = timeout(CALL_TIMEOUT, client.get(key, None)).await;
    let answer = get.context("a get timed out")?.context("a get failed")?;
    let found = answer.kvs().first().map(KeyValue::value);
    ensure!(found == Some(value.as_bytes()), "a get missed the put");
    Ok(())
}

/// Makes one small call at a time, on a connection of its own. Fails at the first error.
async fn call_quietly(node: &Node, end: Instant) -> Result<()> {
    let mut client = node.client().await?;
    let key = format!("quiet/{}", node.name);
    let mut round = 0_u32;
    while Instant::now() < end {
        round += 1;
        let done = put_and_get(&mut client, &key, &round.to_string()).await;
        done.with_context(|| format!("round {round} of the quiet client at {}", node.name))?;
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Returns the end of a test's short or long form.
fn end_after(seconds: u64, soak_seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(if is_soak() { soak_seconds } else { seconds })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_distant_follower_serves_puts_and_gets() -> Outcome {
    let proxied = Proxied::start(Cluster::new(MEMBERS)?).await?;
    let one_way = Link::delayed(Duration::from_millis(300));
    proxied.network.isolate(proxied.follower, one_way);
    call_quietly(&proxied.cluster.nodes[proxied.follower], end_after(5, 60)).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_of_a_wide_network_are_ready() -> Outcome {
    let proxied = Proxied::start(Cluster::new(MEMBERS)?).await?;
    let one_way = Link::delayed(Duration::from_millis(300));
    proxied.network.set_all(one_way);
    for node in &proxied.cluster.nodes {
        let url = format!("{}/readyz?verbose", node.client_url());
        let is_ready = async || {
            let (status, page) = http::get_with(&url, None).await?;
            ensure!(status == 200, "{}: {page}", node.name);
            Ok(())
        };
        wait::until("the member is ready", TIMEOUT, is_ready).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_distant_founder_joins_with_tls() -> Outcome {
    let mut cluster = Cluster::with_tls(MEMBERS)?;
    for node in &mut cluster.nodes {
        // The address of the proxies.
        node.set_peer_host("127.0.0.1");
    }
    cluster.renew_certificates()?;
    let (network, proxy_ports) = Network::between(cluster.node_addresses()).await?;
    cluster.advertise(&proxy_ports);
    // A round trip of 600 ms, and a queue.
    network.isolate(2, Link::delayed(Duration::from_millis(550)));
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    put_and_get(&mut cluster.nodes[2].client().await?, "far", "away").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_keeps_its_clients_while_a_value_arrives() -> Outcome {
    let proxied = Proxied::start(Cluster::with_fixed_timers(
        MEMBERS,
        "the slow member must be a follower",
    )?)
    .await?;
    let nodes = &proxied.cluster.nodes;
    let bandwidth = NonZeroU64::new(125_000);
    proxied.network.limit_bandwidth(proxied.follower, bandwidth);
    let mut writer = nodes[proxied.leader].client().await?;
    writer.put("large", unpackable(750_000), None).await?;

    let mut reader = nodes[proxied.follower].client().await?;
    let local = GetOptions::new().with_serializable();
    let arrival = async {
        while reader.get("large", Some(local.clone())).await?.count() == 0 {
            sleep(PAUSE).await;
        }
        anyhow::Ok(())
    };
    timeout(TIMEOUT, arrival).await??;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_overtakes_a_value_that_its_member_forwards() -> Outcome {
    let proxied = Proxied::start(Cluster::with_fixed_timers(
        MEMBERS,
        "the slow member must be a follower",
    )?)
    .await?;
    let follower = &proxied.cluster.nodes[proxied.follower];
    let (mut writer, mut holder) = (follower.client().await?, follower.client().await?);
    let lease = holder.lease_grant(600, None).await?.id();
    let bandwidth = NonZeroU64::new(125_000);
    proxied.network.limit_bandwidth(proxied.follower, bandwidth);
    // It takes 12 s to reach the leader.
    let put = writer.put("large", unpackable(1_500_000), None);
    assert!(timeout(Duration::from_secs(1), put).await.is_err());

    // Opening the stream includes a renewal.
    timeout(TIMEOUT, holder.lease_keep_alive(lease)).await??;
    let mut reader = proxied.cluster.nodes[proxied.leader].client().await?;
    let arrived = reader.get("large", None).await?.count();
    assert_eq!(arrived, 0, "the renewal has waited for the value");
    Ok(())
}

/// One connection that keeps more puts under way than the links carry.
#[derive(Clone, Copy)]
struct Greed {
    /// Bandwidth of each member, in each direction.
    bytes_per_second: u64,
    puts: usize,
    value_bytes: usize,
}

const HUGE_PUTS: Greed = Greed {
    bytes_per_second: 100_000_000 / 8,
    puts: 16,
    value_bytes: 1 << 20,
};
const LARGE_PUTS: Greed = Greed {
    bytes_per_second: 1 << 20,
    puts: 16,
    value_bytes: 256 << 10,
};
const MANY_PUTS: Greed = Greed {
    bytes_per_second: 1 << 20,
    puts: 1000,
    value_bytes: 4 << 10,
};

#[derive(Clone, Copy)]
enum At {
    Leader,
    Follower,
}

impl Greed {
    /// Checks that the quiet clients and the leases of all members go on beside this client.
    async fn check(self, at: At) -> Outcome {
        // The long form has the machine to itself, so its timers can adapt.
        let cluster = match is_soak() {
            true => Cluster::new(MEMBERS)?,
            false => Cluster::with_fixed_timers(MEMBERS, "asserts that the term is unchanged")?,
        };
        let proxied = Proxied::start(cluster).await?;
        let nodes = &proxied.cluster.nodes;
        let greedy = match at {
            At::Leader => &nodes[proxied.leader],
            At::Follower => &nodes[proxied.follower],
        };
        let mut leases = Vec::new();
        for member in 0..MEMBERS {
            leases.push(Lease::grant(&proxied.cluster, member).await?);
            let bandwidth = NonZeroU64::new(self.bytes_per_second);
            proxied.network.limit_bandwidth(member, bandwidth);
        }

        let (began, end) = (Instant::now(), end_after(13, 60));
        let (written_bytes, _, _) = tokio::try_join!(
            self.write_until(greedy, end),
            try_join_all(nodes.iter().map(|node| call_quietly(node, end))),
            try_join_all(leases.iter().map(|lease| lease.hold_until(end))),
        )?;
        proxied.check_same_term().await?;

        // The leader sends each value to both followers.
        let possible_bytes = (end - began).as_secs() * self.bytes_per_second / 2;
        let percent = written_bytes * 100 / possible_bytes;
        println!("figure: the greedy client wrote {percent} % of what the links allow");
        assert!(percent >= 10, "the greedy client starves: {percent} %");
        Ok(())
    }

    /// Returns the bytes of all acknowledged values. Puts may fail.
    async fn write_until(self, node: &Node, end: Instant) -> Result<u64> {
        let client = node.client().await?;
        let written_bytes = &Cell::new(0_u64);
        let callers = (0..self.puts).map(|caller| {
            let mut client = client.kv_client();
            async move {
                while Instant::now() < end {
                    let value = unpackable(self.value_bytes);
                    match client.put(format!("greedy/{caller}"), value, None).await {
                        Ok(_) => written_bytes.set(written_bytes.get() + self.value_bytes as u64),
                        Err(_) => sleep(PAUSE).await,
                    }
                }
            }
        });
        // The puts that are under way at the end are abandoned.
        let _ = timeout_at(end, join_all(callers)).await;
        Ok(written_bytes.get())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn huge_puts_at_the_leader_fail_no_other_client() -> Outcome {
    HUGE_PUTS.check(At::Leader).await
}

#[tokio::test(flavor = "multi_thread")]
async fn huge_puts_at_a_follower_fail_no_other_client() -> Outcome {
    HUGE_PUTS.check(At::Follower).await
}

#[tokio::test(flavor = "multi_thread")]
async fn large_puts_at_the_leader_fail_no_other_client() -> Outcome {
    LARGE_PUTS.check(At::Leader).await
}

#[tokio::test(flavor = "multi_thread")]
async fn large_puts_at_a_follower_fail_no_other_client() -> Outcome {
    LARGE_PUTS.check(At::Follower).await
}

#[tokio::test(flavor = "multi_thread")]
async fn many_puts_at_the_leader_fail_no_other_client() -> Outcome {
    MANY_PUTS.check(At::Leader).await
}

#[tokio::test(flavor = "multi_thread")]
async fn many_puts_at_a_follower_fail_no_other_client() -> Outcome {
    MANY_PUTS.check(At::Follower).await
}

/// Writes 160 KiB a second.
async fn write_steadily(node: &Node, end: Instant) -> Result<()> {
    let mut client = node.client().await?;
    let mut ticks = tokio::time::interval(Duration::from_millis(200));
    while Instant::now() < end {
        ticks.tick().await;
        client.put("steady", unpackable(32 << 10), None).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_renewed_at_a_lagging_follower_lives() -> Outcome {
    let proxied = Proxied::start(Cluster::with_fixed_timers(
        MEMBERS,
        "the slow member must be a follower",
    )?)
    .await?;
    let cluster = &proxied.cluster;
    let lease = Lease::grant(cluster, proxied.follower).await?;
    // The follower may end its streams once it lags by 12 s: after 24 s, or 64 s in the long form.
    let bandwidth = NonZeroU64::new(if is_soak() { 130 << 10 } else { 80 << 10 });
    proxied.network.limit_bandwidth(proxied.follower, bandwidth);
    let end = end_after(36, 120);
    tokio::try_join!(
        write_steadily(&cluster.nodes[proxied.leader], end),
        lease.hold_until(end),
    )?;
    let (_, status) = cluster.leader(TIMEOUT).await?;
    let recent = Some(status.commit_index.saturating_sub(25));
    let is_lagging = status.members.iter().any(|one| one.match_index < recent);
    assert!(is_lagging, "the follower has kept up: {status:?}");
    Ok(())
}

/// Puts one new key after the other, and never repeats a put. Returns the acknowledged keys.
async fn put_unique_keys(mut client: Client, writer: usize, is_done: &Cell<bool>) -> Vec<String> {
    let mut acknowledged = Vec::new();
    let mut sequence = 0_u32;
    while !is_done.get() {
        sequence += 1;
        let key = format!("unique/{writer}/{sequence}");
        if client.put(key.as_str(), "", None).await.is_ok() {
            acknowledged.push(key);
        }
        sleep(PAUSE / 10).await;
    }
    acknowledged
}

/// Checks that a member has each acknowledged put, and has applied no put twice.
async fn check_put_once(node: &Node, acknowledged: &[String]) -> Result<()> {
    let mut client = node.client().await?;
    let all = GetOptions::new().with_prefix();
    let answer = client.get("unique/", Some(all)).await?;
    let twice = answer.kvs().iter().find(|pair| pair.version() != 1);
    ensure!(twice.is_none(), "{} applied twice: {twice:?}", node.name);
    let found: BTreeSet<&[u8]> = answer.kvs().iter().map(KeyValue::key).collect();
    for key in acknowledged {
        ensure!(found.contains(key.as_bytes()), "{} lacks {key}", node.name);
    }
    Ok(())
}

/// Lets connections hang until all members serve again. Then their old bytes arrive after all.
async fn hang_and_release(proxied: &Proxied, member: usize, kind: ConnectionKind) -> Result<()> {
    sleep(PAUSE * 5).await;
    let hanging = proxied.network.hang(member, kind);
    ensure!(hanging > 0, "the member has no {kind:?} connection");
    for node in &proxied.cluster.nodes {
        let what = format!("{} serves puts and gets again", node.name);
        wait::until(&what, TIMEOUT, async || {
            put_and_get(&mut node.client().await?, &node.name, "again").await
        })
        .await?;
    }
    proxied.network.heal();
    sleep(PAUSE * 10).await;
    Ok(())
}

async fn check_hanging(proxied: &Proxied, member: usize, kind: ConnectionKind) -> Result<()> {
    let nodes = &proxied.cluster.nodes;
    let clients = try_join_all(nodes.iter().map(Node::client)).await?;
    let is_done = Cell::new(false);
    let writers = (0..3 * MEMBERS)
        .map(|writer| put_unique_keys(clients[writer % MEMBERS].clone(), writer, &is_done));
    let fault = async {
        let recovered = hang_and_release(proxied, member, kind).await;
        is_done.set(true);
        recovered
    };
    let (acknowledged, recovered) = tokio::join!(join_all(writers), fault);
    recovered?;
    let acknowledged = acknowledged.concat();
    ensure!(!acknowledged.is_empty(), "no put was acknowledged");
    for node in nodes {
        check_put_once(node, &acknowledged).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_resume_when_the_leaders_data_connections_hang() -> Outcome {
    let proxied = Proxied::start(Cluster::new(MEMBERS)?).await?;
    check_hanging(&proxied, proxied.leader, ConnectionKind::Data).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_resume_when_a_followers_control_connections_hang() -> Outcome {
    let proxied = Proxied::start(Cluster::new(MEMBERS)?).await?;
    check_hanging(&proxied, proxied.follower, ConnectionKind::Control).await?;
    Ok(())
}

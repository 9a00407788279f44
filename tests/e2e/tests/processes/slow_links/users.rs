//! Two users share links of 20 Mbit/s. The busy one has 50 writers, first on one connection and then on 50.

use std::cell::Cell;
use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::Result;
use etcd_client::{Client, ConnectOptions, Permission};
use futures::future::join_all;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd::unpackable;
use raftery_e2e::outcome::Outcome;
use tokio::time::{Instant, sleep};

use super::{MEMBERS, PAUSE, Proxied, TIMEOUT};

const PASSWORD: &str = "password";
const WRITERS: usize = 50;
const WARM_UP_TIME: Duration = Duration::from_secs(3);
const MEASURED_TIME: Duration = Duration::from_secs(15);

#[tokio::test(flavor = "multi_thread")]
async fn fifty_connections_do_not_slow_down_another_user() -> Outcome {
    let mut cluster = Cluster::with_fixed_timers(MEMBERS, "all rounds need the same leader")?;
    cluster.set("bcrypt-cost", "4");
    let proxied = Proxied::start(cluster).await?;
    let nodes = &proxied.cluster.nodes;
    add_users(&nodes[proxied.leader]).await?;
    for member in 0..MEMBERS {
        let bandwidth = NonZeroU64::new(20_000_000 / 8);
        proxied.network.limit_bandwidth(member, bandwidth);
    }
    for (role, home) in [("leader", proxied.leader), ("follower", proxied.follower)] {
        let (quiet, only_home) = (&nodes[home], &nodes[home..=home]);
        let with_one = count_quiet_puts(quiet, only_home, 1).await?;
        for members in [only_home, nodes] {
            let with_many = count_quiet_puts(quiet, members, WRITERS).await?;
            println!(
                "figure: a quiet user at the {role} makes {with_one} puts beside one connection, and {with_many} \
                 beside {WRITERS} connections to {} of the members",
                members.len()
            );
            // Each put may take a third longer.
            assert!(with_many >= 20 && with_many * 4 >= with_one * 3);
        }
    }
    proxied.check_same_term().await?;
    Ok(())
}

async fn add_users(node: &Node) -> Result<()> {
    let mut client = node.client().await?;
    for name in ["root", "quiet", "busy"] {
        let own_keys = Permission::read_write(name).with_prefix();
        client.user_add(name, PASSWORD, None).await?;
        client.role_add(name).await?;
        client.role_grant_permission(name, own_keys).await?;
        client.user_grant_role(name, name).await?;
    }
    client.auth_enable().await?;
    Ok(())
}

async fn log_in(node: &Node, user: &str) -> Result<Client> {
    let options = ConnectOptions::new()
        .with_user(user, PASSWORD)
        .with_timeout(TIMEOUT);
    Ok(Client::connect([node.client_url()], Some(options)).await?)
}

/// The busy user spreads its connections over `members`. Only its puts may fail.
async fn count_quiet_puts(home: &Node, members: &[Node], connections: usize) -> Result<u32> {
    let (mut quiet, mut busy) = (log_in(home, "quiet").await?, Vec::new());
    for node in members.iter().cycle().take(connections) {
        busy.push(log_in(node, "busy").await?.kv_client());
    }
    let is_done = &Cell::new(false);
    let writers = busy
        .into_iter()
        .cycle()
        .take(WRITERS)
        .map(|mut client| async move {
            while !is_done.get() {
                if client.put("busy", unpackable(100_000), None).await.is_err() {
                    sleep(PAUSE).await;
                }
            }
        });
    let count = async {
        sleep(WARM_UP_TIME).await;
        let (end, mut puts) = (Instant::now() + MEASURED_TIME, 0);
        while Instant::now() < end {
            quiet.put("quiet", unpackable(30_000), None).await?;
            puts += 1;
        }
        is_done.set(true);
        anyhow::Ok(puts)
    };
    Ok(tokio::try_join!(count, async { Ok(join_all(writers).await) })?.0)
}

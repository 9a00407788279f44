//! Test of a member whose handshake reaches the leader later than its acknowledgements.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::MemberAddOptions;
use raftery_e2e::bare::{Cluster, LOOPBACK, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::profile;
use raftery_e2e::proxy::NodeAddress;
use raftery_e2e::wait;
use raftery_tls::Usage;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A member that can't identify its leader acknowledges entries on the leader's stream until its own is open. For a
/// new learner, it depends on a race whether that goes on during its handshake. Here it always does, because the
/// leader calls with a certificate for another host, as if it had moved.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledgements_that_overtake_a_handshake_are_no_sign_of_a_rollback() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    let elsewhere = profile("elsewhere", &[LOOPBACK], Usage::Client);
    let files = cluster.pki().peer.issue(&elsewhere)?;
    cluster.set("peer-client-cert-file", &files.cert.display().to_string());
    cluster.set("peer-client-key-file", &files.key.display().to_string());
    let proxy = Proxy::in_front_of(&cluster.nodes[0]).await?;
    cluster.advertise(&[proxy.port]);
    cluster.start().await?;

    cluster.add_node();
    let mut client = cluster.nodes[0].client().await?;
    let options = MemberAddOptions::new().with_is_learner();
    let url = cluster.nodes[1].peer_url();
    client.member_add([url], Some(options)).await?;
    cluster.nodes[1].start()?;
    let (leader, learner) = (&cluster.nodes[0], &cluster.nodes[1]);
    let (id, _) = wait::until("the learner has joined", TIMEOUT, async || {
        let status = learner.admin()?.status().await?;
        ensure!(!status.blank, "it is blank");
        Ok(status.member_id)
    })
    .await?;

    proxy.is_open.send_replace(false);
    // The learner builds its handshake before it connects, so the handshake lacks the entry of this write.
    tokio::time::timeout(TIMEOUT, proxy.held.notified()).await?;
    client.put("key", "value", None).await?;
    wait_until_acknowledged(leader, id).await?;
    proxy.is_open.send_replace(true);

    let leader_id = leader.wait_for_status(TIMEOUT).await?.member_id;
    let active = format!("etcd_network_active_peers{{Local=\"{id:x}\",Remote=\"{leader_id:x}\"}}");
    wait::until("the handshake is answered", TIMEOUT, async || {
        ensure!(learner.metric(&active).await? == 1, "it isn't connected");
        Ok(())
    })
    .await?;
    assert_eq!(learner.wait_for_status(TIMEOUT).await?.rolled_back, "");
    // The status forgets a rollback as soon as all voters have responded.
    let log = learner.log();
    assert!(!log.contains("was rolled back"), "{log}");
    Ok(())
}

/// Waits until a member has acknowledged all that is committed now.
async fn wait_until_acknowledged(leader: &Node, id: u64) -> Result<()> {
    let committed = leader.wait_for_status(TIMEOUT).await?.commit_index;
    wait::until("the member has caught up", TIMEOUT, async || {
        let members = leader.admin()?.status().await?.members;
        let member = members.iter().find(|member| member.id == id);
        let matched = member.context("it is no member")?.match_index;
        ensure!(
            matched >= Some(committed),
            "it has acknowledged only {matched:?}"
        );
        Ok(())
    })
    .await?;
    Ok(())
}

/// Forwards connections to a node's peer port. Those that the node opens are not affected.
struct Proxy {
    port: u16,
    /// Closing the proxy ends its connections. New ones wait until it is open again.
    is_open: watch::Sender<bool>,
    /// Notified when a connection has to wait.
    held: Arc<Notify>,
    _server: JoinSet<()>,
}

impl Proxy {
    async fn in_front_of(node: &Node) -> Result<Self> {
        let (host, address) = (node.peer_host().to_owned(), node.node_address());
        let listener = TcpListener::bind((host.as_str(), 0)).await?;
        let port = listener.local_addr()?.port();
        let (is_open, changes) = watch::channel(true);
        let held = Arc::new(Notify::new());
        let notify = Arc::clone(&held);
        let mut server = JoinSet::new();
        server.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                if let Ok((caller, _)) = listener.accept().await {
                    if !*changes.borrow() {
                        notify.notify_one();
                    }
                    let address = Arc::clone(&address);
                    connections.spawn(forward(caller, host.clone(), address, changes.clone()));
                }
            }
        });
        Ok(Self {
            port,
            is_open,
            held,
            _server: server,
        })
    }
}

async fn forward(
    mut caller: TcpStream,
    host: String,
    address: Arc<NodeAddress>,
    mut is_open: watch::Receiver<bool>,
) -> Result<()> {
    is_open.wait_for(|is_open| *is_open).await?;
    let mut node = TcpStream::connect((host, address.peer_port())).await?;
    tokio::select! {
        _ = tokio::io::copy_bidirectional(&mut caller, &mut node) => {}
        _ = is_open.changed() => {}
    }
    Ok(())
}

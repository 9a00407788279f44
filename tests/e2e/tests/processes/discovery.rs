//! `--discovery-srv`, beside etcd.

mod dns;

use std::net::SocketAddrV4;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, LOOPBACK, Node, Program};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::profile;
use raftery_e2e::wait;
use raftery_tls::Usage;

use self::dns::Dns;

const TIMEOUT: Duration = Duration::from_secs(30);
const DOMAIN: &str = "cluster.test";

fn host_of(node: &Node) -> String {
    format!("{}.{DOMAIN}", node.name)
}

/// Lists the node under `service`, and lets it look for its peers in DNS. It still advertises its address.
/// Returns its URL according to DNS.
fn list(dns: &Dns, service: &str, node: &mut Node) -> Result<String> {
    node.unset("initial-cluster");
    node.set("discovery-srv", DOMAIN);
    let (url, host) = (node.peer_url(), host_of(node));
    let (scheme, address) = url.split_once("://").context("a URL")?;
    let address: SocketAddrV4 = address.parse()?;
    let service = format!("_{service}._tcp.{DOMAIN}");
    dns.add(&service, &host, *address.ip(), address.port());
    Ok(format!("{scheme}://{host}:{}", address.port()))
}

#[tokio::test(flavor = "multi_thread")]
async fn founders_find_each_other_as_those_of_etcd_do() -> Outcome {
    let Some(dns) = Dns::for_this_test().await? else {
        return Ok(());
    };
    for program in [Program::Etcd, Program::Raftery] {
        dns.clear();
        let mut cluster = Cluster::running(program, 3)?;
        cluster.set("discovery-srv-name", "shop");
        let mut members = Vec::new();
        for node in &mut cluster.nodes {
            let url = list(&dns, "etcd-server-shop", node)?;
            members.push(format!(", {}, {url}, ", node.name));
        }
        cluster.start().await?;
        wait::until("all members have their names", TIMEOUT, async || {
            let listed = cluster.etcdctl().run(&["member", "list"]).await?;
            ensure!(
                members.iter().all(|it| listed.contains(it)),
                "{program:?}: {listed}"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_node_without_data_needs_the_records() -> Outcome {
    let Some(dns) = Dns::for_this_test().await? else {
        return Ok(());
    };
    let mut cluster = Cluster::new(1)?;
    let node = &mut cluster.nodes[0];
    list(&dns, "other", node)?;
    node.start()?;
    assert_eq!(node.process()?.ended(TIMEOUT).await?.code(), Some(1));
    let why = "found no members. Looked up the SRV records of _etcd-server-ssl._tcp.cluster.test (none) \
               and _etcd-server._tcp.cluster.test (none)";
    assert!(node.log().contains(why), "{}", node.log());
    list(&dns, "etcd-server", node)?;
    cluster.start().await?;

    cluster.add_node();
    let url = list(&dns, "etcd-server", &mut cluster.nodes[1])?;
    let add = ["member", "add", "m2", "--peer-urls", &url];
    cluster.etcdctl().run(&add).await?;
    cluster.nodes[1].start()?;
    cluster.nodes[1].serves(TIMEOUT).await?;

    dns.clear();
    for node in &mut cluster.nodes {
        node.kill()?;
        list(&dns, "other", node)?;
    }
    cluster.start().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_ca_file_peers_must_name_the_domain() -> Outcome {
    let Some(dns) = Dns::for_this_test().await? else {
        return Ok(());
    };
    for (program, has_ca_file) in [
        (Program::Etcd, false),
        (Program::Raftery, false),
        (Program::Raftery, true),
    ] {
        dns.clear();
        let mut cluster = Cluster::with_tls(2)?;
        let ca = cluster.pki().peer.bundle.display().to_string();
        for node in &mut cluster.nodes {
            node.switch_to(program);
            node.settings.retain(|(flag, _)| !flag.contains("admin"));
            list(&dns, "etcd-server-ssl", node)?;
            if !has_ca_file {
                node.unset("peer-trusted-ca-file");
                node.launcher = vec!["env".to_owned(), format!("SSL_CERT_FILE={ca}")];
            }
        }
        issue(&cluster, LOOPBACK)?;
        cluster.nodes.iter_mut().try_for_each(Node::start)?;
        if !has_ca_file {
            let why = match program {
                Program::Etcd => "not cluster.test",
                Program::Raftery => "is not valid for cluster.test",
            };
            wait::until("a peer is refused", TIMEOUT, async || {
                let log = cluster.nodes[0].log();
                ensure!(log.contains(why), "{log}");
                Ok(())
            })
            .await?;
            issue(&cluster, DOMAIN)?;
        }
        cluster.wait_until_all_ready(TIMEOUT).await?;
    }
    Ok(())
}

/// Writes peer certificates for each member's host and `other`.
fn issue(cluster: &Cluster, other: &str) -> Result<()> {
    for node in &cluster.nodes {
        let profile = profile(&node.name, &[&host_of(node), other], Usage::Both);
        cluster.pki().peer.issue(&profile)?;
    }
    Ok(())
}

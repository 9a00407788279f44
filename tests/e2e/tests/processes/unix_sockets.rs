//! Clients and peers on Unix sockets.

use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;

use anyhow::Result;
use raftery_e2e::bare::{Cluster, Node, Program};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::profile;
use raftery_tls::Usage;
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Moves the peer ports to these URLs, one for each node. Relative paths begin in the cluster's directory.
fn set_peer_urls(cluster: &mut Cluster, urls: &[String]) {
    let directory = cluster.directory().display().to_string();
    let mut members = Vec::new();
    for (node, url) in cluster.nodes.iter_mut().zip(urls) {
        node.launcher = vec!["env".to_owned(), format!("--chdir={directory}")];
        node.set("listen-peer-urls", url);
        node.set("initial-advertise-peer-urls", url);
        members.push(format!("{}={url}", node.name));
    }
    cluster.set("initial-cluster", &members.join(","));
}

/// Serves clients at `url`, too, and advertises only that.
fn add_client_url(node: &mut Node, url: &str) {
    let both = format!("{},{url}", node.client_url());
    node.set("listen-client-urls", &both);
    node.set("advertise-client-urls", url);
}

/// Returns the sorted lines of the member list, without the IDs.
async fn members(cluster: &Cluster) -> Result<Vec<String>> {
    cluster.wait_until_names_published(TIMEOUT).await?;
    let list = cluster.etcdctl().run(&["member", "list"]).await?;
    let list = list.replace(&cluster.directory().display().to_string(), "/DIR");
    let lines = list.lines().filter_map(|line| line.split_once(", "));
    let mut lines = Vec::from_iter(lines.map(|(_, rest)| rest.to_owned()));
    lines.sort();
    Ok(lines)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_runs_on_sockets_with_the_urls_of_etcd() -> Outcome {
    let run = async |program| {
        let mut cluster = Cluster::running(program, 2)?;
        let directory = cluster.directory().display().to_string();
        let peer_urls = [1, 2].map(|port| format!("unix://localhost:{port}"));
        set_peer_urls(&mut cluster, &peer_urls);
        let absolute = format!("unix://{directory}/clients");
        add_client_url(&mut cluster.nodes[0], &absolute);
        add_client_url(&mut cluster.nodes[1], "unix://localhost:3");
        cluster.start().await?;
        Etcdctl::new(&[absolute]).run(&["put", "a", "1"]).await?;
        let second = Etcdctl::new(&[format!("unix://{directory}/localhost:3")]);
        assert_eq!(second.run(&["get", "a"]).await?, "a\n1\n");
        members(&cluster).await
    };
    let (etcd, raftery) = tokio::try_join!(run(Program::Etcd), run(Program::Raftery))?;
    assert_eq!(raftery, etcd);
    assert_eq!(
        raftery[0],
        "started, m1, unix://localhost:1, unix:///DIR/clients, false"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_joins_through_sockets_with_mutual_tls() -> Outcome {
    let mut cluster = Cluster::with_tls(2)?;
    let directory = cluster.directory().display().to_string();
    // The name of a socket's file is the host that certificates must name.
    let urls = [
        "unixs://m1:2380".to_owned(),
        format!("unixs://{directory}/m2:2380"),
    ];
    set_peer_urls(&mut cluster, &urls);
    for name in ["m1", "m2"] {
        let pki = cluster.pki();
        pki.peer.issue(&profile(name, &[name], Usage::Both))?;
        let hosts = ["127.0.0.1", "clients.sock"];
        pki.client.issue(&profile(name, &hosts, Usage::Server))?;
    }
    let client_url = format!("unixs://{directory}/clients.sock");
    add_client_url(&mut cluster.nodes[0], &client_url);
    let etcdctl = Etcdctl::new(&[client_url]).with_credentials(Some(cluster.pki().user()));
    cluster.nodes[0].set("initial-cluster", &format!("m1={}", urls[0]));
    cluster.nodes[0].start()?;
    cluster.nodes[0].serves(TIMEOUT).await?;

    etcdctl.run(&["put", "a", "1"]).await?;
    let add = ["member", "add", "m2", "--peer-urls", &urls[1]];
    assert!(
        etcdctl
            .run(&add)
            .await?
            .contains(&format!("m2={}", urls[1]))
    );
    let newcomer = &mut cluster.nodes[1];
    newcomer.set("initial-cluster-state", "existing");
    newcomer.start()?;
    newcomer.serves(TIMEOUT).await?;
    assert_eq!(newcomer.client().await?.get("a", None).await?.count(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn socket_files_are_replaced_if_stale_and_removed_at_exit() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    set_peer_urls(&mut cluster, &["unix://peers".to_owned()]);
    let files = [
        cluster.directory().join("peers"),
        cluster.nodes[0].data.join("clients"),
    ];
    let exist = || files.each_ref().map(|file| file.exists());
    let node = &mut cluster.nodes[0];
    let url = format!("unix://{}", files[1].display());
    add_client_url(node, &url);
    for (signal, are_left) in [(Signal::KILL, true), (Signal::TERM, false)] {
        node.start()?;
        node.serves(TIMEOUT).await?;
        Etcdctl::new(&[&url]).run(&["put", "a", "1"]).await?;
        node.process()?.signal(signal)?;
        node.process()?.ended(TIMEOUT).await?;
        assert_eq!(exist(), [are_left; 2], "{signal:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_path_that_cannot_be_used_is_left_alone() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    set_peer_urls(&mut cluster, &["unix://peers".to_owned()]);
    let directory = cluster.directory().to_owned();
    let _listener = UnixListener::bind(directory.join("busy"))?;
    std::fs::write(directory.join("notes"), "text")?;
    let node = &mut cluster.nodes[0];
    for (path, code, why) in [
        ("busy", 1, "the socket is in use"),
        ("notes", 1, "the file exists and is not a socket"),
        ("missing/a", 1, "its directory doesn't exist"),
        (&"a".repeat(108), 2, "longer than 107 bytes"),
    ] {
        add_client_url(node, &format!("unix://{path}"));
        node.start()?;
        let status = node.process()?.ended(TIMEOUT).await?;
        let log = node.log();
        let is_explained = |line: &str| line.contains(path) && line.contains(why);
        assert!(log.lines().any(is_explained), "{log}");
        assert_eq!(status.code(), Some(code), "{log}");
        assert!(!directory.join("peers").exists());
    }
    UnixStream::connect(directory.join("busy"))?;
    assert_eq!(std::fs::read(directory.join("notes"))?, b"text");
    Ok(())
}

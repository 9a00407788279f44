//! Tests with more connections than clients need: idle ones, half-open ones, and floods.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::ports::free_port;
use raftery_e2e::writer::Writer;
use raftery_e2e::{http, wait};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Time in which an undisturbed member answers, with extra time for a busy machine. It is well below
/// the 10 s for which half-open connections stay.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);
/// What an HTTP/2 client sends first: the preface and an empty frame of settings.
const HTTP2_START: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// The ports of a node, with their names in metrics.
fn ports(node: &Node) -> Result<[(&'static str, u16); 4]> {
    let port = |url: &str| -> Result<u16> {
        let (_, port) = url.rsplit_once(':').context("a URL without a port")?;
        Ok(port.parse()?)
    };
    Ok([
        ("client", port(&node.client_url())?),
        ("peer", node.node_address().peer_port()),
        ("admin", node.admin_port()),
        ("metrics", port(&node.metrics_url())?),
    ])
}

/// Opens connections and sends the same first bytes on each. `from` is the last byte of the clients'
/// loopback address.
async fn connect(port: u16, from: u8, connections: usize, first: &[u8]) -> Result<Vec<TcpStream>> {
    let mut streams = Vec::new();
    for _ in 0..connections {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, from], 0).into())?;
        let mut stream = socket.connect(([127, 0, 0, 1], port).into()).await?;
        stream.write_all(first).await?;
        streams.push(stream);
    }
    Ok(streams)
}

/// Lets this process open as many files as the system allows.
pub(crate) fn raise_open_files_limit() -> Result<()> {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    Ok(setrlimit(Resource::Nofile, files)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_stay_and_half_open_ones_end_without_delaying_others() -> Outcome {
    const IDLE: usize = 2_000;
    const HALF_OPEN: usize = 200;
    raise_open_files_limit()?;
    let cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let node = &cluster.nodes[leader];
    let mut streams = Vec::new();
    for (_, port) in ports(node)? {
        // One address gets only a part of a port's connections.
        for from in [2, 3] {
            streams.extend(connect(port, from, IDLE / 2, HTTP2_START).await?);
        }
        for first in [
            &b""[..],
            b"PRI * HT",
            b"GET /livez HT",
            b"GET /livez HTTP/1.1\r\nHost: x",
        ] {
            streams.extend(connect(port, 2, HALF_OPEN / 4, first).await?);
        }
    }

    for number in 0..20 {
        let served = async {
            let mut client = node.client().await?;
            client.put(format!("key-{number}"), "value", None).await?;
            node.admin()?.status().await?;
            let (status, _) = http::get(&format!("{}/readyz", node.metrics_url())).await?;
            ensure!(status == 200, "/readyz: {status}");
            Ok::<_, anyhow::Error>(())
        };
        tokio::time::timeout(SHORT_TIMEOUT, served).await??;
    }
    wait::until("half-open connections are closed", TIMEOUT, async || {
        for (name, _) in ports(node)? {
            let metric = format!("raftery_connections{{port=\"{name}\"}}");
            let open = usize::try_from(node.metric(&metric).await?)?;
            assert!(open >= IDLE, "{name}: {open}");
            ensure!(open < IDLE + HALF_OPEN / 4, "{name}: {open}");
        }
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_connections_takes_no_files_from_a_member_that_writes() -> Outcome {
    /// So few that the flood would take all of them.
    const FILES: u64 = 256;
    const FLOOD: usize = 300;
    const ROUNDS: usize = 10;
    let mut cluster = Cluster::with_fixed_timers(3, "asserts that the term is unchanged")?;
    for node in &mut cluster.nodes {
        node.open_files_max = Some(FILES);
        // The log and the store begin a new file after each 1 MiB.
        node.set("segment-bytes", &(1 << 20).to_string());
    }
    cluster.start().await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    let mut client = cluster.nodes[leader].client().await?;
    client.put("connected", "x", None).await?;
    let writer = Writer::start(vec![cluster.nodes[leader].client_url()], "flood", 200);
    wait::until("writes are acknowledged", TIMEOUT, async || {
        ensure!(
            writer.acknowledged() > 100,
            "too few writes are acknowledged"
        );
        Ok(())
    })
    .await?;

    for _ in 0..ROUNDS {
        let mut streams = Vec::new();
        for (_, port) in ports(&cluster.nodes[leader])? {
            streams.extend(connect(port, 1, FLOOD, b"").await?);
        }
        for _ in 0..5 {
            client.put("large", vec![7; 500 << 10], None).await?;
        }
    }

    let record = writer.stop().await;
    assert!(record.failed.is_empty(), "{:?}", record.failed);
    cluster.wait_until_all_ready(TIMEOUT).await?;
    let (still, after) = cluster.leader(TIMEOUT).await?;
    assert_eq!((still, after.term), (leader, before.term));
    let node = &cluster.nodes[leader];
    let refused = "raftery_connections_refused_total{port=\"peer\"}";
    assert!(node.metric(refused).await? > 0);
    let warnings = node.log().matches("cannot accept new connections").count();
    assert!((1..=4).contains(&warnings), "one for each port: {warnings}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_file_descriptors_accepts_connections_when_it_has_some_again() -> Outcome {
    let mut cluster = Cluster::started(1).await?;
    let node = &mut cluster.nodes[0];
    let id = Pid::from_raw(node.process()?.id().cast_signed()).context("no process")?;
    let files = prlimit(
        Some(id),
        Resource::Nofile,
        Rlimit {
            current: Some(0),
            maximum: getrlimit(Resource::Nofile).maximum,
        },
    )?;
    let url = format!("{}/livez", node.metrics_url());
    wait::until(
        "the member can't accept a connection",
        TIMEOUT,
        async || {
            // Some kernels close the connection, others keep it until it can be accepted.
            let _ = tokio::time::timeout(Duration::from_millis(300), http::get(&url)).await;
            ensure!(node.log().contains("Too many open files"), "no warning");
            Ok(())
        },
    )
    .await?;
    prlimit(Some(id), Resource::Nofile, files)?;
    assert_eq!(http::get(&url).await?.0, 200);
    let warnings = node.log().matches("Too many open files").count();
    assert_eq!(warnings, 1);
    Ok(())
}

/// Sends a request of HTTP/1.1, and reads its answer.
async fn ask_version(stream: &mut TcpStream) -> Result<()> {
    stream
        .write_all(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
        .await?;
    let mut answer = Vec::new();
    while !answer.contains(&b'}') {
        let read = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut answer)).await??;
        ensure!(read > 0, "the connection is closed");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_http1_connection_outlasts_an_unfinished_head() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let [(_, port), ..] = ports(&cluster.nodes[0])?;
    let mut streams = connect(port, 1, 2, b"").await?;
    for stream in &mut streams {
        ask_version(stream).await?;
    }
    streams[1].write_all(b"GET /version HT").await?;
    // The connection may end with a reset.
    let _ = tokio::time::timeout(TIMEOUT, streams[1].read_to_end(&mut Vec::new())).await?;
    ask_version(&mut streams[0]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_http1_connections_give_way_to_new_ones() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    // The port has 96 places.
    cluster.nodes[0].open_files_max = Some(512);
    cluster.start().await?;
    let [(_, port), ..] = ports(&cluster.nodes[0])?;
    let mut idle = Vec::new();
    for _ in 0..200 {
        let mut streams = connect(port, 2, 1, b"").await?;
        ask_version(&mut streams[0]).await?;
        idle.append(&mut streams);
    }
    assert!(ask_version(&mut idle[0]).await.is_err());
    ask_version(&mut idle[190]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_raises_its_soft_limit_on_open_files() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].open_files_max = Some(512);
    cluster.start().await?;
    let id = cluster.nodes[0].process()?.id();
    let limits = std::fs::read_to_string(format!("/proc/{id}/limits"))?;
    let line = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max open files"));
    let limits: Vec<_> = line.context("no limit")?.split_whitespace().collect();
    assert_eq!(limits[..2], ["512", "512"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_to_the_probe_port_ends_after_one_request_of_http1() -> Outcome {
    let (mut cluster, port) = (Cluster::new(1)?, free_port());
    cluster.nodes[0].set("listen-probe-urls", &format!("http://127.0.0.1:{port}"));
    cluster.start().await?;
    let http1 = &b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n"[..];
    for (request, is_served) in [(http1, true), (HTTP2_START, false)] {
        let mut streams = connect(port, 1, 1, request).await?;
        let mut answer = Vec::new();
        // The connection may end with a reset.
        let _ = tokio::time::timeout(SHORT_TIMEOUT, streams[0].read_to_end(&mut answer)).await?;
        assert_eq!(answer.ends_with(b"ok"), is_served);
    }
    Ok(())
}

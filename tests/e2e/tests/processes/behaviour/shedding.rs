//! Clients of a follower that stutters.

mod full;
mod tokens;

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::ports::free_port;
use raftery_e2e::process::Process;
use raftery_e2e::{environment, http, wait};
use raftery_proto::v3lockpb::LockRequest;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::shorten_windows;
use crate::shares::raw_client::{RawClient, frame, read};

const TIMEOUT: Duration = Duration::from_secs(60);
const PROBE_FLAG: &str = "listen-probe-urls";

/// Returns a cluster with these flags, its leader and a follower.
async fn start(flags: &[(&str, &str)]) -> Result<(Cluster, usize, usize)> {
    let mut cluster = Cluster::with_fixed_timers(3, "the member that sheds must stay a follower")?;
    for (flag, value) in flags {
        cluster.set(flag, value);
    }
    for node in &mut cluster.nodes {
        node.set(PROBE_FLAG, &format!("http://127.0.0.1:{}", free_port()));
    }
    cluster.start().await?;
    let leader = shorten_windows(&cluster).await?;
    Ok((cluster, leader, (leader + 1) % 3))
}

/// Lets a node run for a quarter of the time, and does `checks` once it sheds its clients.
async fn while_shedding(node: &Node, checks: impl Future<Output = Result<()>>) -> Result<()> {
    let id = node.node_address().process_id().cast_signed();
    let id = Pid::from_raw(id).context("the node doesn't run")?;
    let stutter = async {
        loop {
            kill_process(id, Signal::STOP)?;
            sleep(Duration::from_millis(210)).await;
            kill_process(id, Signal::CONT)?;
            sleep(Duration::from_millis(70)).await;
        }
    };
    let checks = async {
        reaches(node, "raftery_shedding_clients", 1).await?;
        checks.await
    };
    let result = tokio::select! {
        failed = stutter => failed,
        checked = checks => checked,
    };
    kill_process(id, Signal::CONT)?;
    result.with_context(|| node.log())
}

async fn reaches(node: &Node, metric: &str, wanted: u64) -> Result<()> {
    wait::until(&format!("{metric} is {wanted}"), TIMEOUT, async || {
        let value = node.metric(metric).await?;
        ensure!(value == wanted, "it is {value}");
        Ok(())
    })
    .await?;
    Ok(())
}

/// Waits until the member is ready, and `/trafficz` on its probe port has this status.
async fn probe_port_reports(node: &Node, wanted: u16) -> Result<()> {
    let url = node.flag(PROBE_FLAG).context("no probe port")?;
    let what = format!("the probe port of {} reports {wanted}", node.name);
    wait::until(&what, TIMEOUT, async || {
        for (path, wanted) in [("readyz", 200), ("trafficz", wanted), ("readyz", 200)] {
            let (status, _) = http::get(&format!("{url}/{path}")).await?;
            ensure!(status == wanted, "/{path} returns {status}");
        }
        Ok(())
    })
    .await?;
    Ok(())
}

fn start_tool(cluster: &Cluster, name: &str, urls: &[String]) -> Result<Process> {
    let log = cluster.directory().join(format!("{name}.log"));
    Process::start(
        name,
        Command::new(environment::tool(name)?).args(urls),
        &log,
    )
}

async fn prints(program: &Process, what: &str, is_done: impl Fn(&str) -> bool) -> Result<()> {
    wait::until(what, TIMEOUT, async || {
        ensure!(is_done(&program.output()), "{}", program.last_log_lines());
        Ok(())
    })
    .await?;
    Ok(())
}

fn check_runs(program: &mut Process) -> Result<()> {
    let status = program.exit_status()?;
    ensure!(status.is_none(), "{}", program.last_log_lines());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn gos_client_leaves_a_holding_member_and_comes_back() -> Outcome {
    let (cluster, leader, bad) = start(&[("shed-clients", "hold")]).await?;
    let (node, mut urls) = (&cluster.nodes[bad], cluster.client_urls());
    urls.rotate_left(bad);
    let id = format!("{:x}", node.admin()?.status().await?.member_id);
    // These puts take longer than one handshake is held.
    let uses_member = |puts: &str| puts.lines().rev().take(300).any(|put| put.contains(&id));
    let mut writer = start_tool(&cluster, "etcd-writer", &urls)?;
    let mut observer = start_tool(&cluster, "etcd-observer", &urls)?;
    prints(&observer, "the watch is open", |it| it.contains("ready")).await?;
    prints(&writer, "the member gets puts", uses_member).await?;
    // The quiet watch must move although the revision at which it began is gone.
    let mut sound = cluster.nodes[leader].client().await?;
    let put = sound.put("other", "", None).await?;
    let revision = put.header().context("no header")?.revision();
    sound.compact(revision, None).await?;
    probe_port_reports(node, 200).await?;

    while_shedding(node, async {
        prints(&writer, "puts leave the member", |it| !uses_member(it)).await?;
        reaches(node, "etcd_debugging_mvcc_watch_stream_total", 0).await?;
        sound.put("watched/key", "moved", None).await?;
        prints(&observer, "the watch goes on", |it| it.contains("moved")).await?;
        // Probes and clients that don't wait for the handshake are served.
        let (status, page) = http::get(&format!("{}/readyz", node.client_url())).await?;
        ensure!(status == 200, "{page}");
        node.client().await?.status().await?;
        let (status, page) = http::get(&format!("{}/trafficz", node.client_url())).await?;
        ensure!(status == 503 && page.contains("[-]shedding"), "{page}");
        probe_port_reports(node, 503).await?;
        probe_port_reports(&cluster.nodes[leader], 200).await
    })
    .await?;
    wait::until("load balancers take the member back", TIMEOUT, async || {
        let (status, page) = http::get(&format!("{}/trafficz", node.client_url())).await?;
        ensure!(status == 200, "{page}");
        Ok(())
    })
    .await?;
    probe_port_reports(node, 200).await?;
    prints(&writer, "puts come back", uses_member).await?;
    check_runs(&mut writer)?;
    Ok(check_runs(&mut observer)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_only_the_bad_member_keep_locks_and_watches() -> Outcome {
    let (cluster, leader, bad) = start(&[("shed-clients", "goaway")]).await?;
    let node = &cluster.nodes[bad];
    let urls = [node.client_url()];
    let mut writer = start_tool(&cluster, "etcd-writer", &urls)?;
    let mut observer = start_tool(&cluster, "etcd-observer", &urls)?;
    let log = cluster.directory().join("holder.log");
    let mut holder = Etcdctl::new(&urls).start(&["lock", "--ttl=10", "lock"], &log)?;
    prints(&observer, "the watch is open", |it| it.contains("ready")).await?;
    prints(&holder, "the lock is held", |it| it.contains("lock/")).await?;
    // Rust's client would fail a call after GOAWAY.
    let mut rust = node.client().await?;
    let _watch = rust.watch("other", None).await?;
    let lock = frame(&LockRequest {
        name: "lock".into(),
        lease: rust.lease_grant(600, None).await?.id(),
    });
    let waiter = RawClient::connect(node).await?;
    let ask = || waiter.send("/v3lockpb.Lock/Lock", &[], lock.clone(), true);
    let waiting = tokio::spawn(read(ask().await?.0, Duration::ZERO));
    let mut json = TcpStream::connect(urls[0].trim_start_matches("http://")).await?;
    let status =
        b"POST /v3/maintenance/status HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{}";
    json.write_all(status).await?;

    let mut sound = cluster.nodes[leader].client().await?;
    while_shedding(node, async {
        // Longer than the leases live without a renewal.
        for second in 0..12 {
            sound.put("watched/key", second.to_string(), None).await?;
            sleep(Duration::from_secs(1)).await;
        }
        prints(&observer, "the watch goes on", |it| it.contains("saw 11.")).await?;
        ensure!(ask().await.is_err(), "the waiter got no GOAWAY");
        rust.put("key", "value", None).await?;
        json.write_all(status).await?;
        let mut answers = String::new();
        timeout(TIMEOUT, json.read_to_string(&mut answers)).await??;
        let count = |text| answers.matches(text).count();
        ensure!(
            (count("200 OK"), count("connection: close")) == (2, 1),
            "{answers}"
        );
        Ok(())
    })
    .await?;
    assert_eq!(observer.output().matches("saw ").count(), 12);
    for program in [&mut writer, &mut observer, &mut holder] {
        check_runs(program)?;
    }
    assert!(!waiting.is_finished(), "{:?}", waiting.await);
    holder.stop().await?;
    let locked = timeout(TIMEOUT, waiting).await???;
    assert!(locked.is_ok(), "{locked:?}");
    Ok(())
}

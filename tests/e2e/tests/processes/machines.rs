//! Members on machines that lack something, or that send signals.

use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::checkout;
use raftery_e2e::etcd::unpackable;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{etcd, process, wait};
use rustix::io::Errno;
use rustix::process::Signal;
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(30);
const EXIT_DISK_FAILED: i32 = 11;
const OPTIONAL_CALLS: &str = "preadv2,pwritev2,fallocate,fadvise64,statfs,fstatfs,statx,renameat2,linkat,\
    copy_file_range,getrandom,getpriority,setpriority,sched_getaffinity,prctl,madvise,rseq";
/// So many values fill more than two segments.
const VALUES: usize = 24;
const VALUE_BYTES: usize = 100_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_member_keeps_its_data_without_optional_system_calls() -> Outcome {
    for error in [Errno::NOSYS, Errno::PERM] {
        let mut cluster = small(1)?;
        cluster.nodes[0].launcher = refusing(&cluster, error, OPTIONAL_CALLS).await?;
        check_survives_kill(&mut cluster.nodes[0]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_cannot_sync_does_not_serve() -> Outcome {
    let mut cluster = small(1)?;
    cluster.start().await?;
    cluster.nodes[0].launcher = refusing(&cluster, Errno::NOSYS, "pwritev2,fdatasync").await?;
    let node = &mut cluster.nodes[0];
    node.kill()?;
    node.start()?;
    let status = node.process()?.ended(TIMEOUT).await?;
    let log = node.log();
    assert!(matches!(status.code(), Some(1 | EXIT_DISK_FAILED)), "{log}");
    assert!(log.contains("Function not implemented"), "{log}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_that_reports_no_size_takes_writes() -> Outcome {
    let mut cluster = small(1)?;
    let node = &mut cluster.nodes[0];
    std::fs::create_dir(&node.data)?;
    let data = node.data.display();
    node.launcher = after_mounts(&format!("mount -t tmpfs -o size=0 none '{data}'"));
    start_and_write(node).await?;
    Ok(check_values(node).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_of_proc_or_sys_is_not_needed() -> Outcome {
    let mut cluster = small(1)?;
    let node = &mut cluster.nodes[0];
    node.launcher = after_mounts("mount -t tmpfs none /sys && mount -t tmpfs none /proc");
    Ok(check_survives_kill(node).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn few_threads_end_the_start_or_suffice_for_reads() -> Outcome {
    let mut cluster = small(1)?;
    let node = &mut cluster.nodes[0];
    node.set("runtime-threads", "1");
    start_and_write(node).await?;
    for threads in 1..32 {
        node.kill()?;
        node.launcher = with_threads_max(threads);
        node.start()?;
        let (has_ended, _) = wait::until("the node ends or serves", TIMEOUT, async || {
            if node.process()?.exit_status()?.is_some() {
                return Ok(true);
            }
            node.client().await?.get("0", None).await?;
            Ok(false)
        })
        .await?;
        if !has_ended {
            break;
        }
    }
    let mut client = node.client().await?;
    client.hash_kv(0).await?;
    let all = etcd_client::GetOptions::new().with_all_keys();
    assert_eq!(client.get("", Some(all)).await?.kvs().len(), VALUES);

    assert!(client.snapshot().await.is_err(), "a thread was left");
    let log = node.log();
    assert!(
        log.contains("cannot start a thread for a snapshot"),
        "{log}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_logs_the_signals_of_hooks_and_continues() -> Outcome {
    let mut cluster = small(1)?;
    let node = &mut cluster.nodes[0];
    start_and_write(node).await?;
    let signals = [Signal::HUP, Signal::HUP, Signal::USR1, Signal::USR2];
    for (earlier, signal) in signals.into_iter().enumerate() {
        node.process()?.signal(signal)?;
        wait::until("the signal is logged", TIMEOUT, async || {
            ensure!(node.log().matches("ignoring signal").count() > earlier);
            Ok(())
        })
        .await?;
    }
    check_values(node).await?;
    Ok(check_stops(node).await?)
}

/// Writes to a closed terminal, or to a pipe whose reader has ended, fail as well.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_serves_although_it_cannot_log() -> Outcome {
    let mut cluster = small(1)?;
    let node = &mut cluster.nodes[0];
    node.launcher = after("exec 2> /dev/full");
    start_and_write(node).await?;
    Ok(check_stops(node).await?)
}

/// The soak case `arm64` runs this in an emulator.
#[tokio::test(flavor = "multi_thread")]
async fn three_members_keep_their_data_through_the_leaders_kill() -> Outcome {
    let mut cluster = small(3)?;
    cluster.start().await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    write(&cluster.nodes[leader]).await?;
    cluster.nodes[leader].kill()?;
    let survivor = &mut cluster.nodes[(leader + 1) % 3];
    check_values(survivor).await?;
    survivor.client().await?.put("later", "", None).await?;
    cluster.nodes[leader].start()?;
    for node in &mut cluster.nodes {
        check_values(node).await?;
        assert_eq!(
            etcd::read_locally(&node.client_url(), "later").await?.len(),
            1
        );
    }
    Ok(())
}

/// Returns a launcher under which `calls`, separated by commas, fail with `error`.
pub(crate) async fn refusing(cluster: &Cluster, error: Errno, calls: &str) -> Result<Vec<String>> {
    let program = cluster.directory().join("refuse").display().to_string();
    let source = checkout("tests/machines/refuse.c");
    process::run(Command::new("cc").arg(source).args(["-o", &program])).await?;
    Ok(vec![
        program,
        error.raw_os_error().to_string(),
        calls.to_owned(),
    ])
}

/// Returns a launcher that first runs commands of the shell.
fn after(commands: &str) -> Vec<String> {
    let script = format!(r#"{commands} && exec "$@""#);
    ["sh", "-c", &script, "sh"].map(String::from).into()
}

/// Like `after`, in a mount namespace that ends with the process.
pub(crate) fn after_mounts(commands: &str) -> Vec<String> {
    let unshare = ["unshare", "--map-root-user", "--mount"].map(String::from);
    [unshare.into(), after(commands)].concat()
}

/// Returns a launcher under which only the node's threads count. The limit doesn't hold for the real user root.
fn with_threads_max(threads: usize) -> Vec<String> {
    let alone = if rustix::process::geteuid().is_root() {
        let user = 61_000 + std::process::id() % 4_000;
        format!("setpriv --ruid={user} --bounding-set=-all --inh-caps=-all")
    } else {
        "unshare --map-root-user".to_owned()
    };
    let words = format!("{alone} prlimit --nproc={threads}");
    words.split(' ').map(String::from).collect()
}

fn small(size: usize) -> Result<Cluster> {
    let mut cluster = Cluster::new(size)?;
    cluster.set("segment-bytes", "1048576");
    Ok(cluster)
}

async fn check_survives_kill(node: &mut Node) -> Result<()> {
    start_and_write(node).await?;
    node.kill()?;
    node.start()?;
    check_values(node).await
}

async fn start_and_write(node: &mut Node) -> Result<()> {
    node.start()?;
    node.serves(TIMEOUT).await?;
    write(node).await
}

async fn write(node: &Node) -> Result<()> {
    let mut client = node.client().await?;
    for number in 0..VALUES {
        client.put(number.to_string(), value(number), None).await?;
    }
    Ok(())
}

async fn check_values(node: &mut Node) -> Result<()> {
    node.serves(TIMEOUT).await?;
    let mut client = node.client().await?;
    for number in 0..VALUES {
        let found = client.get(number.to_string(), None).await?;
        let found = found.kvs().first().map(etcd_client::KeyValue::value);
        ensure!(
            found == Some(value(number).as_bytes()),
            "key {number} differs"
        );
    }
    Ok(())
}

fn value(number: usize) -> String {
    format!("{number:04}{}", unpackable(VALUE_BYTES - 4))
}

async fn check_stops(node: &mut Node) -> Result<()> {
    node.process()?.signal(Signal::TERM)?;
    let status = node.process()?.ended(TIMEOUT).await?;
    ensure!(status.success(), "{status}");
    Ok(())
}

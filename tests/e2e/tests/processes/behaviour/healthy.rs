//! Healthy clusters are left alone: they get no warning, no new leader, and almost no penalty.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::{Link, Network};
use raftery_e2e::wait;
use raftery_e2e::writer::Writer;

use super::{PUTS_PER_SECOND, PUTS_PER_SECOND_HEALTHY, TIMEOUT};
use crate::diagnosis::shell;

const SECONDS: u64 = 3_600;
const WINDOW: Duration = Duration::from_secs(1);
const WINDOWS_PER_STATUS: u64 = 3;
const PENALTY_PERCENT_MAX: f64 = 0.1;
/// A follower with a higher Slowness is unfit to lead.
const SLOWNESS_FIT_MAX: i64 = 20;
/// Two members, and the delay between them in milliseconds. No member reaches a majority three times as fast as another,
/// so each may lead.
const ZONES: [(usize, usize, u64); 3] = [(0, 1, 3), (0, 2, 7), (1, 2, 15)];

/// The four clusters run at the same time, so the idle ones are on a busy machine. `PUTS` sets the higher load.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "it takes an hour, or FOR seconds"]
async fn healthy_clusters_are_left_alone() -> Outcome {
    let seconds = std::env::var("FOR").ok().filter(|text| !text.is_empty());
    let lasts = Duration::from_secs(seconds.map_or(Ok(SECONDS), |text| text.parse())?);
    let puts = std::env::var("PUTS").map_or(Ok(PUTS_PER_SECOND_HEALTHY), |text| text.parse())?;
    let results = join_all([
        observe("idle, nearby", false, 0, lasts),
        observe("idle, across zones", true, 0, lasts),
        observe("loaded, nearby", false, puts, lasts),
        observe("loaded, across zones", true, PUTS_PER_SECOND, lasts),
    ]);
    let failures = results.await.into_iter().filter_map(Result::err);
    let failures = Vec::from_iter(failures.map(|error| format!("{error:#}")));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

async fn observe(name: &str, has_zones: bool, puts_per_second: u32, lasts: Duration) -> Result<()> {
    let mut cluster = Cluster::with_default_segments(3)?;
    let (network, ports) = Network::between(cluster.node_addresses()).await?;
    if has_zones {
        cluster.advertise(&ports);
        for (one, other, millis) in ZONES {
            network.set(one, other, Link::delayed(Duration::from_millis(millis)));
            network.set(other, one, Link::delayed(Duration::from_millis(millis)));
        }
    }
    cluster.start().await?;
    let endpoints = cluster.client_urls().join(",");
    let command = format!("raftery status --exit-code --endpoint {endpoints}");
    let status = async || shell(&cluster, &command).await;
    wait::until("the status has no warning", TIMEOUT, status).await?;
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    let admin = cluster.nodes[leader].admin()?;
    let start_writer = || Writer::start(cluster.client_urls(), "w", puts_per_second);
    let writer = (puts_per_second > 0).then(start_writer);

    let (began, written_before) = (Instant::now(), written_bytes(&mut cluster.nodes)?);
    let (mut windows, mut unfit, mut warnings) = (0, 0, Vec::new());
    let mut ticks = tokio::time::interval(WINDOW);
    while began.elapsed() < lasts {
        ticks.tick().await;
        let seen = admin.status().await?;
        let mut followers = seen.members.iter().filter(|it| it.id != seen.leader_id);
        unfit += u64::from(followers.any(|it| it.fast_score > SLOWNESS_FIT_MAX));
        windows += 1;
        if windows % WINDOWS_PER_STATUS == 0
            && let Err(error) = shell(&cluster, &command).await
        {
            warnings.push(format!("after {:.0?}: {error:#}", began.elapsed()));
        }
    }
    let written = written_bytes(&mut cluster.nodes)? - written_before;
    let written = written / 3 / began.elapsed().as_secs();
    if let Some(writer) = writer {
        println!("figure: {name}: {}", writer.stop().await.summary());
    }

    let terms = cluster.leader(TIMEOUT).await?.1.term - before.term;
    let verdicts = admin.ledger().await?;
    let penalties = Vec::from_iter(verdicts.iter().filter(|it| it.points < 0));
    let percent = 100.0 * penalties.len() as f64 / verdicts.len() as f64;
    println!(
        "figure: {name}: {} of {} statuses warn; {terms} elections; {} of {} verdicts are penalties ({percent:.3} %); \
         a follower is unfit to lead in {unfit} of {windows} windows; a member writes {written} bytes/s",
        warnings.len(),
        windows / WINDOWS_PER_STATUS,
        penalties.len(),
        verdicts.len(),
    );
    warnings.truncate(3);
    let penalties = Vec::from_iter(penalties.iter().map(|it| (it.window, &it.reason)));
    ensure!(
        warnings.is_empty() && terms == 0 && percent <= PENALTY_PERCENT_MAX,
        "{name}: {terms} elections; penalties by window: {penalties:?}; the first warnings: {}",
        warnings.join("\n")
    );
    Ok(())
}

/// Returns the bytes that these nodes have sent to their disks.
fn written_bytes(nodes: &mut [Node]) -> Result<u64> {
    let written = |node: &mut Node| {
        let path = format!("/proc/{}/io", node.process()?.id());
        let text = std::fs::read_to_string(&path)?;
        let mut lines = text.lines();
        let bytes = lines.find_map(|line| line.strip_prefix("write_bytes: ")?.parse::<u64>().ok());
        bytes.with_context(|| format!("{path} has no write_bytes"))
    };
    nodes.iter_mut().map(written).sum()
}

//! `raftery upgrade`, and `restart` and `rotate-ca` with a selection: changes a few RaftClusters at a
//! time, and stops at the first failure.

mod change;
mod run;
#[cfg(test)]
mod run_test;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use jiff::Timestamp;
use raftery_config::shell_quote;
use tokio::time::{Instant, sleep};

pub(crate) use self::change::{Change, Stamp};
use self::run::{Run, State};
use super::api::ClusterApi;
use super::evidence::Evidence;
use super::namespace::Namespace;
use super::resource::RaftCluster;
use super::screen::Screen;
use crate::args::FleetArgs;
use crate::output::{count, printable};
use crate::signals;

/// Each look lists all selected clusters, so a larger selection is read less often.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const POLL_INTERVAL_PER_CLUSTER: Duration = Duration::from_millis(10);

const RESULTS: [(&str, &[State]); 6] = [
    ("done", &[State::Done]),
    ("scheduled", &[State::Scheduled]),
    ("failed", &[State::Failed]),
    ("under way", &[State::UnderWay]),
    ("left", &[State::Due, State::Busy]),
    ("skipped", &[State::Excused, State::Unfit]),
];

pub(crate) async fn run(change: Change<'_>, args: &FleetArgs) -> Result<()> {
    let api = ClusterApi::connect(&args.target.kube, args.all_namespaces)?;
    let (found, evidence) = read(&api, args).await?;
    let mut run = Run::new(change, args, &select(&found, args)?);
    run.observe(&found.clusters, &evidence, Duration::ZERO);
    let mut screen = Screen::new(&args.target.kube);
    if let Some(warning) = change.warning() {
        note(&warning);
    }
    if args.dry_run {
        report(&run, &mut screen);
        screen.paragraph("", &match run.count(&[State::Failed]) {
            0 => format!(
                "This dry run changed nothing. A real run changes the remaining clusters, {} at a \
                 time.",
                args.max_concurrent
            ),
            _ => "This dry run changed nothing. A real run would stop at once, because of the \
                 failure.".to_owned(),
        });
        return Ok(io::stdout().write_all(screen.text().as_bytes())?);
    }
    let ended = signals::cancelling(drive(&api, args, &mut run, found, &screen)).await;
    report(&run, &mut screen);
    // A closed pipe must not hide a failure.
    let printed = io::stdout().write_all(screen.text().as_bytes());
    ended.and_then(|()| verdict(&run, args)).map_err(|error| {
        let rest = match run.count(&[State::UnderWay]) {
            0 => "",
            _ => " The operator continues the changes that are in progress.",
        };
        let error = screen.adapt_commands(&format!("{error:#}"));
        anyhow!("{error}.{rest} To continue, {}", change.how_to_continue())
    })?;
    Ok(printed?)
}

async fn read(api: &ClusterApi, args: &FleetArgs) -> Result<(Namespace, Evidence)> {
    let (found, now) = api.list_matching(args.selector.as_deref()).await?;
    let evidence = Evidence {
        now,
        local_now: Timestamp::now(),
        pods: Err("there may be too many".to_owned()),
        leases: api.leases(&Vec::from_iter(&found.clusters)).await,
        diagnosis: None,
    };
    Ok((found, evidence))
}

fn select<'a>(found: &'a Namespace, args: &FleetArgs) -> Result<Vec<&'a RaftCluster>> {
    if !args.has_selection() {
        return Ok(vec![found.cluster(args.target.cluster.as_deref())?]);
    }
    let place = match args.all_namespaces {
        true => "any namespace".to_owned(),
        false => format!("namespace {}", found.name),
    };
    ensure!(
        !found.clusters.is_empty(),
        "no RaftCluster in {place} is selected; see `kubectl get raftclusters -A --show-labels`"
    );
    Ok(found.clusters.iter().collect())
}

async fn drive(
    api: &ClusterApi,
    args: &FleetArgs,
    run: &mut Run<'_>,
    mut found: Namespace,
    screen: &Screen,
) -> Result<()> {
    let (started, total) = (Instant::now(), run.entries.len());
    let interval = POLL_INTERVAL + POLL_INTERVAL_PER_CLUSTER * u32::try_from(total)?;
    note(&format!(
        "{}, {} at a time. After an interruption, {}",
        count(total as u64, "RaftCluster"),
        args.max_concurrent,
        run.change.how_to_continue()
    ));
    let mut shown = BTreeMap::new();
    loop {
        for cluster in run.next(&found.clusters) {
            // After a conflict, the next look decides again.
            let stored = api.patch(cluster, run.change.patch()).await;
            if stored.with_context(|| format!("cannot change {cluster}"))? {
                run.note_request(cluster);
            }
        }
        let done = run.count(&[State::Done]);
        for (key @ (namespace, name), entry) in &run.entries {
            let line = format!(
                "{namespace}/{name} {}: {}",
                result(entry.state),
                entry.detail
            );
            if entry.state != State::Due && shown.get(key) != Some(&line) {
                note(&format!(
                    "[{done}/{total}] {}",
                    screen.adapt_commands(line.trim_end_matches(": "))
                ));
                shown.insert(key.clone(), line);
            }
        }
        if run.is_over() {
            return Ok(());
        }
        let evidence;
        (found, evidence) = read_again(api, args, interval).await?;
        run.observe(&found.clusters, &evidence, started.elapsed());
    }
}

/// A run takes hours, and must outlast a restart of the API server.
async fn read_again(
    api: &ClusterApi,
    args: &FleetArgs,
    interval: Duration,
) -> Result<(Namespace, Evidence)> {
    let (started, mut has_warned) = (Instant::now(), false);
    loop {
        sleep(interval).await;
        match read(api, args).await {
            Err(error) if started.elapsed() < args.timeout => {
                if !std::mem::replace(&mut has_warned, true) {
                    note(&format!("Warning: {error:#}. Trying again."));
                }
            }
            result => return result,
        }
    }
}

fn report(run: &Run<'_>, screen: &mut Screen) {
    let rows = Vec::from_iter(run.entries.iter().map(|((namespace, name), entry)| {
        vec![
            namespace.clone(),
            name.clone(),
            result(entry.state).to_owned(),
            screen.adapt_commands(&entry.detail),
        ]
    }));
    screen.table(&["NAMESPACE", "NAME", "RESULT", "DETAIL"], rows.into_iter());
    screen.section();
    let counts = RESULTS
        .iter()
        .filter_map(|(word, states)| match run.count(states) {
            0 => None,
            number => Some(format!("{number} {word}")),
        });
    screen.line(&format!("{}.", Vec::from_iter(counts).join(", ")));
}

fn verdict(run: &Run<'_>, args: &FleetArgs) -> Result<()> {
    let mut entries = run.entries.iter();
    if let Some(((namespace, name), _)) = entries.find(|(_, it)| it.state == State::Failed) {
        bail!(
            "stopped, because {namespace}/{name} has failed; see `kubectl raftery status {} -n {}`",
            shell_quote(name),
            shell_quote(namespace)
        );
    }
    let missed = match args.has_selection() {
        true => run.count(&[State::Unfit]),
        false => run.count(&[State::Unfit, State::Excused]),
    };
    ensure!(
        missed == 0,
        "had to skip {}; the table says why",
        count(missed as u64, "RaftCluster")
    );
    Ok(())
}

fn result(state: State) -> &'static str {
    let found = RESULTS.iter().find(|(_, states)| states.contains(&state));
    found.map_or("", |(word, _)| word)
}

fn note(text: &str) {
    // The run goes on without a reader.
    let _ = writeln!(io::stderr(), "{}", printable(text));
}

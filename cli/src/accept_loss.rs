//! `raftery accept-loss`: lets members on copied volumes vote without the absent members.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use raftery_console::Monitor;
use raftery_diagnosis::Level;
use raftery_proto::recovery::AcceptLossRequest;
use raftery_proto::recovery::recovery_client::RecoveryClient;
use tokio::time::{sleep, timeout};

use crate::args::AcceptLossArgs;
use crate::direct::{call_as_root, find};
use crate::output::say;
use crate::progress::Progress;

/// A member that has just started listens for 5 s before it reports a wait.
const START_TIMEOUT: Duration = Duration::from_secs(8);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_PAUSE: Duration = Duration::from_millis(100);

pub(crate) async fn run(args: &AcceptLossArgs) -> Result<()> {
    let cluster = find(&args.target, &args.direct).await?;
    let monitor = Monitor::start(Rc::clone(&cluster));
    let monitor = Progress::waiting("Querying the members", monitor).await?;
    let mut accepted = BTreeSet::new();
    // Each member reports its wait at a time of its own, so some may do so only after others have accepted the loss.
    loop {
        let waiting = || {
            let mut members = monitor.sightings().members_with_a_loss_to_accept();
            members.retain(|it| !accepted.contains(it));
            members
        };
        let (label, limit) = match accepted.is_empty() {
            true => ("Waiting for the members to ask their peers", START_TIMEOUT),
            false => ("Waiting for a leader", ELECTION_TIMEOUT),
        };
        let is_done = || monitor.overview().writes.level == Level::Good || !waiting().is_empty();
        Progress::waiting(label, follow(&monitor, limit, is_done)).await;
        let members = waiting();
        if members.is_empty() {
            break;
        }
        for (name, address) in members {
            let call = async |it| (RecoveryClient::new(it).accept_loss(AcceptLossRequest {})).await;
            let result = call_as_root(&*cluster, &address, call).await;
            result.with_context(|| format!("cannot accept the loss on {name}"))?;
            say(&format!(
                "{name} continues with the data that is available."
            ))?;
            accepted.insert((name, address));
        }
    }
    if accepted.is_empty() {
        say("No member that responds waits for this decision, so nothing was changed.")?;
    }
    let writes = monitor.overview().writes;
    let result = format!("{}. {}", writes.title, writes.text);
    if writes.level != Level::Good {
        bail!("{result} The command `status` shows what the cluster waits for");
    }
    if !accepted.is_empty() {
        say(
            "Replace the absent members, and do not start them with their data. If they have later writes, their return quarantines the others.",
        )?;
    }
    say(&result)
}

/// Keeps the monitor's view current until `is_done` returns true, but for at most `limit`.
async fn follow(monitor: &Monitor, limit: Duration, is_done: impl Fn() -> bool) {
    let poll = async {
        while !is_done() {
            sleep(POLL_PAUSE).await;
        }
    };
    tokio::select! {
        biased;
        _ = timeout(limit, poll) => {}
        never = monitor.run() => match never {},
    }
}

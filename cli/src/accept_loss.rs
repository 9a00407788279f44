//! `raftery accept-loss`: lets members on copied volumes vote without the absent members.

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
    let is_writable = || monitor.overview().writes.level == Level::Good;
    let has_decided = || {
        is_writable()
            || !monitor
                .sightings()
                .members_with_a_loss_to_accept()
                .is_empty()
    };
    let wait = follow(&monitor, START_TIMEOUT, has_decided);
    Progress::waiting("Waiting for the members to ask their peers", wait).await;
    let members = monitor.sightings().members_with_a_loss_to_accept();
    for (name, address) in &members {
        let call = async |it| (RecoveryClient::new(it).accept_loss(AcceptLossRequest {})).await;
        let accepted = call_as_root(&*cluster, address, call).await;
        accepted.with_context(|| format!("cannot accept the loss on {name}"))?;
        say(&format!(
            "{name} continues with the data that is available."
        ))?;
    }
    if members.is_empty() {
        say("No member that responds waits for this decision, so nothing was changed.")?;
    } else {
        let wait = follow(&monitor, ELECTION_TIMEOUT, is_writable);
        Progress::waiting("Waiting for a leader", wait).await;
    }
    let writes = monitor.overview().writes;
    let result = format!("{}. {}", writes.title, writes.text);
    if writes.level != Level::Good {
        bail!("{result} The command `status` shows what the cluster waits for");
    }
    if !members.is_empty() {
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

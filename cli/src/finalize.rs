//! `raftery upgrade --finalize`: ends the trial period after an upgrade.

use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use raftery_console::Monitor;
use raftery_diagnosis::MemberRow;
use raftery_proto::upgrade::upgrade_client::UpgradeClient;
use raftery_proto::upgrade::{FinalizeRequest, Versions};

use crate::args::UpgradeArgs;
use crate::cluster::findings::leader;
use crate::direct::{address_of, call_as_root, find};
use crate::output::say;
use crate::progress::Progress;
use crate::prompt;

pub(crate) async fn run(args: &UpgradeArgs) -> Result<()> {
    let cluster = find(&args.fleet.target, &args.direct).await?;
    let monitor = Monitor::start(Rc::clone(&cluster));
    let monitor = Progress::waiting("Querying the members", monitor).await?;
    let overview = monitor.overview();
    let Some(leader) = leader(&overview) else {
        bail!("cannot find the leader. {}", overview.writes.text);
    };
    let address = address_of(leader)?;
    let versions = monitor.sightings().versions().cloned().with_context(|| {
        let name = &leader.name;
        format!("the leader {name} is older than 0.12.0, so there is no trial; upgrade all members first")
    })?;
    let releases = || {
        let describe = |it: &MemberRow| match &it.version {
            Some(version) => format!("{} runs {version}", it.name),
            None => format!("{} does not respond", it.name),
        };
        Vec::from_iter(overview.members.iter().map(describe)).join(", ")
    };
    let Some(trial) = &versions.trial else {
        let mut known = overview.members.iter().filter(|it| it.version.is_some());
        ensure!(
            versions.trial_seconds == 0 && known.all(|it| it.version == leader.version),
            "the upgrade has not reached all members ({}); upgrade the others first",
            releases()
        );
        let state = describe_versions(&versions);
        return say(&format!("No upgrade is on trial. {state}"));
    };
    ensure!(
        !trial.awaits_member,
        "cannot end the trial, because a member is not connected to the leader ({}). Start it, or remove it from \
         the cluster",
        releases()
    );
    say(&format!(
        "This raises the cluster version of {} from {} to {}, which cannot be undone. Members can then no longer \
         run a release before {}. At present, they can be rolled back to {} or later.",
        overview.title,
        versions.cluster_version,
        trial.next_version,
        trial.next_oldest_release,
        versions.oldest_release
    ))?;
    if args.fleet.dry_run {
        return say("This dry run changed nothing.");
    }
    if !args.yes {
        prompt::confirm("End the trial? [y/N] ", &prompt::YES, "the trial continues").await?;
    }
    let version = trial.next_version;
    let request = FinalizeRequest { version };
    let call = async |channel| UpgradeClient::new(channel).finalize(request).await;
    let raised = call_as_root(&*cluster, address, call).await;
    let raised = raised.context("cannot end the trial")?.into_inner();
    say(&format!(
        "The trial has ended. {}",
        describe_versions(&raised)
    ))
}

fn describe_versions(versions: &Versions) -> String {
    format!(
        "The cluster version is {}, which needs release {} or later.",
        versions.cluster_version, versions.oldest_release
    )
}

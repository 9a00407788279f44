//! `raftery recover`: asks the user, stores the request, and follows it.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_status::names::annotations::RECOVER;
use tokio::time::{Instant, sleep};

use super::api::ClusterApi;
use super::backup;
use super::freshness::Freshness;
use super::look::look_at;
use super::recovery::{Choice, Stage, stage};
use super::resource::RaftCluster;
use super::screen::Screen;
use crate::args::RecoverArgs;
use crate::progress::Progress;
use crate::prompt;

/// How often the request is tried if the RaftCluster changes between reading and writing it.
const ATTEMPTS_MAX: usize = 30;
/// The survivor starts again, and then reads all its data.
const WAIT_TIMEOUT: Duration = Duration::from_secs(600);
/// After a request is handled, the status takes at most this long to show a new lineage.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(args: &RecoverArgs) -> Result<()> {
    let screen = || Screen::new(&args.kube);
    let result = recover(args, screen).await;
    // As text, even a closed pipe is a failure: the cluster has not recovered.
    let summary = result.map_err(|error| {
        anyhow!(
            "cannot recover {}: {}",
            args.cluster,
            screen().adapt_commands(&format!("{error:#}"))
        )
    })?;
    let mut screen = screen();
    screen.paragraph("", &summary);
    Ok(io::stdout().write_all(screen.text().as_bytes())?)
}

async fn recover(args: &RecoverArgs, screen: impl Fn() -> Screen) -> Result<String> {
    let api = ClusterApi::connect(&args.kube, false)?;
    let (cluster, evidence) = look_at(&api, &args.cluster).await?;
    let freshness = Freshness::new(&cluster, &evidence);
    let mut explanation = screen();
    if !freshness.is_stale() && backup::show_last_resort(&cluster, &mut explanation) {
        writeln!(io::stdout(), "{}", explanation.text())?;
        bail!("no member can continue, so nothing was requested");
    }
    let choice = Choice::new(&cluster, &freshness, args.member.as_deref())?;
    choice.explain(&freshness, &mut explanation);
    writeln!(io::stdout(), "{}", explanation.text())?;
    if !args.yes {
        let action = format!("continue with {}", choice.survivor.pod);
        prompt::accept_loss(&args.cluster, &action).await?;
    }
    request(&api, args, &choice).await?;
    let recovered = Progress::during(async |progress| {
        progress.note("Requested the recovery. It continues if you interrupt this command.");
        follow(&api, &cluster, &choice, &screen(), progress).await
    });
    let recovered = recovered.await?;
    let status = recovered.kubectl("raftery status", &[]);
    let limit = match recovered.condition("Writable", "True") {
        Some(_) => "",
        None => ", but an alarm blocks writes",
    };
    Ok(format!(
        "{cluster} serves clients again, from the data of {}{limit}. The operator now adds the other \
         members; follow that with {status}.",
        choice.survivor
    ))
}

/// Reads the status again, since the user may have taken minutes to decide.
async fn request(api: &ClusterApi, args: &RecoverArgs, agreed: &Choice<'_>) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let (cluster, evidence) = look_at(api, &args.cluster).await?;
        let freshness = Freshness::new(&cluster, &evidence);
        let choice = Choice::new(&cluster, &freshness, args.member.as_deref());
        ensure!(
            choice
                .context("nothing was requested")?
                .is_covered_by(agreed),
            "the survivors have changed in the meantime, so nothing was requested; run the \
             command again"
        );
        let value = agreed.value();
        if cluster.status.handled.recover.as_ref() == Some(&value) {
            // The operator has declined this value before, and forgets that once the annotation is gone.
            api.patch_annotation(&cluster, RECOVER, None).await?;
            sleep(POLL_INTERVAL).await;
        } else if api
            .patch_annotation(&cluster, RECOVER, Some(&value))
            .await?
        {
            return Ok(());
        }
    }
    bail!(
        "the RaftCluster keeps changing, or the operator is behind, so nothing was requested; run the command again"
    )
}

/// Returns the RaftCluster once it serves clients.
async fn follow(
    api: &ClusterApi,
    cluster: &RaftCluster,
    choice: &Choice<'_>,
    screen: &Screen,
    progress: &Progress,
) -> Result<RaftCluster> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut handled_at = None;
    while Instant::now() < deadline {
        match api.list().await {
            Ok((namespace, _)) => {
                let now = namespace.into_cluster(&cluster.metadata.name)?;
                match stage(&now, &choice.value(), choice.lineage)? {
                    Stage::Requested => progress.wait("Waiting for the survivor to continue"),
                    Stage::Handled => {
                        ensure!(
                            handled_at.get_or_insert_with(Instant::now).elapsed() < OUTCOME_TIMEOUT,
                            "the operator has handled the request, but no member leads; read its events with {}",
                            now.kubectl("describe raftcluster", &[])
                        );
                        progress.wait("Waiting for the survivor to lead");
                    }
                    Stage::Continuing => progress.wait("Waiting until clients are served"),
                    Stage::Serving => return Ok(now),
                }
                if let Some(plan) = &now.status.plan {
                    progress.note(&format!("Plan: {}", screen.adapt_commands(plan)));
                }
            }
            Err(error) => progress.note(&format!("Warning: {error:#}")),
        }
        sleep(POLL_INTERVAL).await;
    }
    bail!(
        "it does not serve clients after {} min. The request stays in place; see {}, or withdraw it with {}",
        WAIT_TIMEOUT.as_secs() / 60,
        cluster.kubectl("raftery status", &[]),
        cluster.kubectl("annotate raftcluster", &[&format!("{RECOVER}-")]),
    )
}

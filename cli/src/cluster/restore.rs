//! `raftery restore`: has the operator prove a restore in place, asks the user, and follows it.

mod losses;

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use jiff::Timestamp;
use raftery_status::names::annotations::RESTORE;
use raftery_status::names::conditions::{BACKUP_CURRENT, READY, STALLED, WRITABLE};
use raftery_status::names::reasons::{POD_FAILING, ROLLOUT_QUEUED, WRONG_SIZE};
use raftery_status::{RestorePhase, RestoreStatus};
use tokio::time::{Instant, sleep};

use super::api::ClusterApi;
use super::freshness::Freshness;
use super::look::look_at;
use super::origin::describe_progress;
use super::resource::RaftCluster;
use super::screen::Screen;
use crate::args::InPlaceArgs;
use crate::progress::Progress;
use crate::{prompt, signals};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The status shows a request within this time, even if the operator has to start again.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(120);
/// After the restore, pods become ready and the backup stores a base.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(300);

struct Session<'a> {
    api: ClusterApi,
    args: &'a InPlaceArgs,
    progress: &'a Progress,
    /// The annotation without the words that steer the restore.
    key: String,
}

/// A value of the annotation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Prove,
    Proceed,
    Discard,
    Cancel,
}

pub(crate) async fn run(args: &InPlaceArgs) -> Result<()> {
    let result = Progress::during(async |progress| restore(args, progress).await).await;
    // As text, even a closed pipe is a failure.
    result.map_err(|error| {
        let error = Screen::new(&args.kube).adapt_commands(&format!("{error:#}"));
        anyhow!("restore of {}: {error}", args.cluster)
    })
}

async fn restore(args: &InPlaceArgs, progress: &Progress) -> Result<()> {
    let api = ClusterApi::connect(&args.kube, false)?;
    let (cluster, evidence) = look_at(&api, &args.cluster).await?;
    let session = |key| Session {
        api,
        args,
        progress,
        key,
    };
    let open = cluster.status.restore.as_ref().filter(|it| !it.has_ended());
    if args.cancel {
        let open = open.context("none is in progress, so there is nothing to cancel")?;
        let session = session(open.request.clone());
        session.send(Order::Cancel).await?;
        return session.say(&format!(
            "Cancelled the restore. {cluster} keeps its data. If it has refused clients, it admits \
             them again once its members have restarted."
        ));
    }
    let freshness = Freshness::new(&cluster, &evidence);
    ensure!(
        !freshness.lacks_operator(),
        "no operator is managing {cluster}. {}",
        freshness.remedy()
    );
    match open.filter(|it| !it.dry_run) {
        Some(running) => {
            session(running.request.clone())
                .join(&cluster, running)
                .await
        }
        None => session(new_key(&cluster, args)?).begin().await,
    }
}

fn new_key(cluster: &RaftCluster, args: &InPlaceArgs) -> Result<String> {
    ensure!(
        cluster.backup_url().is_some(),
        "{cluster} has no backup, neither in spec.backup nor from the chart's defaults"
    );
    ensure!(
        !cluster.spec.paused,
        "it is paused; first run {}",
        cluster.pause_command(false)
    );
    ensure!(
        !cluster.is_stopped(),
        "it is stopped; first run {}",
        cluster.start_command()
    );
    let lineage = cluster.status.lineage.as_ref().context(
        "its status has no lineage, so it may never have had data; a new cluster restores with \
         spec.bootstrap.backup",
    )?;
    Ok(format!(
        "{lineage}{},id={:.3}",
        point(args),
        Timestamp::now()
    ))
}

/// Returns the parts of the annotation that choose the state, each after a comma.
fn point(args: &InPlaceArgs) -> String {
    let parts = [
        args.time.map(|it| format!(",time={it}")),
        args.revision.map(|it| format!(",revision={it}")),
        args.history.as_ref().map(|it| format!(",history={it}")),
    ];
    parts.into_iter().flatten().collect()
}

impl Session<'_> {
    async fn begin(&self) -> Result<()> {
        let mut is_open = true;
        let consent = signals::cancelling(async {
            let proven = async {
                self.send(Order::Prove).await?;
                self.follow(RestorePhase::Proven).await
            };
            let cluster = proven.await.inspect_err(|_| is_open = false)?;
            let cluster = cluster
                .with_context(|| self.timed_out(RestorePhase::Proven, "Nothing was restored"))?;
            self.ask(&cluster, self.own(&cluster)?).await
        })
        .await;
        if consent.is_err() || self.args.dry_run {
            // An open proof suspends the backup's retention for an hour.
            if is_open && let Err(error) = signals::cancelling(self.send(Order::Cancel)).await {
                self.note(&format!(
                    "Warning: cannot withdraw the request for a test restore: {error:#}"
                ));
            }
            consent?;
            return self.say("This dry run changed no data.");
        }
        let order = if self.args.discard {
            Order::Discard
        } else {
            Order::Proceed
        };
        // A signal that was caught once no longer ends the process by itself.
        signals::cancelling(async {
            self.send(order).await?;
            self.finish().await
        })
        .await
    }

    async fn join(&self, cluster: &RaftCluster, running: &RestoreStatus) -> Result<()> {
        let asked = point(self.args);
        let is_same = asked
            .split(',')
            .skip(1)
            .all(|part| self.key.split(',').any(|it| it == part));
        ensure!(
            is_same && !self.args.dry_run,
            "another restore is in progress ({}). {}",
            self.key,
            ways_on(cluster)
        );
        if self.args.discard && !running.discard && running.keeps_old_data() {
            self.ask(cluster, running).await?;
            self.send(Order::Discard).await?;
        }
        self.finish().await
    }

    async fn ask(&self, cluster: &RaftCluster, restore: &RestoreStatus) -> Result<()> {
        let mut screen = self.screen();
        losses::explain(cluster, restore, self.args.discard, &mut screen);
        writeln!(io::stdout(), "{}", screen.text())?;
        if self.args.yes || self.args.dry_run {
            return Ok(());
        }
        prompt::accept_loss(&self.args.cluster, "restore").await
    }

    async fn finish(&self) -> Result<()> {
        self.note("The restore continues if you interrupt this command.");
        let cluster = self.follow(RestorePhase::Done).await?;
        let cluster = cluster.with_context(|| {
            self.timed_out(
                RestorePhase::Done,
                "The operator continues; see status.restore",
            )
        })?;
        let done = self.own(&cluster)?;
        let undo = done
            .advice
            .as_deref()
            .unwrap_or("The old data was discarded, so this cannot be undone.");
        self.say(&format!("{cluster}: {}. {undo}", done.message))?;
        self.note("Waiting until all members are ready and a new base backup is stored.");
        let settled = self.poll(SETTLE_TIMEOUT, async |cluster| {
            let holds = |name| cluster.condition(name, "True").is_some();
            // Another change may wait for days.
            let is_queued = cluster.awaits_window()
                || (cluster.condition(READY, "False"))
                    .is_some_and(|it| it.reason == ROLLOUT_QUEUED);
            let serves = holds(READY) || (holds(WRITABLE) && (is_queued || lacks_member(cluster)));
            Ok(serves && holds(BACKUP_CURRENT))
        });
        match settled.await? {
            Some(cluster) if lacks_member(&cluster) => self.note(&format!(
                "Warning: it serves clients and its backup is current, but not all members have \
                 joined; see {}.",
                cluster.kubectl("raftery status", &[])
            )),
            Some(_) => self.note("It is ready, and its backup is current."),
            None => {
                let (cluster, _) = look_at(&self.api, &self.args.cluster).await?;
                let holds = |name| cluster.condition(name, "True").is_some();
                let status = cluster.kubectl("raftery status", &[]);
                ensure!(
                    holds("Ready") || holds("Writable"),
                    "the data is restored, but the cluster does not accept writes; see {status}"
                );
                self.note(&format!("Warning: it accepts writes, but is not ready or has no current backup; see {status}."));
            }
        }
        Ok(())
    }

    /// Sets the annotation until the status shows it, since a GitOps tool may revert it first.
    async fn send(&self, order: Order) -> Result<()> {
        // Without this word, the operator refuses the test restore of a cluster with diverged members.
        let discard = match order == Order::Prove && self.args.discard {
            true => Order::Discard.suffix(),
            false => "",
        };
        let value = format!("{}{discard}{}", self.key, order.suffix());
        let received = self.poll(RECEIPT_TIMEOUT, async |cluster| {
            if self.is_received(order, cluster)? {
                return Ok(true);
            }
            if cluster.annotation(RESTORE) != Some(&value) {
                self.api
                    .patch_annotation(cluster, RESTORE, Some(&value))
                    .await?;
            }
            Ok(false)
        });
        ensure!(
            received.await?.is_some(),
            "the operator has not handled the annotation {RESTORE}={value}, which stays in \
             place. Check that the operator is running"
        );
        Ok(())
    }

    /// Fails if the order must not be sent any more.
    fn is_received(&self, order: Order, cluster: &RaftCluster) -> Result<bool> {
        let own = match (self.own(cluster), order) {
            (Err(_), Order::Prove) => {
                ensure!(!cluster.is_restoring(), "another restore has just begun");
                return Ok(false);
            }
            (own, _) => own?,
        };
        Ok(match order {
            Order::Prove => true,
            Order::Proceed => own.has_ended() || !own.dry_run,
            Order::Discard => {
                own.has_ended() || !own.keeps_old_data() || (own.discard && !own.dry_run)
            }
            Order::Cancel => {
                ensure!(
                    own.keeps_old_data(),
                    "it is too late to cancel: {}. Once the restore has finished, {} shows \
                     whether it can be undone",
                    own.message,
                    cluster.kubectl("raftery status", &[])
                );
                own.has_ended()
            }
        })
    }

    /// Shows the progress up to a phase. Returns `None` after `--timeout`.
    async fn follow(&self, goal: RestorePhase) -> Result<Option<RaftCluster>> {
        let reached = self.poll(self.args.timeout, async |cluster| {
            // The operator rebuilds a lost status.
            if cluster.status.restore.is_none() {
                return Ok(false);
            }
            let own = self.own(cluster)?;
            match own.phase.known() {
                phase if phase == Some(goal) => return Ok(true),
                _ if own.has_ended() => bail!("{}", own.message),
                Some(RestorePhase::Held) if !own.discard => bail!("{}", own.describe()),
                _ if cluster.spec.paused => bail!(
                    "it waits, because the cluster is paused. {}",
                    ways_on(cluster)
                ),
                _ => self.note(&format!("{}: {}", own.phase, own.message)),
            }
            if let Some(progress) = &own.progress {
                self.note(&format!("  {}", describe_progress(progress)));
            }
            let backup = cluster.condition(BACKUP_CURRENT, "False");
            if let Some(failing) = backup.filter(|it| it.reason == POD_FAILING) {
                self.note(&format!("Warning: {failing}"));
            }
            if let Some(stalled) = cluster
                .condition(STALLED, "True")
                .filter(|_| !own.keeps_old_data())
            {
                self.note(&format!("Warning: {stalled}"));
            }
            Ok(false)
        });
        reached.await
    }

    fn timed_out(&self, goal: RestorePhase, outcome: &str) -> String {
        let waited = humantime::format_duration(self.args.timeout);
        format!("its phase is not {goal:?} after {waited} (--timeout). {outcome}")
    }

    /// Returns the first RaftCluster that passes the check, or `None` after the time limit.
    async fn poll(
        &self,
        limit: Duration,
        check: impl AsyncFn(&RaftCluster) -> Result<bool>,
    ) -> Result<Option<RaftCluster>> {
        let deadline = Instant::now() + limit.min(self.args.timeout);
        while Instant::now() < deadline {
            match self.api.list().await {
                Ok((namespace, _)) => {
                    let cluster = namespace.into_cluster(&self.args.cluster)?;
                    if check(&cluster).await? {
                        return Ok(Some(cluster));
                    }
                }
                Err(error) => self.note(&format!("Warning: {error:#}")),
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(None)
    }

    fn own<'c>(&self, cluster: &'c RaftCluster) -> Result<&'c RestoreStatus> {
        let own = cluster
            .status
            .restore
            .as_ref()
            .filter(|it| it.request == self.key);
        own.with_context(|| {
            format!(
                "another request has taken its place; see {}",
                cluster.kubectl("raftery status", &[])
            )
        })
    }

    fn say(&self, text: &str) -> Result<()> {
        let mut screen = self.screen();
        screen.paragraph("", text);
        Ok(io::stdout().write_all(screen.text().as_bytes())?)
    }

    fn note(&self, text: &str) {
        self.progress.note(&self.screen().adapt_commands(text));
    }

    fn screen(&self) -> Screen {
        Screen::new(&self.args.kube)
    }
}

impl Order {
    fn suffix(self) -> &'static str {
        match self {
            Self::Prove => ",dry-run",
            Self::Proceed => "",
            Self::Discard => ",discard",
            Self::Cancel => ",cancel",
        }
    }
}

/// A restored cluster opens with a majority of its members.
fn lacks_member(cluster: &RaftCluster) -> bool {
    (cluster.condition(READY, "False")).is_some_and(|it| it.reason == WRONG_SIZE)
}

fn ways_on(cluster: &RaftCluster) -> String {
    format!(
        "Follow it with {}, or cancel it with {}",
        cluster.kubectl("raftery restore", &[]),
        cluster.kubectl("raftery restore", &["--cancel"])
    )
}

//! `raftery backup restore`.

use std::path::Path;
use std::rc::Rc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_backup::catalog::Moment;
use raftery_backup::restore::{self, Activity, Choice, Outcome, Restored};
use raftery_backup::run::{Monitor, restore_until_done};
use raftery_backup::{Bucket, IfAbsent};
use raftery_client::{Purpose, Session};

use super::shared;
use crate::args::{FileArgs, RestoreArgs, program};
use crate::output::{count, print, refuse_neighbours};
use crate::part_file::PartFile;
use crate::progress::Progress;
use crate::target::Target;
use crate::{login, signals};

pub(super) async fn run(args: &RestoreArgs, files: &FileArgs) -> Result<()> {
    let url = shared::url(&args.target)?;
    let names_cluster =
        args.target.cluster()?.is_some() || args.target.node.without_variables().endpoint.is_some();
    ensure!(
        args.output.is_none() || !names_cluster,
        "name either a cluster or -o FILE, not both"
    );
    ensure!(
        args.output.is_some() || !args.keys.is_set(),
        "--prefix and --match need -o FILE. `{program} import` loads that snapshot into a new cluster. To bring keys back \
         in a running cluster, use `{program} rewind`",
        program = program()
    );
    let bucket = shared::open(url, files.key_file.as_deref(), IfAbsent::Fail)?
        .with_owner(args.whose.owner.clone());
    match &args.output {
        Some(path) => into_file(args, files, &bucket, path).await,
        None => into_cluster(args, files, &bucket).await,
    }
}

fn choice(args: &RestoreArgs) -> Choice {
    let named = args
        .revision
        .map(Moment::Revision)
        .or(args.time.map(Moment::Time));
    Choice {
        history: args.history,
        moment: named.unwrap_or(Moment::Latest),
        keeps_revision: args.keep_revision,
        accepts_mismatch: args.accept_mismatch,
        may_start_empty: args.start_empty,
        is_only_own: args.only_own,
    }
}

async fn into_file(
    args: &RestoreArgs,
    files: &FileArgs,
    bucket: &Bucket,
    path: &Path,
) -> Result<()> {
    let key_file = files
        .key_file
        .as_ref()
        .and_then(|path| path.canonicalize().ok());
    ensure!(
        key_file.is_none() || key_file != path.canonicalize().ok(),
        "-o names the key file; choose another name for the snapshot"
    );
    let selection = args
        .keys
        .is_set()
        .then(|| args.keys.selection())
        .transpose()?;
    let write = async |progress: &Progress| {
        let place = progress.workplace(files.scratch_dir.as_deref())?;
        let file =
            PartFile::create(path).with_context(|| format!("cannot write {}", path.display()))?;
        let (keys, append) = (selection.clone(), file.appender()?);
        let restored = restore::into_file(bucket, &place, choice(args), keys, append).await?;
        selection.as_ref().map(refuse_neighbours).transpose()?;
        progress.wait("Syncing the file");
        file.commit().map(|()| restored)
    };
    let restored =
        Progress::during(async |progress| signals::cancelling(write(progress)).await).await?;
    print(args.json.output(), &restored, |it| {
        format!(
            "{} The snapshot {} has revision {}.",
            describe(it),
            path.display(),
            it.new_revision
        )
    })
}

async fn into_cluster(args: &RestoreArgs, files: &FileArgs, bucket: &Bucket) -> Result<()> {
    let user = login::user(&args.target.login)?;
    let prepare = async |progress: &Progress| {
        let place = progress.workplace(files.scratch_dir.as_deref())?;
        let target = Target::find(&args.target, user.clone(), Purpose::Import, progress).await?;
        let owner = shared::owner(&args.whose, &target);
        let own = shared::open_own(files)?.map(|it| it.with_owner(owner.clone()));
        anyhow::Ok((
            place,
            Session::new(Rc::new(target)),
            bucket.clone().with_owner(owner),
            own,
        ))
    };
    if args.listen.is_none() {
        let outcome = Progress::during(async |progress| {
            let (place, cluster, source, own) = prepare(progress).await?;
            let bucket = restore::preferred(&source, own.as_ref(), &place, choice(args)).await?;
            restore::into_cluster(
                bucket,
                own.as_ref(),
                &place,
                choice(args),
                &cluster,
                &mut Activity::default(),
            )
            .await
        });
        // As text, even a closed pipe is a failure.
        return match outcome.await.map_err(|error| anyhow!("{error:#}"))? {
            Outcome::ServesAlready => bail!(
                "the cluster serves clients already, so nothing was restored. A restore needs a new cluster \
                 that waits for an import, or -o FILE"
            ),
            outcome @ Outcome::Restored(it) if it.exceeds_quota => {
                report(args, outcome)?;
                bail!("{}", raftery_import::OVER_QUOTA)
            }
            outcome @ (Outcome::Restored(_) | Outcome::StartedEmpty) => report(args, outcome),
        };
    }
    Progress::logging(async |progress| {
        let (place, cluster, source, own) = prepare(progress).await?;
        let (monitor, stop) = (Monitor::default(), signals::next()?);
        let work = async {
            let restoring = restore_until_done(
                &source,
                own.as_ref(),
                &place,
                choice(args),
                &cluster,
                &monitor,
            );
            let outcome = signals::cancelling(async { Ok(restoring.await) }).await?;
            progress.finish();
            report(args, outcome)?;
            stop.await;
            Ok(())
        };
        shared::serving(args.listen.as_deref(), &monitor, progress, work).await
    })
    .await
}

/// Prints `null` as JSON if nothing was restored.
fn report(args: &RestoreArgs, outcome: Outcome) -> Result<()> {
    let (restored, text) = match outcome {
        Outcome::Restored(it) => (
            Some(it),
            format!(
                "{} The cluster serves clients at revision {}.",
                describe(&it),
                it.new_revision
            ),
        ),
        Outcome::StartedEmpty => (
            None,
            "There is no backup. The cluster serves clients without data.".to_owned(),
        ),
        Outcome::ServesAlready => (
            None,
            "The cluster serves clients already, and is unchanged.".to_owned(),
        ),
    };
    print(args.json.output(), &restored, |_| text)
}

fn describe(restored: &Restored) -> String {
    format!(
        "Restored revision {} of history {}, as of {}: {}, {} and {}.",
        restored.revision,
        restored.history,
        restored.time,
        count(restored.written.keys, "key"),
        count(restored.written.leases, "lease"),
        count(restored.written.users, "user"),
    )
}

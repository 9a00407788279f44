//! `raftery backup run`.

use std::rc::Rc;

use anyhow::{Context, Result, anyhow};
use raftery_backup::IfAbsent;
use raftery_backup::client::{Purpose, Session};
use raftery_backup::run::{self, Monitor, Settings};

use super::shared;
use crate::args::{FileArgs, RunArgs};
use crate::progress::Progress;
use crate::target::Target;
use crate::{login, signals};

pub(super) async fn run(args: RunArgs, files: &FileArgs, program: &'static str) -> Result<()> {
    let url = shared::url(&args.target)?.to_owned();
    let user = login::user(&args.target.login)?;
    let settings = Settings {
        interval: args.interval,
        retention: args.retention,
        base_interval: args.base_interval,
        base_bytes: args.base_bytes,
        keeps_trying: args.keep_trying,
    };
    let result = Progress::logging(async move |progress| {
        let place = progress.workplace(files.scratch_dir.as_deref())?;
        let target = Target::find(&args.target, user, Purpose::Snapshot, program, progress).await?;
        let owner = shared::owner(&args.whose, &target);
        let cluster = Session::new(Rc::new(target));
        let bucket = shared::open(&url, files, IfAbsent::Create)?.with_owner(owner);
        let monitor = monitor()?;
        let work = signals::stopping(
            "the latest changes may be missing in the backup",
            async |stop| run::run(&bucket, &place, &cluster, settings, &monitor, stop).await,
        );
        shared::serving(args.listen.as_deref(), &monitor, progress, work).await
    });
    // As text, even a closed pipe is a failure.
    result.await.map_err(|error| anyhow!("{error:#}"))
}

/// The operator sets this variable during a restore in place. Older programs ignore it.
fn monitor() -> Result<Monitor> {
    let Ok(text) = std::env::var("RAFTERY_BACKUP_ORDER") else {
        return Ok(Monitor::default());
    };
    serde_json::from_str(&text)
        .map(Monitor::with_order)
        .context("cannot read RAFTERY_BACKUP_ORDER, which only the operator should set")
}

//! `raftery backup run`.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use raftery_backup::IfAbsent;
use raftery_backup::run::{self, Monitor, Order, Settings};
use raftery_client::{Purpose, Session};

use super::shared;
use crate::args::{FileArgs, RunArgs};
use crate::progress::Progress;
use crate::target::Target;
use crate::{login, signals};

const ORDER_CHECK_PERIOD: Duration = Duration::from_millis(200);

pub(super) async fn run(args: RunArgs, files: &FileArgs) -> Result<()> {
    let url = shared::url(&args.target)?.to_owned();
    let user = login::user(&args.target.login)?;
    let settings = Settings {
        interval: args.interval,
        retention: args.retention,
        base_interval: args.base_interval,
        base_bytes: args.base_bytes,
        keeps_trying: args.keep_trying,
        allows_plaintext: args.allow_plaintext,
    };
    let result = Progress::logging(async move |progress| {
        let place = progress.workplace(files.scratch_dir.as_deref())?;
        let target = Target::find(&args.target, user, Purpose::Snapshot, progress).await?;
        let owner = shared::owner(&args.whose, &target);
        let cluster = Session::new(Rc::new(target));
        let bucket =
            shared::open(&url, files.key_file.as_deref(), IfAbsent::Create)?.with_owner(owner);
        let monitor = Monitor::default();
        let loss = "the latest changes may be missing in the backup";
        // Each order gets a run of its own, which begins like a new process.
        let work = signals::stopping(loss, async |mut stop| {
            loop {
                let (text, mut is_outdated) = (order_text(), false);
                let next = monitor.for_next_run(parse_order(&text)?);
                let end = async {
                    tokio::select! {
                        biased;
                        () = &mut stop => {}
                        () = order_changes(&text) => is_outdated = true,
                    }
                };
                let result = run::run(&bucket, &place, &cluster, settings, &next, end).await;
                if !is_outdated {
                    return result;
                }
                if let Err(error) = result {
                    progress.note(&format!("Warning: {error:#}"));
                }
            }
        });
        shared::serving(args.listen.as_deref(), &monitor, progress, work).await
    });
    // As text, even a closed pipe is a failure.
    result.await.map_err(|error| anyhow!("{error:#}"))
}

/// The operator gives an order during a restore in place.
fn order_text() -> String {
    let file = || std::fs::read_to_string(std::env::var_os("RAFTERY_BACKUP_ORDER_FILE")?).ok();
    let text = std::env::var("RAFTERY_BACKUP_ORDER").ok();
    text.or_else(file).unwrap_or_default()
}

fn parse_order(text: &str) -> Result<Option<Order>> {
    let order = (!text.is_empty()).then(|| serde_json::from_str(text));
    order
        .transpose()
        .context("cannot read RAFTERY_BACKUP_ORDER or its file, which only the operator should set")
}

async fn order_changes(known: &str) {
    while order_text() == known {
        tokio::time::sleep(ORDER_CHECK_PERIOD).await;
    }
}

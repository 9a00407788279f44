//! `raftery backup run`.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use raftery_backup::IfAbsent;
use raftery_backup::client::{Connection, Members, Purpose, Session, User};
use raftery_backup::run::{self, Monitor, Settings};

use super::shared;
use crate::args::{FileArgs, RunArgs, TargetArgs};
use crate::progress::Progress;
use crate::target::Target;
use crate::{login, signals};

/// Each look at a RaftCluster takes several requests to the API server, so they are spaced out.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(3);

/// Looks at a RaftCluster again before it connects: over weeks, its pods and its certificates change.
struct CurrentPods {
    args: TargetArgs,
    user: Option<User>,
    program: &'static str,
    progress: Progress,
    target: RefCell<Rc<Target>>,
    looked_at: Cell<Instant>,
}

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
        let cluster = Session::new(members(args.target, user, program, progress).await?);
        let bucket = shared::open(&url, files, IfAbsent::Create)?;
        let monitor = Monitor::default();
        let work = signals::stopping(
            "the latest changes may be missing in the backup",
            async |stop| run::run(&bucket, &place, &cluster, settings, &monitor, stop).await,
        );
        shared::serving(args.listen.as_deref(), &monitor, progress, work).await
    });
    // As text, even a closed pipe is a failure.
    result.await.map_err(|error| anyhow!("{error:#}"))
}

async fn members(
    args: TargetArgs,
    user: Option<User>,
    program: &'static str,
    progress: &Progress,
) -> Result<Rc<dyn Members>> {
    let target =
        Rc::new(Target::find(&args, user.clone(), Purpose::Snapshot, program, progress).await?);
    if args.cluster()?.is_none() {
        return Ok(target);
    }
    Ok(Rc::new(CurrentPods {
        args,
        user,
        program,
        progress: progress.clone(),
        target: RefCell::new(target),
        looked_at: Cell::new(Instant::now()),
    }))
}

impl CurrentPods {
    async fn look_again(&self) {
        if self.looked_at.get().elapsed() < LOOK_AGAIN_AFTER {
            return;
        }
        self.looked_at.set(Instant::now());
        let (user, progress) = (self.user.clone(), &self.progress);
        match Target::find(&self.args, user, Purpose::Snapshot, self.program, progress).await {
            Ok(target) => *self.target.borrow_mut() = Rc::new(target),
            Err(error) => progress.note(&format!("Warning: {error:#}")),
        }
    }
}

/// A position may be from a time when there were more pods.
impl Members for CurrentPods {
    fn count(&self) -> usize {
        self.target.borrow().count()
    }

    fn name(&self, member: usize) -> String {
        self.target.borrow().name(member % self.count())
    }

    fn user(&self) -> Option<&User> {
        self.user.as_ref()
    }

    fn connect(&self, member: usize) -> LocalBoxFuture<'_, Result<Connection, String>> {
        async move {
            self.look_again().await;
            let target = Rc::clone(&self.target.borrow());
            target.connect(member % target.count()).await
        }
        .boxed_local()
    }
}

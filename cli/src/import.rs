//! `raftery import`: checks a file, and sends it to whichever member works.

use std::cell::Cell;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use raftery_backup::client::{Authorized, Connection, Members, Purpose, User, describe, is_denial};
use raftery_import::{Options, Prepared, SendError};
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::imports::{self as pb, StepRequest};
use tonic::{Code, Status};

use crate::args::ImportArgs;
use crate::login;
use crate::output::{count, format_bytes, printable};
use crate::progress::{Progress, Unit};
use crate::target::Target;

/// Each new connection to a pod is a request to the API server, so they are spaced out.
const RECONNECT_AFTER: Duration = Duration::from_millis(300);

/// Takes steps on one member until one fails, and then on the next member.
struct Steps<'a> {
    target: &'a Target,
    progress: &'a Progress,
    member: Cell<usize>,
    /// A step takes it and puts it back, so a step that times out closes the connection.
    connection: Cell<Option<Connection>>,
    /// Whether the cluster has accepted the source. It takes no other one then.
    has_begun: Cell<bool>,
}

pub(crate) async fn run(args: ImportArgs, program: &'static str) -> Result<()> {
    let file = args.target.file();
    args.target.cluster()?;
    let failed = || format!("cannot import {}", file.display());
    file.metadata().with_context(failed)?;
    let user = login::user(&args.target.login)?;
    let summary =
        Progress::during(async |progress| import(&args, user, program, progress).await).await;
    Ok(writeln!(
        io::stdout(),
        "{}",
        printable(&summary.with_context(failed)?)
    )?)
}

/// Connects first, because the check of a large file takes a while.
async fn import(
    args: &ImportArgs,
    user: Option<User>,
    program: &'static str,
    progress: &Progress,
) -> Result<String> {
    let target = Target::find(&args.target, user, Purpose::Import, program, progress).await?;
    let steps = Steps::connect(&target, progress).await?;
    let prepared = Arc::new(check(args, progress.clone()).await?);
    progress.wait("Waiting for the cluster");
    let mut was_finished = None;
    let on_progress = |at: &pb::Progress| {
        was_finished.get_or_insert(at.is_finished);
        if at.done_bytes < at.total_bytes {
            progress.report("Sending", Unit::Bytes, at.done_bytes, at.total_bytes);
        } else {
            progress.wait("Waiting for the cluster to verify the data");
        }
    };
    let sent = raftery_import::send(&prepared, |step| steps.take(step), on_progress).await;
    let last = sent.map_err(|error| match error {
        SendError::Refused(_) => anyhow!("{} refused it: {error}", target.name(steps.member.get())),
        SendError::File(_) | SendError::Stalled(_) => error.into(),
    })?;
    let file = args.target.file();
    Ok(summary(
        file,
        &prepared,
        last.revision,
        was_finished == Some(true),
    ))
}

async fn check(args: &ImportArgs, progress: Progress) -> Result<Prepared> {
    let path = args.target.file().to_owned();
    let options = Options {
        bump_revision: args.bump_revision.unwrap_or_default(),
        drop_users: args.drop_users,
        skip_hash_check: args.skip_hash_check,
    };
    progress.wait("Opening the file");
    let report = move |done, total| progress.report("Checking", Unit::Steps, done, total);
    Ok(tokio::task::spawn_blocking(move || Prepared::open(&path, options, report)).await??)
}

fn summary(file: &Path, prepared: &Prepared, revision: i64, was_finished: bool) -> String {
    let verb = if was_finished {
        "Already imported"
    } else {
        "Imported"
    };
    let source = &prepared.source;
    let users = prepared.users.as_ref().map(|all| {
        format!(
            " It got {} and {}{}.",
            count(all.users.len() as u64, "user"),
            count(all.roles.len() as u64, "role"),
            if all.is_enabled {
                ", and clients must log in"
            } else {
                ""
            },
        )
    });
    format!(
        "{verb} {}: {} ({}) up to revision {}, and {}. The cluster serves clients at revision {revision}.{}",
        file.display(),
        count(source.records, "write"),
        format_bytes(source.bytes as i64),
        source.revision,
        count(source.leases.into(), "lease"),
        users.unwrap_or_default(),
    )
}

impl<'a> Steps<'a> {
    /// Fails if no member can be used at the first attempt.
    async fn connect(target: &'a Target, progress: &'a Progress) -> Result<Self> {
        progress.wait("Connecting");
        let mut member = 0;
        let connection = loop {
            match target.connect(member).await {
                Ok(connection) => break connection,
                Err(error) if member + 1 == target.count() => return Err(anyhow!(error)),
                Err(error) => progress.note(&format!("Warning: {error}")),
            }
            member += 1;
        };
        if let Some(denial) = &connection.denial {
            let (name, cause) = (target.name(member), denial.message());
            if connection.serves_clients().await {
                bail!(
                    "{name} serves clients already, so any import into it has finished. To learn \
                     whether that was this file, you need a login: {cause}"
                );
            }
            bail!("{name} refused it: {cause}");
        }
        Ok(Self {
            target,
            progress,
            member: Cell::new(member),
            connection: Cell::new(Some(connection)),
            has_begun: Cell::new(false),
        })
    }

    async fn take(&self, step: StepRequest) -> Result<pb::Progress, Status> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.reconnect().await?,
        };
        let take = async |channel: Authorized| ImportClient::new(channel).step(step.clone()).await;
        let answer = connection.call(self.target.user.as_ref(), take).await;
        let answer =
            answer.map(tonic::Response::into_inner).map_err(
                |status| match std::error::Error::source(&status) {
                    Some(_) => Status::unavailable(describe(&status)),
                    None => status,
                },
            );
        self.has_begun.set(self.has_begun.get() || answer.is_ok());
        match &answer {
            // The last step may have turned authentication on while its answer was lost. Only that step
            // lets this cluster serve clients.
            Err(status)
                if is_denial(status)
                    && self.has_begun.get()
                    && connection.serves_clients().await =>
            {
                let source = step.source.unwrap_or_default();
                return Ok(pb::Progress {
                    is_finished: true,
                    revision: source.revision.saturating_add_unsigned(source.bump),
                    ..pb::Progress::default()
                });
            }
            Err(status) if status.code() == Code::Unavailable => {
                let name = self.target.name(self.member.get());
                self.progress.note(&format!(
                    "Warning: {name}: {}; trying again",
                    status.message()
                ));
            }
            // A member that only asks to begin again still works.
            Err(status) if status.code() != Code::Aborted => {}
            Ok(_) | Err(_) => self.connection.set(Some(connection)),
        }
        answer
    }

    async fn reconnect(&self) -> Result<Connection, Status> {
        let member = (self.member.get() + 1) % self.target.count();
        self.member.set(member);
        tokio::time::sleep(RECONNECT_AFTER).await;
        let connection = self.target.connect(member).await.map_err(|error| {
            self.progress.note(&format!("Warning: {error}"));
            Status::unavailable(error)
        })?;
        self.progress
            .note(&format!("Continuing with {}.", self.target.name(member)));
        Ok(connection)
    }
}

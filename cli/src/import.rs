//! `raftery import`: checks a file, and sends it to whichever member works.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use jiff::Timestamp;
use raftery_backup::catalog::BUMP;
use raftery_client::{CALL_TIMEOUT, Purpose, Session, User};
use raftery_import::{OVER_QUOTA, Options, Prepared, SendError};
use raftery_proto::imports as pb;
use raftery_proto::imports::move_state::Phase;
use raftery_proto::insight::MemberRequest;
use raftery_proto::insight::insight_client::InsightClient;

use crate::args::ImportArgs;
use crate::login;
use crate::output::{count, format_bytes, say};
use crate::progress::{Progress, Unit};
use crate::target::Target;

/// The default bump counts from 2026-01-01, at a rate that no cluster reaches.
const EPOCH_SECONDS: i64 = 1_767_225_600;
const REVISIONS_PER_SECOND: i64 = 1_000_000;
/// Thirty years. With it, a wrong clock still gives a bump that members accept.
const AGE_SECONDS_MAX: i64 = 30 * 365 * 86_400;

pub(crate) async fn run(args: ImportArgs) -> Result<()> {
    let file = args.target.file();
    args.target.cluster()?;
    let failed = || format!("cannot import {}", file.display());
    file.metadata().with_context(failed)?;
    let user = login::user(&args.target.login)?;
    let result = Progress::during(async |progress| import(&args, user, progress).await).await;
    let (summary, exceeds_quota) = result.with_context(failed)?;
    say(&summary)?;
    ensure!(!exceeds_quota, "{OVER_QUOTA}");
    Ok(())
}

/// Connects first, because the check of a large file takes a while. Returns the summary, and whether the data exceeds
/// the quota.
async fn import(
    args: &ImportArgs,
    user: Option<User>,
    progress: &Progress,
) -> Result<(String, bool)> {
    let target = Target::find(&args.target, user, Purpose::Import, progress).await?;
    let cluster = Session::new(Rc::new(target));
    connect(&cluster, progress).await?;
    let mut prepared = check(args, progress.clone()).await?;
    progress.wait("Checking the members' memory");
    let observer = cluster.separate();
    let state = observer.import_state().await.ok().flatten();
    if args.bump_revision.is_none() && !args.keep_revision {
        prepared.source.bump = match state.as_ref().and_then(|it| it.import) {
            Some(begun) if begun.bump == 0 && !prepared.is_bumped() => bail!(
                "the cluster has begun an import that keeps the revision. To continue it, add --keep-revision. To bump \
                 the revision, start over with a new cluster"
            ),
            Some(begun) => begun.bump,
            // That revision tells the backup which history the cluster continues.
            None if prepared.is_bumped() => 0,
            None => default_bump(prepared.source.revision, Timestamp::now()),
        };
    }
    let is_new = |it: &pb::MoveState| it.phase() == Phase::Waiting && it.import.is_none();
    if state.as_ref().is_some_and(is_new)
        && let Some(limit_bytes) = memory_limit(&observer).await
    {
        prepared = tokio::task::spawn_blocking(move || prepared.fit_into(limit_bytes)).await??;
    }
    let prepared = Arc::new(prepared);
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
    let take = |step| cluster.import_step_noting(step, |text| progress.note(text));
    let sent = raftery_import::send(&prepared, u64::MAX, take, on_progress).await;
    let last = sent.map_err(|error| match error {
        SendError::Refused(_) => anyhow!("{} refused it: {error}", cluster.member_name()),
        SendError::File(_) | SendError::Stalled(_) => error.into(),
    })?;
    let (file, was_finished) = (args.target.file(), was_finished == Some(true));
    let summary = summary(file, &prepared, last.revision, was_finished);
    Ok((summary, last.exceeds_quota))
}

/// The new revision follows the clock. With a fixed bump, a second import of a file would repeat the revisions that
/// clients have seen after the first.
fn default_bump(revision: i64, now: Timestamp) -> u64 {
    let age = (now.as_second() - EPOCH_SECONDS).clamp(0, AGE_SECONDS_MAX);
    (age * REVISIONS_PER_SECOND - revision)
        .max(BUMP)
        .unsigned_abs()
}

/// Fails if no member can be used at the first attempt.
async fn connect(cluster: &Session, progress: &Progress) -> Result<()> {
    progress.wait("Connecting");
    let connection = cluster.connect(|cause| progress.note(&format!("Warning: {cause}")));
    let connection = connection.await.map_err(|it| anyhow!("{}", it.message()))?;
    let Some(denial) = connection.denial else {
        return Ok(());
    };
    let (name, cause) = (cluster.member_name(), denial.message());
    if cluster.serves_clients().await {
        bail!(
            "{name} serves clients already, so any import into it has finished. To check whether it imported this \
             file, you must log in: {cause}"
        );
    }
    bail!("{name} refused it: {cause}")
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

/// Returns the lowest memory limit of a voter. If the cluster doesn't tell, its members still check their memory at
/// each step.
async fn memory_limit(cluster: &Session) -> Option<u64> {
    let ask = async |channel| InsightClient::new(channel).member(MemberRequest {}).await;
    let member = cluster.call(CALL_TIMEOUT, Duration::ZERO, ask).await.ok()?;
    let memory = member.into_inner().stored_memory;
    memory.map(|it| it.limit_bytes).filter(|it| *it > 0)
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
        format_bytes(source.bytes),
        source.revision,
        count(source.leases.into(), "lease"),
        users.unwrap_or_default(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_import_passes_the_revisions_of_an_earlier_one() {
        let raised = |revision: i64, time: &str| {
            revision.saturating_add_unsigned(default_bump(revision, time.parse().unwrap()))
        };
        let first = raised(5_000, "2027-01-05T10:00:00Z");
        assert!(raised(7, "2027-01-05T11:00:00Z") > first + BUMP);
        assert_eq!(raised(first, "2027-01-05T10:00:01Z"), first + BUMP);
        assert_eq!(raised(7, "1970-01-01T00:00:00Z"), 7 + BUMP);
        assert!(raised(7, "2999-01-01T00:00:00Z") < 1 << 50);
    }
}

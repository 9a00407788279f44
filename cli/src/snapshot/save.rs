//! `raftery snapshot save`.

use std::cmp::Reverse;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use hyper::body::Bytes;
use raftery_backup::client::{Authorized, Connection, Members, Purpose, User, describe};
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use sha2::{Digest, Sha256};
use tonic::{Code, Status};

use crate::args::TargetArgs;
use crate::output::{format_bytes, printable};
use crate::part_file::PartFile;
use crate::progress::{Progress, Unit};
use crate::target::Target;
use crate::{login, signals};

/// A member first finishes earlier snapshots, and measures this one. Pings find a dead member sooner.
const START_TIMEOUT: Duration = Duration::from_secs(600);
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// A message may hold a whole value of the largest size.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

enum Failure {
    /// Another member may do better.
    Member(String),
    File(anyhow::Error),
}

/// A verified snapshot.
#[derive(Default)]
struct Received {
    bytes: u64,
    /// etcd does not send it.
    revision: Option<i64>,
}

pub(super) async fn run(args: &TargetArgs, program: &'static str) -> Result<()> {
    args.cluster()?;
    let user = login::user(&args.login)?;
    let summary = Progress::during(async |progress| {
        signals::cancelling(save(args, user, program, progress)).await
    });
    let summary = summary
        .await
        .with_context(|| format!("cannot save {}", args.file().display()))?;
    Ok(writeln!(io::stdout(), "{}", printable(&summary))?)
}

async fn save(
    args: &TargetArgs,
    user: Option<User>,
    program: &'static str,
    progress: &Progress,
) -> Result<String> {
    let mut file = PartFile::create(args.file())?;
    let target = Target::find(args, user, Purpose::Snapshot, program, progress).await?;
    let mut untried = Vec::from_iter(0..target.count());
    let (name, received) = loop {
        let (member, connection) = choose(&target, &mut untried, progress).await?;
        let name = target.name(member);
        if connection.leaderless_revision.is_some() {
            progress.note(&format!(
                "Warning: no member that answers has a leader. Of these, {name} has the newest data, \
                 which may lack the latest writes."
            ));
        }
        match download(connection, target.user.as_ref(), &mut file, progress).await {
            Ok(received) => break (name, received),
            Err(Failure::File(error)) => return Err(error),
            Err(Failure::Member(cause)) if untried.is_empty() => bail!("{name}: {cause}"),
            Err(Failure::Member(cause)) => progress.note(&format!("Warning: {name}: {cause}")),
        }
    };
    progress.wait("Syncing the file");
    file.commit()?;
    let revision = received.revision.map(|at| format!(" at revision {at}"));
    Ok(format!(
        "Saved {}: {}{} from {name}.",
        args.file().display(),
        format_bytes(received.bytes as i64),
        revision.unwrap_or_default(),
    ))
}

/// Returns the first member with a leader, or else the one with the highest revision. Removes it from
/// `untried`, and also the members that fail.
async fn choose(
    target: &Target,
    untried: &mut Vec<usize>,
    progress: &Progress,
) -> Result<(usize, Connection)> {
    progress.wait("Connecting");
    let mut answered = Vec::new();
    for member in untried.clone() {
        match target.connect(member).await {
            Ok(connection) if connection.leaderless_revision.is_none() => {
                answered = vec![(member, connection)];
                break;
            }
            Ok(connection) => answered.push((member, connection)),
            Err(error) if untried.len() == 1 => return Err(anyhow!(error)),
            Err(error) => {
                progress.note(&format!("Warning: {error}"));
                untried.retain(|other| *other != member);
            }
        }
    }
    let best = answered
        .into_iter()
        .min_by_key(|(_, at)| Reverse(at.leaderless_revision));
    let best = best.context("no member is left to try")?;
    untried.retain(|other| *other != best.0);
    Ok(best)
}

async fn download(
    mut connection: Connection,
    user: Option<&User>,
    file: &mut PartFile,
    progress: &Progress,
) -> Result<Received, Failure> {
    progress.wait("Waiting for the member to begin");
    let begin = async |channel: Authorized| {
        let mut client =
            MaintenanceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let mut messages = client.snapshot(SnapshotRequest {}).await?.into_inner();
        // A denial may arrive in place of the first message.
        let first = messages.message().await?;
        Ok(stream::iter(first.map(Ok)).chain(messages))
    };
    let messages = stream::once(connection.call(user, begin)).try_flatten();
    receive(messages, SILENCE_TIMEOUT, file, progress).await
}

/// Writes all messages. The last one must be the SHA-256 of the others.
async fn receive(
    messages: impl Stream<Item = Result<SnapshotResponse, Status>>,
    silence_timeout: Duration,
    file: &mut PartFile,
    progress: &Progress,
) -> Result<Received, Failure> {
    file.clear().map_err(Failure::File)?;
    let mut messages = std::pin::pin!(messages);
    let (mut received, mut limit) = (Received::default(), START_TIMEOUT);
    let (mut hash, mut last) = (Sha256::new(), Bytes::new());
    loop {
        let silent = |_| Failure::Member(format!("it has sent nothing for {limit:?}"));
        let next = tokio::time::timeout(limit, messages.next())
            .await
            .map_err(silent)?;
        let Some(message) = next.transpose().map_err(|status| explain(&status))? else {
            break;
        };
        file.append(&message.blob).map_err(Failure::File)?;
        hash.update(std::mem::replace(&mut last, message.blob));
        received.bytes += last.len() as u64;
        received.revision = received
            .revision
            .or(message.header.map(|header| header.revision));
        let total = received.bytes.saturating_add(message.remaining_bytes);
        progress.report("Receiving", Unit::Bytes, received.bytes, total);
        limit = silence_timeout;
    }
    if hash.finalize()[..] != last[..] {
        let cause = "the snapshot arrived cut off or damaged: its SHA-256 doesn't match. Try again";
        return Err(Failure::Member(cause.to_owned()));
    }
    Ok(received)
}

fn explain(status: &Status) -> Failure {
    let cause = describe(status);
    Failure::Member(match status.code() {
        Code::Unimplemented => {
            "it sends no snapshots; Raftery does from version 0.5.0 on".to_owned()
        }
        _ => cause,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stream_that_hangs_is_given_up() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = PartFile::create(&dir.path().join("a.db")).unwrap();
        let messages = stream::iter([Ok(SnapshotResponse::default())]).chain(stream::pending());
        let limit = Duration::from_millis(10);
        let result =
            Progress::during(async |shown| receive(messages, limit, &mut file, shown).await);
        let Err(Failure::Member(cause)) = result.await else {
            panic!("the member must have failed");
        };
        assert_eq!(cause, "it has sent nothing for 10ms");
    }
}

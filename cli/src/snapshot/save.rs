//! `raftery snapshot save`.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use raftery_client::{Connection, Download, Members, Purpose, User, describe, snapshot_member};
use tonic::{Code, Status};

use crate::args::SnapshotSaveArgs;
use crate::output::{format_bytes, say};
use crate::part_file::PartFile;
use crate::progress::{Progress, Unit};
use crate::target::Target;
use crate::{login, signals};

/// A member first finishes earlier snapshots, and measures this one. Pings find a dead member sooner.
const START_TIMEOUT: Duration = Duration::from_secs(3600);

enum Failure {
    /// Another member may do better.
    Member(String),
    File(anyhow::Error),
}

pub(crate) async fn run(args: &SnapshotSaveArgs) -> Result<()> {
    ensure!(
        args.target.cluster()?.is_some() || args.member.is_none(),
        "--member needs a RaftCluster; without Kubernetes, pass the member's client URL as --endpoint"
    );
    let user = login::user(&args.target.login)?;
    let summary =
        Progress::during(async |progress| signals::cancelling(save(args, user, progress)).await);
    let summary = summary
        .await
        .with_context(|| format!("cannot save {}", args.target.file().display()))?;
    say(&summary)
}

async fn save(args: &SnapshotSaveArgs, user: Option<User>, progress: &Progress) -> Result<String> {
    let path = args.target.file();
    let mut file = PartFile::create(path)?;
    let mut target = Target::find(&args.target, user, Purpose::Snapshot, progress).await?;
    if let Some(member) = &args.member {
        target.keep_only(member).await?;
    }
    let mut untried = Vec::from_iter(0..target.count());
    let (name, received) = loop {
        progress.wait("Connecting");
        let warn = |cause: &str| progress.note(&format!("Warning: {cause}"));
        let (member, connection) = snapshot_member(&target, &mut untried, warn).await?;
        let name = target.name(member);
        if connection.is_quarantined {
            progress.note(&format!(
                "Warning: {name} is quarantined. The snapshot has its own history, which differs from that of the \
                 cluster."
            ));
        } else if connection.leaderless_revision.is_some() {
            progress.note(&format!(
                "Warning: no reachable member has a leader. Of these members, {name} has the newest data, which may \
                 lack the latest writes."
            ));
        }
        match download(connection, target.user(), &mut file, progress).await {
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
        path.display(),
        format_bytes(received.done_bytes),
        revision.unwrap_or_default(),
    ))
}

async fn download(
    mut connection: Connection,
    user: Option<&User>,
    file: &mut PartFile,
    progress: &Progress,
) -> Result<Download, Failure> {
    progress.wait("Waiting for the member, which sends one snapshot at a time");
    let begin = connection.call(user, async |channel| Download::begin(channel, true).await);
    let silent = |_| Failure::Member(format!("it has sent nothing for {START_TIMEOUT:?}"));
    let begun = tokio::time::timeout(START_TIMEOUT, begin).await;
    let mut download = begun.map_err(silent)?.map_err(|status| explain(&status))?;
    file.clear().map_err(Failure::File)?;
    while let Some(piece) = download.next_piece().await.map_err(Failure::Member)? {
        let (done, total) = (download.done_bytes, download.total_bytes);
        if done == piece.len() as u64 {
            file.ensure_room(total).map_err(Failure::File)?;
        }
        file.append(&piece).map_err(Failure::File)?;
        progress.report("Receiving", Unit::Bytes, done, total);
    }
    Ok(download)
}

fn explain(status: &Status) -> Failure {
    Failure::Member(match status.code() {
        Code::Unimplemented => {
            "it sends no snapshots; Raftery does from version 0.5.0 on".to_owned()
        }
        _ => describe(status),
    })
}

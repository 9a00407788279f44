//! `raftery snapshot save`.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use raftery_client::{Connection, Download, Members, Purpose, User, describe, snapshot_member};
use raftery_config::shell_quote;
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
    /// The member answers, but cannot confirm that it has all acknowledged writes.
    Unconfirmed(String),
    File(anyhow::Error),
}

pub(crate) async fn run(args: &SnapshotSaveArgs) -> Result<()> {
    let is_url = |text: &str| text.contains(':') && !text.contains(',');
    ensure!(
        args.target.cluster()?.is_some() || args.member.as_deref().is_none_or(is_url),
        "without a RaftCluster, --member takes the client URL of one member"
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
        target.keep_only(member, &args.target.node).await?;
    }
    let mut untried = Vec::from_iter(0..target.count());
    let (name, received) = loop {
        progress.wait("Connecting");
        let warn = |cause: &str| progress.note(&format!("Warning: {cause}"));
        let (member, connection) = snapshot_member(&target, &mut untried, warn).await?;
        let name = target.name(member);
        // A member without a leader is chosen only if no other has one, and then it has the newest data.
        let is_last = untried.is_empty() || connection.leaderless_revision.is_some();
        let is_named = args.member.is_some();
        match download(connection, target.user(), is_named, &mut file, progress).await {
            Ok(received) => break (name, received),
            Err(Failure::File(error)) => return Err(error),
            Err(Failure::Unconfirmed(cause)) if is_last && !is_named => bail!(
                "{name}: {cause}\nNo quorum confirms that this member has all acknowledged writes. To save its data \
                 anyway, choose a new file and add --member {}",
                shell_quote(name.trim_start_matches("pod "))
            ),
            Err(Failure::Member(cause) | Failure::Unconfirmed(cause)) => {
                ensure!(!untried.is_empty(), "{name}: {cause}");
                progress.note(&format!("Warning: {name}: {cause}"));
            }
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
    is_named: bool,
    file: &mut PartFile,
    progress: &Progress,
) -> Result<Download, Failure> {
    progress.wait(match is_named {
        true => "Waiting for the member, which sends one snapshot at a time",
        false => "Waiting for the member, which needs a quorum and sends one snapshot at a time",
    });
    let begin = connection.call(user, async |channel| match is_named {
        true => Download::begin_at_any_age(channel).await,
        false => Download::begin_current(channel).await,
    });
    let silent = |_| Failure::Member(format!("it has sent nothing for {START_TIMEOUT:?}"));
    let begun = tokio::time::timeout(START_TIMEOUT, begin).await;
    let begun = begun.map_err(silent)?;
    let mut download = begun.map_err(|status| explain(&status, connection.is_quarantined))?;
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

fn explain(status: &Status, is_quarantined: bool) -> Failure {
    let is_from_member = std::error::Error::source(status).is_none();
    match status.code() {
        code if is_from_member && (is_quarantined || code == Code::Unavailable) => {
            Failure::Unconfirmed(describe(status))
        }
        _ => Failure::Member(describe(status)),
    }
}

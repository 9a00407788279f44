//! The steps that several subcommands have in common.

use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use raftery_backup::catalog::name::HistoryId;
use raftery_backup::catalog::{Catalog, History, Moment, Owner};
use raftery_backup::run::Monitor;
use raftery_backup::{Bucket, IfAbsent, Keys};
use tokio::net::TcpListener;

use crate::args::{FileArgs, OwnerArgs, TargetArgs};
use crate::output::printable;
use crate::progress::Progress;
use crate::target::Target;

pub(crate) fn open(url: &str, key_file: Option<&Path>, if_absent: IfAbsent) -> Result<Bucket> {
    let keys = key_file.map(Keys::load).transpose()?;
    Bucket::open(url, keys.unwrap_or_default(), if_absent).inspect(warn)
}

/// Opens a backup whose contents are not read.
pub(super) fn open_for_names(url: &str) -> Result<Bucket> {
    open(url, None, IfAbsent::Fail)
}

/// Opens the backup that a cluster writes, if it is told to restore another one. A missing directory is none.
pub(super) fn open_own(files: &FileArgs) -> Result<Option<Bucket>> {
    let text = |it: std::ffi::OsString| it.to_string_lossy().into_owned();
    let Some(url) = std::env::var_os("RAFTERY_BACKUP_OWN_URL").map(text) else {
        return Ok(None);
    };
    let all = || std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    let own = all()
        .filter_map(|(name, value)| Some((name.strip_prefix("RAFTERY_OWN_")?.to_owned(), value)));
    let key_file = std::env::var_os("RAFTERY_OWN_RAFTERY_BACKUP_KEY_FILE")
        .map(Into::into)
        .or_else(|| files.key_file.clone());
    let keys = key_file.as_deref().map(Keys::load).transpose()?;
    let opened = Bucket::open_with(
        &url,
        keys.unwrap_or_default(),
        IfAbsent::Fail,
        all()
            .filter(|(name, _)| is_for_both(name))
            .chain(own)
            .collect(),
    );
    if_present(opened.inspect(warn)).context("cannot open the cluster's own backup")
}

/// The endpoint and the keys of one store must not reach the other. The identity of the pod serves both.
fn is_for_both(variable: &str) -> bool {
    let begins = |starts: &[&str]| starts.iter().any(|it| variable.starts_with(it));
    !begins(&["AWS_", "AZURE_", "GOOGLE_"])
        || begins(&[
            "AWS_ROLE_",
            "AWS_WEB_IDENTITY_",
            "AWS_CONTAINER_",
            "AWS_REGION",
            "AWS_DEFAULT_REGION",
            "AZURE_CLIENT_ID",
            "AZURE_TENANT_ID",
            "AZURE_FEDERATED_",
            "AZURE_AUTHORITY_",
        ])
}

/// Returns `None` for a missing directory.
pub(super) fn if_present(opened: Result<Bucket>) -> Result<Option<Bucket>> {
    match opened {
        Err(error)
            if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::NotFound) =>
        {
            Ok(None)
        }
        opened => opened.map(Some),
    }
}

pub(super) fn owner(args: &OwnerArgs, target: &Target) -> Option<Owner> {
    args.owner
        .clone()
        .or_else(|| target.raft_cluster()?.parse().ok())
}

fn warn(bucket: &Bucket) {
    for warning in bucket.warnings() {
        // A closed pipe must not end a backup.
        let _ = writeln!(io::stderr(), "Warning: {}", printable(warning));
    }
}

/// Returns the last positional argument, and checks how the cluster is named.
pub(super) fn url(target: &TargetArgs) -> Result<&str> {
    ensure!(
        !target
            .cluster()?
            .is_some_and(|name| name.contains(':') || name.starts_with(['/', '.'])),
        "the backup's URL must be the last argument. The name of a RaftCluster comes before it, and a \
         snapshot file needs -o"
    );
    target
        .file()
        .to_str()
        .context("the backup's URL is not valid UTF-8")
}

pub(super) async fn catalog(bucket: &Bucket) -> Result<Catalog> {
    Progress::waiting("Listing the backup", bucket.catalog()).await
}

/// Returns the named history, or else all. Fails if that is none.
pub(super) fn histories(catalog: &Catalog, named: Option<HistoryId>) -> Result<Vec<&History>> {
    match named.is_none() && !catalog.histories.is_empty() {
        true => Ok(catalog.histories.iter().collect()),
        false => Ok(vec![catalog.choose(None, named, Moment::Latest)?]),
    }
}

/// Returns the flaw of a history that is one side of a fork.
pub(super) fn conflict(catalog: &Catalog, id: HistoryId) -> Option<String> {
    let candidates = catalog.candidates(catalog.history(id)?.owner());
    let earlier = candidates.windows(2).find(|pair| pair[1].id == id)?[0];
    Some(format!(
        "it doesn't continue {}, which reaches revision {}. A restore needs --history until `backup choose` prefers \
         one of them, or one is deleted",
        earlier.id,
        earlier.highest_revision()
    ))
}

/// Runs `work`, and meanwhile serves the monitor's pages if there is an address.
pub(super) async fn serving<T>(
    address: Option<&str>,
    monitor: &Monitor,
    progress: &Progress,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let Some(address) = address else {
        return work.await;
    };
    let listener = bind(address.trim()).await.with_context(|| {
        format!("cannot listen on {address:?}; give --listen a free port, as HOST:PORT or :PORT")
    })?;
    progress.note(&format!(
        "Serving /status and /metrics on http://{}",
        listener.local_addr()?
    ));
    tokio::select! {
        result = work => result,
        Err(error) = monitor.clone().serve(listener) => Err(error),
    }
}

async fn bind(address: &str) -> std::io::Result<TcpListener> {
    if !address.starts_with(':') {
        return TcpListener::bind(address).await;
    }
    // A socket for IPv6 takes IPv4 too, but not every machine has IPv6.
    match TcpListener::bind(format!("[::]{address}")).await {
        Ok(listener) => Ok(listener),
        Err(_) => TcpListener::bind(format!("0.0.0.0{address}")).await,
    }
}

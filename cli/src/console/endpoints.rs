//! A cluster that the console reaches at client URLs.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use raftery_backup::client::{Connection, Purpose, User};
use raftery_console::{Cluster, Finding, Level, Supervision};
use serde::Deserialize;

use crate::args::NodeArgs;
use crate::{http, target};

const REMEDY: &str = "Check its process and its network. If it is gone for good, replace it with `etcdctl member remove` and \
                      `member add`. That needs a majority; without one, see \"Recover from a lost majority\" in the manual.";
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// The default interval of a backup is far shorter.
const LAG_SECONDS_MAX: f64 = 300.0;

pub(crate) struct EndpointCluster {
    title: String,
    urls: Vec<String>,
    files: NodeArgs,
    user: Option<User>,
    backup: Option<http::Endpoint>,
    /// Without the state of `backup`.
    pub(crate) supervision: Supervision,
}

/// The parts of a backup's `/status` that the console shows.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BackupStatus {
    recoverable_from: Option<String>,
    recoverable_until: Option<String>,
    verified_at: Option<String>,
    lag_seconds: Option<f64>,
    errors: Vec<String>,
}

impl EndpointCluster {
    /// Checks the URLs and the certificates.
    pub(crate) fn new(
        title: String,
        urls: Vec<String>,
        files: NodeArgs,
        user: Option<User>,
        backup_status: Option<&str>,
    ) -> Result<Self> {
        for url in &urls {
            target::endpoint(url.clone(), &files)?;
        }
        let plain = NodeArgs::default();
        let backup = backup_status
            .map(|address| http::with_scheme(address.trim_end_matches("/status"), &plain));
        let backup = backup
            .map(|url| http::Endpoint::new(url, &plain))
            .transpose()?;
        Ok(Self {
            title,
            urls,
            files,
            user,
            backup,
            supervision: Supervision {
                remedy: REMEDY,
                ..Supervision::default()
            },
        })
    }
}

impl Cluster for EndpointCluster {
    fn title(&self) -> String {
        self.title.clone()
    }

    /// A password that was given for TLS goes to no address without TLS.
    fn addresses(&self, advertised: Vec<String>) -> Vec<String> {
        let allows_plain = self.urls.iter().any(|url| url.starts_with("http://"));
        let is_safe = |url: &String| {
            url.starts_with("https://") || (allows_plain && url.starts_with("http://"))
        };
        let others = advertised
            .into_iter()
            .filter(|url| is_safe(url) && !self.urls.contains(url));
        self.urls.iter().cloned().chain(others).collect()
    }

    fn user(&self) -> Option<&User> {
        self.user.as_ref()
    }

    fn connect<'a>(&'a self, address: &'a str) -> LocalBoxFuture<'a, Result<Connection>> {
        async move {
            target::endpoint(address.to_owned(), &self.files)?
                .connect(Purpose::Snapshot)
                .await
        }
        .boxed_local()
    }

    fn supervise(&self) -> LocalBoxFuture<'_, Supervision> {
        Box::pin(async {
            let Some(endpoint) = &self.backup else {
                return self.supervision.clone();
            };
            let backup = read_backup(endpoint).await.unwrap_or_else(|error| {
                let text = format!(
                    "{}: {error:#}. Check that `raftery backup run --listen` runs there.",
                    endpoint.url
                );
                Finding::new(Level::Bad, "The backup does not answer", text)
            });
            Supervision {
                backup: Some(backup),
                ..self.supervision.clone()
            }
        })
    }
}

async fn read_backup(endpoint: &http::Endpoint) -> Result<Finding> {
    let url = format!("{}/status", endpoint.url);
    let body = tokio::time::timeout(STATUS_TIMEOUT, endpoint.connect_and_get(&url))
        .await
        .context("no answer")??;
    let status: BackupStatus = serde_json::from_slice(&body).context("this is no backup")?;
    let mut sentences = Vec::from_iter(status.errors.iter().map(|error| format!("{error}.")));
    let range = status.recoverable_from.zip(status.recoverable_until);
    sentences.extend(range.map(|(from, until)| format!("It restores from {from} until {until}.")));
    sentences.extend(
        status
            .verified_at
            .map(|at| format!("It was verified at {at}.")),
    );
    let (level, title) = match status.lag_seconds {
        _ if !status.errors.is_empty() => (Level::Bad, "Failing".to_owned()),
        None => (Level::Warning, "Nothing can be restored yet".to_owned()),
        Some(lag) => (
            if lag > LAG_SECONDS_MAX {
                Level::Warning
            } else {
                Level::Good
            },
            format!("{lag:.0} s behind"),
        ),
    };
    Ok(Finding::new(level, title, sentences.join(" ")))
}

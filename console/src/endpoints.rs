//! A cluster that the console reaches at client URLs.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use raftery_client::{Connection, Endpoint, HttpConnection, Purpose, TlsFiles, User};
use serde::Deserialize;

use crate::cluster::{Cluster, Finding, Level, Supervision};

const REMEDY: &str = "Check its process, its network, and its peer URL in `etcdctl member list`. If it is gone for good, \
                      replace it with `etcdctl member remove` and `member add`. \
                      That needs a majority; without one, see \"Recover from a lost quorum\" in the manual.";
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// Applies to a backup that doesn't say whether it is current. The default interval is far shorter.
const LAG_SECONDS_MAX: f64 = 300.0;

/// A cluster without an operator.
pub struct EndpointCluster {
    title: String,
    urls: Vec<String>,
    files: TlsFiles,
    user: Option<User>,
    backup: Option<Endpoint>,
    /// Without the state of `backup`.
    pub supervision: Supervision,
}

/// The parts of a backup's `/status` that the console shows.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BackupStatus {
    recoverable_from: Option<String>,
    recoverable_until: Option<String>,
    verified_at: Option<String>,
    lag_seconds: Option<f64>,
    /// A backup before 0.10.0 lacks it.
    current: Option<bool>,
    errors: Vec<String>,
}

impl EndpointCluster {
    /// `backup_status` is the address of `raftery backup run --listen`.
    ///
    /// # Errors
    /// If that is no URL.
    pub fn new(
        title: String,
        urls: Vec<String>,
        files: TlsFiles,
        user: Option<User>,
        backup_status: Option<&str>,
    ) -> Result<Self> {
        let backup = backup_status
            .map(|it| Endpoint::parse(it.trim_end_matches("/status"), &TlsFiles::default()))
            .transpose()
            .context("cannot use --backup-status")?;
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
            Endpoint::parse(address, &self.files)?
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
                    endpoint.name()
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

async fn read_backup(endpoint: &Endpoint) -> Result<Finding> {
    let get = async {
        let mut connection = HttpConnection::open(endpoint.dial().await?, endpoint).await?;
        connection.get("/status").await
    };
    let body = tokio::time::timeout(STATUS_TIMEOUT, get).await;
    let status = serde_json::from_slice(&body.context("no answer")??);
    Ok(judge_backup(status.context("this is no backup")?))
}

fn judge_backup(status: BackupStatus) -> Finding {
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
        Some(lag) if status.current.unwrap_or(lag <= LAG_SECONDS_MAX) => {
            (Level::Good, format!("{lag:.0} s behind"))
        }
        Some(lag) => (Level::Warning, format!("Not current: {lag:.0} s behind")),
    };
    Finding::new(level, title, sentences.join(" "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_backup_says_whether_it_is_current() {
        for (mut status, expected) in [
            (json!({"lagSeconds": 900, "current": true}), Level::Good),
            (json!({"lagSeconds": 9, "current": false}), Level::Warning),
            (json!({"lagSeconds": 900}), Level::Warning),
            (json!({"lagSeconds": 9}), Level::Good),
        ] {
            status["errors"] = json!([]);
            let finding = judge_backup(BackupStatus::deserialize(&status).unwrap());
            assert_eq!(finding.level, expected, "{status}");
        }
    }
}

//! A cluster that the console reaches at client URLs.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use raftery_client::{Connection, Endpoint, HttpConnection, Purpose, TlsFiles, User};
use raftery_diagnosis::{BackupStatus, Invocation, Supervision, judge_backup};

use crate::cluster::Cluster;

const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// A cluster without an operator.
pub struct EndpointCluster {
    title: String,
    urls: Vec<String>,
    files: TlsFiles,
    user: Option<User>,
    backup: Option<Endpoint>,
    /// The options of the commands that findings suggest.
    pub invocation: Invocation,
    /// Without the state of `backup`.
    pub supervision: Supervision,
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
            invocation: Invocation::default(),
            supervision: Supervision::default(),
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
            let status = read_backup(endpoint).await.map_err(|it| format!("{it:#}"));
            let backup = judge_backup(&endpoint.name(), status, jiff::Timestamp::now());
            Supervision {
                backup: Some(backup),
                ..self.supervision.clone()
            }
        })
    }

    fn invocation(&self) -> Invocation {
        self.invocation.clone()
    }
}

async fn read_backup(endpoint: &Endpoint) -> Result<BackupStatus> {
    let get = async {
        let mut connection = HttpConnection::open(endpoint.dial().await?, endpoint).await?;
        connection.get("/status").await
    };
    let body = tokio::time::timeout(STATUS_TIMEOUT, get).await;
    serde_json::from_slice(&body.context("the request timed out")??)
        .context("this is not a backup process")
}

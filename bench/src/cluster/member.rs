//! A member of a measured cluster: its process, its settings, and its disk.

use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use raftery_ledger::LedgerPage;
use raftery_proto::etcdserverpb::RangeRequest;
use raftery_rig::http;
use raftery_rig::launcher::{LOOPBACK, Server, TlsPorts};
use raftery_rig::slowfs::SlowFs;
use raftery_tls::Tls;

use super::{ClusterSettings, System};
use crate::wire::Connection;

/// Storage quota of both systems. Most measurements don't compact, and minutes of puts need more
/// than the default quota of 2 GiB.
const STORAGE_QUOTA_BYTES: u64 = 16 << 30;
/// Time limit for a new cluster to elect a leader, and for a restarted member with a million keys
/// to answer reads.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit of a single read that checks whether a member is ready.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between the reads that check whether a member is ready, and thus the resolution of
/// measured restart times.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A [`Server`] with the product's defaults, and its disk if disk faults can be injected.
///
/// The field `disk` must stay first, because fields are dropped in order and a process that waits
/// for a frozen disk can't be killed.
pub(crate) struct Member {
    disk: Option<SlowFs>,
    server: Server,
    /// The TLS of the member's clients.
    tls: Option<Tls>,
    program: PathBuf,
}

impl Deref for Member {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl DerefMut for Member {
    fn deref_mut(&mut self) -> &mut Server {
        &mut self.server
    }
}

impl Member {
    pub(super) fn prepare(
        settings: ClusterSettings<'_>,
        directory: &Path,
        name: &str,
    ) -> Result<Self> {
        let mut server = Server::new(directory, name);
        let mut disk = None;
        if let Some(slowfs) = settings.slowfs {
            let mounted = disk.insert(SlowFs::mount(slowfs, directory, name)?);
            server.set_data_parent(mounted.directory());
        }
        server.set("quota-backend-bytes", &STORAGE_QUOTA_BYTES.to_string());
        if settings.system.is_raftery() {
            server.set("listen-admin-urls", &server.admin_url());
        }
        if settings.system.is_raftery() || settings.has_proxies {
            server.set("listen-metrics-urls", &server.metrics_url());
        }
        server.arguments = Vec::from_iter(settings.arguments.iter().map(ToString::to_string));
        if let Some(certificates) = settings.certificates {
            let tls = TlsPorts {
                client: true,
                peer: true,
                metrics_and_admin: false,
            };
            server.set_urls(tls, LOOPBACK);
            server.arguments.extend_from_slice(&certificates.arguments);
            if settings.system == System::Etcd {
                // Otherwise etcd serves gRPC over TLS through Go's HTTP server, and warns that this is
                // not recommended for production. etcd has no other use for the admin port.
                let url = format!("https://{LOOPBACK}:{}", server.admin_port());
                server.set("listen-client-http-urls", &url);
            }
        }
        Ok(Self {
            disk,
            server,
            tls: settings.certificates.map(|all| all.client.clone()),
            program: std::path::absolute(settings.program)?,
        })
    }

    pub(crate) fn start(&mut self) -> Result<()> {
        self.server.start(&self.program)
    }

    pub(crate) async fn connect(&self) -> Result<Connection> {
        Connection::open(&self.client_url(), self.tls.as_ref()).await
    }

    pub(crate) fn disk(&mut self) -> Result<&mut SlowFs> {
        let disk = self.disk.as_mut();
        disk.context("the cluster was started without fault injection")
    }

    /// Reads a series, whose labels are a part of `name`.
    pub(crate) async fn read_metric(&self, name: &str) -> Result<f64> {
        Ok(self.metric_text(name, None).await?.parse()?)
    }

    /// Reads the last windows of the ledger of scores, which only Raftery has.
    pub(crate) async fn read_ledger(&self, windows: usize) -> Result<LedgerPage> {
        let url = format!("{}/ledger?last={windows}", self.metrics_url());
        let (_, page) = http::get(&url).await?;
        Ok(serde_json::from_str(&page)?)
    }

    /// Waits until the member answers a linearizable read.
    pub(crate) async fn wait_until_ready(&mut self) -> Result<()> {
        self.wait_until_ready_within(READY_TIMEOUT).await
    }

    pub(crate) async fn wait_until_ready_within(&mut self, limit: Duration) -> Result<()> {
        let began = Instant::now();
        let (name, url) = (self.name.clone(), self.client_url());
        let process = self.server.process()?;
        loop {
            if let Some(status) = process.exit_status()? {
                bail!(
                    "member {name} exited with {status}; end of its log:\n{}",
                    process.last_log_lines()
                );
            }
            let read = send_linearizable_read(&url, self.tls.as_ref());
            let Err(error) = (async { tokio::time::timeout(READ_TIMEOUT, read).await? }).await
            else {
                return Ok(());
            };
            ensure!(
                began.elapsed() < limit,
                "member {name} isn't ready: {error:#}; end of its log:\n{}",
                process.last_log_lines()
            );
            tokio::time::sleep(READY_POLL_INTERVAL).await;
        }
    }
}

async fn send_linearizable_read(url: &str, tls: Option<&Tls>) -> Result<()> {
    let mut connection = Connection::open(url, tls).await?;
    let request = RangeRequest {
        key: "ready?".into(),
        ..Default::default()
    };
    connection.range(&request).await?;
    Ok(())
}

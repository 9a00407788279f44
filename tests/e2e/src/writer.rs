//! The rig's writer with the Rust client of etcd. It puts keys at a fixed rate.

use std::ops::Deref;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, ConnectOptions, TlsOptions};
use raftery_rig::writer::{self, History, Pace, Protocol, Put, Settings, value_of};
pub use raftery_rig::writer::{Acknowledged, p99};
use tokio::sync::watch;

use crate::etcd;

/// Number of connections, spread over the endpoints.
const CONNECTION_COUNT: usize = 6;
/// A put without an answer after this has an unknown outcome.
const PUT_TIMEOUT: Duration = Duration::from_secs(2);

/// Puts keys at a fixed rate, each key once, and records every acknowledged put. A failed
/// connection is replaced by one to the next endpoint.
pub struct Writer {
    prefix: String,
    writer: writer::Writer,
}

/// The results of a stopped writer.
pub struct Record {
    prefix: String,
    history: History,
}

impl Writer {
    /// Starts putting keys `prefix/...` at this rate.
    #[must_use]
    pub fn start(endpoints: Vec<String>, prefix: &str, puts_per_second: u32) -> Self {
        Self::start_with(endpoints, None, prefix, puts_per_second)
    }

    /// Like `start`. The writer opens new connections whenever its TLS options change.
    #[must_use]
    pub fn start_with(
        endpoints: Vec<String>,
        tls: Option<watch::Receiver<TlsOptions>>,
        prefix: &str,
        puts_per_second: u32,
    ) -> Self {
        let prefix = format!("{prefix}/");
        let settings = Settings {
            clients: CONNECTION_COUNT,
            pace: Pace::Probing(puts_per_second),
            timeout: PUT_TIMEOUT,
        };
        let writer = start(endpoints, tls, &prefix, 0, settings);
        Self { prefix, writer }
    }

    /// Stops after the last answers.
    pub async fn stop(self) -> Record {
        Record {
            prefix: self.prefix,
            history: self.writer.stop().await,
        }
    }
}

impl Deref for Writer {
    type Target = writer::Writer;

    fn deref(&self) -> &Self::Target {
        &self.writer
    }
}

impl Record {
    /// Checks that this member has every acknowledged write. Reads from this member alone, after
    /// waiting until it has caught up.
    pub async fn check_member(&self, endpoint: &str) -> Result<()> {
        let checked = self.check_through(etcd::client(&[endpoint]).await?).await;
        checked.with_context(|| format!("member at {endpoint}"))
    }

    /// Like `check_member`, with a client of that member.
    pub async fn check_through(&self, member: Client) -> Result<()> {
        ensure!(!self.acknowledged.is_empty(), "nothing was acknowledged");
        etcd::wait_until_applied(member.clone(), self.revision, Duration::from_secs(30)).await?;
        self.check_values(&etcd::read_texts(member, &self.prefix).await?)
    }
}

impl Deref for Record {
    type Target = History;

    fn deref(&self) -> &History {
        &self.history
    }
}

/// Starts a writer with other settings. It appends incompressible padding to each value.
#[must_use]
pub fn start(
    endpoints: Vec<String>,
    tls: Option<watch::Receiver<TlsOptions>>,
    prefix: &str,
    padding_bytes: usize,
    settings: Settings,
) -> writer::Writer {
    let puts = Puts {
        prefix: prefix.to_owned(),
        padding: etcd::unpackable(padding_bytes),
        tls,
    };
    writer::Writer::start(puts, endpoints, settings, |tasks, it| tasks.spawn(it.run()))
}

struct Puts {
    prefix: String,
    padding: String,
    tls: Option<watch::Receiver<TlsOptions>>,
}

impl Protocol for Puts {
    /// The receiver shows whether the TLS options have changed since the client was created.
    type Connection = (Client, Option<watch::Receiver<TlsOptions>>);

    async fn connect(&self, endpoint: &str) -> Result<Self::Connection> {
        let mut options = ConnectOptions::new().with_connect_timeout(Duration::from_millis(500));
        let mut tls = self.tls.clone();
        if let Some(tls) = &mut tls {
            options = options.with_tls(tls.borrow_and_update().clone());
        }
        Ok((Client::connect([endpoint], Some(options)).await?, tls))
    }

    fn key(&self, client: usize, sequence: u64) -> String {
        format!("{}{client}-{sequence:06}", self.prefix)
    }

    async fn put(&self, (client, _): &mut Self::Connection, put: &Put) -> Result<i64> {
        let value = value_of(&put.key) + &self.padding;
        let answer = client.put(&*put.key, value, None).await?;
        Ok(answer.header().map_or(0, |header| header.revision()))
    }

    fn must_reconnect(&self, _: usize, (_, tls): &Self::Connection) -> bool {
        tls.as_ref().is_some_and(|tls| tls.borrow().has_changed())
    }
}

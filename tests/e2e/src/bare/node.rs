//! A node as a process on this machine.

use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use raftery_proto::admin::StatusResponse;
use raftery_rig::launcher::{LOOPBACK, Server, TlsPorts};
use raftery_tls::{Profile, Usage};
use rustix::process::Signal;

use crate::admin::Admin;
use crate::pki::{Credentials, Pki, profile};
use crate::proxy::NodeAddress;
use crate::{environment, etcd, wait};

/// A member fills each new segment with zeros. With the default size, every test cluster would write
/// hundreds of megabytes to the disk whose latency other tests measure.
const SMALL_SEGMENT_BYTES: u64 = 4 << 20;

/// The values that turn off adaptive timers, leader placement and client shedding.
const FEATURES_OFF: [(&str, &str); 3] = [
    ("adaptive-timers", "false"),
    ("leader-placement", "false"),
    ("shed-clients", "off"),
];
const TIMER_FLAGS: [&str; 2] = ["heartbeat-interval", "election-timeout"];

/// The program that runs as a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    Raftery,
    /// The pinned version of etcd, for comparisons.
    Etcd,
}

impl Program {
    fn path(self) -> Result<PathBuf> {
        match self {
            Self::Raftery => environment::node(),
            Self::Etcd => environment::tool("etcd"),
        }
    }
}

/// A [`Server`] with the clients and certificates that tests use.
///
/// It has the product's defaults, except for small segments. It refuses to start with other timers or with a
/// feature turned off, unless the test has given a reason to [`Node::override_default`].
pub struct Node {
    server: Server,
    pub(super) program: Program,
    /// The file to run instead of the program's usual one, such as an earlier release.
    pub executable: Option<PathBuf>,
    override_reason: Option<&'static str>,
    /// What the test presents to the client port and to the admin port, if the node uses TLS.
    user: Option<Credentials>,
    operator: Option<Credentials>,
}

impl Deref for Node {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Server {
        &mut self.server
    }
}

impl Node {
    /// Creates a node with free ports, without starting it. Its files are in `directory`.
    #[must_use]
    pub fn new(directory: &Path, name: &str) -> Self {
        Self::running(Program::Raftery, directory, name)
    }

    /// Like `new`, but the node runs the given program.
    #[must_use]
    pub fn running(program: Program, directory: &Path, name: &str) -> Self {
        let mut node = Self {
            server: Server::new(directory, name),
            program,
            executable: None,
            override_reason: None,
            user: None,
            operator: None,
        };
        node.environment = vec![("RAFTERY_ALLOW_TEST_FLAGS".to_owned(), "1".to_owned())];
        node.set("listen-metrics-urls", &node.metrics_url());
        node.switch_to(program);
        node
    }

    /// Returns the program that runs as this node.
    #[must_use]
    pub fn program(&self) -> Program {
        self.program
    }

    /// Chooses the program of the next start. Both programs get the same flags, except for a few that only
    /// Raftery has.
    pub fn switch_to(&mut self, program: Program) {
        if program != self.program {
            (self.program, self.executable) = (program, None);
        }
        // Clusters mix the runtime of small machines with that of large ones, so that the tests
        // cover both on any machine.
        let threads = if self.name == "m1" { "4" } else { "1" };
        for (flag, value) in [
            ("listen-admin-urls", self.admin_url().as_str()),
            ("runtime-threads", threads),
            ("segment-bytes", SMALL_SEGMENT_BYTES.to_string().as_str()),
        ] {
            match program {
                Program::Raftery => self.set(flag, value),
                Program::Etcd => self.unset(flag),
            }
        }
    }

    /// Sets a flag that turns off a feature or changes a timer. `reason` says why the test cannot use the default.
    pub fn override_default(&mut self, flag: &str, value: &str, reason: &'static str) {
        self.override_reason = Some(reason);
        self.set(flag, value);
    }

    /// Turns off adaptive timers, leader placement and client shedding, so that the load of other tests moves
    /// neither leadership nor clients.
    pub fn fix_timers(&mut self, reason: &'static str) {
        for (flag, value) in FEATURES_OFF {
            self.override_default(flag, value, reason);
        }
    }

    /// Moves all ports to mutual TLS, and the peer port to an address of its own.
    pub(super) fn use_tls(&mut self, pki: &Pki, number: usize) -> Result<()> {
        let all = TlsPorts {
            client: true,
            peer: true,
            metrics_and_admin: true,
        };
        self.set_urls(all, &format!("127.0.0.{}", 10 + number));
        self.set("listen-metrics-urls", &self.metrics_url());
        self.switch_to(self.program);
        (self.user, self.operator) = (Some(pki.user()), Some(pki.operator()));
        self.issue_certificates(pki)
    }

    /// Writes new certificates for all ports of this node.
    pub fn issue_certificates(&mut self, pki: &Pki) -> Result<()> {
        self.set_credentials("", &pki.client.issue(&self.server_profile())?);
        self.set_credentials("peer-", &pki.peer.issue(&self.peer_profile())?);
        self.set_credentials("admin-", &pki.peer.issue(&self.admin_profile())?);
        Ok(())
    }

    /// Describes the certificate of the client port.
    #[must_use]
    pub fn server_profile(&self) -> Profile {
        profile(&self.name, &[LOOPBACK], Usage::Server)
    }

    /// Describes the certificate of the peer port.
    #[must_use]
    pub fn peer_profile(&self) -> Profile {
        profile(&self.name, &[self.peer_host(), LOOPBACK], Usage::Both)
    }

    /// Describes the certificate of the admin port.
    #[must_use]
    pub fn admin_profile(&self) -> Profile {
        profile(&format!("{}-admin", self.name), &[LOOPBACK], Usage::Server)
    }

    /// Sets the TLS files of one port. `prefix` is empty, `peer-` or `admin-`.
    pub fn set_credentials(&mut self, prefix: &str, files: &Credentials) {
        for (flag, path) in files.flags(prefix) {
            self.set(&flag, &path);
        }
    }

    /// Sets the value of a flag. Takes effect at the next start.
    pub fn set(&mut self, flag: &str, value: &str) {
        self.server.set(flag, value);
    }

    /// The URL for clients.
    #[must_use]
    pub fn client_url(&self) -> String {
        self.server.client_url()
    }

    /// The node's process ID and peer port, which are updated when the node restarts.
    #[must_use]
    pub fn node_address(&self) -> Arc<NodeAddress> {
        self.server.node_address()
    }

    /// Returns a client of the node's admin service.
    pub fn admin(&self) -> Result<Admin> {
        let tls = self.operator.as_ref().map(Credentials::tls).transpose()?;
        Admin::new(&self.admin_url(), tls.as_ref().map(|tls| (tls, LOOPBACK)))
    }

    /// Waits until the admin service answers.
    pub async fn wait_for_status(&self, limit: Duration) -> Result<StatusResponse> {
        let status = async || self.admin()?.status().await;
        Ok(wait::until("the admin service answers", limit, status)
            .await?
            .0)
    }

    /// Returns an etcd client that uses only this node.
    pub async fn client(&self) -> Result<etcd_client::Client> {
        let url = self.client_url();
        let user = self.user.as_ref().filter(|_| url.starts_with("https"));
        let tls = user.map(etcd::tls_options).transpose()?;
        etcd::client_with(&[url], tls).await
    }

    /// Starts the node with `--managed`.
    pub fn start_managed(&mut self) -> Result<()> {
        self.settings
            .retain(|(flag, _)| !flag.starts_with("initial-cluster"));
        self.set("managed", "true");
        self.start()
    }

    /// Starts the node's process.
    pub fn start(&mut self) -> Result<()> {
        self.check_overrides()?;
        let program = (self.executable.clone()).map_or_else(|| self.program.path(), Ok)?;
        self.server.start(&program)
    }

    /// Prints one line for each test that overrides a default, so that a run's output shows how many tests do.
    fn check_overrides(&self) -> Result<()> {
        static PRINTED: Once = Once::new();
        let overridden = self.settings.iter().find(|(flag, value)| {
            FEATURES_OFF.contains(&(flag.as_str(), value.as_str()))
                || TIMER_FLAGS.contains(&flag.as_str())
        });
        if let (Program::Raftery, Some((flag, value))) = (self.program, overridden) {
            let reason = self.override_reason.with_context(|| {
                format!("--{flag}={value} needs a reason: use `fix_timers` or `override_default`")
            })?;
            PRINTED.call_once(|| println!("this test overrides defaults: {reason}"));
        }
        Ok(())
    }

    pub fn kill(&mut self) -> Result<()> {
        self.process()?.kill()
    }

    /// Stops the process with SIGSTOP: its connections stay open, but it doesn't answer.
    pub fn freeze(&mut self) -> Result<()> {
        self.process()?.signal(Signal::STOP)
    }

    /// Lets a frozen process continue.
    pub fn thaw(&mut self) -> Result<()> {
        self.process()?.signal(Signal::CONT)
    }

    /// Returns the whole log of this node, including earlier processes.
    #[must_use]
    pub fn log(&self) -> String {
        self.server.log()
    }

    /// Reads a metric that is a whole number. Its labels are part of `name`.
    pub async fn metric(&self, name: &str) -> Result<u64> {
        Ok(self.metric_text(name).await?.parse()?)
    }

    /// Reads the value of any metric.
    pub async fn metric_text(&self, name: &str) -> Result<String> {
        let tls = self.user.as_ref().map(Credentials::tls).transpose()?;
        self.server.metric_text(name, tls.as_ref()).await
    }

    /// Waits until the node answers a linearizable read.
    pub async fn serves(&mut self, limit: Duration) -> Result<Duration> {
        let what = format!("node {} answers reads", self.name);
        let ((), took) = wait::until(&what, limit, async || {
            if let Some(status) = self.process()?.exit_status()? {
                bail!("node {} exited with {status}", self.name);
            }
            let mut client = self.client().await?;
            let read = client.get("ready?", None);
            tokio::time::timeout(Duration::from_secs(2), read)
                .await
                .context("no answer within 2 s")??;
            Ok(())
        })
        .await?;
        Ok(took)
    }
}

//! The web console: a read-only page about one cluster. It is a client of that cluster, with its user's rights.
//!
//! ```text
//! browser ──> server ──> pages ──┬──> overview ─────────> members ──> the service Insight of each member
//!                                ├──> data ─────────────> members, value
//!                                ├──> changes ──────────> members
//!                                ├──> clients, requests > members
//!                                ├──> manual
//!                                └──> ledger, evidence ─┬> members
//!                                       └── timeline    └> archive ──> MongoDB
//! ```
//!
//! The overview comes from `raftery-diagnosis`. `timeline` and `served` decide, and never wait. The browser's files are in `assets/`, and need no build. The
//! futures of this crate stay on one thread, in a `LocalSet`.
//!
//! A page on the members would need sessions, a port and a certificate that browsers trust. A client reuses TLS, logins
//! and port-forwards, and still works when the cluster doesn't. etcd lacks the service `Insight`,
//! so the console doesn't work with etcd.

mod archive;
mod changes;
mod clients;
mod cluster;
mod data;
mod endpoints;
mod evidence;
mod ledger;
mod manual;
mod members;
mod pages;
mod penalties;
mod play;
mod requests;
mod served;
mod server;
mod timeline;
mod value;

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::rc::Rc;

use anyhow::{Context, Result};
use bytes::Bytes;
use raftery_diagnosis::{Overview, text};
use raftery_proto::insight::Verdict;
use tokio::net::TcpListener;

pub use self::archive::Mongodb;
pub use self::cluster::Cluster;
pub use self::data::{Listing, Row, Size};
pub use self::endpoints::EndpointCluster;
use self::members::Members;
pub use self::members::Unreachable;
use self::pages::Pages;
pub use self::play::{Play, Played};

/// [`usage`] lists as many prefixes of each quota as it lists children.
const USAGE_PREFIXES_MAX: u32 = 200;

/// A console that has reached its cluster.
pub struct Console {
    listener: TcpListener,
    port: u16,
    token: String,
    pages: Rc<Pages>,
}

impl Console {
    /// Listens on a port of the loopback address, of which 0 means any, and reads the cluster's ledger.
    ///
    /// # Errors
    /// If the port is taken, MongoDB's files are wrong, or the cluster can't be reached or refuses the user.
    pub async fn start(
        cluster: Rc<dyn Cluster>,
        port: u16,
        mongodb: Option<Mongodb>,
    ) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
        let listener = listener.with_context(|| match port {
            0 => "cannot listen on a free port".to_owned(),
            _ => format!("cannot listen on port {port}; choose another one with --port"),
        })?;
        let mut token = [0; 16];
        getrandom::fill(&mut token)
            .map_err(std::io::Error::other)
            .context("cannot generate the console's token")?;
        if let Some(mongodb) = &mongodb {
            mongodb.connect(0).await?;
        }
        let members = Members::reach(cluster).await?;
        let pages = Pages {
            ledger: ledger::Ledger::read(Rc::clone(&members), mongodb).await,
            members,
            playground: Default::default(),
        };
        Ok(Self {
            port: listener.local_addr()?.port(),
            listener,
            token: hex::encode(token),
            pages: Rc::new(pages),
        })
    }

    /// Returns the address for a browser. It contains the token.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}/{}/", self.port, self.token)
    }

    /// Returns the content of the first page.
    #[must_use]
    pub fn overview(&self) -> Overview {
        self.pages.members.sightings().overview()
    }

    /// Returns the verdicts from a Raft index on, without the routine ones, each with its index.
    #[must_use]
    pub fn verdicts_from(&self, index: u64) -> Vec<(u64, Verdict)> {
        self.pages.ledger.verdicts_from(index)
    }

    /// Returns the measurements behind such a verdict as sentences, or `None` if no member provides them.
    pub async fn explain(&self, index: u64, verdict: &Verdict) -> Option<String> {
        let evidence = (self.pages.ledger).evidence(index, verdict.member, &verdict.reason);
        Some(evidence.await.ok()?.text)
    }

    /// Gives the page the buttons of a playground. Only the first call counts.
    pub fn send_commands_to(&self, playground: tokio::sync::mpsc::Sender<Play>) {
        self.pages.playground.get_or_init(|| playground);
    }

    /// Runs a playground's example queries in MongoDB, and returns them with their results. Returns `None` if this
    /// console has no MongoDB.
    pub async fn query_penalties(&self) -> Option<Result<String>> {
        let (mongodb, lineage) = self.pages.ledger.export()?;
        Some(penalties::query(mongodb, lineage).await)
    }

    /// Follows the cluster, and serves browsers.
    pub async fn run(&self) -> Infallible {
        tokio::select! {
            never = self.pages.members.follow() => never,
            never = self.pages.ledger.follow() => never,
            never = server::serve(&self.listener, &self.token, &self.pages) => never,
        }
    }
}

/// Asks each member once, and returns the content of the first page.
///
/// # Errors
/// If the cluster can't be reached, or refuses the user.
pub async fn overview(cluster: Rc<dyn Cluster>) -> Result<Overview> {
    Ok(Monitor::start(cluster).await?.overview())
}

/// Keeps the diagnosis of a cluster current.
pub struct Monitor(Rc<Members>);

impl Monitor {
    /// Queries each member once.
    ///
    /// # Errors
    /// If the cluster can't be reached, or refuses the user.
    pub async fn start(cluster: Rc<dyn Cluster>) -> Result<Self> {
        let began = tokio::time::Instant::now();
        let members = Members::reach(cluster).await?;
        tokio::join!(members.poll_rest(began), members.poll_quotas());
        Ok(Self(members))
    }

    /// Returns the diagnosis from the latest responses.
    #[must_use]
    pub fn overview(&self) -> Overview {
        self.0.sightings().overview()
    }

    /// Returns what the members have reported.
    #[must_use]
    pub fn sightings(&self) -> raftery_diagnosis::Sightings {
        self.0.sightings()
    }

    /// Queries the members repeatedly.
    pub async fn run(&self) -> Infallible {
        self.0.follow().await
    }
}

/// Returns the sizes of the keys below a prefix, or else below the longest path that all keys share.
///
/// # Errors
/// If the cluster can't be reached, or refuses the user.
pub async fn usage(cluster: Rc<dyn Cluster>, prefix: Option<&[u8]>) -> Result<Listing> {
    let members = Members::reach(cluster).await?;
    let named = Bytes::copy_from_slice(prefix.unwrap_or_default());
    let mut listing = data::usage(&members, named.clone()).await?;
    while let (None, 1, [only]) = (prefix, listing.count, &listing.children[..])
        && only.is_prefix
    {
        listing = data::usage(&members, hex::decode(&only.hex)?.into()).await?;
    }
    let quotas = members.list_quotas(named, USAGE_PREFIXES_MAX).await;
    listing.quotas = quotas.context("cannot list the quotas")?;
    listing.quotas.retain(|it| prefix.is_none() || it.count > 0);
    Ok(listing)
}

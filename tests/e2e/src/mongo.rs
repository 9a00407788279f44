//! A MongoDB for tests, and access to the exported rows.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use futures::TryStreamExt;
use mongodb::bson::{Document, doc};
use mongodb::options::ClientOptions;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::process::Process;
use crate::{environment, wait};

const DATABASE: &str = "raftery";

/// A MongoDB that can be stopped and restarted without losing its data.
pub struct MongodbServer {
    port: u16,
    directory: PathBuf,
    process: Option<Process>,
}

impl MongodbServer {
    /// Starts the server with its data in `directory` and waits until it answers.
    pub async fn start(port: u16, directory: &Path) -> Result<Self> {
        let mut server = Self {
            port,
            directory: directory.to_owned(),
            process: None,
        };
        server.restart().await?;
        Ok(server)
    }

    /// Starts the server again with its data.
    pub async fn restart(&mut self) -> Result<()> {
        std::fs::create_dir_all(&self.directory)?;
        let mut command = Command::new(environment::mongod()?);
        command
            .arg("--port")
            .arg(self.port.to_string())
            .arg("--nounixsocket")
            .arg("--dbpath")
            .arg(&self.directory)
            .args(["--wiredTigerCacheSizeGB", "0.25"]);
        let log = self.directory.with_extension("log");
        self.process = Some(Process::start("MongoDB", &command, &log)?);
        wait::until("MongoDB answers", Duration::from_secs(30), async || {
            rows(&self.uri(), "rewards").await
        })
        .await?;
        Ok(())
    }

    /// Kills the server.
    pub fn stop(&mut self) {
        self.process = None;
    }

    /// The connection string.
    #[must_use]
    pub fn uri(&self) -> String {
        uri(self.port)
    }
}

/// A proxy in front of a MongoDB that cuts every connection after a random number of bytes in
/// either direction, possibly in the middle of a message.
pub struct CuttingProxy {
    port: u16,
    cuts: Arc<AtomicU64>,
    _task: JoinSet<()>,
}

/// A connection is cut after a random number of bytes: at most two to the power of a random
/// exponent from this range. A handshake takes some hundred bytes, a window's documents some
/// thousand, and a backlog some hundred thousand.
const CUT_AFTER_BITS: RangeInclusive<u32> = 7..=20;

impl CuttingProxy {
    /// Starts a proxy in front of this MongoDB.
    pub async fn in_front_of(mongodb: &MongodbServer) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let cuts = Arc::new(AtomicU64::new(0));
        let (counted, behind) = (Arc::clone(&cuts), mongodb.port);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let counted = Arc::clone(&counted);
                connections.spawn(async move {
                    // If MongoDB is stopped, the client's connection ends, as without a proxy.
                    if let Ok(true) = forward_until_cut(client, behind).await {
                        counted.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
        });
        Ok(Self {
            port,
            cuts,
            _task: task,
        })
    }

    /// The connection string.
    #[must_use]
    pub fn uri(&self) -> String {
        uri(self.port)
    }

    /// Returns the number of connections that the proxy has cut.
    #[must_use]
    pub fn cuts(&self) -> u64 {
        self.cuts.load(Ordering::Relaxed)
    }
}

/// Forwards bytes until the limit or the end of the connection. Returns whether the limit was
/// reached.
async fn forward_until_cut(mut client: TcpStream, port: u16) -> std::io::Result<bool> {
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    let (from_client, mut to_client) = client.split();
    let (from_server, mut to_server) = server.split();
    let bytes = || fastrand::u64(1..1 << fastrand::u32(CUT_AFTER_BITS));
    let (there, back) = (bytes(), bytes());
    let (mut asked, mut answered) = (from_client.take(there), from_server.take(back));
    tokio::select! {
        passed = tokio::io::copy(&mut asked, &mut to_server) => Ok(passed? == there),
        passed = tokio::io::copy(&mut answered, &mut to_client) => Ok(passed? == back),
    }
}

fn uri(port: u16) -> String {
    format!("mongodb://127.0.0.1:{port}/?directConnection=true")
}

/// Replaces the host of a connection string by a port of this machine.
pub fn with_local_port(uri: &str, port: u16) -> Result<String> {
    let (user, rest) = uri.split_once('@').context("the URI contains no user")?;
    let (_, options) = rest
        .split_once('/')
        .context("the URI contains no database")?;
    Ok(format!("{user}@127.0.0.1:{port}/{options}"))
}

/// Reads all documents of a collection, in the order of the ledger.
pub async fn rows(uri: &str, collection: &str) -> Result<Vec<Document>> {
    newest_rows(uri, collection, 0).await
}

/// Reads the last `limit` documents of a collection (0: all), in the order of the ledger.
pub async fn newest_rows(uri: &str, collection: &str, limit: i64) -> Result<Vec<Document>> {
    let mut options = ClientOptions::parse(uri).await?;
    options.server_selection_timeout = Some(Duration::from_secs(2));
    let client = mongodb::Client::with_options(options)?;
    let found = client
        .database(DATABASE)
        .collection::<Document>(collection)
        .find(doc! {})
        .sort(doc! { "_id.index": -1, "_id.ordinal": -1 })
        .limit(limit)
        .await
        .with_context(|| format!("cannot read {DATABASE}.{collection}"))?;
    let mut rows: Vec<Document> = found.try_collect().await?;
    rows.reverse();
    client.shutdown().await;
    Ok(rows)
}

/// Returns an integer field of a document, regardless of its integer type in MongoDB.
pub fn number(row: &Document, path: &str) -> Result<i64> {
    let mut document = row;
    let (parents, last) = path.rsplit_once('.').unwrap_or(("", path));
    for parent in parents.split('.').filter(|parent| !parent.is_empty()) {
        document = document.get_document(parent)?;
    }
    let value = document
        .get(last)
        .with_context(|| format!("no field {path} in {row}"))?;
    match (value.as_i64(), value.as_i32()) {
        (Some(number), _) => Ok(number),
        (_, Some(number)) => Ok(i64::from(number)),
        (None, None) => anyhow::bail!("{path} isn't an integer: {value}"),
    }
}

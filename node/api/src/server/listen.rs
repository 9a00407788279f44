//! Listening sockets. One loop accepts the connections of every port.

mod socket_file;
mod sockets;

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join};
use raftery_config::{ListenAddress, ListenUrl};
use raftery_replica::memory::MemoryPlan;
use raftery_replica::metrics::Metrics;
use raftery_replica::steps::Step;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

pub use self::socket_file::SocketFile;
use crate::server::Services;
use crate::server::connection::{Server, http_server};
use crate::server::handshakes::Handshakes;
use crate::server::listener::Listener;
use crate::server::overload::{ClientTasks, run_connection};
use crate::server::places::Places;
use crate::server::port_metrics::PortMetrics;
use crate::server::standby::Standby;
use crate::server::tls::PortTls;

/// Limit on the opening connections of a port with TLS. Each one holds buffers, and in a longer queue all
/// handshakes could run out of time.
const TLS_OPENING_MAX: u64 = 1_024;
/// Pause after the system could not accept a connection, for example for lack of file descriptors.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Shortest time between two warnings that a port accepts no connections.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A socket can't be bound, for example because another process uses the address.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address} for the {purpose} port (--listen-{purpose}-urls)")]
pub struct ListenError {
    purpose: &'static str,
    address: String,
    source: io::Error,
}

/// Serves one bound socket. Until it is spawned, connections wait in the socket's backlog.
pub type AcceptLoop = BoxFuture<'static, ()>;

/// A port that is not served yet.
pub struct Port<'a, S> {
    /// The name of the port in the log and in metrics.
    pub purpose: &'static str,
    /// A port can have several addresses.
    pub urls: &'a [ListenUrl],
    /// Used on the https URLs.
    pub tls: Option<&'a PortTls>,
    /// Answers the requests.
    pub services: S,
    /// Limit on the connections to all URLs together. One address can't take all of them.
    pub connections_max: u64,
    /// If false, a connection carries one request of HTTP/1, and always gives way to new connections.
    /// That suits short requests from anyone.
    pub keeps_connections: bool,
}

impl<S: Services> Port<'_, S> {
    /// Binds the sockets of each URL, and adds the loops that serve them until `stop` is cancelled. Returns the files
    /// of the Unix sockets.
    ///
    /// # Errors
    /// If another process uses an address, or the machine doesn't have it.
    pub fn bind(
        &self,
        metrics: &Metrics,
        loops: &mut Vec<AcceptLoop>,
        stop: &CancellationToken,
    ) -> Result<Vec<SocketFile>, ListenError> {
        let purpose = self.purpose;
        let has_tls = self.urls.iter().any(ListenUrl::is_https);
        // An opening connection holds no memory of the budget yet, and takes about a quarter of an open one's.
        let plan = self
            .services
            .client_handle()
            .map(|it| MemoryPlan::new(it.config()));
        let in_memory = plan.map_or(u64::MAX, |it| it.connections_max() / 4);
        let opening_max = if has_tls {
            in_memory.min(TLS_OPENING_MAX)
        } else {
            in_memory
        };
        let places = Places::new(
            PortMetrics::new(purpose, metrics),
            self.connections_max,
            opening_max,
        );
        let (mut standby, mut files) = (None, Vec::new());
        for url in self.urls {
            let failed = |source| ListenError {
                purpose,
                address: url.address().to_string(),
                source,
            };
            let server = Arc::new(self.server(url, metrics).map_err(failed)?);
            for socket in bind(url, &mut files).map_err(failed)? {
                let address = match &socket {
                    Listener::Tcp(tcp) => tcp.local_addr().map_err(failed)?.to_string(),
                    Listener::Unix(_) => url.address().to_string(),
                };
                info!(port = purpose, %address, tls = url.is_https(), "listening");
                let acceptor = Acceptor {
                    port: purpose,
                    places: Arc::clone(&places),
                    server: Arc::clone(&server),
                    step: match purpose {
                        "peer" => Step::new(metrics, "peers"),
                        _ => Step::default(),
                    },
                };
                let Some(handle) = self.services.client_handle() else {
                    loops.push(acceptor.accept(socket, None, stop.clone()).boxed());
                    continue;
                };
                let standby = match &standby {
                    Some(standby) => standby,
                    None => standby.insert(Standby::start(handle.clone()).map_err(failed)?),
                };
                let accepting =
                    acceptor.accept_with_standby(socket, Arc::clone(standby), stop.clone());
                loops.push(accepting.map_err(failed)?.boxed());
            }
        }
        Ok(files)
    }

    fn server(&self, url: &ListenUrl, metrics: &Metrics) -> io::Result<Server<S>> {
        let start_handshakes = || {
            let port = self
                .tls
                .ok_or_else(|| io::Error::other("TLS is not configured"))?;
            Handshakes::start(
                self.purpose,
                port.tls.clone(),
                PortMetrics::new(self.purpose, metrics),
            )
        };
        let config = self
            .services
            .client_handle()
            .map(|handle| handle.config().clone());
        let mut http = http_server(&config.unwrap_or_default());
        if !self.keeps_connections {
            http = http.http1_only();
            http.http1().keep_alive(false);
        }
        Ok(Server {
            handshakes: url.is_https().then(start_handshakes).transpose()?,
            http,
            services: self.services.clone(),
            keeps_connections: self.keeps_connections,
        })
    }
}

/// Returns the listening sockets of a URL. Adds the file of a Unix socket to `files`.
fn bind(url: &ListenUrl, files: &mut Vec<SocketFile>) -> io::Result<Vec<Listener>> {
    match url.address() {
        ListenAddress::Tcp(_) => Ok(sockets::bind(url)?.into_iter().map(Listener::Tcp).collect()),
        ListenAddress::Unix(path) => {
            let (socket, file) = socket_file::bind(path)?;
            files.push(file);
            Ok(vec![socket])
        }
    }
}

/// Accepts the connections to one socket.
#[derive(Clone)]
struct Acceptor<S> {
    port: &'static str,
    places: Arc<Places>,
    server: Arc<Server<S>>,
    step: Step,
}

impl<S: Services> Acceptor<S> {
    /// Like [`Acceptor::accept`]. `standby` takes over while the node's threads hang.
    fn accept_with_standby(
        self,
        socket: Listener,
        standby: Arc<Standby>,
        stop: CancellationToken,
    ) -> io::Result<impl Future<Output = ()>> {
        let spare = self.clone();
        let serve = move |socket, stop| spare.clone().accept(socket, None, stop).boxed();
        let registration = standby.add_listener(&socket, Box::new(serve))?;
        // The socket must close as soon as the node stops, before its connections have ended.
        let stopped = stop.clone().cancelled_owned().map(|()| drop(registration));
        Ok(join(stopped, self.accept(socket, Some(standby), stop)).map(drop))
    }

    /// Accepts and serves connections until `stop` is cancelled. Returns when all have ended.
    ///
    /// At the limit, new connections are closed at once: their clients then try another member. Idle ones
    /// of HTTP/2 stay, since clients would only connect again.
    async fn accept(
        self,
        socket: Listener,
        standby: Option<Arc<Standby>>,
        stop: CancellationToken,
    ) {
        let Self {
            port,
            places,
            server,
            step,
        } = self;
        let connections = TaskTracker::new();
        let client_tasks = server.services.client_handle().map(|_| ClientTasks::new());
        let mut next_warning = Instant::now();
        let mut report = |reason: &dyn Display| {
            if next_warning <= Instant::now() {
                next_warning = Instant::now() + WARNING_INTERVAL;
                warn!(port, %reason, "cannot accept new connections");
            }
        };
        while let Some(accepted) = stop.run_until_cancelled(socket.accept()).await {
            let (stream, client) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    report(&error);
                    tokio::time::sleep(ACCEPT_RETRY_PAUSE).await;
                    continue;
                }
            };
            if places.close_idle(client) {
                // Lets the idle connection close.
                tokio::task::yield_now().await;
            }
            if let Some(address) = places.make_room(client) {
                report(&format!(
                    "the port is near its limit, or {address} has too many unfinished connections; its oldest ones are closed first"
                ));
                // Lets the displaced connection close.
                tokio::task::yield_now().await;
            }
            match places.take(client) {
                Ok(place) => {
                    // Without a second descriptor, the connection only stays open during a hang.
                    let registration = standby.as_ref().map(|to| to.add_connection(&stream));
                    let served = Arc::clone(&server).serve(stream, place, stop.clone());
                    let served = run_connection(client_tasks.clone(), served);
                    connections.spawn(step.clone().run(served).map(|()| drop(registration)));
                }
                Err(refused) => report(&refused),
            }
        }
        drop(socket);
        connections.close();
        connections.wait().await;
    }
}

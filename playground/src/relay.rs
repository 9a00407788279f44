//! The network between the members. Each peer port has a relay before it, which can delay bytes without root.

use std::fs;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

/// In each direction. A round trip stays well below the shortest election timeout.
pub(super) const DELAY: Duration = Duration::from_millis(50);
const RETRY_PAUSE: Duration = Duration::from_millis(10);
const CHUNK_BYTES_MAX: usize = 32 << 10;
const CHUNKS_MAX: usize = 256;
const BACKLOG: u32 = 128;
/// The kernel's list of sockets may skip one while it changes.
const LOOKUPS_MAX: usize = 3;

/// A member, as the relays see it.
#[derive(Default)]
pub(super) struct Host {
    pub(super) pid: AtomicU32,
    pub(super) is_slow: AtomicBool,
}

/// Its port refuses connections until the member listens, and after the relay is dropped. It has its own thread,
/// so that the console's work delays no heartbeat.
pub(super) struct Relay(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

/// The way to one member.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) hosts: Arc<[Host]>,
    pub(super) position: usize,
    pub(super) advertised_port: u16,
    pub(super) member_port: u16,
}

impl Relay {
    pub(super) fn start(route: Route) -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, route.advertised_port).into())?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (stop, stopped) = oneshot::channel();
        // The port closes before the connections, so that a peer that tries again is refused.
        let thread = std::thread::spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    Err(error) = route.serve(socket) => {
                        let port = route.advertised_port;
                        let _ = writeln!(io::stderr(), "cannot listen on port {port}: {error}; start the playground again");
                    }
                    _ = stopped => {}
                }
            });
        });
        Ok(Self(Some((stop, thread))))
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // A panic has been printed.
            let _ = thread.join();
        }
    }
}

impl Route {
    pub(super) fn host(&self) -> &Host {
        &self.hosts[self.position]
    }

    async fn serve(&self, socket: TcpSocket) -> io::Result<()> {
        while self.dial().await.is_err() {
            sleep(RETRY_PAUSE).await;
        }
        let listener = socket.listen(BACKLOG)?;
        loop {
            match listener.accept().await {
                Ok((stream, from)) => drop(tokio::spawn(self.clone().connect(stream, from))),
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    async fn dial(&self) -> io::Result<TcpStream> {
        TcpStream::connect((Ipv4Addr::LOCALHOST, self.member_port)).await
    }

    async fn connect(self, mut outer: TcpStream, from: SocketAddr) -> io::Result<()> {
        let (mut inner, route) = (self.dial().await?, self.clone());
        let find = move || (0..LOOKUPS_MAX).find_map(|_| route.caller(from.port()));
        let ends = [
            tokio::task::spawn_blocking(find).await?,
            Some(self.position),
        ];
        let is_slow = || (ends.iter().flatten()).any(|at| self.hosts[*at].is_slow.load(Relaxed));
        outer.set_nodelay(true)?;
        inner.set_nodelay(true)?;
        let (outer, inner) = (outer.split(), inner.split());
        tokio::try_join!(
            copy(outer.0, inner.1, is_slow),
            copy(inner.0, outer.1, is_slow)
        )
        .map(drop)
    }

    /// Returns the member that has connected from `port`. All have the same address, so only the kernel knows.
    fn caller(&self, port: u16) -> Option<usize> {
        let [from, to] = [port, self.advertised_port].map(|port| format!(":{port:04X}"));
        let sockets = fs::read_to_string("/proc/self/net/tcp").ok()?;
        let socket = sockets.lines().find_map(|line| {
            let mut fields = line.split_whitespace();
            let is_it = fields.nth(1)?.ends_with(&from) && fields.next()?.ends_with(&to);
            Some(format!("socket:[{}]", fields.nth(6).filter(|_| is_it)?))
        })?;
        self.hosts.iter().position(|host| {
            let files = fs::read_dir(format!("/proc/{}/fd", host.pid.load(Relaxed)));
            let mut files = files.into_iter().flatten().flatten();
            files.any(|file| fs::read_link(file.path()).is_ok_and(|it| *it.as_os_str() == *socket))
        })
    }
}

/// Goes on reading while earlier bytes wait, so that delays don't add up.
async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    is_slow: impl Fn() -> bool,
) -> io::Result<()> {
    let (sender, mut chunks) = mpsc::channel(CHUNKS_MAX);
    let read = async move {
        let mut buffer = vec![0; CHUNK_BYTES_MAX];
        while let length @ 1.. = from.read(&mut buffer).await? {
            let due = is_slow().then(|| Instant::now() + DELAY);
            (sender.send((due, buffer[..length].to_vec())).await).map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    };
    let write = async {
        while let Some((due, chunk)) = chunks.recv().await {
            if let Some(due) = due {
                sleep_until(due).await;
            }
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

//! Takes over the client port while the node's threads hang.
//!
//! For speed, small reads and writes of the store run on the threads that serve the network. If the
//! disk hangs, these threads hang, too, and open watches would see nothing for as long as that lasts.
//! So a thread that never touches the disk watches them. It closes the clients' connections, and
//! serves new ones like any member that is behind: it refuses calls for data, and answers the others.

use std::collections::BTreeMap;
use std::io;
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use raftery_replica::availability::patience;
use raftery_replica::handle::Handle;
use socket2::Socket;
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use crate::server::listener::{Accepted, Listener, duplicate};

/// How often the driver's progress is checked. Checks are counted instead of time, so that a pause of
/// the whole process doesn't look like a hang.
const CHECK_PERIOD: Duration = Duration::from_millis(250);

/// Serves the connections to a listening socket until it is told to stop.
type Serve = Box<dyn Fn(Listener, CancellationToken) -> BoxFuture<'static, ()> + Send>;

/// Second descriptors of a port's sockets, with which another thread can serve or close them.
pub(crate) struct Standby {
    handle: Handle,
    sockets: Mutex<Sockets>,
}

#[derive(Default)]
struct Sockets {
    listeners: BTreeMap<u64, (Socket, Serve)>,
    connections: BTreeMap<u64, Socket>,
    last_number: u64,
}

/// Closes the second descriptor of a socket when it is dropped.
pub(crate) struct Registration {
    standby: Arc<Standby>,
    number: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut sockets = self.standby.sockets.lock();
        sockets.connections.remove(&self.number);
        sockets.listeners.remove(&self.number);
    }
}

impl Standby {
    /// Starts the thread. It ends when the returned value and all registrations are dropped.
    pub(crate) fn start(handle: Handle) -> io::Result<Arc<Self>> {
        let standby = Arc::new(Self {
            handle,
            sockets: Mutex::default(),
        });
        let watched = Arc::downgrade(&standby);
        let thread = std::thread::Builder::new().name("standby".to_owned());
        thread.spawn(move || watch_driver(&watched))?;
        Ok(standby)
    }

    pub(crate) fn add_listener(
        self: &Arc<Self>,
        socket: &Listener,
        serve: Serve,
    ) -> io::Result<Registration> {
        let socket = socket.as_fd().try_clone_to_owned()?.into();
        Ok(self.register(|sockets, number| {
            drop(sockets.listeners.insert(number, (socket, serve)));
        }))
    }

    pub(crate) fn add_connection(self: &Arc<Self>, socket: &Accepted) -> io::Result<Registration> {
        let socket = duplicate(socket)?;
        Ok(self.register(|sockets, number| drop(sockets.connections.insert(number, socket))))
    }

    fn register(self: &Arc<Self>, insert: impl FnOnce(&mut Sockets, u64)) -> Registration {
        let mut sockets = self.sockets.lock();
        sockets.last_number += 1;
        let number = sockets.last_number;
        insert(&mut sockets, number);
        Registration {
            standby: Arc::clone(self),
            number,
        }
    }

    fn close_connections(&self) {
        for connection in self.sockets.lock().connections.values() {
            // An error means that the client has left.
            let _ = connection.shutdown(Shutdown::Both);
        }
    }

    /// Serves the port until the driver has run again after `turn`.
    fn serve_until_next_turn(&self, turn: Option<u64>) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let served = runtime.block_on(async {
            let stop = CancellationToken::new();
            let mut ports = Vec::new();
            for (socket, serve) in self.sockets.lock().listeners.values() {
                ports.push(serve(
                    Listener::register(socket.try_clone()?)?,
                    stop.clone(),
                ));
            }
            let recovered = async {
                while self.handle.last_turn() == turn {
                    tokio::time::sleep(CHECK_PERIOD).await;
                }
                stop.cancel();
            };
            tokio::join!(join_all(ports), recovered);
            Ok(())
        });
        runtime.shutdown_background();
        served
    }
}

fn watch_driver(standby: &Weak<Standby>) {
    let (mut seen, mut silent_for) = (None, Duration::ZERO);
    loop {
        let asleep = Instant::now();
        std::thread::sleep(CHECK_PERIOD);
        let Some(standby) = standby.upgrade() else {
            return;
        };
        let handle = &standby.handle;
        let turn = handle.last_turn();
        if turn.is_none() || turn != seen {
            (seen, silent_for) = (turn, Duration::ZERO);
            continue;
        }
        if asleep.elapsed() < CHECK_PERIOD * 5 / 4 {
            handle.note_hang();
        }
        silent_for += CHECK_PERIOD;
        if silent_for < patience(handle.config().election_timeout) {
            continue;
        }
        handle.set_hanging(true);
        standby.close_connections();
        // The log may be on the disk that hangs, so it gets a thread of its own.
        let _ = std::thread::Builder::new().spawn(|| {
            error!(
                "the threads of this member hang, probably on its disk: client connections were closed, and requests \
                 are refused"
            );
        });
        match standby.serve_until_next_turn(turn) {
            Ok(()) => info!("the threads of this member run again"),
            Err(error) => error!(%error, "cannot respond to clients while the member hangs"),
        }
        handle.set_hanging(false);
        silent_for = Duration::ZERO;
    }
}

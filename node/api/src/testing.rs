//! A running member without a network, for tests of services.

use std::future::Future;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use raftery_config::NodeConfig;
use raftery_fs::RealFs;
use raftery_raft::{ConfChange, Entry, HardState, LogId, LogIndex, MemberId, Payload, Term};
use raftery_replica::availability::Availability;
use raftery_replica::client::{Client, Clients};
use raftery_replica::handle::Handle;
use raftery_replica::metrics::Metrics;
use raftery_replica::start::{self, MemberTasks};
use raftery_replica::transport::PeerConnector;
use raftery_state::auth::Login;
use raftery_state::command::{self, ClientRequestId, Command};
use raftery_state::{Alarm, AlarmKind, MemberRecord};
use raftery_wal::{Wal, WalIdentity, WalOptions};
use tokio::sync::mpsc;
use tower::Service;

use crate::{NodeTls, ServiceRouter, Services, client_service_router};

const SEGMENT_BYTES: u64 = 1 << 20;

/// The only member of a cluster.
pub(crate) struct TestMember {
    pub(crate) handle: Handle,
    /// Has all rights.
    pub(crate) client: Client,
    gateway: ServiceRouter,
    _tasks: MemberTasks,
    _dir: tempfile::TempDir,
}

/// Passes requests of generated clients to the services of the client port.
#[derive(Clone)]
pub(crate) struct Channel(ServiceRouter);

impl TestMember {
    /// Creates a cluster with one member, and waits until it leads.
    pub(crate) async fn start() -> Self {
        Self::with_config(NodeConfig::default()).await
    }

    /// Like `start`, with other limits.
    pub(crate) async fn with_config(config: NodeConfig) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = NodeConfig {
            data_dir: dir.path().into(),
            segment_bytes: SEGMENT_BYTES,
            heartbeat_interval: Duration::from_millis(10),
            election_timeout: Duration::from_millis(100),
            ..config
        };
        write_first_entries(&config);
        let member = Self::run(config, dir);
        while !(member.handle.is_open() && member.handle.availability() == Availability::Serving) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        member
    }

    /// Starts a quarantined member on a copy of this member's data.
    pub(crate) async fn quarantined_copy(&self) -> Self {
        let wanted = self.handle.current_status().await.unwrap().applied;
        // A copy applies only the entries that it knows to be committed, and the next write records that.
        loop {
            let alarm = Alarm {
                kind: AlarmKind::NoSpace,
                member: MemberId(1),
            };
            self.handle.set_alarm(alarm, false).await.unwrap();
            tokio::time::sleep(Duration::from_millis(100)).await;
            let (dir, config) = (tempfile::tempdir().unwrap(), self.handle.config());
            // The original may rename a file meanwhile.
            if copy_dir(&config.data_dir, dir.path()).is_err() {
                continue;
            }
            let proof = dir.path().join("diverged-0000000000000001");
            std::fs::write(proof, "ab 300@3 20@4\n").unwrap();
            let config = NodeConfig {
                data_dir: dir.path().into(),
                ..config.clone()
            };
            let copy = Self::run(config, dir);
            if copy.handle.current_status().await.unwrap().commit >= wanted {
                while copy.handle.current_status().await.unwrap().applied < wanted {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                return copy;
            }
        }
    }

    fn run(config: NodeConfig, dir: tempfile::TempDir) -> Self {
        let metrics = Arc::new(Metrics::new());
        let log = start::open_wal(&config).unwrap().unwrap();
        let data = start::OpenedData::open(&config, log).unwrap();
        let peers = PeerConnector::new(&config, None);
        let handle = Handle::new(config, 1, metrics, mpsc::channel(1).0);
        let (config, memory) = (handle.config(), handle.client_memory());
        let (running, tasks) =
            start::start(config, data, handle.metrics(), &peers, memory).unwrap();
        handle.running_cell().set(running).unwrap();
        Self {
            gateway: client_service_router(handle.clone(), NodeTls::default(), None),
            client: Clients::new(handle.clone()).with(Login::Member),
            handle,
            _tasks: tasks,
            _dir: dir,
        }
    }

    /// Returns a connection to the client port, for generated clients.
    pub(crate) fn channel(&self) -> Channel {
        Channel(self.connect(None))
    }

    /// Returns a connection to the client port with this verified certificate.
    pub(crate) fn connect(&self, certificate: Option<raftery_tls::Remote>) -> ServiceRouter {
        self.gateway
            .clone()
            .for_connection(certificate, "127.0.0.1")
    }
}

fn copy_dir(from: &Path, to: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            std::fs::create_dir(&target)?;
            copy_dir(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

fn write_first_entries(config: &NodeConfig) {
    let id = MemberId(1);
    let nobody = ClientRequestId {
        origin: MemberId(0),
        request: 0,
    };
    let members = vec![(id, MemberRecord::default().encode().unwrap())];
    let open = command::encode(nobody, &Command::OpenCluster).unwrap();
    let at = |index| LogId {
        term: Term(1),
        index: LogIndex(index),
    };
    let first = [
        Entry {
            id: at(1),
            payload: Payload::ConfChange(ConfChange::Bootstrap { members }),
        },
        Entry {
            id: at(2),
            payload: Payload::Data(open),
        },
    ];
    let identity = WalIdentity {
        cluster_id: 1,
        lineage: 1,
        member_id: id,
    };
    let options = WalOptions {
        segment_bytes: SEGMENT_BYTES,
    };
    let hard_state = HardState {
        term: Term(1),
        commit: LogIndex(2),
        ..HardState::default()
    };
    let dir = start::wal_dir(config);
    let base = LogId::default();
    drop(Wal::create(RealFs, &dir, identity, options, base, &first, hard_state).unwrap());
}

impl Channel {
    /// Acts as if the member had sent GOAWAY because it sheds clients.
    pub(crate) fn send_away(&self) {
        self.0.move_streams();
    }
}

impl Service<Request<tonic::body::Body>> for Channel {
    type Response = Response<Body>;
    type Error = std::convert::Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
        Box::pin(self.0.call(request.map(Body::new)))
    }
}

/// Lets other tasks run for at least this time. Unlike one long sleep, this gives them their turns even if
/// the machine stalls.
pub(crate) async fn run_for(time: std::time::Duration) {
    for _ in 0..10 {
        tokio::time::sleep(time / 10).await;
    }
}

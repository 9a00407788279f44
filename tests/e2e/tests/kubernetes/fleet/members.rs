//! Simulated members of clusters that are founded, open and healthy.
//!
//! One server answers for all of them. Each member has its own loopback address.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::{Context, Result};
use futures::{StreamExt, stream};
use raftery_e2e::kube::{ADMIN_PORT, Kube};
use raftery_proto::admin::admin_server::{Admin, AdminServer};
use raftery_proto::admin::{self, Role, StatusRequest, StatusResponse};
use raftery_tls::TlsStream;
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use super::tls::Ports;

/// Size of each cluster.
pub(super) const MEMBERS: u8 = 3;
const HANDSHAKES_MAX: usize = 64;

/// The admin service of all members.
#[derive(Default)]
pub(super) struct Members {
    last_asked: Mutex<HashMap<Place, Instant>>,
    ports: Mutex<HashMap<Place, Arc<Ports>>>,
}

impl Members {
    pub(super) async fn serve(self: Arc<Self>, kube: Kube) -> Result<()> {
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, ADMIN_PORT)).await;
        let listener = listener.with_context(|| format!("cannot serve port {ADMIN_PORT}"))?;
        let server = Server::builder().add_service(AdminServer::from_arc(Arc::clone(&self)));
        let connections = stream::poll_fn(move |context| listener.poll_accept(context).map(Some))
            .map(move |accepted| {
                let (members, kube) = (Arc::clone(&self), kube.clone());
                async move { members.accept(&kube, accepted?.0).await }
            })
            .buffer_unordered(HANDSHAKES_MAX)
            // The operator tries again if a member is not ready for it.
            .filter_map(|connection| {
                std::future::ready(match connection {
                    Ok(TlsStream::Server(stream)) => Some(std::io::Result::Ok(stream)),
                    Ok(TlsStream::Client(_)) | Err(_) => None,
                })
            })
            .boxed();
        Ok(server.serve_with_incoming(connections).await?)
    }

    /// Returns how many members were asked for their status since this time.
    pub(super) fn asked_since(&self, since: Instant) -> usize {
        let last_asked = self.last_asked.lock().expect("not poisoned");
        last_asked.values().filter(|at| **at >= since).count()
    }

    async fn accept(&self, kube: &Kube, stream: TcpStream) -> Result<TlsStream> {
        stream.set_nodelay(true)?;
        let place = Place::of_address(stream.local_addr()?.ip()).context("unknown address")?;
        let new = Ports::new(&kube.cluster(&cluster_name(place.cluster)).secrets()).await?;
        let admin = new.admin.clone();
        self.ports
            .lock()
            .expect("not poisoned")
            .entry(place)
            .or_insert(Arc::new(new));
        Ok(admin.accept(stream).await?.0)
    }

    fn receiver<T>(&self, request: &Request<T>) -> Result<(Place, Arc<Ports>), Status> {
        let place = request
            .local_addr()
            .and_then(|own| Place::of_address(own.ip()));
        let ports = self.ports.lock().expect("not poisoned");
        place
            .and_then(|place| Some((place, Arc::clone(ports.get(&place)?))))
            .ok_or_else(|| Status::not_found("no member has this address"))
    }
}

/// Implements the service. It refuses the listed calls, which a healthy cluster does not need.
macro_rules! serve_and_refuse {
    ($($call:ident($request:ident) -> $response:ident;)*) => {
        #[tonic::async_trait]
        impl Admin for Members {
            async fn status(
                &self,
                request: Request<StatusRequest>,
            ) -> Result<Response<StatusResponse>, Status> {
                let (place, ports) = self.receiver(&request)?;
                self.last_asked.lock().expect("not poisoned").insert(place, Instant::now());
                Ok(Response::new(StatusResponse { tls: Some(ports.status()), ..place.status() }))
            }

            async fn request_certificate(
                &self,
                request: Request<admin::RequestCertificateRequest>,
            ) -> Result<Response<admin::RequestCertificateResponse>, Status> {
                let signing_request = self.receiver(&request)?.1.key.request.clone();
                Ok(Response::new(admin::RequestCertificateResponse { signing_request }))
            }

            async fn install_certificate(
                &self,
                request: Request<admin::InstallCertificateRequest>,
            ) -> Result<Response<admin::InstallCertificateResponse>, Status> {
                let (_, ports) = self.receiver(&request)?;
                let request = request.into_inner();
                let installed = ports.install(request.port(), request.certificate);
                installed.map_err(|error| Status::invalid_argument(error.to_string()))?;
                Ok(Response::new(admin::InstallCertificateResponse {}))
            }

            $(async fn $call(
                &self,
                _: Request<admin::$request>,
            ) -> Result<Response<admin::$response>, Status> {
                Err(Status::unimplemented("a simulated cluster does not change"))
            })*
        }
    };
}

serve_and_refuse! {
    assign(AssignRequest) -> AssignResponse;
    add_learner(AddLearnerRequest) -> ChangeResponse;
    recover(RecoverRequest) -> RecoverResponse;
    end_lineage(EndLineageRequest) -> EndLineageResponse;
    await_import(AwaitImportRequest) -> AwaitImportResponse;
    promote(PromoteRequest) -> ChangeResponse;
    remove(RemoveRequest) -> ChangeResponse;
    swap(SwapRequest) -> ChangeResponse;
    transfer(TransferRequest) -> TransferResponse;
    compare(CompareRequest) -> CompareResponse;
    open(OpenRequest) -> OpenResponse;
    configure(ConfigureRequest) -> ConfigureResponse;
    ledger(LedgerRequest) -> LedgerResponse;
    declare_users(DeclareUsersRequest) -> DeclareUsersResponse;
}

pub(super) fn cluster_name(cluster: u8) -> String {
    format!("fleet{cluster}")
}

/// Identifies a member. Its name, address and ID follow from this.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Place {
    cluster: u8,
    pub(super) ordinal: u8,
}

impl Place {
    pub(super) fn of_pod(name: &str) -> Option<Self> {
        let (cluster, ordinal) = name.strip_prefix("fleet")?.split_once('-')?;
        Some(Self {
            cluster: cluster.parse().ok()?,
            ordinal: ordinal.parse().ok().filter(|ordinal| *ordinal < MEMBERS)?,
        })
    }

    pub(super) fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(127, self.cluster, self.ordinal, 2)
    }

    fn of_address(address: IpAddr) -> Option<Self> {
        let IpAddr::V4(address) = address else {
            return None;
        };
        let [_, cluster, ordinal, _] = address.octets();
        Some(Self { cluster, ordinal })
    }

    fn name(self) -> String {
        format!("{}-{}", cluster_name(self.cluster), self.ordinal)
    }

    fn id(self) -> u64 {
        self.address().to_bits().into()
    }

    fn status(self) -> StatusResponse {
        let leader = Self { ordinal: 0, ..self };
        let role = if self == leader {
            Role::Leader
        } else {
            Role::Follower
        };
        StatusResponse {
            incarnation: self.id(),
            name: self.name(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster_id: leader.id(),
            lineage: leader.id(),
            member_id: self.id(),
            open: true,
            role: role.into(),
            leader_id: leader.id(),
            term: 1,
            config_index: 1,
            members: (0..MEMBERS)
                .map(|ordinal| Self { ordinal, ..self }.member())
                .collect(),
            ledger: Some(admin::LedgerStatus {
                judged_ago_ms: Some(fastrand::u64(..1000)),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    /// The scores differ in each answer, so an operator that stores every change is too expensive.
    fn member(self) -> admin::Member {
        admin::Member {
            id: self.id(),
            name: self.name(),
            incarnation: self.id(),
            last_heard_ms: Some(fastrand::u64(..100)),
            active: true,
            caught_up: true,
            score: fastrand::i64(800..860),
            fast_score: fastrand::i64(1..4),
            last_verdict: "+1 healthy".to_owned(),
            ..Default::default()
        }
    }
}

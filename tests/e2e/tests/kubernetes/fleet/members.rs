//! Simulated members of clusters that are founded, open and healthy.
//!
//! One server answers for all of them. Each member has its own loopback address.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::{Context, Result};
use raftery_e2e::kube::ADMIN_PORT;
use raftery_proto::admin::admin_server::{Admin, AdminServer};
use raftery_proto::admin::{self, Role, StatusRequest, StatusResponse};
use tonic::transport::Server;
use tonic::{Request, Response, Status};

/// Size of each cluster.
pub(super) const MEMBERS: u8 = 3;

/// The admin service of all members.
#[derive(Default)]
pub(super) struct Members {
    last_asked: Mutex<HashMap<Place, Instant>>,
}

impl Members {
    pub(super) async fn serve(self: Arc<Self>) -> Result<()> {
        Server::builder()
            .add_service(AdminServer::from_arc(self))
            .serve((Ipv4Addr::UNSPECIFIED, ADMIN_PORT).into())
            .await
            .with_context(|| format!("cannot serve port {ADMIN_PORT}"))
    }

    /// Returns how many members were asked for their status since this time.
    pub(super) fn asked_since(&self, since: Instant) -> usize {
        let last_asked = self.last_asked.lock().expect("not poisoned");
        last_asked.values().filter(|at| **at >= since).count()
    }

    fn answer(&self, request: &Request<StatusRequest>) -> Option<StatusResponse> {
        let place = Place::of_address(request.local_addr()?.ip())?;
        let mut last_asked = self.last_asked.lock().expect("not poisoned");
        last_asked.insert(place, Instant::now());
        Some(place.status())
    }
}

/// Implements `Status` and refuses the listed calls, which a healthy cluster does not need.
macro_rules! serve_status_and_refuse {
    ($($call:ident($request:ident) -> $response:ident;)*) => {
        #[tonic::async_trait]
        impl Admin for Members {
            async fn status(
                &self,
                request: Request<StatusRequest>,
            ) -> Result<Response<StatusResponse>, Status> {
                let answer = self.answer(&request).map(Response::new);
                answer.ok_or_else(|| Status::not_found("no member has this address"))
            }

            $(async fn $call(
                &self,
                _: Request<admin::$request>,
            ) -> Result<Response<admin::$response>, Status> {
                Err(Status::unimplemented("a simulated member only reports its status"))
            })*
        }
    };
}

serve_status_and_refuse! {
    assign(AssignRequest) -> AssignResponse;
    add_learner(AddLearnerRequest) -> ChangeResponse;
    promote(PromoteRequest) -> ChangeResponse;
    remove(RemoveRequest) -> ChangeResponse;
    swap(SwapRequest) -> ChangeResponse;
    transfer(TransferRequest) -> TransferResponse;
    open(OpenRequest) -> OpenResponse;
    configure(ConfigureRequest) -> ConfigureResponse;
    ledger(LedgerRequest) -> LedgerResponse;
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

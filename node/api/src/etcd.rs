//! etcd's services, one in each file, and their conversions. Each call brings the [`Client`] that the entrance
//! has made for it.

mod auth;
mod auth_passwords;
mod cluster;
mod contest;
pub(crate) mod convert;
mod downgrade;
mod election;
mod health;
pub(crate) mod import;
pub(crate) mod insight;
pub(crate) mod kv;
pub(crate) mod large;
mod lease;
mod lock;
mod maintenance;
pub(crate) mod quotas;
mod range_stream;
mod recovery;
mod upgrade;
mod watch;

#[cfg(test)]
mod kv_test;
#[cfg(test)]
mod lease_test;
#[cfg(test)]
mod watch_test;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use axum::middleware::map_response;
use raftery_login::Logins;
use raftery_proto::etcdserverpb::auth_server::AuthServer;
use raftery_proto::etcdserverpb::cluster_server::ClusterServer;
use raftery_proto::etcdserverpb::kv_server::KvServer;
use raftery_proto::etcdserverpb::lease_server::LeaseServer;
use raftery_proto::etcdserverpb::maintenance_server::MaintenanceServer;
use raftery_proto::imports::import_server::ImportServer;
use raftery_proto::insight::insight_server::InsightServer;
use raftery_proto::quotas::quotas_server::QuotasServer;
use raftery_proto::recovery::recovery_server::RecoveryServer;
use raftery_proto::upgrade::upgrade_server::UpgradeServer;
use raftery_proto::v3electionpb::election_server::ElectionServer;
use raftery_proto::v3lockpb::lock_server::LockServer;
use raftery_replica::client::Client;
use raftery_replica::memory::MemoryUse;
use raftery_state::command::COMMAND_BYTES_MAX;
use tonic::Status;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;
use tower::Service as _;

use self::kv::KvService;
use crate::methods::{LEASE_MESSAGE_BYTES_MAX, Method, Service, message_bytes_max};
use crate::server::unread::UnreadAnswers;

/// Size limit for gRPC answers: etcd's clients accept no larger ones.
const ANSWER_BYTES_MAX: usize = i32::MAX as usize;

/// All gRPC services of the client port.
pub(crate) struct EtcdServices {
    /// Nearly every call is for this service, so its calls bypass the router.
    pub(crate) kv: Arc<KvService>,
    kv_server: KvServer<KvService>,
    others: Router,
}

impl EtcdServices {
    /// `member` deletes the keys of locks whose calls have failed.
    #[inline]
    pub(crate) fn new(member: &Client, logins: Arc<Logins>, sources: insight::Sources) -> Self {
        let handle = member.handle();
        let unread = UnreadAnswers(handle.client_memory().pool(MemoryUse::UnreadAnswers));
        let message_bytes_max = message_bytes_max(handle.config());
        let kv = Arc::new(KvService::new(handle, unread.clone()));
        let kv_server = KvServer::from_arc(Arc::clone(&kv))
            .max_decoding_message_size(message_bytes_max)
            .max_encoding_message_size(ANSWER_BYTES_MAX);
        let cluster = ClusterServer::new(cluster::ClusterService {
            handle: handle.clone(),
        });
        let leases = lease_routes(unread.clone());
        let contests = contest::Contests::new(member.clone());
        let locks = LockServer::new(lock::LockService(contests.clone()))
            .max_decoding_message_size(message_bytes_max);
        let insight = InsightServer::new(insight::InsightService(unread.clone(), sources))
            .max_decoding_message_size(message_bytes_max);
        let quotas = QuotasServer::new(quotas::QuotasService(unread.clone()))
            .max_decoding_message_size(message_bytes_max);
        let elections = ElectionServer::new(election::ElectionService(contests, unread))
            .max_decoding_message_size(message_bytes_max);
        let maintenance = maintenance::MaintenanceService {
            handle: handle.clone(),
        };
        let import = ImportServer::new(import::ImportService(handle.clone()))
            .max_decoding_message_size(COMMAND_BYTES_MAX);
        let others = leases
            .add_service(cluster)
            .add_service(MaintenanceServer::new(maintenance))
            .add_service(import)
            .add_service(insight)
            .add_service(quotas)
            .add_service(RecoveryServer::new(recovery::RecoveryService))
            .add_service(UpgradeServer::new(upgrade::UpgradeService))
            .add_service(locks)
            .add_service(elections)
            .add_service(HealthServer::new(health::HealthService {
                handle: handle.clone(),
            }))
            .add_service(AuthServer::new(auth::AuthService(logins)))
            .into_axum_router()
            .layer(map_response(async |response| large::to_axum(response)))
            .merge(health::list_route(handle.clone()))
            .merge(watch::routes());
        Self {
            kv,
            kv_server,
            others,
        }
    }

    pub(crate) async fn call(
        &self,
        method: &Method,
        client: Client,
        mut request: Request<Body>,
    ) -> Response<Body> {
        request.extensions_mut().insert(client);
        let Ok(answer) = match method.service {
            Service::Kv => (self.kv_server.clone().call(request).await).map(large::to_axum),
            _ => self.others.clone().call(request).await,
        };
        answer
    }
}

/// Builds the routes of the lease service. Renewals are frequent, so this function is not `#[inline]`.
fn lease_routes(unread: UnreadAnswers) -> Routes {
    let leases = LeaseServer::new(lease::LeaseService(unread))
        .max_decoding_message_size(LEASE_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(ANSWER_BYTES_MAX);
    Routes::new(leases)
}

fn client_of<M>(request: &tonic::Request<M>) -> Result<Client, Status> {
    let client = request.extensions().get::<Client>().cloned();
    client.ok_or_else(|| Status::internal("internal error: the request has bypassed admission"))
}

fn open<M>(request: tonic::Request<M>) -> Result<(Client, M), Status> {
    Ok((client_of(&request)?, request.into_inner()))
}

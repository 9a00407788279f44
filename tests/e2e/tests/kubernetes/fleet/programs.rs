//! Stand-ins for the ports that the operator calls: a member's admin service, and a backup's status.

use std::future::{pending, ready};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Result;
use axum::routing::get;
use axum::{Json, Router};
use futures::{StreamExt, stream};
use k8s_openapi::jiff::Timestamp;
use raftery_e2e::kube::ADMIN_PORT;
use raftery_proto::admin::admin_server::{Admin, AdminServer};
use raftery_proto::admin::{self, comparison};
use raftery_tls::TlsStream;
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use super::cluster::{Cluster, Fault, require};
use super::tls::Ports;

const BACKUP_PORT: u16 = 2381;
const HANDSHAKES_MAX: usize = 4;

pub(super) async fn serve_backup(cluster: Cluster, address: Ipv4Addr) -> Result<()> {
    let started = Timestamp::now();
    let status = move || async move {
        let fault = cluster.lock().backup_fault;
        pass_network(fault).await;
        Json(cluster.lock().backup_status(started))
    };
    let listener = TcpListener::bind((address, BACKUP_PORT)).await?;
    Ok(axum::serve(listener, Router::new().route("/status", get(status))).await?)
}

#[derive(Clone)]
pub(super) struct Member {
    pub(super) cluster: Cluster,
    pub(super) ordinal: usize,
    pub(super) ports: Arc<Ports>,
}

impl Member {
    pub(super) async fn serve(self, address: Ipv4Addr) -> Result<()> {
        let listener = TcpListener::bind((address, ADMIN_PORT)).await?;
        let server = Server::builder().add_service(AdminServer::new(self.clone()));
        let connections = stream::poll_fn(move |context| listener.poll_accept(context).map(Some))
            .map(move |accepted| {
                let member = self.clone();
                async move { member.accept(accepted?.0).await }
            })
            .buffer_unordered(HANDSHAKES_MAX)
            .filter_map(|connection| {
                ready(match connection {
                    Ok(TlsStream::Server(stream)) => Some(std::io::Result::Ok(stream)),
                    Ok(TlsStream::Client(_)) | Err(_) => None,
                })
            })
            .boxed();
        // Only a server with a signal closes its connections when it is dropped.
        Ok(server
            .serve_with_incoming_shutdown(connections, pending())
            .await?)
    }

    async fn accept(&self, stream: TcpStream) -> Result<TlsStream> {
        stream.set_nodelay(true)?;
        pass_network(self.fault()).await;
        Ok(self.ports.admin.accept(stream).await?.0)
    }

    fn fault(&self) -> Option<Fault> {
        self.cluster.lock().nodes[self.ordinal].fault
    }
}

async fn pass_network(fault: Option<Fault>) {
    if fault == Some(Fault::Unreachable) {
        pending::<()>().await;
    }
}

/// Implements the service. Each body sees the member and the locked state under the given names.
macro_rules! admin_service {
    (
        |$own:ident, $state:ident|
        answers { $($call:ident($argument:tt: $request:ident) -> $response:ident $body:block)* }
        refuses { $($refused:ident($refused_request:ident) -> $refused_response:ident;)* }
    ) => {
        #[tonic::async_trait]
        impl Admin for Member {
            $(async fn $call(
                &self,
                request: Request<admin::$request>,
            ) -> Result<Response<admin::$response>, Status> {
                pass_network(self.fault()).await;
                let ($own, mut $state, $argument) = (self, self.cluster.lock(), request.into_inner());
                $state.nodes[self.ordinal].last_asked = Some(Instant::now());
                Ok(Response::new($body))
            })*

            $(async fn $refused(
                &self,
                _: Request<admin::$refused_request>,
            ) -> Result<Response<admin::$refused_response>, Status> {
                Err(Status::unimplemented("no fault of the stand-ins calls for this"))
            })*
        }
    };
}

admin_service! {
    |own, state|
    answers {
        status(_: StatusRequest) -> StatusResponse {
            state.status(own.ordinal, format!("{}-{}", own.cluster.name, own.ordinal))
        }
        request_certificate(request: RequestCertificateRequest) -> RequestCertificateResponse {
            require(request.incarnation == state.nodes[own.ordinal].incarnation, "another disk")?;
            admin::RequestCertificateResponse { signing_request: own.ports.key.request.clone() }
        }
        install_certificate(request: InstallCertificateRequest) -> InstallCertificateResponse {
            let installed = own.ports.install(request.port(), request.certificate);
            installed.map_err(|error| Status::invalid_argument(error.to_string()))?;
            admin::InstallCertificateResponse {}
        }
        declare_users(request: DeclareUsersRequest) -> DeclareUsersResponse {
            state.check_leads(own.ordinal)?;
            state.auth.enabled |= request.enable;
            state.auth.declared_digest = request.digest;
            state.auth.declared_users = request.users.into_iter().map(|user| user.name).collect();
            admin::DeclareUsersResponse {}
        }
        remove(request: RemoveRequest) -> ChangeResponse {
            let changed = state.change(own.ordinal, request.expected_config_index)?;
            state.members.retain(|member| member.id != request.id);
            state.removed.push(request.id);
            changed
        }
        add_learner(request: AddLearnerRequest) -> ChangeResponse {
            let changed = state.change(own.ordinal, request.expected_config_index)?;
            state.members.push(admin::Member {
                id: request.id,
                name: request.name,
                incarnation: request.incarnation,
                is_learner: true,
                ..Default::default()
            });
            changed
        }
        assign(request: AssignRequest) -> AssignResponse {
            let node = &mut state.nodes[own.ordinal];
            require(request.incarnation == node.incarnation, "another disk")?;
            require([0, request.member_id].contains(&node.id), "the disk is not blank")?;
            (node.id, node.started) = (request.member_id, Some(Instant::now()));
            admin::AssignResponse {}
        }
        promote(request: PromoteRequest) -> ChangeResponse {
            state.find_caught_up(request.id)?;
            let changed = state.change(own.ordinal, request.expected_config_index)?;
            for member in &mut state.members {
                member.is_learner &= member.id != request.id;
            }
            changed
        }
        transfer(request: TransferRequest) -> TransferResponse {
            state.check_leads(own.ordinal)?;
            let successor = state.find_caught_up(request.to)?;
            state.lead(successor);
            admin::TransferResponse { leader_id: request.to }
        }
        compare(_: CompareRequest) -> CompareResponse {
            state.nodes[own.ordinal].comparison.set_outcome(comparison::Outcome::Equal);
            admin::CompareResponse {}
        }
    }
    refuses {
        recover(RecoverRequest) -> RecoverResponse;
        end_lineage(EndLineageRequest) -> EndLineageResponse;
        await_import(AwaitImportRequest) -> AwaitImportResponse;
        swap(SwapRequest) -> ChangeResponse;
        open(OpenRequest) -> OpenResponse;
        configure(ConfigureRequest) -> ConfigureResponse;
        ledger(LedgerRequest) -> LedgerResponse;
    }
}

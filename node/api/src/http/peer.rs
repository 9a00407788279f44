//! The HTTP endpoints of the peer port, which scripts for etcd read: `/version` and `/members`.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, on};
use axum::{Extension, Json, Router};
use raftery_replica::handle::Handle;
use raftery_tls::Remote;
use serde::Serialize;

use crate::http::{CHECK, CannotServe, version};

pub(crate) fn routes(handle: Handle) -> Router {
    Router::new()
        .route("/version", on(CHECK, version))
        .route("/members", get(members))
        .with_state(handle)
}

/// A member in etcd's JSON.
#[derive(Serialize)]
struct Member {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "isLearner", skip_serializing_if = "std::ops::Not::not")]
    is_learner: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(rename = "clientURLs", skip_serializing_if = "Vec::is_empty")]
    client_urls: Vec<String>,
}

/// Lists the members as this one knows them. If the port asks for certificates, only members get the list.
async fn members(State(handle): State<Handle>, caller: Option<Extension<Remote>>) -> Response {
    let (Some(running), Some(raft)) = (handle.running_cell().get(), handle.status()) else {
        return (
            StatusCode::SERVICE_UNAVAILABLE,
            CannotServe::Blank.to_string(),
        )
            .into_response();
    };
    let gate = &running.peer_streams.gate;
    if let Err(refused) = gate.check_any_member(caller.as_deref()) {
        return (StatusCode::FORBIDDEN, refused.message().to_owned()).into_response();
    }
    let members = handle
        .members()
        .await
        .into_iter()
        .map(|(id, record)| Member {
            id: id.0,
            peer_urls: record.peer_urls,
            is_learner: raft.membership.learners.contains(&id),
            name: record.name,
            client_urls: record.client_urls,
        });
    Json(members.collect::<Vec<_>>()).into_response()
}

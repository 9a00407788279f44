//! A stand-in for a member that takes imports and sends snapshots.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::Result;
use axum::Router;
use axum::body::Bytes;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use http_body_util::{BodyExt, Full};
use hyper::HeaderMap;
use prost::Message;
use raftery_etcd_file::{Contents, Lease, Put, Record, SnapshotWriter};
use raftery_proto::authpb::User;
use raftery_proto::etcdserverpb::{
    AuthStatusResponse, RangeResponse, ResponseHeader, SnapshotResponse, StatusResponse,
};
use raftery_proto::imports::step_request::Step;
use raftery_proto::imports::{MoveState, Position, Progress, StepRequest, Users};
use tonic::Code;

/// Returns a snapshot with one lease. The writes begin at revision 2, and a size of 0 is a delete.
pub(crate) fn snapshot(writes: &[(&[u8], usize)]) -> Vec<u8> {
    snapshot_with(writes, Users::default())
}

/// Returns a snapshot with one write, one user, and authentication enabled.
pub(crate) fn snapshot_with_users() -> Vec<u8> {
    let root = User {
        name: "root".into(),
        ..User::default()
    };
    let users = Users {
        is_enabled: true,
        users: vec![root],
        ..Users::default()
    };
    snapshot_with(&[(b"a", 1)], users)
}

fn snapshot_with(writes: &[(&[u8], usize)], users: Users) -> Vec<u8> {
    let contents = Contents {
        compact_revision: 2,
        index: 1,
        term: 1,
        leases: vec![Lease {
            id: 1,
            ttl_seconds: 60,
        }],
        users,
    };
    let write = |mut writer: SnapshotWriter| {
        for (revision, (key, size)) in (2..).zip(writes) {
            let put = (*size > 0).then(|| Put {
                create_revision: revision,
                version: 1,
                lease: 0,
                value: Vec::from_iter((0..*size).map(|at| (at % 251) as u8)).into(),
            });
            let key = Bytes::copy_from_slice(key);
            let (key, value) = Record {
                revision,
                sub: 0,
                key,
                put,
            }
            .encode();
            writer.push(&key, &value);
        }
        writer.finish(&contents)
    };
    let (_, pages, checksum) = write(SnapshotWriter::new(write(SnapshotWriter::measuring()).0));
    [pages, checksum.to_vec()].concat()
}

/// Returns a snapshot that needs three steps, and more than the buffers of a connection.
pub(crate) fn large_snapshot() -> Vec<u8> {
    snapshot(&[(b"a", 3 << 19), (b"b", 3 << 19), (b"c", 3 << 19)])
}

/// Sends `file` like etcd: the last message has the last 32 bytes.
pub(crate) fn sending(file: &[u8], revision: i64, has_leader: bool) -> Router {
    let (pages, checksum) = file.split_at(file.len() - 32);
    let messages =
        Vec::from_iter(
            pages
                .chunks(32 << 10)
                .chain([checksum])
                .map(|blob| SnapshotResponse {
                    blob: Bytes::copy_from_slice(blob),
                    ..SnapshotResponse::default()
                }),
        );
    let status = StatusResponse {
        header: Some(ResponseHeader {
            revision,
            ..ResponseHeader::default()
        }),
        leader: has_leader.into(),
        ..StatusResponse::default()
    };
    Router::new()
        .route(
            "/etcdserverpb.Maintenance/Status",
            post(async move || answer(&[status], Code::Ok)),
        )
        .route(
            "/etcdserverpb.Maintenance/Snapshot",
            post(async move || answer(&messages, Code::Ok)),
        )
}

/// Like [`sending`], and answers linearizable reads if it has a leader.
pub(crate) fn saving(file: &[u8], revision: i64, has_leader: bool) -> Router {
    let read = async move || match has_leader {
        true => answer(&[RangeResponse::default()], Code::Ok),
        false => answer::<RangeResponse>(&[], Code::Unavailable),
    };
    sending(file, revision, has_leader).route("/etcdserverpb.KV/Range", post(read))
}

/// Returns a member that answers, but denies each read.
pub(crate) fn refusing_reads() -> Router {
    let deny = async || answer::<Progress>(&[], Code::PermissionDenied);
    sending(&snapshot(&[]), 2, true).route("/etcdserverpb.KV/Range", post(deny))
}

/// The imported data of one cluster, and whether authentication is on.
#[derive(Clone, Default)]
pub(crate) struct Imported(Arc<Mutex<(Progress, Vec<Bytes>)>>, Arc<AtomicBool>);

impl Imported {
    pub(crate) fn keys(&self) -> Vec<Bytes> {
        self.0.lock().expect("no holder panics").1.clone()
    }

    /// Acts as if an import of other data had turned authentication on.
    pub(crate) fn open_with_other_data(&self) {
        self.1.store(true, Ordering::SeqCst);
    }

    /// Returns a member that is unavailable once the cluster has `keys_max` keys.
    pub(crate) fn member(&self, keys_max: usize) -> Router {
        let cluster = self.clone();
        let step = async move |body: axum::body::Body| {
            let body = body
                .collect()
                .await
                .expect("the request is whole")
                .to_bytes();
            match cluster.step(
                StepRequest::decode(&body[5..]).expect("it is a step"),
                keys_max,
            ) {
                Ok(progress) => answer(&[progress], Code::Ok),
                Err(code) => answer::<Progress>(&[], code),
            }
        };
        let is_enabled = Arc::clone(&self.1);
        let auth_status = async move || match is_enabled.load(Ordering::SeqCst) {
            true => answer(&[AuthStatusResponse::default()], Code::Ok),
            false => answer::<Progress>(&[], Code::Unavailable),
        };
        Router::new()
            .route("/raftery.imports.v1.Import/Step", post(step))
            .route(
                "/raftery.imports.v1.Import/Move",
                post(async || answer(&[MoveState::default()], Code::Ok)),
            )
            .route("/etcdserverpb.Auth/AuthStatus", post(auth_status))
    }

    fn step(&self, request: StepRequest, keys_max: usize) -> Result<Progress, Code> {
        if self.1.load(Ordering::SeqCst) {
            return Err(Code::PermissionDenied);
        }
        let (source, step) = request
            .source
            .zip(request.step)
            .ok_or(Code::InvalidArgument)?;
        let (progress, keys) = &mut *self.0.lock().expect("no holder panics");
        progress.total_bytes = source.bytes;
        match step {
            _ if keys.len() >= keys_max => return Err(Code::Unavailable),
            // The step takes effect, but its answer is lost.
            Step::FinishWithUsers(users) => {
                self.1.store(users.is_enabled, Ordering::SeqCst);
                return Err(Code::Unavailable);
            }
            Step::Begin(_) | Step::BeginWithUsers(_) | Step::Leases(_) => {}
            Step::Stage(_) | Step::Adopt(_) => return Err(Code::Unimplemented),
            Step::Records(batch) if batch.after != progress.newest => return Err(Code::Aborted),
            Step::Records(batch) => {
                for record in batch.records {
                    let (revision, sub) = (record.revision, record.sub);
                    progress.newest = Some(Position { revision, sub });
                    keys.push(record.key);
                }
            }
            Step::Finish(_) => {
                (progress.is_finished, progress.revision) =
                    (true, source.revision + source.bump as i64);
            }
        }
        Ok(*progress)
    }
}

pub(crate) fn answer<M: Message>(messages: &[M], code: Code) -> Response {
    let mut body = Vec::new();
    for message in messages {
        body.push(0);
        body.extend((message.encoded_len() as u32).to_be_bytes());
        body.extend(message.encode_to_vec());
    }
    let name = hyper::header::HeaderName::from_static("grpc-status");
    let trailers = HeaderMap::from_iter([(name, (code as i32).into())]);
    let body = Full::new(Bytes::from(body)).with_trailers(async { Some(Ok(trailers)) });
    (
        [("content-type", "application/grpc")],
        axum::body::Body::new(body),
    )
        .into_response()
}

//! Lets the generated gRPC clients use a member's JSON gateway, so that the same tests run through it.
//!
//! The bridge converts with prost-reflect, which shares no code with Raftery's gateway. An answer must be exactly the
//! JSON that prost-reflect writes for it, apart from spaces and the order of fields.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::LazyLock;

use anyhow::{Context, Result, ensure};
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, Response};
use axum::serve::ListenerExt;
use bytes::{Buf, Bytes, BytesMut};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper_util::rt::TokioIo;
use prost_reflect::prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions,
};
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tonic::client::GrpcService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

/// The routes in etcd's schema.
const ROUTES: &str = "
    Range kv/range  Put kv/put  DeleteRange kv/deleterange  Txn kv/txn  Compact kv/compaction  Watch watch
    LeaseGrant lease/grant  LeaseRevoke lease/revoke  LeaseKeepAlive lease/keepalive
    LeaseTimeToLive lease/timetolive  LeaseLeases lease/leases
    MemberAdd cluster/member/add  MemberRemove cluster/member/remove  MemberUpdate cluster/member/update
    MemberList cluster/member/list  MemberPromote cluster/member/promote
    Alarm maintenance/alarm  Status maintenance/status  Defragment maintenance/defragment  Hash maintenance/hash
    HashKV maintenance/hashkv  Snapshot maintenance/snapshot  MoveLeader maintenance/transfer-leadership
    Downgrade maintenance/downgrade
    AuthEnable auth/enable  AuthDisable auth/disable  AuthStatus auth/status  Authenticate auth/authenticate
    UserAdd auth/user/add  UserGet auth/user/get  UserList auth/user/list  UserDelete auth/user/delete
    UserChangePassword auth/user/changepw  UserGrantRole auth/user/grant  UserRevokeRole auth/user/revoke
    RoleAdd auth/role/add  RoleGet auth/role/get  RoleList auth/role/list  RoleDelete auth/role/delete
    RoleGrantPermission auth/role/grant  RoleRevokePermission auth/role/revoke
    Lock lock/lock  Unlock lock/unlock  Campaign election/campaign  Proclaim election/proclaim
    Leader election/leader  Observe election/observe  Resign election/resign";
const HEAD_BYTES: usize = 5;

static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(raftery_proto::DESCRIPTORS).expect("valid descriptors")
});

thread_local! {
    static IS_CHOSEN: Cell<bool> = const { Cell::new(false) };
}

/// Runs a test whose [`SideBySide`](super::SideBySide) clusters get their requests as JSON.
pub fn through_json<T>(test: impl FnOnce() -> T) -> T {
    IS_CHOSEN.set(true);
    let outcome = test();
    IS_CHOSEN.set(false);
    outcome
}

/// Returns all routes of the gateway, below `/v3/`.
pub fn json_routes() -> impl Iterator<Item = &'static str> {
    ROUTES.split_whitespace().skip(1).step_by(2)
}

pub(super) fn is_chosen() -> bool {
    IS_CHOSEN.get()
}

/// The way to one member.
#[derive(Clone)]
pub(super) struct Bridge {
    /// The host and the port of the member.
    pub(super) address: String,
    /// For the calls that have no route.
    pub(super) grpc: Channel,
    /// etcd's HTTP/1.1 answers a stream only after its last request. Streams of requests then use gRPC.
    pub(super) is_full_duplex: bool,
}

impl Bridge {
    /// Serves until the runtime ends, and returns the connection for gRPC clients.
    pub(super) async fn start(self) -> Result<Channel> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
        let router = axum::Router::new().fallback(move |request: Request| async move {
            let answer = self.call(request).await;
            answer.unwrap_or_else(|error| Status::unavailable(format!("{error:#}")).into_http())
        });
        tokio::spawn(axum::serve(listener, router).into_future());
        Ok(Endpoint::from_shared(url)?.connect_lazy())
    }

    async fn call(mut self, request: Request) -> Result<Response<Body>> {
        let routed = find_route(request.uri().path());
        let routed =
            routed.filter(|(method, _)| self.is_full_duplex || !method.is_client_streaming());
        let Some((method, route)) = routed else {
            poll_fn(|cx| self.grpc.poll_ready(cx)).await?;
            return Ok(self
                .grpc
                .call(request.map(tonic::body::Body::new))
                .await?
                .map(Body::new));
        };
        let mut post = Request::post(format!("/v3/{route}")).header("host", &self.address);
        for (name, value) in request.headers() {
            post = match name.as_str() {
                "te" | "content-type" | "user-agent" => post,
                "grpc-timeout" | "authorization" => post.header(name, value),
                _ => post.header(format!("grpc-metadata-{name}"), value),
            };
        }
        let input = method.input();
        let documents = parts(request.into_body(), frame_length).map(move |frame| {
            let message = DynamicMessage::decode(input.clone(), &frame?[HEAD_BYTES..])?;
            anyhow::Ok(serde_json::to_vec(&message)?)
        });
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        let answer = sender
            .send_request(post.body(Body::from_stream(documents))?)
            .await?;
        Ok(to_grpc(Body::new(answer.into_body()), method))
    }
}

fn find_route(path: &str) -> Option<(MethodDescriptor, &'static str)> {
    let (service, name) = path[1..].split_once('/')?;
    let service = DESCRIPTORS.get_service_by_name(service)?;
    let method = service.methods().find(|method| method.name() == name)?;
    let route = ROUTES
        .split_whitespace()
        .skip_while(|word| *word != name)
        .nth(1)?;
    Some((method, route))
}

fn to_grpc(answer: Body, method: MethodDescriptor) -> Response<Body> {
    let line_length = |text: &[u8], known: usize| {
        Some(known + text[known..].iter().position(|byte| *byte == b'\n')? + 1)
    };
    let frames = parts(answer, line_length).map(move |line| {
        let mut document: Value = serde_json::from_slice(&line?)?;
        let error = document.get("error").unwrap_or(&document);
        if let (Some(code), Some(message)) = (error["code"].as_i64(), error["message"].as_str()) {
            return Ok(trailers(&Status::new(Code::from_i32(code as i32), message)));
        }
        if method.is_server_streaming() {
            document = document["result"].take();
        }
        to_frame(&document, method.output()).map(Frame::data)
    });
    let frames = frames.map(|frame| {
        frame.unwrap_or_else(|error| trailers(&Status::data_loss(format!("{error:#}"))))
    });
    // The HTTP library stops at the first trailers.
    let frames = frames.chain(stream::iter([trailers(&Status::ok(""))]));
    let response = Response::builder().header("content-type", "application/grpc");
    response
        .body(Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>))))
        .expect("a valid header")
}

fn to_frame(document: &Value, output: MessageDescriptor) -> Result<Bytes> {
    let message =
        DynamicMessage::deserialize(output, document).context("the JSON doesn't fit its type")?;
    let options = SerializeOptions::new().use_proto_field_name(true);
    let expected = message.serialize_with_options(serde_json::value::Serializer, &options)?;
    ensure!(
        *document == expected,
        "{:.300} should be {:.300}",
        document.to_string(),
        expected.to_string()
    );
    let encoded = message.encode_to_vec();
    Ok([
        &[0][..],
        &u32::try_from(encoded.len())?.to_be_bytes(),
        &encoded,
    ]
    .concat()
    .into())
}

fn trailers(status: &Status) -> Frame<Bytes> {
    let mut trailers = HeaderMap::new();
    status
        .add_header(&mut trailers)
        .expect("the status has no metadata");
    Frame::trailers(trailers)
}

fn frame_length(bytes: &[u8], _: usize) -> Option<usize> {
    let length = HEAD_BYTES + bytes.get(1..HEAD_BYTES)?.get_u32() as usize;
    (length <= bytes.len()).then_some(length)
}

/// Cuts a body into parts, the last of which may be incomplete. `length` gets the bytes, and how many of them it has
/// seen before. It returns the length of the first part if that is complete.
fn parts(
    body: Body,
    length: fn(&[u8], usize) -> Option<usize>,
) -> impl Stream<Item = Result<BytesMut>> {
    let state = (body.into_data_stream().fuse(), BytesMut::new());
    stream::try_unfold(state, move |(mut body, mut bytes)| async move {
        let mut known = 0;
        let length = loop {
            if let Some(length) = length(&bytes, known) {
                break length;
            }
            known = bytes.len();
            match body.try_next().await? {
                Some(more) => bytes.extend_from_slice(&more),
                None => break known,
            }
        };
        Ok((length > 0).then(|| (bytes.split_to(length), (body, bytes))))
    })
}

//! A client that can call any method, by gRPC and by JSON.

use std::convert::Infallible;
use std::sync::LazyLock;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use bytes::{Buf, Bytes, BytesMut};
use futures::StreamExt;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use http_body_util::BodyExt;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use raftery_proto::etcdserverpb as pb;
use raftery_tls::{
    Authority, Http, Profile, Remote, Settings, Source, Tls, Trust, Usage, valid_for,
};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tonic::{Code, Status};

use super::PASSWORD;
use crate::methods::{METHODS, Method};
use crate::server::framing::grpc_frame_head;
use crate::testing::TestMember;
use crate::{ServiceRouter, Services};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

static PROTOCOLS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut pool = DescriptorPool::decode(raftery_proto::DESCRIPTORS).unwrap();
    let health = tonic_health::pb::FILE_DESCRIPTOR_SET;
    pool.decode_file_descriptor_set(health).unwrap();
    pool
});

/// Returns the methods of all protocols, with their paths.
pub(super) fn described_methods() -> Vec<(String, MethodDescriptor)> {
    let mut methods = Vec::new();
    for service in PROTOCOLS.services() {
        let path = |it: &MethodDescriptor| format!("/{}/{}", service.full_name(), it.name());
        methods.extend(service.methods().map(|it| (path(&it), it)));
    }
    methods
}

/// Returns the row with a name such as `KV/Put`.
pub(super) fn method(name: &str) -> &'static Method {
    let found = (METHODS.iter()).find(|method| method.path.ends_with(&format!(".{name}")));
    found.unwrap_or_else(|| panic!("{name} has no row"))
}

/// How a request reaches the entrance.
#[derive(Clone, Copy, Debug)]
pub(super) enum Way {
    /// The request arrives whole, so small calls take their short way.
    Grpc,
    GrpcInPieces,
    Json(&'static str),
}

impl Way {
    pub(super) fn all_to(method: &Method) -> impl Iterator<Item = Self> {
        let json = method.json_routes.iter().copied().map(Self::Json);
        [Self::Grpc, Self::GrpcInPieces].into_iter().chain(json)
    }
}

/// A connection, and the token that its requests carry.
#[derive(Clone)]
pub(super) struct Caller {
    connection: ServiceRouter,
    pub(super) token: Option<String>,
}

/// The messages that answer a gRPC call.
pub(super) struct Answers {
    /// The status, if the call has ended with its headers.
    early: Option<Status>,
    body: Body,
    buffer: BytesMut,
}

/// Sends the messages of a stream.
pub(super) struct Requests(UnboundedSender<Bytes>);

/// Only a handshake yields a verified certificate, so this makes one on a loopback port.
pub(super) async fn verified(common_name: &str) -> Option<Remote> {
    let validity = valid_for(Duration::from_secs(3_600));
    let authority = Authority::generate("test CA", validity.clone()).unwrap();
    let profile = Profile {
        common_name: common_name.into(),
        hosts: vec!["localhost".into()],
        usage: Usage::Both,
        validity,
    };
    let settings = Settings {
        identity: Some((&authority.issue(&profile).unwrap()).into()),
        trust: Trust::Authorities(Source::Pem(authority.pem().certificate.clone())),
        requires_client_certificate: true,
        ..Settings::default()
    };
    let tls = Tls::new(settings).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let outgoing = TcpStream::connect(listener.local_addr().unwrap()).await;
    let connecting = tls.connect(outgoing.unwrap(), "localhost", Http::V2);
    let accepting = tls.accept(listener.accept().await.unwrap().0);
    let (_, (_, certificate)) = tokio::try_join!(connecting, accepting).unwrap();
    certificate
}

impl Caller {
    pub(super) fn anonymous(member: &TestMember) -> Self {
        let (connection, token) = (member.connect(None), None);
        Self { connection, token }
    }

    pub(super) async fn with_certificate(member: &TestMember, common_name: &str) -> Self {
        let (connection, token) = (member.connect(verified(common_name).await), None);
        Self { connection, token }
    }

    pub(super) fn with_token(&self, token: &str) -> Self {
        let (connection, token) = (self.connection.clone(), Some(token.to_owned()));
        Self { connection, token }
    }

    pub(super) async fn log_in(&self, name: &str) -> Self {
        let (name, password) = (name.into(), PASSWORD.into());
        let request = pb::AuthenticateRequest { name, password };
        let mut answers = self.open("Auth/Authenticate", request).await;
        let answer: pb::AuthenticateResponse = answers.next().await.unwrap();
        self.with_token(&answer.token)
    }

    /// Makes a call that must succeed.
    pub(super) async fn must(&self, name: &str, message: impl Message) {
        assert_eq!(self.error(name, message).await, "", "{name}");
    }

    /// Makes a call. Returns the text of its error, which is empty after a success.
    pub(super) async fn error(&self, name: &str, message: impl Message) -> String {
        let message = message.encode_to_vec();
        self.error_by(Way::Grpc, method(name), &message).await
    }

    /// Like `error`. Of a stream, only the first answer counts, and a refused watcher counts as an error.
    pub(super) async fn error_by(&self, way: Way, method: &Method, message: &[u8]) -> String {
        let whole = frame(message);
        let body = match way {
            Way::Json(route) => return self.error_by_json(route, method, message).await,
            Way::Grpc => Body::from(whole),
            Way::GrpcInPieces => {
                let pieces = [whole.slice(..2), whole.slice(2..)];
                Body::from_stream(futures::stream::iter(pieces.map(Ok::<_, Infallible>)))
            }
        };
        let mut answers = self.start(method.path, body).await;
        let error = match method.path {
            "/etcdserverpb.Watch/Watch" => {
                (answers.next::<pb::WatchResponse>().await).map(|it| it.cancel_reason)
            }
            _ => answers.next::<()>().await.map(|()| String::new()),
        };
        without_code(&error.unwrap_or_else(|status| status.message().to_owned()))
    }

    async fn error_by_json(&self, route: &str, method: &Method, message: &[u8]) -> String {
        let mut described = described_methods().into_iter();
        let (_, described) = described.find(|(path, _)| path == method.path).unwrap();
        let message = DynamicMessage::decode(described.input(), message).unwrap();
        let mut request = Request::post(format!("/v3/{route}")).header("host", "localhost");
        if let Some(token) = &self.token {
            request = request.header("authorization", token);
        }
        let request = request.body(serde_json::to_string(&message).unwrap().into());
        let Ok(response) = self.connection.call(request.unwrap()).await;
        let is_success = response.status().is_success();
        let (mut chunks, mut text) = (response.into_body().into_data_stream(), Vec::new());
        let first: serde_json::Value = loop {
            let chunk = timeout(ANSWER_TIMEOUT, chunks.next()).await.unwrap();
            text.extend(chunk.expect("a whole document").unwrap());
            let mut documents = serde_json::Deserializer::from_slice(&text).into_iter();
            if let Some(Ok(first)) = documents.next() {
                break first;
            }
        };
        let places = ["/message", "/error/message", "/result/cancel_reason"];
        let error = places.iter().find_map(|place| first.pointer(place));
        assert!(is_success || error.is_some(), "{route}: {first}");
        without_code(error.and_then(|it| it.as_str()).unwrap_or_default())
    }

    /// Starts a call with one request.
    pub(super) async fn open(&self, name: &str, message: impl Message) -> Answers {
        let body = frame(&message.encode_to_vec()).into();
        self.start(method(name).path, body).await
    }

    /// Starts a call with a stream of requests.
    pub(super) async fn open_both_ways(&self, name: &str) -> (Requests, Answers) {
        let (sender, receiver) = unbounded();
        let body = Body::from_stream(receiver.map(Ok::<_, Infallible>));
        (Requests(sender), self.start(method(name).path, body).await)
    }

    pub(super) async fn start(&self, path: &str, body: Body) -> Answers {
        let mut request = Request::post(path).header("content-type", "application/grpc");
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        let call = self.connection.call(request.body(body).unwrap());
        let Ok(response) = timeout(ANSWER_TIMEOUT, call).await.unwrap();
        Answers {
            early: Status::from_header_map(response.headers()),
            body: response.into_body(),
            buffer: BytesMut::new(),
        }
    }
}

impl Requests {
    pub(super) fn send(&self, message: &impl Message) {
        let message = frame(&message.encode_to_vec());
        self.0.unbounded_send(message).unwrap();
    }
}

impl Answers {
    /// Returns the next message, or the status with which the call has ended.
    pub(super) async fn next<M: Message + Default>(&mut self) -> Result<M, Status> {
        self.early.take().map_or(Ok(()), Err)?;
        loop {
            if let Some((head, rest)) = self.buffer.split_first_chunk::<5>()
                && let Some(message) = rest.get(..(&head[1..]).get_u32() as usize)
            {
                let (decoded, length) = (M::decode(message).unwrap(), head.len() + message.len());
                self.buffer.advance(length);
                return Ok(decoded);
            }
            let frame = timeout(ANSWER_TIMEOUT, self.body.frame()).await.unwrap();
            match frame.expect("a status").unwrap().into_data() {
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(end) => {
                    return Err(Status::from_header_map(end.trailers_ref().unwrap()).unwrap());
                }
            }
        }
    }

    /// Skips all messages, and returns the code with which the call ends.
    pub(super) async fn end(&mut self) -> Code {
        loop {
            if let Err(status) = self.next::<()>().await {
                return status.code();
            }
        }
    }
}

fn frame(message: &[u8]) -> Bytes {
    let head = grpc_frame_head(message.len()).unwrap();
    [&head, message].concat().into()
}

/// Removes the code that the reason of a refused watcher begins with.
fn without_code(error: &str) -> String {
    error.rsplit("desc = ").next().unwrap_or(error).to_owned()
}

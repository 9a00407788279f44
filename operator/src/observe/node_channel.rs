//! The gRPC transport to the admin port of one node.
//!
//! The operator keeps a connection to every member of every cluster. tonic's channel would add two
//! preallocated queues and two tasks to each of them, so this one uses HTTP/2 directly.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::to_bytes;
use futures::future::BoxFuture;
use h2::RecvStream;
use h2::client::{Builder, SendRequest};
use hyper::body::{Bytes, Frame};
use hyper::{Request, Response};
use raftery_tls::{Http, Tls};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tonic::body::Body;
use tonic::{ConnectError, Status};
use tower::{BoxError, Service};

/// A large status needs no further round trip. The window allocates nothing in advance.
const WINDOW_BYTES: u32 = 2 << 20;
const HEADER_BYTES_MAX: u32 = 16 << 10;

/// Connects when it is used, and again after the node has closed the connection. It carries only
/// requests with one message, and the caller limits their time.
#[derive(Clone)]
pub(crate) struct NodeChannel {
    pub(super) address: SocketAddr,
    tls: Tls,
    server_name: String,
    sender: Arc<Mutex<Option<SendRequest<Bytes>>>>,
}

impl NodeChannel {
    pub(super) fn new(address: SocketAddr, tls: Tls, server_name: String) -> Self {
        Self {
            address,
            tls,
            server_name,
            sender: Arc::default(),
        }
    }

    async fn send(self, request: Request<Body>) -> Result<Response<ResponseBody>, BoxError> {
        let (mut head, body) = request.into_parts();
        head.uri = format!("https://{}{}", self.address, head.uri.path()).parse()?;
        let body = to_bytes(axum::body::Body::new(body), usize::MAX).await?;
        let mut known = self.sender.lock().await;
        let sender = if let Some(sender) = known.take()
            && let Ok(sender) = sender.ready().await
        {
            sender
        } else {
            Box::pin(self.connect()).await.map_err(ConnectError)?
        };
        let request = Request::from_parts(head, ());
        let (response, mut stream) = known.insert(sender).send_request(request, false)?;
        drop(known);
        stream.send_data(body, true)?;
        Ok(response.await?.map(ResponseBody))
    }

    async fn connect(&self) -> Result<SendRequest<Bytes>, BoxError> {
        let tcp = TcpStream::connect(self.address).await?;
        tcp.set_nodelay(true)?;
        let (stream, _) = self.tls.connect(tcp, &self.server_name, Http::V2).await?;
        let (sender, connection) = Builder::new()
            .enable_push(false)
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_header_list_size(HEADER_BYTES_MAX)
            .handshake::<_, Bytes>(stream)
            .await?;
        // It ends when the sender is dropped. Requests report its errors.
        tokio::spawn(connection);
        Ok(sender)
    }
}

impl Service<Request<Body>> for NodeChannel {
    type Response = Response<ResponseBody>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Self::Response, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let channel = self.clone();
        Box::pin(async move { channel.send(request).await.map_err(Status::from_error) })
    }
}

pub(crate) struct ResponseBody(RecvStream);

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let stream = &mut self.get_mut().0;
        Poll::Ready(match ready!(stream.poll_data(cx)) {
            Some(data) => Some(data.and_then(|data| {
                stream.flow_control().release_capacity(data.len())?;
                Ok(Frame::data(data))
            })),
            None => {
                let trailers = ready!(stream.poll_trailers(cx));
                trailers.map(|it| it.map(Frame::trailers)).transpose()
            }
        })
    }
}

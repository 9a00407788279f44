//! Carries one TCP connection to a pod through a WebSocket of the API server.
//!
//! In the protocol `v4.channel.k8s.io`, the first byte of a message is its channel: 0 for data, 1 for
//! an error. The server's first message on each channel is the number of the port.

use std::io;
use std::net::Ipv4Addr;

use futures::{SinkExt, StreamExt};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

pub(super) const PROTOCOL: &str = "v4.channel.k8s.io";
const DATA: u8 = 0;
const ERROR: u8 = 1;
const MESSAGE_BYTES: usize = 32 << 10;

/// Returns the stream to the pod, and the task that serves it until either side closes. The task
/// returns the error that the container runtime has sent.
pub(super) async fn open(socket: Upgraded) -> io::Result<(TcpStream, JoinHandle<Option<String>>)> {
    let (near, far) = socket_pair().await?;
    let socket = WebSocketStream::from_raw_socket(TokioIo::new(socket), Role::Client, None).await;
    Ok((near, tokio::spawn(carry(socket, far))))
}

/// TLS needs a TCP stream. No port stays open, so no other program can use the way to the pod.
async fn socket_pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let near = TcpStream::connect(listener.local_addr()?).await?;
    loop {
        let (far, address) = listener.accept().await?;
        if address == near.local_addr()? {
            far.set_nodelay(true)?;
            return Ok((near, far));
        }
    }
}

/// Each direction holds one message, and waits only for its own receiver.
async fn carry(socket: WebSocketStream<TokioIo<Upgraded>>, mut local: TcpStream) -> Option<String> {
    let (mut to_pod, mut from_pod) = socket.split();
    let (mut reader, mut writer) = local.split();
    let upward = async {
        loop {
            let mut message = Vec::with_capacity(MESSAGE_BYTES);
            message.push(DATA);
            if reader.read_buf(&mut message).await.unwrap_or(0) == 0 {
                let _ = to_pod.close().await;
                return None;
            }
            if to_pod.send(Message::binary(message)).await.is_err() {
                // The other direction may still have to deliver the cause.
                return std::future::pending().await;
            }
        }
    };
    let downward = async {
        let (mut data_has_begun, mut errors_have_begun) = (false, false);
        loop {
            let message = match from_pod.next().await?.ok()? {
                Message::Binary(message) => message,
                Message::Close(_) => return None,
                Message::Text(_) | Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => {
                    continue;
                }
            };
            match &message[..] {
                [DATA, _, _] if !data_has_begun => data_has_begun = true,
                [ERROR, _, _] if !errors_have_begun => errors_have_begun = true,
                [DATA, data @ ..] => writer.write_all(data).await.ok()?,
                [ERROR, text @ ..] if !text.is_empty() => {
                    return Some(String::from_utf8_lossy(text).into_owned());
                }
                _ => {}
            }
        }
    };
    tokio::select! {
        error = upward => error,
        error = downward => error,
    }
}

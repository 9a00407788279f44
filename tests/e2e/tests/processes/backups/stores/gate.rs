//! Stands before a store, and applies the rules and the faults of other stores to each request.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_tls::Tls;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

const CHUNK_BYTES: usize = 64 << 10;
/// A slow link passes one chunk in this time: at most 2.2 MB/s.
const SLOW_PAUSE: Duration = Duration::from_millis(30);

pub(super) enum Action {
    Pass,
    PassSlowly,
    /// The connection breaks after so many bytes of the answer.
    CutAfter(usize),
    /// The store does the work, but the client gets a 503.
    LoseAnswer,
    Answer(u16, String),
    Disconnect,
    Hang,
}

/// Takes the head of a request.
type Rule = Arc<Mutex<Box<dyn FnMut(&str) -> Action + Send>>>;

pub(super) struct Gate {
    pub(super) endpoint: String,
    rule: Rule,
    requests: Arc<Mutex<Vec<String>>>,
    _task: JoinSet<()>,
}

pub(super) fn refuse(status: u16, code: &str, message: &str) -> Action {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    Action::Answer(status, body)
}

impl Gate {
    /// Without a store, the rule must answer.
    pub(super) fn start(store: Option<SocketAddr>, tls: Option<Tls>) -> Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(2 * CHUNK_BYTES as u32)?;
        socket.bind(([127, 0, 0, 1], 0).into())?;
        let listener = socket.listen(128)?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let mut gate = Self {
            endpoint: format!("{scheme}://{}", listener.local_addr()?),
            rule: Arc::new(Mutex::new(Box::new(|_| Action::Pass))),
            requests: Arc::default(),
            _task: JoinSet::new(),
        };
        let (rule, requests) = (Arc::clone(&gate.rule), Arc::clone(&gate.requests));
        let decide = move |head: &str| {
            requests.lock().expect("no panic").push(head.to_owned());
            rule.lock().expect("no panic")(head)
        };
        gate._task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let (decide, tls) = (decide.clone(), tls.clone());
                connections.spawn(async move {
                    match tls {
                        Some(tls) => serve(tls.accept(client).await?.0, store, decide).await,
                        None => serve(client, store, decide).await,
                    }
                });
            }
        });
        Ok(gate)
    }

    pub(super) fn set(&self, rule: impl FnMut(&str) -> Action + Send + 'static) {
        *self.rule.lock().expect("no panic") = Box::new(rule);
    }

    /// Counts the requests with this method and text.
    pub(super) fn count(&self, method: &str, text: &str) -> usize {
        let requests = self.requests.lock().expect("no panic");
        requests
            .iter()
            .filter(|it| it.starts_with(method) && it.contains(text))
            .count()
    }
}

/// Serves one request.
async fn serve(
    client: impl AsyncRead + AsyncWrite + Unpin,
    store: Option<SocketAddr>,
    decide: impl Fn(&str) -> Action,
) -> Result<()> {
    let (mut client, mut head) = (BufReader::new(client), String::new());
    while !head.ends_with("\r\n\r\n") {
        ensure!(
            client.read_line(&mut head).await? > 0,
            "the client has left"
        );
    }
    let action = decide(&head);
    let is_slow = matches!(action, Action::PassSlowly);
    let length = head
        .lines()
        .find_map(|it| it.strip_prefix("content-length: "));
    let mut body = vec![0; length.unwrap_or("0").parse()?];
    for chunk in body.chunks_mut(CHUNK_BYTES) {
        client.read_exact(chunk).await?;
        pace(is_slow).await;
    }
    let answer = match action {
        Action::Pass | Action::PassSlowly => forward(store, &head, &body).await?,
        Action::CutAfter(bytes) => {
            let mut answer = forward(store, &head, &body).await?;
            answer.truncate(bytes);
            answer
        }
        Action::LoseAnswer => forward(store, &head, &body)
            .await
            .map(|_| answer(503, ""))?,
        Action::Answer(status, body) => answer(status, &body),
        Action::Disconnect => return Ok(()),
        Action::Hang => std::future::pending().await,
    };
    for chunk in answer.chunks(CHUNK_BYTES) {
        client.write_all(chunk).await?;
        pace(is_slow).await;
    }
    Ok(client.shutdown().await?)
}

async fn pace(is_slow: bool) {
    if is_slow {
        sleep(SLOW_PAUSE).await;
    }
}

async fn forward(store: Option<SocketAddr>, head: &str, body: &[u8]) -> Result<Vec<u8>> {
    let mut store = TcpStream::connect(store.context("no store")?).await?;
    let head = head.replacen("\r\n", "\r\nconnection: close\r\n", 1);
    store.write_all(&[head.as_bytes(), body].concat()).await?;
    let mut answer = Vec::new();
    store.read_to_end(&mut answer).await?;
    Ok(answer)
}

fn answer(status: u16, body: &str) -> Vec<u8> {
    let length = body.len();
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
        .into()
}

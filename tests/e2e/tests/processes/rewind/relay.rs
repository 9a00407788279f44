//! A proxy that holds each write of a rewind until the test has decided its fate.

use anyhow::{Context, Result, ensure};
use raftery_e2e::process::Process;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};

use super::fixture::{Fixture, TIMEOUT};

/// The start of a compare of the `mod_revision` of a [`key`].
const COMPARE: &[u8] = b"\x10\x02\x1a\x08";
/// The `mod_revision` that the checks before the first write compare with.
const IMPOSSIBLE_REVISION: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xff\x7f";

pub(super) fn key(number: usize) -> String {
    format!("/app/k{number:02}")
}

pub(super) struct Relay {
    pub(super) url: String,
    writes: mpsc::Receiver<HeldWrite>,
}

/// Dropping it closes the connection.
pub(super) struct HeldWrite {
    pub(super) key: String,
    request: Vec<u8>,
    server: TcpStream,
    release: oneshot::Sender<TcpStream>,
}

impl Relay {
    pub(super) async fn to(member_url: &str) -> Result<Self> {
        let address = member_url.replace("http://", "");
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let (sender, writes) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, address.clone(), sender.clone()));
            }
        });
        Ok(Self { url, writes })
    }

    /// Returns `None` once the process has exited.
    pub(super) async fn next(&mut self, process: &mut Process) -> Result<Option<HeldWrite>> {
        tokio::select! {
            write = self.writes.recv() => Ok(write),
            ended = process.ended(TIMEOUT) => ended.map(|_| None),
        }
    }

    /// Lets all writes before the one to this key pass.
    pub(super) async fn hold(&mut self, process: &mut Process, key: &str) -> Result<HeldWrite> {
        loop {
            let write = self
                .next(process)
                .await?
                .with_context(|| process.output())?;
            if write.key == key {
                return Ok(write);
            }
            write.pass().await?;
        }
    }
}

impl HeldWrite {
    pub(super) async fn pass(mut self) -> Result<()> {
        self.server.write_all(&self.request).await?;
        self.release
            .send(self.server)
            .ok()
            .context("the relay has ended")
    }

    /// Lets the member execute the write, and discards the response, which contains the cluster's ID.
    pub(super) async fn lose_response(&mut self, fixture: &mut Fixture) -> Result<()> {
        let (mut id, mut received) = (Vec::new(), Vec::new());
        let status = fixture.client.status().await?;
        prost::encoding::encode_varint(status.header().context("no header")?.cluster_id(), &mut id);
        self.server.write_all(&self.request).await?;
        while !contains(&received, &id) {
            let read = tokio::time::timeout(TIMEOUT, self.server.read_buf(&mut received));
            ensure!(read.await?? > 0, "the member has closed the connection");
        }
        Ok(())
    }
}

async fn forward(
    mut client: TcpStream,
    address: String,
    writes: mpsc::Sender<HeldWrite>,
) -> Option<()> {
    let mut server = TcpStream::connect(address).await.ok()?;
    server
        .set_nodelay(true)
        .and(client.set_nodelay(true))
        .ok()?;
    loop {
        let [mut request, mut response] = [(); 2].map(|()| Vec::with_capacity(1 << 16));
        let read = tokio::select! {
            read = client.read_buf(&mut request) => read,
            read = server.read_buf(&mut response) => read,
        };
        read.ok().filter(|bytes| *bytes > 0)?;
        client.write_all(&response).await.ok()?;
        if let Some(key) = written_key(&request) {
            let (release, released) = oneshot::channel();
            writes
                .send(HeldWrite {
                    key,
                    request,
                    server,
                    release,
                })
                .await
                .ok()?;
            server = released.await.ok()?;
        } else {
            server.write_all(&request).await.ok()?;
        }
    }
}

fn written_key(request: &[u8]) -> Option<String> {
    let mut windows = request.windows(COMPARE.len() + key(0).len());
    let key = windows.find_map(|it| it.strip_prefix(COMPARE))?;
    (!contains(request, IMPOSSIBLE_REVISION)).then(|| key.escape_ascii().to_string())
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|it| it == part)
}

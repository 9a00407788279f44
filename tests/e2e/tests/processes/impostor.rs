//! A caller of the peer port that sends whatever a test wants.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use raftery_e2e::bare::Node;
use raftery_proto::admin::StatusResponse;
use raftery_proto::peer::peer_client::PeerClient;
use raftery_proto::peer::{
    Handshake, LogId, Membership, PeerFrame, SnapshotChunk, SnapshotFrame, SnapshotHello,
    SnapshotProgress,
};
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A client that pretends to be one of the node's peers.
pub(crate) struct Impostor {
    pub(crate) client: PeerClient<Channel>,
    pub(crate) hello: Handshake,
}

impl Impostor {
    pub(crate) async fn of(node: &Node, status: &StatusResponse, from: u64) -> Result<Self> {
        let url = format!("http://127.0.0.1:{}", node.node_address().peer_port());
        Ok(Self::new(PeerClient::connect(url).await?, status, from))
    }

    /// Speaks as member `from` to the member that has this status.
    pub(crate) fn new(client: PeerClient<Channel>, status: &StatusResponse, from: u64) -> Self {
        let hello = Handshake {
            cluster_id: status.cluster_id,
            lineage: status.lineage,
            from,
            to: status.member_id,
            protocol_min: 1,
            protocol_max: 1,
            cluster_version_max: status.cluster_version_max,
            ..Handshake::default()
        };
        Self { client, hello }
    }

    /// Checks that a refusal names neither the cluster nor the member that was called.
    pub(crate) fn check_reveals_nothing(&self, refusal: &Status) -> Result<()> {
        for id in [self.hello.cluster_id, self.hello.lineage, self.hello.to] {
            ensure!(
                !refusal.message().contains(&format!("{id:x}")),
                "{refusal:?} names {id:x}"
            );
        }
        Ok(())
    }

    /// Sends these frames and returns the status with which the stream ends.
    pub(crate) async fn send(&self, frames: Vec<PeerFrame>) -> Status {
        let frames = futures::stream::iter(frames);
        let ended = async {
            let mut notices = self.client.clone().deliver(frames).await?.into_inner();
            while notices.message().await?.is_some() {}
            Err::<(), _>(Status::ok("the node accepted it"))
        };
        outcome(ended).await
    }

    /// Starts a snapshot without sending any chunks. Returns the answers.
    pub(crate) async fn begin_snapshot(&self) -> Result<Streaming<SnapshotProgress>> {
        let hello = futures::stream::iter([self.snapshot_hello(1000)]);
        let frames = hello.chain(futures::stream::pending());
        let answers = self.client.clone().install_snapshot(frames).await?;
        let mut answers = answers.into_inner();
        answers.message().await?.context("the node didn't answer")?;
        Ok(answers)
    }

    fn snapshot_hello(&self, bytes: u64) -> SnapshotFrame {
        let Handshake {
            cluster_id,
            lineage,
            from,
            to,
            ..
        } = self.hello;
        let hello = SnapshotHello {
            cluster_id,
            lineage,
            from,
            to,
            term: 1 << 40,
            last: Some(LogId {
                term: 1 << 40,
                index: 1 << 40,
            }),
            membership: Some(Membership::default()),
            snapshot: fastrand::u64(..),
            bytes,
        };
        SnapshotFrame {
            hello: Some(hello),
            chunk: None,
        }
    }

    /// Sends a snapshot and returns the status with which the stream ends.
    pub(crate) async fn send_snapshot(&self, bytes: u64, chunks: Vec<SnapshotChunk>) -> Status {
        let hello = self.snapshot_hello(bytes);
        let chunks = chunks.into_iter().map(|chunk| SnapshotFrame {
            hello: None,
            chunk: Some(chunk),
        });
        let frames: Vec<_> = std::iter::once(hello).chain(chunks).collect();
        let ended = async {
            let frames = futures::stream::iter(frames);
            let answers = self.client.clone().install_snapshot(frames).await?;
            let mut answers = answers.into_inner();
            while answers.message().await?.is_some() {}
            Err::<(), _>(Status::ok("the node accepted it"))
        };
        outcome(ended).await
    }
}

pub(crate) async fn outcome<T>(ended: impl Future<Output = Result<T, Status>>) -> Status {
    let ended = tokio::time::timeout(TIMEOUT, ended).await;
    match ended {
        Ok(Ok(_)) => Status::ok("the node accepted it"),
        Ok(Err(status)) => status,
        Err(_) => Status::ok("no answer"),
    }
}

pub(crate) fn check_status(status: &Status, code: Code, reason: &str) -> Result<()> {
    let fits = status.code() == code && status.message().contains(reason);
    ensure!(fits, "expected {code:?} with {reason:?}, got {status:?}");
    Ok(())
}

pub(crate) fn handshake(hello: &Handshake) -> PeerFrame {
    PeerFrame {
        handshake: Some(hello.clone()),
        ..PeerFrame::default()
    }
}

//! Proxies in front of members' peer services. They forward every call, and change messages as
//! tests demand. Unlike [`crate::proxy`] they understand the peers' protocol.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::Result;
use futures::{Stream, StreamExt};
use raftery_proto::peer::peer_client::PeerClient;
use raftery_proto::peer::peer_server::{Peer, PeerServer};
use raftery_proto::peer::{
    CheckStoreRequest, CheckStoreResponse, FetchValuesRequest, FetchValuesResponse, ForwardRequest,
    ForwardResponse, GetBootstrapInfoRequest, GetBootstrapInfoResponse, GetOverviewRequest,
    GetOverviewResponse, HashKeysRequest, HashKeysResponse, JoinRequest, JoinResponse, PeerFrame,
    PeerNotice, SnapshotFrame, SnapshotProgress, StageRequest, StageState,
};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status, Streaming};

use crate::bare::Cluster;
use crate::proxy::NodeAddress;

/// Maximum frame size, as configured in the nodes.
const FRAME_BYTES_MAX: usize = 16 << 20;

/// A fault in the stream of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotFault {
    /// A byte of the first chunk is changed.
    WrongByte,
    /// The stream ends without an error after its first chunk.
    CutShort,
    /// The stream waits until [`PeerProxies::release_snapshots`] is called.
    Held,
}

/// The proxies in front of a cluster's nodes, in the order of the nodes.
pub struct PeerProxies {
    proxies: Vec<Arc<PeerProxy>>,
    _servers: JoinSet<()>,
}

/// The state of the proxy in front of one node.
struct PeerProxy {
    node: Arc<NodeAddress>,
    /// Replaces the node's answers to handshakes.
    false_answer: Mutex<Option<PeerNotice>>,
    /// Number of handshakes that were answered with `false_answer`.
    false_answers_sent: watch::Sender<usize>,
    /// Whether to drop commands that peers forward for their clients.
    drops_commands: AtomicBool,
    dropped_commands: watch::Sender<usize>,
    /// Whether to change the hashes that the node sends.
    falsifies_hashes: AtomicBool,
    /// Counts calls of `cut`. Every change ends all streams.
    cuts: watch::Sender<u64>,
    /// Faults of the next snapshots.
    faults: Mutex<VecDeque<SnapshotFault>>,
    snapshots_pass: watch::Sender<bool>,
}

impl PeerProxies {
    /// Starts proxies in front of the nodes of a cluster that wasn't started yet.
    pub async fn in_front_of(cluster: &mut Cluster) -> Result<Self> {
        let mut proxies = Vec::new();
        let mut servers = JoinSet::new();
        let mut ports = Vec::new();
        for node in &cluster.nodes {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            ports.push(listener.local_addr()?.port());
            let proxy = Arc::new(PeerProxy {
                node: node.node_address(),
                false_answer: Mutex::default(),
                false_answers_sent: watch::Sender::default(),
                drops_commands: AtomicBool::default(),
                dropped_commands: watch::Sender::default(),
                falsifies_hashes: AtomicBool::default(),
                cuts: watch::Sender::default(),
                faults: Mutex::default(),
                snapshots_pass: watch::Sender::default(),
            });
            let service = PeerServer::new(PeerService(Arc::clone(&proxy)))
                .max_decoding_message_size(FRAME_BYTES_MAX);
            proxies.push(proxy);
            let server = Server::builder().add_service(service);
            let serving = server.serve_with_incoming(TcpIncoming::from(listener));
            // The server ends with the test. An earlier failure shows as an unreachable peer.
            servers.spawn(async move { drop(serving.await) });
        }
        cluster.advertise(&ports);
        Ok(Self {
            proxies,
            _servers: servers,
        })
    }

    /// Ends all streams to a node. Its peers reconnect.
    pub fn cut(&self, node: usize) {
        self.proxies[node].cuts.send_modify(|cuts| *cuts += 1);
    }

    /// Answers every handshake with the node by `false_answer`. Returns after this has happened
    /// `times` times.
    pub async fn answer_handshakes_with(
        &self,
        node: usize,
        false_answer: PeerNotice,
        times: usize,
    ) -> Result<()> {
        let proxy = &self.proxies[node];
        let mut sent = proxy.false_answers_sent.subscribe();
        let target = *sent.borrow_and_update() + times;
        *proxy.false_answer.lock().expect(LOCK_NOT_POISONED) = Some(false_answer);
        self.cut(node);
        sent.wait_for(|sent| *sent >= target).await?;
        Ok(())
    }

    /// Forwards handshakes to the node again.
    pub fn forward_handshakes(&self, node: usize) {
        *self.proxies[node]
            .false_answer
            .lock()
            .expect(LOCK_NOT_POISONED) = None;
        self.cut(node);
    }

    /// Drops the commands that peers forward to a node for their clients. Stops and returns after
    /// the first dropped frame.
    pub async fn drop_one_command(&self, node: usize) -> Result<()> {
        let proxy = &self.proxies[node];
        proxy.drops_commands.store(true, Ordering::Relaxed);
        let mut lost = proxy.dropped_commands.subscribe();
        lost.changed().await?;
        proxy.drops_commands.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Changes the hashes of its data that a node sends, as if its data were corrupt, or stops that.
    pub fn falsify_hashes(&self, node: usize, is_false: bool) {
        let falsifies = &self.proxies[node].falsifies_hashes;
        falsifies.store(is_false, Ordering::Relaxed);
    }

    /// Sets the faults of the next snapshots that are sent to a node, in order.
    pub fn inject_snapshot_faults(&self, node: usize, faults: &[SnapshotFault]) {
        self.proxies[node]
            .faults
            .lock()
            .expect(LOCK_NOT_POISONED)
            .extend(faults);
    }

    /// Releases held snapshots.
    pub fn release_snapshots(&self, node: usize) {
        self.proxies[node].snapshots_pass.send_replace(true);
    }
}

const LOCK_NOT_POISONED: &str = "no thread panics while it holds the lock";

impl PeerProxy {
    fn client(&self) -> Result<PeerClient<Channel>, Status> {
        let url = format!("http://127.0.0.1:{}", self.node.peer_port());
        let endpoint = Endpoint::from_shared(url).map_err(|e| Status::internal(e.to_string()))?;
        Ok(PeerClient::new(endpoint.connect_lazy()).max_decoding_message_size(FRAME_BYTES_MAX))
    }

    fn drop_commands(&self, mut frame: PeerFrame) -> PeerFrame {
        if !frame.commands.is_empty() && self.drops_commands.load(Ordering::Relaxed) {
            frame.commands.clear();
            self.dropped_commands.send_modify(|lost| *lost += 1);
        }
        frame
    }

    /// Returns a future that completes when all streams must end.
    fn next_cut(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut cuts = self.cuts.subscribe();
        async move { drop(cuts.changed().await) }
    }
}

struct PeerService(Arc<PeerProxy>);

type AnswerStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Returns the received frames until the stream ends or fails.
fn until_error<T: Send + 'static>(frames: Streaming<T>) -> impl Stream<Item = T> + Send {
    frames
        .take_while(|frame| std::future::ready(frame.is_ok()))
        .filter_map(|frame| std::future::ready(frame.ok()))
}

#[tonic::async_trait]
impl Peer for PeerService {
    type DeliverStream = AnswerStream<PeerNotice>;

    async fn deliver(
        &self,
        request: Request<Streaming<PeerFrame>>,
    ) -> Result<Response<Self::DeliverStream>, Status> {
        let Self(proxy) = self;
        let frames = until_error(request.into_inner()).take_until(Box::pin(proxy.next_cut()));
        let filter = Arc::clone(proxy);
        let frames = frames.map(move |frame| filter.drop_commands(frame));
        if let Some(false_answer) = proxy.false_answer.lock().expect(LOCK_NOT_POISONED).clone() {
            proxy.false_answers_sent.send_modify(|sent| *sent += 1);
            // Keep the stream open, because the peer must end it.
            let false_answer =
                futures::stream::once(async { Ok(false_answer) }).chain(futures::stream::pending());
            return Ok(Response::new(Box::pin(
                false_answer.take_until(Box::pin(proxy.next_cut())),
            )));
        }
        let answers = proxy.client()?.deliver(frames).await?.into_inner();
        Ok(Response::new(Box::pin(
            answers.take_until(Box::pin(proxy.next_cut())),
        )))
    }

    type ControlStream = AnswerStream<PeerNotice>;

    async fn control(
        &self,
        request: Request<Streaming<PeerFrame>>,
    ) -> Result<Response<Self::ControlStream>, Status> {
        let Self(proxy) = self;
        let frames = until_error(request.into_inner()).take_until(Box::pin(proxy.next_cut()));
        let answers = proxy.client()?.control(frames).await?.into_inner();
        Ok(Response::new(Box::pin(
            answers.take_until(Box::pin(proxy.next_cut())),
        )))
    }

    async fn forward(
        &self,
        request: Request<ForwardRequest>,
    ) -> Result<Response<ForwardResponse>, Status> {
        self.0.client()?.forward(request.into_inner()).await
    }

    type InstallSnapshotStream = AnswerStream<SnapshotProgress>;

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotFrame>>,
    ) -> Result<Response<Self::InstallSnapshotStream>, Status> {
        let Self(proxy) = self;
        let fault = proxy.faults.lock().expect(LOCK_NOT_POISONED).pop_front();
        if fault == Some(SnapshotFault::Held) {
            let mut passes = proxy.snapshots_pass.subscribe();
            let passing = passes.wait_for(|passes| *passes).await;
            passing.map_err(|_| Status::unavailable("the test has ended"))?;
        }
        let frames = until_error(request.into_inner());
        let mut client = proxy.client()?;
        let answers = match fault {
            Some(SnapshotFault::WrongByte) => {
                client
                    .install_snapshot(frames.map(corrupt_first_chunk))
                    .await
            }
            // The first frame describes the snapshot, the second is the first chunk.
            Some(SnapshotFault::CutShort) => client.install_snapshot(frames.take(2)).await,
            Some(SnapshotFault::Held) | None => client.install_snapshot(frames).await,
        }?;
        Ok(Response::new(Box::pin(answers.into_inner())))
    }

    async fn hash_keys(
        &self,
        request: Request<HashKeysRequest>,
    ) -> Result<Response<HashKeysResponse>, Status> {
        let mut answer = self.0.client()?.hash_keys(request.into_inner()).await?;
        if self.0.falsifies_hashes.load(Ordering::Relaxed) {
            answer.get_mut().hash ^= 1;
        }
        Ok(answer)
    }

    async fn check_store(
        &self,
        request: Request<CheckStoreRequest>,
    ) -> Result<Response<CheckStoreResponse>, Status> {
        self.0.client()?.check_store(request.into_inner()).await
    }

    async fn fetch_values(
        &self,
        request: Request<FetchValuesRequest>,
    ) -> Result<Response<FetchValuesResponse>, Status> {
        self.0.client()?.fetch_values(request.into_inner()).await
    }

    async fn stage(&self, request: Request<StageRequest>) -> Result<Response<StageState>, Status> {
        self.0.client()?.stage(request.into_inner()).await
    }

    async fn get_overview(
        &self,
        request: Request<GetOverviewRequest>,
    ) -> Result<Response<GetOverviewResponse>, Status> {
        self.0.client()?.get_overview(request.into_inner()).await
    }

    async fn get_bootstrap_info(
        &self,
        request: Request<GetBootstrapInfoRequest>,
    ) -> Result<Response<GetBootstrapInfoResponse>, Status> {
        self.0
            .client()?
            .get_bootstrap_info(request.into_inner())
            .await
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        self.0.client()?.join(request.into_inner()).await
    }
}

fn corrupt_first_chunk(mut frame: SnapshotFrame) -> SnapshotFrame {
    if let Some(chunk) = frame.chunk.as_mut().filter(|chunk| chunk.offset == 0) {
        let mut data = chunk.data.to_vec();
        if let Some(last) = data.last_mut() {
            *last ^= 1;
        }
        chunk.data = data.into();
    }
    frame
}

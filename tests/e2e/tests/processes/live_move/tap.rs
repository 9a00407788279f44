//! A proxy between a mover and its target. It holds one kind of step, so that a test can act at that moment.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::response::Response;
use axum::serve::ListenerExt;
use prost::Message;
use raftery_e2e::bare::LOOPBACK;
use raftery_e2e::ports::free_port;
use raftery_e2e::process::Process;
use raftery_e2e::wait;
use raftery_proto::imports::MoveRequest;
use raftery_proto::imports::move_request::Step;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tonic::client::GrpcService;
use tonic::transport::Channel;

use super::rig::Rig;
use super::{NOT_POISONED, TIMEOUT};
use crate::snapshots::channel;

/// A flag and a length precede each gRPC message.
const HEAD_BYTES: usize = 5;

/// A moment of a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Moment {
    /// The target has some writes of the base.
    InBase,
    /// The mover asks for the target's hash.
    Comparing,
    /// The target holds its clients, and etcd has no fence yet.
    Holding,
    /// etcd is fenced, and the seal is on its way.
    Fenced,
    /// The target is sealed, and the switch command hasn't run.
    Sealed,
    /// The switch command has run, and the last step is on its way.
    Switched,
    /// The target is open, and the mover doesn't know it.
    Opened,
}

impl Moment {
    fn is_at(self, step: &Step) -> bool {
        match (self, step) {
            (Self::InBase, Step::Writes(writes)) => !writes.records.is_empty(),
            (Self::Comparing, Step::HashRevision(_))
            | (Self::Holding, Step::Hold(_))
            | (Self::Fenced | Self::Sealed, Step::Seal(_))
            | (Self::Switched | Self::Opened, Step::Finish(_)) => true,
            _ => false,
        }
    }

    /// Returns true if the target takes the step, and only its answer is held.
    fn follows_step(self) -> bool {
        !matches!(self, Self::Comparing | Self::Fenced | Self::Switched)
    }
}

pub(super) struct Tap {
    shared: Arc<Shared>,
    _server: JoinSet<std::io::Result<()>>,
}

struct Shared {
    target: Channel,
    moment: Mutex<Option<Moment>>,
    held: Mutex<Option<MoveRequest>>,
    released: Notify,
}

impl Tap {
    /// Becomes the only way of the rig's movers to the target.
    pub(super) async fn insert(rig: &mut Rig) -> Result<Self> {
        let shared = Arc::new(Shared {
            target: channel(&rig.target.nodes[0])?,
            moment: Mutex::default(),
            held: Mutex::default(),
            released: Notify::new(),
        });
        let listener = TcpListener::bind((LOOPBACK, free_port())).await?;
        rig.to = vec![format!("http://{}", listener.local_addr()?)];
        let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
        let router = Router::new().fallback(pass).with_state(Arc::clone(&shared));
        let mut server = JoinSet::new();
        server.spawn(axum::serve(listener, router).into_future());
        Ok(Self {
            shared,
            _server: server,
        })
    }

    /// Starts a mover, and waits until it is held at a moment. Returns it with the step that is held.
    pub(super) async fn hold(
        &self,
        rig: &mut Rig,
        moment: Moment,
    ) -> Result<(Process, MoveRequest)> {
        *self.shared.moment.lock().expect(NOT_POISONED) = Some(moment);
        let switch = rig.switch()?;
        let mut mover = rig.start_mover(&[&switch])?;
        let held = self.wait_until_held(&mut mover, moment).await?;
        Ok((mover, held))
    }

    /// Lets a mover that is held continue up to a later moment.
    pub(super) async fn advance(&self, mover: &mut Process, moment: Moment) -> Result<()> {
        *self.shared.moment.lock().expect(NOT_POISONED) = Some(moment);
        self.release();
        self.wait_until_held(mover, moment).await.map(drop)
    }

    async fn wait_until_held(&self, mover: &mut Process, moment: Moment) -> Result<MoveRequest> {
        let is_over = async || {
            let held = self.shared.held.lock().expect(NOT_POISONED).take();
            let has_ended = mover.exit_status()?.is_some();
            ensure!(held.is_some() || has_ended, "{}", mover.output());
            Ok(held)
        };
        let (held, _) = wait::until(&format!("the move is {moment:?}"), TIMEOUT, is_over).await?;
        held.with_context(|| format!("the mover has ended: {}", mover.output()))
    }

    /// Lets a mover that is held continue.
    pub(super) fn release(&self) {
        self.shared.released.notify_one();
    }
}

async fn pass(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    match shared.pass(request).await {
        Ok(answer) => answer,
        Err(error) => tonic::Status::unavailable(error.to_string()).into_http(),
    }
}

impl Shared {
    async fn pass(&self, request: Request) -> Result<Response> {
        let (head, body) = request.into_parts();
        let body = to_bytes(body, usize::MAX).await?;
        let is_move = head.uri.path().ends_with("Import/Move");
        let step = is_move.then(|| MoveRequest::decode(body.slice(HEAD_BYTES..)));
        let caught = step.transpose()?.and_then(|request| {
            let is_due = |it: &mut Moment| request.step.as_ref().is_some_and(|step| it.is_at(step));
            let moment = self.moment.lock().expect(NOT_POISONED).take_if(is_due)?;
            Some((moment, request))
        });
        let request = Request::from_parts(head, tonic::body::Body::new(Body::from(body)));
        let mut target = self.target.clone();
        let deliver = async move {
            poll_fn(|context| target.poll_ready(context)).await?;
            Ok(target.call(request).await?.map(Body::new))
        };
        match caught {
            None => deliver.await,
            Some((moment, step)) if moment.follows_step() => {
                let answer = deliver.await;
                self.keep(step).await;
                answer
            }
            Some((_, step)) => {
                self.keep(step).await;
                deliver.await
            }
        }
    }

    async fn keep(&self, step: MoveRequest) {
        *self.held.lock().expect(NOT_POISONED) = Some(step);
        self.released.notified().await;
    }
}

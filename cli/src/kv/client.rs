//! Sends requests to the first member that can serve them. A read may be repeated, but a write is sent only once.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_client::{Authorized, Members, Purpose, Session};
use raftery_proto::Failure;
use raftery_proto::etcdserverpb::MemberListRequest;
use raftery_proto::etcdserverpb::cluster_client::ClusterClient;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use super::failure;
use crate::args::{ClientArgs, Consistency};
use crate::cluster::pods::Pods;
use crate::progress::Progress;
use crate::target::{self, Addresses, Target};
use crate::{login, subject};

const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Port forwarding takes several requests to the API server.
const POD_DIAL_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Client {
    pub(super) session: Session,
    target: Rc<Target>,
    command_timeout: Duration,
}

impl Client {
    /// Uses Kubernetes only if `--cluster` is set. May ask for a password.
    pub(super) async fn find(args: &ClientArgs, progress: &Progress) -> Result<Self> {
        let mut node = args.direct.node();
        let (members, dial_timeout) = match args.cluster.as_deref() {
            name @ Some(_) => {
                ensure!(node.endpoint.is_none(), target::NOT_BOTH);
                let pods = Pods::find(name, &args.kube, &node, Purpose::Snapshot, progress).await?;
                (Addresses::Pods(Box::new(pods)), POD_DIAL_TIMEOUT)
            }
            None => {
                ensure!(
                    !args.kube.is_set(),
                    "-n, --context and --kubeconfig need the name of a RaftCluster; add --cluster NAME"
                );
                subject::ensure_not_blank(&node)?;
                node.endpoint = node.endpoint.or_else(subject::variable);
                let endpoints = target::endpoints(&node)?;
                let advice = failure::connection_advice(node.cert.is_some());
                (Addresses::Endpoints(endpoints, advice), DIAL_TIMEOUT)
            }
        };
        let mut target = Target::new(members, Purpose::Snapshot, login::user(&args.direct.login)?);
        target.dial_timeout = args.dial_timeout.or(Some(dial_timeout));
        let target = Rc::new(target);
        Ok(Self {
            session: Session::new(target.clone()),
            target,
            command_timeout: args.command_timeout,
        })
    }

    /// Sends a request that is safe to repeat. An error begins with "cannot", which `what` continues.
    pub(super) async fn read<T>(
        &self,
        what: &str,
        send: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T> {
        let response = self.try_members(send).await;
        response.map_err(|status| failure::explain(what, &status))
    }

    /// Finds a member that has a quorum, and sends the request to that member only.
    pub(super) async fn write<T>(
        &self,
        what: &str,
        send: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T> {
        let probe = async |channel| {
            let list = MemberListRequest { linearizable: true };
            let list = request(list, Consistency::Linearizable);
            match ClusterClient::new(channel).member_list(list).await {
                Err(status) if status.code() != Code::PermissionDenied => Err(status),
                Ok(_) | Err(_) => Ok(()),
            }
        };
        self.read(what, probe).await?;
        let response = self.session.try_once(self.command_timeout, send).await;
        response.map_err(|status| failure::explain_write(what, &status))
    }

    /// Tries each member at least once, and continues until the command timeout if one of them may recover. If none
    /// can serve the request, the code is `Unavailable` and the message has a line for each member.
    pub(super) async fn try_members<T>(
        &self,
        send: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let (limit, count) = (self.command_timeout, self.target.count());
        let (deadline, mut latest) = (Instant::now() + limit, Vec::<Status>::new());
        let is_patient = |status: &Status| {
            if latest.len() == count {
                latest.remove(0);
            }
            latest.push(status.clone());
            let is_reached = |it: &Status| Failure::of(it) != Failure::Unreachable;
            let may_recover = self.target.has_timed_out.get() || latest.iter().any(is_reached);
            may_recover && Instant::now() < deadline
        };
        let response = self.session.call_while(limit, is_patient, send).await;
        response.map_err(|status| match status.code() {
            Code::Unavailable => summarize(&latest),
            _ => status,
        })
    }
}

/// Joins the failures of all members, and marks the result with the one that explains the most.
fn summarize(failures: &[Status]) -> Status {
    let lines = Vec::from_iter(failures.iter().map(Status::message));
    let has = |failure: &Failure| failures.iter().any(|it| Failure::of(it) == *failure);
    let cause = [Failure::NoLeader, Failure::TimedOut].into_iter().find(has);
    let cause = cause.unwrap_or(Failure::Unavailable);
    cause.mark(Status::unavailable(lines.join("\n")))
}

/// A member without a leader refuses a linearizable request at once, so that the next member can be tried.
pub(super) fn request<T>(message: T, consistency: Consistency) -> Request<T> {
    let mut request = Request::new(message);
    if consistency == Consistency::Linearizable {
        let value = MetadataValue::from_static("true");
        request.metadata_mut().insert("hasleader", value);
    }
    request
}

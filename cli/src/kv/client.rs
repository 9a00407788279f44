//! Sends requests to the first member that can serve them. A read may be repeated, but a write is sent only once.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use raftery_client::{Advice, Authorized, Connection, Endpoint, Purpose, User, describe};
use raftery_proto::etcdserverpb::MemberListRequest;
use raftery_proto::etcdserverpb::cluster_client::ClusterClient;
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use super::failure;
use crate::args::{ClientArgs, Consistency};
use crate::cluster::pods::Pods;
use crate::progress::Progress;
use crate::target::{self, Addresses};
use crate::{login, subject};

const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Port forwarding takes several requests to the API server.
const POD_DIAL_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_AFTER: Duration = Duration::from_millis(200);

pub(super) struct Client {
    members: Addresses,
    advice: Advice,
    user: Option<User>,
    dial_timeout: Duration,
    command_timeout: Duration,
    /// The position of the member that gets the next request.
    member: usize,
    connection: Option<Connection>,
}

enum Failure {
    /// Waiting does not help, but another member may.
    Unreachable(String),
    /// The member may be able to serve the request soon.
    Unavailable(String),
    /// Every member would respond in the same way.
    Refused(Status),
}

impl Client {
    /// Uses Kubernetes only if `--cluster` is set. May ask for a password.
    pub(super) async fn find(
        args: &ClientArgs,
        program: &'static str,
        progress: &Progress,
    ) -> Result<Self> {
        let mut node = args.direct.node();
        let (members, dial_timeout) = match args.cluster.as_deref() {
            name @ Some(_) => {
                ensure!(node.endpoint.is_none(), target::NOT_BOTH);
                let purpose = Purpose::Snapshot;
                let pods = Pods::find(name, &args.kube, &node, purpose, program, progress).await?;
                (Addresses::Pods(Box::new(pods)), POD_DIAL_TIMEOUT)
            }
            None => {
                ensure!(
                    !args.kube.is_set(),
                    "-n, --context and --kubeconfig need the name of a RaftCluster; add --cluster NAME"
                );
                subject::ensure_not_blank(&node)?;
                node.endpoint = (node.endpoint).or_else(|| Some(subject::variable()?.1));
                let endpoints = target::endpoints(&node)?;
                (Addresses::Endpoints(endpoints), DIAL_TIMEOUT)
            }
        };
        Ok(Self {
            members,
            advice: failure::connection_advice(node.cert.is_some()),
            user: login::user(&args.direct.login)?,
            dial_timeout: args.dial_timeout.unwrap_or(dial_timeout),
            command_timeout: args.command_timeout,
            member: 0,
            connection: None,
        })
    }

    /// Sends a request that is safe to repeat. An error begins with "cannot", which `what` continues.
    pub(super) async fn read<T>(
        &mut self,
        what: &str,
        send: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T> {
        let response = self.try_members(send).await;
        response.map_err(|status| failure::explain(what, &status))
    }

    /// Finds a member that has a quorum, and sends the request to that member only.
    pub(super) async fn write<T>(
        &mut self,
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
        self.attempt(send).await.map_err(|failed| match failed {
            Failure::Refused(status) => failure::explain(what, &status),
            Failure::Unreachable(cause) => anyhow!("cannot {what}: {cause}"),
            Failure::Unavailable(cause) => failure::explain_write(what, &cause),
        })
    }

    /// Tries each member at least once, and continues until the command timeout if one of them may recover. If none
    /// can serve the request, the code is `Unavailable` and the message has a line for each member.
    pub(super) async fn try_members<T>(
        &mut self,
        send: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let deadline = Instant::now() + self.command_timeout;
        loop {
            let (mut causes, mut may_recover) = (Vec::new(), false);
            for _ in 0..self.members.count() {
                match self.attempt(&send).await {
                    Ok(response) => return Ok(response),
                    Err(Failure::Refused(status)) => return Err(status),
                    Err(Failure::Unreachable(cause)) => causes.push(cause),
                    Err(Failure::Unavailable(cause)) => {
                        causes.push(cause);
                        may_recover = true;
                    }
                }
                self.leave_member();
            }
            if !may_recover || Instant::now() >= deadline {
                return Err(Status::unavailable(causes.join("\n")));
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Returns the name of the member that gets the next request.
    pub(super) fn member_name(&self) -> String {
        self.members.name(self.member)
    }

    /// Sends the next request to the next member.
    pub(super) fn leave_member(&mut self) {
        self.member = (self.member + 1) % self.members.count();
        self.connection = None;
    }

    async fn attempt<T>(
        &mut self,
        send: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Failure> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            // Without the box, the futures of callers nest deeper than the compiler allows.
            None => Box::pin(self.connect()).await?,
        };
        let (name, limit) = (self.member_name(), self.command_timeout);
        let connection = self.connection.insert(connection);
        let cause = match timeout(limit, connection.call_as(self.user.as_ref(), send)).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(status)) if failure::is_transient(&status) => describe(&status),
            Ok(Err(status)) => return Err(Failure::Refused(status)),
            Err(_) => format!("no response within {limit:?} (--command-timeout)"),
        };
        Err(Failure::Unavailable(format!("{name}: {cause}")))
    }

    async fn connect(&self) -> Result<Connection, Failure> {
        let greet = async |stream, to: &Endpoint| to.greet(stream, Purpose::Snapshot).await;
        let opened = self.members.reach_with(self.member, &self.advice, greet);
        let (opened, limit) = (timeout(self.dial_timeout, opened).await, self.dial_timeout);
        let name = self.member_name();
        match opened {
            Ok(Ok(connection)) if connection.has_service => Ok(connection),
            Ok(Ok(_)) => Err(Failure::Unreachable(format!(
                "{name} is not a client port of Raftery or etcd"
            ))),
            Ok(Err(error)) => Err(Failure::Unreachable(format!("{name}: {error:#}"))),
            Err(_) => Err(Failure::Unavailable(format!(
                "{name}: no connection within {limit:?} (--dial-timeout)"
            ))),
        }
    }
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

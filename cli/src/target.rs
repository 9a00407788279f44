//! Turns the arguments into the members that a command can use: endpoints, or the pods of a RaftCluster.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use raftery_client::{Advice, CLIENT_PORT, Connection, Endpoint, Members, Purpose, User};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::args::{KubeArgs, NodeArgs, TargetArgs};
use crate::cluster::pods::Pods;
use crate::progress::Progress;

pub(crate) const NOT_BOTH: &str = "name either a RaftCluster or --endpoint, not both";
pub(crate) const ADVICE: Advice = Advice {
    unreachable: "check that --endpoint or $ETCDCTL_ENDPOINTS is the client URL of a running member. \
                  For a RaftCluster, use --cluster NAME",
    with_tls: "check --cacert, --cert and --key, and that the port has TLS",
    without_tls: "check that this is a client port. A port with TLS needs https://, --cacert, --cert and --key",
};

/// The members for calls of gRPC.
pub(crate) struct Target {
    members: Addresses,
    purpose: Purpose,
    user: Option<User>,
    /// Set for the commands that mirror etcdctl. They also log in before their first request.
    pub(crate) dial_timeout: Option<Duration>,
    /// A connection that has timed out may succeed later, unlike one that was refused.
    pub(crate) has_timed_out: Cell<bool>,
}

/// Members are addressed by their position. The preferred one comes first, and there is at least one.
pub(crate) enum Addresses {
    Endpoints(Vec<Endpoint>, Advice),
    Pods(Box<Pods>),
}

impl Target {
    pub(crate) fn new(members: Addresses, purpose: Purpose, user: Option<User>) -> Self {
        Self {
            members,
            purpose,
            user,
            dial_timeout: None,
            has_timed_out: Cell::new(false),
        }
    }

    pub(crate) async fn find(
        args: &TargetArgs,
        user: Option<User>,
        purpose: Purpose,
        progress: &Progress,
    ) -> Result<Self> {
        let members = match args.cluster()? {
            Some(name) => {
                let (kube, node) = (&args.kube, &args.node);
                let pods = Pods::find(Some(&name), kube, node, purpose, progress).await?;
                Addresses::Pods(Box::new(pods))
            }
            None => Addresses::Endpoints(endpoints(&args.node)?, ADVICE),
        };
        Ok(Self::new(members, purpose, user))
    }

    /// Uses only the member with this client URL, or in a RaftCluster the one with this pod or ID.
    pub(crate) async fn keep_only(&mut self, member: &str, node: &NodeArgs) -> Result<()> {
        match &mut self.members {
            Addresses::Endpoints(all, _) => {
                *all = vec![node.endpoint_at(member)?];
                Ok(())
            }
            Addresses::Pods(pods) => pods.keep_only(member).await,
        }
    }

    /// Returns `NAMESPACE/NAME` if a RaftCluster was named.
    pub(crate) fn raft_cluster(&self) -> Option<String> {
        match &self.members {
            Addresses::Endpoints(..) => None,
            Addresses::Pods(pods) => Some(pods.raft_cluster()),
        }
    }

    /// Returns a connection to a member that has the service. The error names the member.
    async fn open(&self, member: usize) -> Result<Connection, String> {
        let greet = async |stream, to: &Endpoint| to.greet(stream, self.purpose).await;
        let opened = self.members.reach(member, greet);
        let opened = match self.dial_timeout {
            Some(limit) => timeout(limit, opened).await.unwrap_or_else(|_| {
                self.has_timed_out.set(true);
                let advice = "check that it is running and reachable, or raise --dial-timeout";
                Err(anyhow!("no connection within {limit:?}; {advice}"))
            }),
            None => match opened.await {
                Ok(connection) => connection.log_in_if_denied(self.purpose, self.user()).await,
                Err(error) => Err(error),
            },
        };
        let name = self.name(member);
        match (opened, self.purpose) {
            (Err(error), _) => Err(format!("cannot use {name}: {error:#}")),
            (Ok(connection), _) if connection.has_service => Ok(connection),
            (Ok(_), Purpose::Import) => Err(format!(
                "{name} does not accept imports: it is etcd, or not a client port. Import into a new cluster of Raftery"
            )),
            (Ok(_), Purpose::Snapshot) => Err(format!(
                "{name} is not a client port of Raftery or etcd; the default is {CLIENT_PORT}"
            )),
        }
    }
}

impl Members for Target {
    fn count(&self) -> usize {
        self.members.count()
    }

    fn name(&self, member: usize) -> String {
        self.members.name(member)
    }

    fn user(&self) -> Option<&User> {
        self.user.as_ref()
    }

    fn logs_in_first(&self) -> bool {
        self.dial_timeout.is_some()
    }

    fn connect(&self, member: usize) -> LocalBoxFuture<'_, Result<Connection, String>> {
        self.open(member).boxed_local()
    }
}

impl Addresses {
    pub(crate) fn count(&self) -> usize {
        match self {
            Self::Endpoints(all, _) => all.len(),
            Self::Pods(pods) => pods.count(),
        }
    }

    pub(crate) fn name(&self, member: usize) -> String {
        match self {
            Self::Endpoints(all, _) => all[member].name(),
            Self::Pods(pods) => format!("pod {}", pods.name(member)),
        }
    }

    /// Passes a new stream to `open`, which must wait for the member's first answer. An error has advice.
    pub(crate) async fn reach<T>(
        &self,
        member: usize,
        open: impl AsyncFn(TcpStream, &Endpoint) -> Result<T>,
    ) -> Result<T> {
        match self {
            Self::Endpoints(all, advice) => {
                let to = &all[member];
                to.reach(advice, async |it| open(it, to).await).await
            }
            Self::Pods(pods) => pods.reach(member, open).await,
        }
    }
}

/// Treats a NAME with a colon, which no RaftCluster has, as `--endpoint`.
pub(crate) fn take_address<'a>(
    mut name: Option<&'a str>,
    node: &NodeArgs,
) -> Result<(Option<&'a str>, NodeArgs)> {
    let mut node = node.clone();
    if let Some(list) = name.take_if(|it| it.contains(':')) {
        ensure!(
            node.without_variables().endpoint.is_none(),
            "the endpoints are named twice; list them once, separated by commas"
        );
        node.endpoint = Some(list.to_owned());
    }
    Ok((name, node))
}

/// Returns true if a command whose NAME is optional has been given one, or an option of Kubernetes.
pub(crate) fn names_raft_cluster(
    name: Option<&str>,
    kube: &KubeArgs,
    node: &NodeArgs,
) -> Result<bool> {
    let is_named = name.is_some() || kube.is_set();
    ensure!(
        !is_named || node.without_variables().endpoint.is_none(),
        NOT_BOTH
    );
    Ok(is_named)
}

/// Returns the named endpoints, or else the client port of this machine.
pub(crate) fn endpoints(args: &NodeArgs) -> Result<Vec<Endpoint>> {
    let variable = std::env::var("ETCDCTL_ENDPOINTS").ok();
    endpoints_with(args, variable.as_deref())
}

/// Returns false if neither the option nor a variable is set.
pub(crate) fn names_endpoints(args: &NodeArgs) -> bool {
    args.endpoint.is_some() || std::env::var("ETCDCTL_ENDPOINTS").is_ok_and(|it| !it.is_empty())
}

fn endpoints_with(args: &NodeArgs, variable: Option<&str>) -> Result<Vec<Endpoint>> {
    let list = args.endpoint.as_deref().or(variable).unwrap_or_default();
    let mut named = Vec::from_iter(list.split(',').map(str::trim).filter(|it| !it.is_empty()));
    let local = format!("127.0.0.1:{CLIENT_PORT}");
    if named.is_empty() {
        named.push(&local);
    }
    named.into_iter().map(|it| args.endpoint_at(it)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_endpoints_of_the_option_or_the_variable_count() {
        for (endpoint, variable, expected) in [
            (None, None, "http://127.0.0.1:2379"),
            (None, Some(" ,"), "http://127.0.0.1:2379"),
            (None, Some("a:1, http://b/,"), "http://a:1 http://b"),
            (Some("c,d"), Some("a:1"), "http://c http://d"),
        ] {
            let args = NodeArgs {
                endpoint: endpoint.map(Into::into),
                ..NodeArgs::default()
            };
            let all = endpoints_with(&args, variable).unwrap();
            let names = Vec::from_iter(all.iter().map(Endpoint::name));
            assert_eq!(names.join(" "), expected);
        }
    }
}

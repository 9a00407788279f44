//! Chooses the pods that a command uses, and connects to them through the API server.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_client::{CLIENT_PORT, Endpoint, Purpose};
use raftery_status::MemberRole;
use raftery_status::names::conditions::{READY, STALLED, WRITABLE};
use raftery_tls::HandshakeError;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::api::ClusterApi;
use super::credentials::Credentials;
use super::forward;
use super::freshness::Freshness;
use super::look::look_at;
use super::resource::RaftCluster;
use super::screen::Screen;
use crate::args::{KubeArgs, NodeArgs};
use crate::progress::Progress;

/// A new RaftCluster may have to wait for its volumes and its image.
const FOUNDING_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Each look at a RaftCluster takes several requests to the API server, so they are spaced out.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(3);

/// Looks at the RaftCluster again before it connects, since pods and certificates change while a command runs.
pub(crate) struct Pods {
    api: ClusterApi,
    screen: Screen,
    progress: Progress,
    namespace: String,
    cluster: String,
    files: NodeArgs,
    /// It is never empty.
    names: RefCell<Vec<String>>,
    /// The user has chosen the pod, so no other one may take its place.
    is_pinned: bool,
    credentials: RefCell<Rc<Credentials>>,
    looked_at: Cell<Instant>,
}

impl Pods {
    /// Without a `name`, takes the only RaftCluster of the namespace.
    pub(crate) async fn find(
        name: Option<&str>,
        kube: &KubeArgs,
        files: &NodeArgs,
        purpose: Purpose,
        progress: &Progress,
    ) -> Result<Self> {
        let api = ClusterApi::connect(kube, false)?;
        let screen = Screen::new(kube);
        let adapt = |error: anyhow::Error| anyhow!(screen.adapt_commands(&format!("{error:#}")));
        let cluster = match name.filter(|_| purpose == Purpose::Import) {
            Some(name) => await_founding(&api, name, progress).await.map_err(adapt)?,
            None => read_cluster(&api, name).await?,
        };
        let names = candidates(&cluster).map_err(adapt)?;
        let credentials = Credentials::load(&api, &cluster, files).await;
        Ok(Self {
            names: RefCell::new(names),
            is_pinned: false,
            credentials: RefCell::new(credentials.map_err(adapt)?.into()),
            looked_at: Cell::new(Instant::now()),
            namespace: cluster.metadata.namespace,
            cluster: cluster.metadata.name,
            files: files.clone(),
            progress: progress.clone(),
            api,
            screen,
        })
    }

    pub(crate) async fn keep_only(&mut self, member: &str) -> Result<()> {
        let cluster = read_cluster(&self.api, Some(&self.cluster)).await?;
        (self.names, self.is_pinned) = (RefCell::new(vec![pod_of(&cluster, member)?]), true);
        Ok(())
    }

    pub(crate) fn raft_cluster(&self) -> String {
        format!("{}/{}", self.namespace, self.cluster)
    }

    pub(crate) fn count(&self) -> usize {
        self.names.borrow().len()
    }

    /// The position may be from a time when there were more pods.
    pub(crate) fn name(&self, member: usize) -> String {
        self.names.borrow()[member % self.count()].clone()
    }

    pub(crate) async fn reach<T>(
        &self,
        member: usize,
        open: impl AsyncFn(TcpStream, &Endpoint) -> Result<T>,
    ) -> Result<T> {
        if self.looked_at.get().elapsed() >= LOOK_AGAIN_AFTER
            && let Err(error) = self.look_again().await
        {
            let warning = self.screen.adapt_commands(&format!("Warning: {error:#}"));
            self.progress.note(&warning);
        }
        let credentials = Rc::clone(&self.credentials.borrow());
        reach(&self.api, &credentials, &self.name(member), open).await
    }

    async fn look_again(&self) -> Result<()> {
        self.looked_at.set(Instant::now());
        let cluster = read_cluster(&self.api, Some(&self.cluster)).await?;
        let present = candidates(&cluster)?;
        let credentials = Credentials::load(&self.api, &cluster, &self.files).await?;
        self.credentials.replace(credentials.into());
        if !self.is_pinned {
            self.names.replace_with(|old| keep_positions(old, present));
        }
        Ok(())
    }
}

/// Leaves known pods at their positions where possible, so that a caller who tries one after the other skips none.
fn keep_positions(old: &[String], mut present: Vec<String>) -> Vec<String> {
    for (position, name) in old.iter().enumerate().take(present.len()) {
        if let Some(found) = present.iter().position(|it| it == name) {
            present.swap(position, found);
        }
    }
    present
}

/// Without a `name`, returns the only RaftCluster of the namespace.
pub(super) async fn read_cluster(api: &ClusterApi, name: Option<&str>) -> Result<RaftCluster> {
    let (namespace, _) = api.list().await?;
    let name = namespace.cluster(name)?.metadata.name.clone();
    namespace.into_cluster(&name)
}

/// Forwards the client port of a pod, and passes the stream to `open`.
pub(super) async fn reach<T>(
    api: &ClusterApi,
    credentials: &Credentials,
    pod: &str,
    open: impl AsyncFn(TcpStream, &Endpoint) -> Result<T>,
) -> Result<T> {
    let Credentials { tls, hosts } = credentials;
    let scheme = if tls.is_some() { "https" } else { "http" };
    let query = format!("ports={CLIENT_PORT}");
    let remedy = "run `kubectl port-forward`, and use --endpoint in place of the name";
    let mut first_error = None;
    for host in hosts {
        let endpoint = Endpoint {
            url: format!("{scheme}://{host}:{CLIENT_PORT}").parse()?,
            tls: tls.clone(),
        };
        let socket = api.open_socket(pod, "portforward", &query, remedy).await?;
        let (stream, task) = forward::open(socket).await?;
        let error = match open(stream, &endpoint).await {
            Ok(connection) => return Ok(connection),
            Err(error) => error,
        };
        if task.is_finished()
            && let Ok(Some(cause)) = task.await
        {
            bail!("{cause}; check that its container runs");
        }
        // Only a refused certificate can be cured by another name.
        let is_refusal = error.downcast_ref().is_some_and(HandshakeError::is_refusal);
        first_error.get_or_insert(error);
        if !is_refusal {
            break;
        }
    }
    let error = first_error.context("the RaftCluster has no host name")?;
    bail!("{error:#}; check the status of the RaftCluster, and any certificates of your own")
}

/// Waits until a new cluster takes an import, so that the command may follow `kubectl apply`.
async fn await_founding(api: &ClusterApi, name: &str, progress: &Progress) -> Result<RaftCluster> {
    let deadline = Instant::now() + FOUNDING_TIMEOUT;
    loop {
        let (cluster, evidence) = look_at(api, name).await?;
        if takes_import(&cluster, &Freshness::new(&cluster, &evidence))? {
            return Ok(cluster);
        }
        ensure!(
            Instant::now() < deadline,
            "{cluster} has not started within {} min; find out why with {}",
            FOUNDING_TIMEOUT.as_secs() / 60,
            cluster.kubectl("raftery status", &[])
        );
        progress.wait("Waiting for the members to start");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns false if the cluster will take an import once its members have started.
pub(super) fn takes_import(cluster: &RaftCluster, freshness: &Freshness<'_>) -> Result<bool> {
    if cluster.status.import.is_some() || cluster.is_stopped() {
        return Ok(true);
    }
    let has_served =
        cluster.condition(WRITABLE, "True").is_some() || cluster.condition(READY, "True").is_some();
    ensure!(
        cluster.spec.bootstrap.manual.is_some() && !has_served,
        "{cluster} does not wait for an import. Create a new RaftCluster with \
         `spec.bootstrap.manual: {{}}`"
    );
    ensure!(
        !freshness.lacks_operator(),
        "no operator is managing {cluster}. {}",
        freshness.remedy()
    );
    if let Some(stalled) = cluster.condition(STALLED, "True") {
        bail!("{cluster} has not started: {}", stalled.message);
    }
    Ok(false)
}

/// Returns the pod of the member with this name or ID.
pub(super) fn pod_of(cluster: &RaftCluster, member: &str) -> Result<String> {
    let members = &cluster.status.members;
    let found = (members.iter()).find(|it| it.name == member || it.has_id(member));
    found.map(|it| it.name.clone()).with_context(|| {
        let pods = Vec::from_iter(members.iter().map(|it| it.name.as_str()));
        format!(
            "{cluster} has no member {member:?}; name one of: {}",
            pods.join(", ")
        )
    })
}

/// Returns the pods that have data. A well leader comes first, because it has every acknowledged write.
pub(super) fn candidates(cluster: &RaftCluster) -> Result<Vec<String>> {
    ensure!(
        !cluster.is_stopped(),
        "{cluster} is stopped; start it with {}",
        cluster.start_command()
    );
    let survivors = cluster
        .status
        .recovery
        .iter()
        .flat_map(|recovery| &recovery.survivors);
    let mut names = Vec::from_iter(survivors.map(|survivor| survivor.pod.clone()));
    if names.is_empty() {
        // A learner may not have received the data yet.
        let mut voters = Vec::from_iter(cluster.status.members.iter().filter(|m| m.is_voter()));
        voters.sort_by_key(|m| {
            let is_leader = m.role == MemberRole::Leader;
            (
                !m.ready,
                m.problem.is_some(),
                m.slow_since.is_some(),
                !is_leader,
            )
        });
        names.extend(voters.iter().map(|member| member.name.clone()));
    }
    ensure!(
        !names.is_empty(),
        "{cluster} has no members yet; follow its start with {}",
        cluster.kubectl("raftery status", &[])
    );
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_pods_keep_their_positions() {
        let pods = |names: &str| Vec::from_iter(names.chars().map(String::from));
        for (present, expected) in [("cab", "abc"), ("bc", "cb"), ("dcba", "abcd")] {
            assert_eq!(keep_positions(&pods("abc"), pods(present)), pods(expected));
        }
    }
}

//! Chooses the pods for an import or a snapshot, and connects to them through the API server.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_backup::client::{Connection, Purpose};
use raftery_tls::HandshakeError;
use tokio::time::Instant;

use super::api::ClusterApi;
use super::credentials::Credentials;
use super::forward;
use super::freshness::Freshness;
use super::look::look_at;
use super::resource::RaftCluster;
use super::screen::Screen;
use crate::args::TargetArgs;
use crate::http::CLIENT_PORT;
use crate::progress::Progress;

/// A new RaftCluster may have to wait for its volumes and its image.
const FOUNDING_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Pods {
    /// The preferred one comes first. It is never empty.
    pub(crate) names: Vec<String>,
    api: ClusterApi,
    credentials: Credentials,
}

impl Pods {
    pub(crate) async fn find(
        name: &str,
        args: &TargetArgs,
        purpose: Purpose,
        program: &'static str,
        progress: &Progress,
    ) -> Result<Self> {
        let api = ClusterApi::connect(&args.kube, false)?;
        let screen = Screen::new(program, &args.kube);
        let adapt = |error: anyhow::Error| anyhow!(screen.adapt_commands(&format!("{error:#}")));
        let cluster = match purpose {
            Purpose::Import => await_founding(&api, name, progress).await.map_err(adapt)?,
            Purpose::Snapshot => api.list().await?.0.into_cluster(name)?,
        };
        let names = candidates(&cluster).map_err(adapt)?;
        let credentials = Credentials::load(&api, &cluster, &args.node).await;
        Ok(Self {
            names,
            api,
            credentials: credentials.map_err(adapt)?,
        })
    }

    pub(crate) async fn connect(&self, pod: &str, purpose: Purpose) -> Result<Connection> {
        connect(&self.api, &self.credentials, pod, purpose).await
    }
}

pub(super) async fn connect(
    api: &ClusterApi,
    credentials: &Credentials,
    pod: &str,
    purpose: Purpose,
) -> Result<Connection> {
    let Credentials { tls, hosts } = credentials;
    let scheme = if tls.is_some() { "https" } else { "http" };
    let mut first_error = None;
    for host in hosts {
        let url = format!("{scheme}://{host}:{CLIENT_PORT}").parse()?;
        let socket = api
            .port_forward(pod, CLIENT_PORT, forward::PROTOCOL)
            .await?;
        let (stream, task) = forward::open(socket).await?;
        let error = match Connection::open(stream, &url, tls.as_ref(), purpose).await {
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
    let has_served = cluster.condition("Writable", "True").is_some()
        || cluster.condition("Ready", "True").is_some();
    ensure!(
        cluster.spec.bootstrap.manual.is_some() && !has_served,
        "{cluster} does not wait for an import. Only a RaftCluster that is created with \
         `spec.bootstrap.manual: {{}}` does, with an operator of 0.5.0 or later"
    );
    ensure!(
        !freshness.lacks_operator(),
        "no operator attends to {cluster}. {}",
        freshness.remedy()
    );
    if let Some(stalled) = cluster.condition("Stalled", "True") {
        bail!("{cluster} has not started: {}", stalled.message);
    }
    Ok(false)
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
            let is_leader = m.role.as_deref() == Some("Leader");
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

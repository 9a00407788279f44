//! Runs the operator: leader election between its replicas, the controllers while this replica
//! leads, and an orderly shutdown.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kube::Api;
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::api::ClusterDefaults;
use crate::args::Args;
use crate::controller;
use crate::http::{self, HttpEndpoints};
use crate::kubernetes::{self, Election};
use crate::reconcile::Context;

/// Time limit for finishing running reconciliations, and for releasing the Lease.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the operator stopped with an error.
#[derive(Debug, Error)]
pub enum RunError {
    /// The configuration for the Kubernetes API is missing or invalid.
    #[error("cannot connect to the Kubernetes API server")]
    Connect(#[source] kube::Error),
    /// The address for health checks or metrics is not available.
    #[error("cannot listen on {address}")]
    Listen {
        /// Address from `--http-address` or `--metrics-address`.
        address: SocketAddr,
        /// The error of the operating system.
        #[source]
        source: std::io::Error,
    },
    /// A certificate or the key for the metrics is missing or invalid.
    #[error("cannot use the files in --metrics-tls-dir")]
    MetricsTls(#[source] raftery_tls::Error),
    /// A default for new clusters breaks a rule of the RaftCluster.
    #[error("--cluster-defaults is invalid")]
    Defaults(#[source] anyhow::Error),
    /// The controllers never end by themselves.
    #[error("the controllers stopped unexpectedly; see the log for the cause")]
    ControllersEnded,
}

/// Runs the operator until `stop` is cancelled.
pub async fn run(args: Args, stop: CancellationToken) -> Result<(), RunError> {
    let defaults = args.defaults.read().map_err(RunError::Defaults)?;
    let endpoints = HttpEndpoints::default();
    let _servers = serve(&args, &endpoints).await?;
    take_part(&args, defaults, &endpoints, &stop).await
}

/// Serves health checks and metrics until the result is dropped.
async fn serve(args: &Args, endpoints: &HttpEndpoints) -> Result<JoinSet<()>, RunError> {
    let mut servers = JoinSet::new();
    let probes = listen(args.http_address).await?;
    let router = endpoints.probes_router(args.metrics_on_probe_port);
    servers.spawn(http::serve(probes, None, router));
    let metrics = listen(args.metrics_address).await?;
    let tls = args.metrics_tls_dir.as_deref().map(http::load_tls);
    let tls = tls.transpose().map_err(RunError::MetricsTls)?;
    servers.spawn(http::serve(metrics, tls, endpoints.metrics_router()));
    Ok(servers)
}

/// In a pod, a socket on `[::]` also takes IPv4. So `0.0.0.0` serves both versions if there is IPv6.
async fn listen(address: SocketAddr) -> Result<TcpListener, RunError> {
    if address.ip().is_unspecified()
        && let Ok(both) = TcpListener::bind((Ipv6Addr::UNSPECIFIED, address.port())).await
    {
        return Ok(both);
    }
    let bound = TcpListener::bind(address).await;
    bound.map_err(|source| RunError::Listen { address, source })
}

/// Takes part in the leader election, and releases the Lease at the end.
async fn take_part(
    args: &Args,
    defaults: ClusterDefaults,
    endpoints: &HttpEndpoints,
    stop: &CancellationToken,
) -> Result<(), RunError> {
    let (mut election, context) = connect(args, defaults, endpoints).await?;
    let mut result = Ok(());
    while result.is_ok() && !stop.is_cancelled() {
        info!(
            version = env!("CARGO_PKG_VERSION"),
            "waiting to become the operator's leader"
        );
        let elected = election.run_until(|leads| {
            endpoints.set_ready();
            leads
        });
        if stop.run_until_cancelled(elected).await.is_none() {
            break;
        }
        result = lead(args, &context, endpoints, &mut election, stop).await;
    }
    match tokio::time::timeout(STOP_TIMEOUT, election.release()).await {
        Ok(Ok(())) => info!("stopped"),
        Ok(Err(error)) => warn!(%error, "cannot release the operator's Lease"),
        Err(_) => warn!("releasing the operator's Lease took too long"),
    }
    result
}

async fn connect(
    args: &Args,
    defaults: ClusterDefaults,
    endpoints: &HttpEndpoints,
) -> Result<(Election, Context), RunError> {
    let metrics = Arc::clone(endpoints.metrics());
    let client = kubernetes::connect(Arc::clone(&metrics))
        .await
        .map_err(RunError::Connect)?;
    let namespace = args
        .lease_namespace
        .as_deref()
        .unwrap_or(client.default_namespace());
    let replica = args.identity.as_deref().unwrap_or("raftery-operator");
    let election = Election::new(
        Api::namespaced(client.clone(), namespace),
        args.lease_name.clone(),
        // The suffix distinguishes a restarted container from the one that held the Lease before.
        format!("{replica}-{:08x}", fastrand::u32(..)),
        Duration::from_secs(args.lease_seconds),
        &args.watch_namespaces,
    );
    let context = Context {
        installation: format!("{namespace}/{}", args.lease_name),
        replica: replica.to_owned(),
        client: kubernetes::fence(client, election.deadline.clone()),
        lease: election.deadline.clone(),
        images: args.images.clone(),
        monitoring: args.monitoring.clone(),
        defaults,
        fleet: Arc::default(),
        teams: Arc::default(),
        rollouts_max: args.max_concurrent_rollouts,
        metrics,
    };
    Ok((election, context))
}

/// Runs the controllers until `stop` is cancelled or another replica has taken over.
async fn lead(
    args: &Args,
    context: &Context,
    endpoints: &HttpEndpoints,
    election: &mut Election,
    stop: &CancellationToken,
) -> Result<(), RunError> {
    info!("this replica is the operator's leader");
    endpoints.set_is_leader(true);
    let mut controllers = tokio::spawn(controller::run(
        context.clone(),
        args.watch_namespaces.clone(),
        endpoints.clone(),
        stop.clone(),
    ));
    let overdue = async {
        stop.cancelled().await;
        tokio::time::sleep(STOP_TIMEOUT).await;
    };
    tokio::select! {
        () = election.run_until(|leads| !leads) => warn!("another replica has taken over"),
        () = overdue => warn!("running reconciliations did not finish in time"),
        _ = &mut controllers => if !stop.is_cancelled() {
            return Err(RunError::ControllersEnded);
        },
    }
    controllers.abort();
    endpoints.set_is_leader(false);
    Ok(())
}

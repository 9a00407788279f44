//! Runs a node: opens its data, serves its ports, obtains an identity if it has none, and shuts down.

use std::future::Future;
use std::sync::Arc;

use raftery_api::{AcceptLoop, BootstrapInfo, NodeTls, Port, ServiceRouter, SocketFile};
use raftery_config::{ClusterStart, NodeConfig};
use raftery_fs::{RealFs, path_error};
use raftery_login::JwtKeys;
use raftery_replica::data::arrival::Arrival;
use raftery_replica::data::foreign_data;
use raftery_replica::data::kept_overrides;
use raftery_replica::data::marker;
use raftery_replica::data::set_aside;
use raftery_replica::error::StartError;
use raftery_replica::handle::{ComparedData, Handle};
use raftery_replica::identity::{AssignError, Assignment};
use raftery_replica::metrics::Metrics;
use raftery_replica::moved::MovedMember;
use raftery_replica::start::{self, MemberTasks, OpenedData};
use raftery_replica::transport::PeerConnector;
use raftery_replica::{ExitReason, RunningMember, reserve, volume};
use raftery_wal::WalIdentity;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use crate::error::RunError;
use crate::first_start::FirstStart;
use crate::roster::Roster;
use crate::{
    bootstrap, conversion, first_start, import, open_files, rejoin, restored, stale_flags, systemd,
};

/// Identities that the operator assigns through the admin service, each with a channel for the answer.
type AssignmentQueue = mpsc::Receiver<(Assignment, oneshot::Sender<Result<(), AssignError>>)>;

/// What the process does after the node has stopped in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AfterStop {
    Exit,
    /// The next start recovers the member, or restores damaged values from the log.
    StartAgain,
}

/// Reports the harmful overrides that are in use as a fault in the member's status.
fn report_overrides(handle: &Handle) {
    let config = handle.config();
    let used = (config.kept_overrides.iter()).chain(&config.harmful_overrides);
    let texts = Vec::from_iter(used.map(|it| format!("{it}.")));
    if !texts.is_empty() {
        handle.view().raise_notice(
            "the configuration file is overridden unsafely",
            texts.join(" "),
        );
    }
}

/// Runs a node until `shutdown` is cancelled, the operator asks for a recovery, or the node fails.
pub(crate) async fn run(
    config: NodeConfig,
    shutdown: CancellationToken,
) -> Result<AfterStop, RunError> {
    let mut roster = Roster::default();
    match Box::pin(run_node(config.clone(), shutdown, &mut roster)).await {
        Ok(after) => Ok(after),
        Err(error) => Err(rejoin::advise(error, &config, roster).await),
    }
}

/// Leaves the last known members in `roster` if the member has run.
async fn run_node(
    mut config: NodeConfig,
    shutdown: CancellationToken,
    roster: &mut Roster,
) -> Result<AfterStop, RunError> {
    let jwt = JwtKeys::load(&config.auth)?;
    volume::fit_segments(&mut config);
    set_aside::run_if_ordered(&RealFs, &config).map_err(RunError::DataDir)?;
    let adopted = restored::adopt(&config).await?;
    foreign_data::check(&RealFs, &config)?;
    reserve::make_room_to_start(&RealFs, &config.data_dir)
        .map_err(path_error("make room in", &config.data_dir))
        .map_err(RunError::DataDir)?;
    conversion::convert_old_data(&config)?;
    // The log is opened before any port. Otherwise a node with data would look blank for a moment, and
    // the operator would replace a member that has lost nothing.
    let log = start::open_wal(&config)?;
    if log.is_none() {
        foreign_data::check_no_store(&RealFs, &config)?;
    }
    let first = async {
        match adopted {
            Some(first) => Ok(first),
            None => first_start::check(&config, log.is_some()).await,
        }
    };
    let Some(first) = shutdown.run_until_cancelled(first).await.transpose()? else {
        return Ok(AfterStop::Exit);
    };
    // Peers that found a cluster with this node must pass its check of their certificates.
    config.start = first.config.start.clone();
    let incarnation = raftery_replica::data::incarnation::load_or_create(
        &RealFs,
        &config.data_dir,
        log.is_some(),
    )
    .map_err(RunError::DataDir)?;
    let start_number = kept_overrides::begin_start(&config.data_dir);
    // Nobody follows etcd's runbooks on the operator's volumes.
    if config.start != ClusterStart::Managed {
        marker::renew(&RealFs, &config.data_dir, log.is_none());
    }
    let info = BootstrapInfo::new(&config, incarnation);
    if let Some((_, recovered)) = &log {
        bootstrap::publish_origin(&config, incarnation, recovered.identity.cluster_id, &info);
    }
    let tls = NodeTls::load(&config)?;
    let _reloading = AbortOnDropHandle::new(tokio::spawn(tls.clone().reload_regularly()));
    let peers = PeerConnector::new(&config, tls.peer.as_ref().map(|port| port.tls.clone()))
        .with_server_name(first.peer_server_name.clone());
    let metrics = Arc::new(Metrics::new());
    let (assignments, mut assignments_in) = mpsc::channel(1);
    let handle = Handle::new(config.clone(), incarnation, metrics, assignments);
    report_overrides(&handle);
    let announcing = tls.clone().announce_regularly(handle.clone());
    let _announcing = AbortOnDropHandle::new(tokio::spawn(announcing));
    let following = tls.clone().follow_members(handle.clone());
    let _following = AbortOnDropHandle::new(tokio::spawn(following));
    let old_lineage = log.as_ref().map(|(_, it)| it.identity.lineage);
    let data = log.map(|log| OpenedData::open(&config, log)).transpose()?;
    // Tokio panics if it has no blocking thread and can't start one. So it gets one before the member's own threads
    // start, which fail with an error. The measuring of the volume then keeps it.
    let _ = tokio::task::spawn_blocking(|| ()).await;
    let mut _locked_copy = None;
    let resumed = match data {
        Some(data) => match data.moved(&config) {
            Some(moved) => {
                report_move(&config, &moved);
                handle.membership().set_moved(moved);
                _locked_copy = Some(data);
                None
            }
            None => Some(start_member(&config, data, &peers, &handle)?),
        },
        None => None,
    };
    if let Some((running, _)) = &resumed
        && config.force_new_cluster
        && old_lineage != Some(running.me.lineage)
    {
        report_kept_revision(&config, running).await;
    }

    let mut client_port = ServedPorts::default();
    let mut other_ports = ServedPorts::default();
    let served = (&mut client_port, &mut other_ports);
    serve(&config, &info, &handle, &tls, jwt, served)?;
    kept_overrides::finish_start(&config, start_number);
    let membership = handle.membership();
    let stop = async {
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = membership.recovery_recorded() => {}
        }
    };
    tokio::pin!(stop);
    let started = match (resumed, membership.moved()) {
        (Some(started), _) => Some(started),
        (None, Some(moved)) => tokio::select! {
            () = answer_assignments(moved.identity, &mut assignments_in) => None,
            () = &mut stop => None,
        },
        (None, None) => tokio::select! {
            started = start_blank((&config, &first), &info, &peers, &handle, &mut assignments_in) => {
                Some(started?)
            }
            () = &mut stop => None,
        },
    };
    let result = match started {
        Some((running, mut tasks)) => {
            let is_source = first.source.as_ref().is_some_and(|it| it.is_in_data_dir);
            Arrival::note(&config.data_dir, is_source);
            if !handle.is_managed() {
                let notices = stale_flags::watch(handle.clone(), peers.clone());
                tasks.others.push(tokio::spawn(notices));
                let rivals = bootstrap::report_rivals(handle.clone(), peers, info);
                tasks.others.push(tokio::spawn(rivals));
                tasks
                    .others
                    .push(tokio::spawn(import::run(handle.clone(), first.source)));
            }
            // The member still takes part in the cluster while its clients' last requests finish.
            let finish_requests = async {
                stop.await;
                info!("shutting down: transferring leadership and finishing requests");
                handle.membership().announce_stop();
                handle.membership().hand_over_leadership().await;
                client_port.stop().await;
            };
            supervise(&running, tasks, assignments_in, finish_requests).await
        }
        None => Ok(()),
    };
    *roster = Roster::of(&handle);
    client_port.stop().await;
    other_ports.stop().await;
    // A signal ends the process even if it came after the request for recovery, which stays on the disk.
    result.map(|()| match shutdown.is_cancelled() {
        true => AfterStop::Exit,
        false => AfterStop::StartAgain,
    })
}

/// A forced start has applied the whole log, and the bump last.
async fn report_kept_revision(config: &NodeConfig, running: &RunningMember) {
    let revision = running.read_state().await.store.revision();
    // An unfinished import is not bumped.
    let kept = match revision.saturating_sub_unsigned(config.import.bump_revision) {
        ..=0 => revision,
        before_bump => before_bump,
    };
    warn!(
        "--force-new-cluster: this member keeps the writes up to revision {kept}. Later writes that only other members \
         had are lost"
    );
}

fn report_move(config: &NodeConfig, moved: &MovedMember) {
    warn!(
        member = %moved.identity.member_id,
        from = moved.from,
        to = config.initial_advertise_peer_urls.join(","),
        last = %moved.last,
        "this member's data is a copy from another address. It contacts no peer and serves no client until the \
         operator recovers the cluster from the best copy"
    );
}

/// Ports that are being served.
#[derive(Default)]
struct ServedPorts {
    /// Dropped before the tasks, which own the sockets.
    socket_files: Vec<SocketFile>,
    unstarted: Vec<AcceptLoop>,
    tasks: JoinSet<()>,
    stop_signal: CancellationToken,
}

impl ServedPorts {
    fn add(&mut self, port: &Port<'_, ServiceRouter>, metrics: &Metrics) -> Result<(), RunError> {
        let files = ServiceRouter::bind(port, metrics, &mut self.unstarted, &self.stop_signal)?;
        self.socket_files.extend(files);
        Ok(())
    }

    /// Accepts no more requests. Returns when the running ones are answered or have used up their grace
    /// period.
    async fn stop(&mut self) {
        self.socket_files.clear();
        self.stop_signal.cancel();
        while self.tasks.join_next().await.is_some() {}
    }
}

/// Binds all ports and serves them. The ports for clients are separate, since they close first.
fn serve(
    config: &NodeConfig,
    info: &BootstrapInfo,
    handle: &Handle,
    tls: &NodeTls,
    jwt: Option<JwtKeys>,
    (client_port, other_ports): (&mut ServedPorts, &mut ServedPorts),
) -> Result<(), RunError> {
    let peers = ServiceRouter::new(raftery_api::peer_router(handle.clone(), info.clone()));
    let gateway =
        |router: fn(Handle, NodeTls) -> _| ServiceRouter::new(router(handle.clone(), tls.clone()));
    let admin = gateway(raftery_api::admin_router);
    let metrics = gateway(raftery_api::metrics_router);
    let probes = gateway(raftery_api::probe_router);
    let clients = raftery_api::client_service_router(handle.clone(), tls.clone(), jwt);
    let http = clients.for_http_port();
    let http_urls = &config.listen_client_http_urls;
    let limits = open_files::connection_limits(config);
    let connections_max = limits.others;
    let port = |purpose, urls, tls, services| Port {
        purpose,
        urls,
        tls: Option::as_deref(tls),
        services,
        connections_max,
        keeps_connections: true,
    };
    let peer_urls = match handle.membership().moved() {
        Some(_) => &[][..],
        None => &config.listen_peer_urls,
    };
    for port in [
        port("peer", peer_urls, &tls.peer, peers),
        port("admin", &config.listen_admin_urls, &tls.admin, admin),
        port("metrics", &config.listen_metrics_urls, &tls.client, metrics),
        Port {
            connections_max: connections_max.div_ceil(open_files::PROBE_PORT_DIVISOR),
            keeps_connections: false,
            ..port("probe", &config.listen_probe_urls, &None, probes)
        },
    ] {
        other_ports.add(&port, handle.metrics())?;
    }
    for port in [
        port("client-http", http_urls, &tls.client, http),
        port("client", &config.listen_client_urls, &tls.client, clients),
    ] {
        let port = Port {
            connections_max: limits.clients,
            ..port
        };
        client_port.add(&port, handle.metrics())?;
    }
    // No port answers before all are bound, so a client that a probe or the operator sends here is not refused.
    for ports in [other_ports, client_port] {
        for accept_loop in ports.unstarted.drain(..) {
            ports.tasks.spawn(accept_loop);
        }
    }
    Ok(())
}

/// Starts the member from its data and makes it available to the services.
fn start_member(
    config: &NodeConfig,
    data: OpenedData,
    peers: &PeerConnector,
    handle: &Handle,
) -> Result<(Arc<RunningMember>, MemberTasks), RunError> {
    let (running, mut tasks) = start::start(
        config,
        data,
        handle.metrics(),
        peers,
        handle.client_memory(),
    )?;
    // This can't fail: a process starts its member only once.
    let _ = handle.running_cell().set(Arc::clone(&running));
    handle.membership().recall_last_recovery();
    tasks
        .others
        .push(tokio::spawn(raftery_api::monitor_memory(handle.clone())));
    let report_load = handle.clone().report_client_load();
    tasks.others.push(tokio::spawn(report_load));
    let own = handle.clone();
    let report_urls = async move { own.membership().report_stale_peer_urls().await };
    tasks.others.push(tokio::spawn(report_urls));
    (tasks.others).push(tokio::spawn(handle.clone().respond_to_damage()));
    (tasks.others).push(tokio::spawn(handle.clone().ask_for_log_reports()));
    (tasks.others).push(tokio::spawn(handle.clone().follow_volume_status()));
    for (period, data) in [
        (config.corrupt_check_time, ComparedData::Newest),
        (config.compact_hash_check_time, ComparedData::Compacted),
    ] {
        if let Some(period) = period {
            let handle = handle.clone();
            let compare = async move { handle.compare_members_regularly(period, data).await };
            tasks.others.push(tokio::spawn(compare));
        }
    }
    Ok((running, tasks))
}

/// Obtains an identity for a blank node, then starts the member.
async fn start_blank(
    (config, first): (&NodeConfig, &FirstStart),
    info: &BootstrapInfo,
    peers: &PeerConnector,
    handle: &Handle,
    assignments: &mut AssignmentQueue,
) -> Result<(Arc<RunningMember>, MemberTasks), RunError> {
    let incarnation = handle.incarnation();
    let start_from_log = || {
        let log = start::open_wal(config)?.ok_or_else(|| RunError::File {
            path: start::wal_dir(config).display().to_string(),
            source: std::io::ErrorKind::NotFound.into(),
        })?;
        start_member(config, OpenedData::open(config, log)?, peers, handle)
    };
    if config.start != ClusterStart::Managed {
        bootstrap::find_identity((&first.config, first.beginning), incarnation, peers, info)
            .await?;
        return start_from_log();
    }
    info!(
        incarnation = format!("{incarnation:x}"),
        "no data found: waiting for the operator to assign an identity"
    );
    loop {
        let Some((assignment, reply)) = assignments.recv().await else {
            return std::future::pending().await;
        };
        if let Err(refused) = bootstrap::check_assignment(config, incarnation, &assignment) {
            let _ = reply.send(Err(refused));
            continue;
        }
        if let Err(error) = bootstrap::write_assignment(config, incarnation, assignment) {
            let _ = reply.send(Err(AssignError::Write(error.to_string())));
            return Err(error);
        }
        let started = start_from_log()?;
        // If the operator has stopped waiting, it assigns the same identity again, which succeeds.
        let _ = reply.send(Ok(()));
        return Ok(started);
    }
}

/// Runs the member until `shutdown` resolves or one of its tasks ends.
async fn supervise(
    running: &Arc<RunningMember>,
    mut tasks: MemberTasks,
    mut assignments: AssignmentQueue,
    shutdown: impl Future<Output = ()>,
) -> Result<(), RunError> {
    tokio::pin!(shutdown);
    let mut is_applying = true;
    let mut is_ready = false;
    let me = WalIdentity {
        cluster_id: running.me.cluster_id,
        lineage: running.me.lineage,
        member_id: running.me.id,
    };
    let ended = loop {
        tokio::select! {
            ready = &mut tasks.ready, if !is_ready => {
                is_ready = true;
                if ready? {
                    systemd::notify_ready();
                }
            }
            ended = &mut tasks.driver => break ended?,
            applied = &mut tasks.apply, if is_applying => {
                // Applying stops early only if an entry can't be applied. The process must end then.
                applied?.map_err(StartError::State)?;
                is_applying = false;
            }
            () = &mut shutdown => {
                running.stop();
                break (&mut tasks.driver).await?;
            }
            Some((assignment, reply)) = assignments.recv() => {
                let _ = reply.send(check_same_identity(me, assignment));
            }
        }
    };
    if is_applying {
        // Clients that wait for a committed entry still get their answer.
        tasks.apply.await?.map_err(StartError::State)?;
    }
    drop(tasks.maintenance);
    tasks.ready.abort();
    for task in tasks.others {
        task.abort();
    }
    match ended {
        ExitReason::Stopped => Ok(()),
        ExitReason::Removed => Err(RunError::Removed),
        ExitReason::LineageEnded => Err(RunError::LineageEnded),
        // The process must end, since entries that may not be synced must not be acknowledged.
        ExitReason::WalFailed(failure) => Err(StartError::Wal(failure).into()),
        ExitReason::StateFailed(failure) => Err(StartError::State(failure).into()),
    }
}

/// Answers assignments for a node that has an identity and runs no member. Never completes.
async fn answer_assignments(me: WalIdentity, assignments: &mut AssignmentQueue) {
    while let Some((assignment, reply)) = assignments.recv().await {
        let _ = reply.send(check_same_identity(me, assignment));
    }
    std::future::pending::<()>().await;
}

/// Assigning is idempotent: a node that has an identity accepts the same one again, and no other.
fn check_same_identity(me: WalIdentity, assignment: Assignment) -> Result<(), AssignError> {
    let same = assignment.cluster_id == me.cluster_id
        && assignment.lineage == me.lineage
        && assignment.member_id == me.member_id;
    if same {
        return Ok(());
    }
    Err(AssignError::NotBlank {
        member: me.member_id.0,
        cluster: me.cluster_id,
    })
}

#[cfg(test)]
mod run_test;

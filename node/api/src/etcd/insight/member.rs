//! Describes a member, and how it sees the others.

use std::time::Duration;

use raftery_behaviour::Obstacle;
use raftery_config::VERSION;
use raftery_proto::insight as pb;
use raftery_replica::availability::Availability;
use raftery_replica::client::Client;
use raftery_replica::error::RequestError;
use raftery_replica::handle::Handle;
use raftery_replica::transport::ConnectionFailure;

use super::recorder::{self, Recorder, shedding};
use crate::journal::unix_ms;
use crate::server::tls::NodeTls;
use crate::{process, quarantine};

/// `raftery status` waits 3 s for a member. A later response would look like a fault between the two.
const CONFIRMATION_TIMEOUT_MAX: Duration = Duration::from_millis(2_500);

/// Answers even if no majority confirms the leader.
pub(super) async fn describe(
    client: &Client,
    tls: &NodeTls,
    recorder: &Recorder,
) -> Result<pb::MemberResponse, RequestError> {
    let handle = client.handle();
    let confirmed = tokio::time::timeout(
        CONFIRMATION_TIMEOUT_MAX.min(handle.view().health_read_timeout()),
        handle.linearizable_barrier(),
    );
    let has_quorum = handle.has_leader() && matches!(confirmed.await, Ok(Ok(())));
    let raft = handle.status().ok_or_else(|| handle.not_running())?;
    let (overview, progress) = (handle.view().local_overview()?, handle.view().progress());
    let (store, ledger) = (
        handle.view().store_status().await,
        handle.view().ledger_status().await,
    );
    let members = overview.members.into_iter().map(|(id, record)| pb::Peer {
        id: id.0,
        name: record.name,
        client_urls: record.client_urls,
        peer_urls: record.peer_urls,
        is_learner: overview.learners.contains(&id),
        standing: ledger
            .scores
            .get(&id.0)
            .map(|(score, verdict)| pb::Standing {
                slow: score.slow(),
                fast: score.fast(),
                last_verdict: verdict.as_ref().map(|verdict| pb::Verdict {
                    member: id.0,
                    points: verdict.points,
                    reason: verdict.reason.name().to_owned(),
                }),
            }),
        shedding: shedding(handle).filter(|_| id == raft.id),
        round_trip_micros: (handle.view().round_trip(id))
            .filter(|_| handle.view().is_connected_to(id))
            .map(|took| took.as_micros() as u64),
        clock_offset_ms: handle.view().clock_offset_ms(id),
        connection_failure: handle.view().connection_failure(id).map(connection_failure),
        progress: (progress.iter().find(|it| it.id == id && id != raft.id)).map(|it| {
            pb::Progress {
                lag_entries: raft.last_index.0.saturating_sub(it.matched),
                is_active: it.active,
            }
        }),
    });
    let alarms = overview.alarms.affecting(raft.id);
    let (recent, recent_failures) = recorder.recent();
    let certificates = certificates(tls);
    let (volume, export) = (handle.volume_status(), handle.view().export_status());
    Ok(pb::MemberResponse {
        cluster_id: handle.header().cluster_id,
        lineage: handle.lineage(),
        id: raft.id.0,
        version: VERSION.to_owned(),
        leader: raft.leader.map_or(0, |leader| leader.0),
        term: raft.term.0,
        has_quorum,
        is_open: handle.is_open(),
        is_sealed: handle.imports().is_sealed().await,
        is_serving: handle.availability() == Availability::Serving,
        commit_index: raft.commit.0,
        revision: store.revision,
        compact_revision: store.compact_revision,
        keys: store.keys,
        total_bytes: handle.view().db_bytes(),
        live_bytes: store.live_bytes,
        quota_bytes: handle.quota_bytes(),
        volume_bytes: handle
            .view()
            .volume()
            .map_or(0, |volume| volume.total_bytes),
        volume_free_bytes: handle.view().volume().map_or(0, |volume| volume.free_bytes),
        alarms: alarms.iter().map(|alarm| alarm.kind.to_string()).collect(),
        export: ledger.mongodb.then(|| pb::Export {
            pending: ledger.pending,
            lost: ledger.lost,
            error: export.last_error.unwrap_or_default(),
            warning: export.warning.unwrap_or_default(),
        }),
        members: members.collect(),
        membership: membership(handle).await,
        window_ms: handle.scoring().await.window_ms,
        process: Some(describe_process(handle, &certificates, recorder)),
        former_members: recorder.former_members(),
        recent: Some(recent),
        recent_failures,
        last_term: raft.last_term.0,
        last_index: raft.last_index.0,
        all_alarms: recorder::alarms(handle),
        certificates,
        quarantined: quarantine::describe(handle.divergence(), raft.id),
        is_rolled_back: raft.rolled_back.is_some(),
        is_waiting_copy: volume.is_waiting_copy,
        awaited_members: volume.awaited.iter().map(|id| id.0).collect(),
        missing_writes: volume.missing.map(|it| pb::MissingWrites {
            holder: it.holder.0,
            index: it.entry.index.0,
            is_overwritten: it.is_overwritten,
        }),
        lost_values: handle.lost_values(),
        stored_memory: Some(handle.view().stored_memory()),
        versions: Some(handle.versions()),
        skips_peer_names: (handle.config().tls.peer.as_ref())
            .is_some_and(|port| port.requires_client_certificate && !port.verifies_client_address),
        notices: handle.view().notices(),
        lost_keys: client.lost_keys(),
        recent_verdicts: Vec::new(),
        given_up_members: handle.given_up_members(),
        name: handle.config().name.clone(),
        advertised_peer_urls: handle.config().initial_advertise_peer_urls.clone(),
        data_dir: (std::path::absolute(&handle.config().data_dir).ok())
            .filter(|_| !handle.is_managed())
            .map(|path| path.display().to_string())
            .unwrap_or_default(),
    })
}

async fn membership(handle: &Handle) -> Option<pb::Membership> {
    let state = handle.running_cell().get()?.read_state().await;
    let membership = &state.cluster.membership;
    Some(pb::Membership {
        members: membership.members().map(|id| id.0).collect(),
        removed: membership.removed.iter().map(|id| id.0).collect(),
    })
}

fn connection_failure(failure: ConnectionFailure) -> pb::ConnectionFailure {
    use pb::connection_failure::Obstacle as Known;
    // The name of a new pod resolves late, so its port seems to be blocked for a while.
    let obstacle = match failure.obstacle {
        Some(Obstacle::Certificate) => Known::Certificate,
        _ if failure.is_planned => Known::PlannedStop,
        Some(Obstacle::BlockedPort) => Known::BlockedPort,
        None => Known::Unspecified,
    };
    pb::ConnectionFailure {
        obstacle: obstacle.into(),
        error: failure.error,
        for_ms: failure.since.elapsed().as_millis() as u64,
    }
}

fn certificates(tls: &NodeTls) -> Vec<pb::Certificate> {
    Vec::from_iter(tls.ports().filter_map(|port| {
        let status = port.tls.status();
        let certificate = port.first_to_expire()?;
        Some(pb::Certificate {
            port: port.name.to_owned(),
            not_before_unix_ms: unix_ms(certificate.not_before),
            not_after_unix_ms: unix_ms(certificate.not_after),
            reload_error: status.error.unwrap_or_default(),
        })
    }))
}

fn describe_process(
    handle: &Handle,
    certificates: &[pb::Certificate],
    recorder: &Recorder,
) -> pb::Process {
    let port = &recorder.counters.client_port;
    pb::Process {
        uptime_seconds: recorder.started.elapsed().as_secs(),
        resident_bytes: process::resident_bytes(),
        certificate_expiry_unix_ms: certificates.iter().map(|it| it.not_after_unix_ms).min(),
        memory_limit_bytes: process::memory_limit_bytes(),
        anonymous_bytes: process::anonymous_bytes(),
        connections: port.connections.get().cast_unsigned(),
        connections_max: Some(port.connections_max.get().cast_unsigned()).filter(|max| *max > 0),
        pending_sync_micros: handle.view().pending_sync().as_micros() as u64,
    }
}

//! The page of metrics: those that components count, and those that are read from the node's state for each page.

mod process;

use std::time::Instant;

use bytes::Bytes;
use raftery_config::{ETCD_CLUSTER_VERSION, ETCD_VERSION, VERSION};
use raftery_raft::{MemberId, RoleKind};
use raftery_replica::availability::Availability;
use raftery_replica::handle::Handle;
use raftery_replica::metrics::{Counter, FloatCounter, FloatGauge, Gauge, Info, Metrics};
use raftery_state::AlarmKind;
use raftery_state::auth::{Login, Need};

pub(super) use self::process::STARTED_UNIX_S;
use crate::server::tls::NodeTls;

/// So many clients have series of their own.
const CLIENTS_MAX: usize = 20;

pub(super) async fn metrics_page(handle: Handle, tls: NodeTls, scraper: Login) -> Bytes {
    let page = Metrics::new();
    for port in tls.ports() {
        port.update_metrics(&page);
    }
    process::read(&page);
    read_versions(&page, &handle);
    read_raft(&page, &handle);
    read_store(&page, &handle).await;
    read_prefix_quotas(&page, &handle).await;
    read_ledger(&page, &handle).await;
    read_clients(&page, &handle, &scraper);
    (handle.metrics().encode() + &page.encode()).into()
}

#[rustfmt::skip]
fn read_versions(page: &Metrics, handle: &Handle) {
    page.register("raftery_build", "The version of this binary", Info::new(vec![("version", VERSION)]));
    let (minor, _) = ETCD_CLUSTER_VERSION.rsplit_once('.').unwrap_or_default();
    let id = format!("{:x}", handle.header().member_id);
    for (name, help, label) in [
        ("etcd_server_version", "The version of the etcd API that this binary serves", ("server_version", ETCD_VERSION)),
        ("etcd_cluster_version", "The minor version of the etcd API that this binary serves", ("cluster_version", minor)),
        ("etcd_server_id", "The ID of this member", ("server_id", &id)),
    ] {
        page.labelled::<Gauge>(name, help, &[label]).set(1);
    }
    let version = if handle.status().is_some() { handle.view().cluster_version().0 } else { 0 };
    page.set("raftery_cluster_version", "The cluster version: which kinds of log entries and scoring rules are in use", version);
    page.set("raftery_upgrade_trial_seconds", "How long this member has run a release that supports a higher cluster version than the present one, else 0", handle.time_in_trial().as_secs());
}

#[rustfmt::skip]
fn read_raft(page: &Metrics, handle: &Handle) {
    let status = handle.status();
    let raft = status.as_ref();
    let has_role = |role| raft.is_some_and(|raft| raft.role == role);
    page.set("etcd_server_has_leader", "1 if a leader is known", raft.is_some_and(|raft| raft.leader.is_some()));
    page.set("etcd_server_is_leader", "1 if this member is the leader", has_role(RoleKind::Leader));
    page.set("etcd_server_is_learner", "1 if this member is a learner", has_role(RoleKind::Learner));
    page.add("etcd_server_proposals_committed", "The commit index", raft.map_or(0, |raft| raft.commit.0));
    page.add("etcd_server_proposals_applied", "The applied index", raft.map_or(0, |raft| raft.applied.0));
    page.set("raftery_term", "The term", raft.map_or(0, |raft| raft.term.0));
    page.set("raftery_log_last_term", "The term of the last entry in the log", raft.map_or(0, |raft| raft.last_term.0));
    page.set("raftery_log_last_index", "The index of the last entry in the log", raft.map_or(0, |raft| raft.last_index.0));
    let is_caught_up = raft.is_some() && handle.availability() == Availability::Serving;
    page.set("raftery_caught_up", "1 if this member has caught up with its cluster and keeps up, else 0", is_caught_up);
    page.set("raftery_member_quarantined", "1 if this member's history has diverged from the cluster's, so that it serves no keys", handle.divergence().is_some());
    page.set("raftery_member_missing_writes", "1 if this member can prove that acknowledged writes are missing, because volumes were restored", handle.volume_status().missing.is_some());
    page.set("raftery_member_rolled_back", "1 while this member cannot vote, because its data was restored from an older copy", raft.is_some_and(|raft| raft.rolled_back.is_some()));
    let alarms = handle.alarms().affecting(MemberId(handle.header().member_id));
    for kind in [AlarmKind::NoSpace, AlarmKind::Corrupt] {
        let is_raised: Gauge = page.labelled("raftery_alarm", "1 while an alarm affects this member", &[("alarm", &kind.to_string())]);
        is_raised.set(alarms.iter().any(|alarm| alarm.kind == kind).into());
    }
}

#[rustfmt::skip]
async fn read_store(page: &Metrics, handle: &Handle) {
    let store = handle.view().store_status().await;
    page.set("etcd_mvcc_db_total_size_in_bytes", "Bytes of keys and values with their history", handle.view().db_bytes());
    page.set("etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes of keys and values with their history; equals the total size, because no defragmentation is needed", handle.view().db_bytes());
    page.set("etcd_server_quota_backend_bytes", "Bytes of keys and values at which puts are refused", handle.quota_bytes());
    page.set("raftery_store_live_bytes", "Bytes of keys and values that no compaction can free", store.live_bytes);
    page.set("raftery_store_file_bytes", "Size of the store's files, including records that wait to be reclaimed", handle.view().store_file_bytes());
    let memory = handle.view().stored_memory();
    page.set("raftery_stored_memory_bytes", "Memory of the index, the leases and the users", memory.bytes);
    page.set("raftery_stored_memory_live_bytes", "Stored memory that no compaction can free", memory.live_bytes);
    page.set("raftery_stored_memory_max_bytes", "Stored memory at which new keys are refused; 0 if no voter has a memory limit", memory.bytes_max);
    page.set("raftery_stored_memory_full", "1 while new keys and leases are refused for lack of memory", memory.is_full);
    page.set("etcd_debugging_mvcc_keys_total", "Number of keys that exist", store.keys);
    page.set("etcd_debugging_mvcc_current_revision", "The newest revision", store.revision);
    page.set("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction", store.compact_revision);
    page.add("etcd_mvcc_put", "Number of puts that this member has applied", store.operations.puts);
    page.add("etcd_mvcc_delete", "Number of deletes that this member has applied", store.operations.deletes);
    page.add("etcd_mvcc_txn", "Number of applied writes with more than one operation", store.operations.txns);
    page.add("etcd_mvcc_range", "Number of reads that this member has executed", store.operations.ranges + handle.reads().get());
    page.set("raftery_leases", "The leases that exist; a cluster may have 1,000,000", handle.view().lease_count());
    page.set("etcd_debugging_auth_revision", "The revision of users and roles", handle.with_auth(|auth| auth.revision()));
    if let Some(volume) = handle.view().volume() {
        page.set("raftery_volume_size_bytes", "Size of the file system with the data directory", volume.total_bytes);
        page.set("raftery_volume_free_bytes", "Free space in the file system with the data directory", volume.free_bytes);
    }
}

#[rustfmt::skip]
async fn read_prefix_quotas(page: &Metrics, handle: &Handle) {
    for usage in handle.prefix_quotas(1).await.unwrap_or_default() {
        let (rule, labels) = (&usage.rule, [("rule", &*usage.rule.name)]);
        let fill: FloatGauge = page.labelled("raftery_prefix_quota_fill_ratio", "The used fraction of a quota in its fullest prefix, by bytes or keys", &labels);
        // An empty prefix that a limit of 0 blocks must not fire an alert.
        let fullest = usage.prefixes.first().filter(|(_, used)| used.keys > 0);
        fill.set(fullest.map_or(0.0, |(_, used)| rule.fill_ratio(*used)));
        let refusals: Counter = page.labelled("raftery_prefix_quota_refusals", "Number of writes that this member has refused because of a quota by prefix", &labels);
        refusals.inc_by(handle.prefix_quota_refusals(&rule.name));
    }
}

#[rustfmt::skip]
async fn read_ledger(page: &Metrics, handle: &Handle) {
    let ledger = handle.view().ledger_status().await;
    let score = ledger.scores.get(&handle.header().member_id).map(|(score, _)| score);
    page.set("raftery_score", "This member's score, from -1000 to 1000: its long-term behaviour", score.map_or(0, |score| score.slow()));
    page.set("raftery_fast_score", "This member's slowness, from 1 to 100: how slow it is at present", score.map_or(0, |score| score.fast()));
    page.set("raftery_ledger_last_index", "Raft index of the newest batch of the ledger", ledger.last_index);
    page.set("raftery_ledger_exported_index", "Raft index of the newest batch that is known to be exported", ledger.exported_index);
    page.set("raftery_ledger_pending", "Number of ledger batches that wait for export", ledger.pending);
    page.set("raftery_ledger_export_configured", "1 if this member is configured to export the ledger to MongoDB", ledger.mongodb);
    page.set("raftery_ledger_export_failing", "1 while exporting the ledger fails", handle.view().export_status().last_error.is_some());
    page.set("raftery_ledger_lost", "Number of ledger batches that were dropped before their export", ledger.lost);
}

#[rustfmt::skip]
fn read_clients(page: &Metrics, handle: &Handle, scraper: &Login) {
    let all = handle.accounts().total();
    page.add("etcd_network_client_grpc_received_bytes", "Bytes received in client requests", all.received_bytes);
    page.add("etcd_network_client_grpc_sent_bytes", "Bytes sent in responses to clients", all.sent_bytes);
    // The other series name users and their addresses.
    let is_root = handle.with_auth(|auth| !auth.is_enabled() || auth.check(scraper, Need::Root).is_ok());
    if !is_root && *scraper != Login::Monitoring {
        return;
    }
    for client in handle.accounts().busiest(Instant::now(), CLIENTS_MAX) {
        let (labels, total) = ([("user", &*client.name.user), ("address", &*client.name.address)], client.total);
        for (name, help, value) in [
            ("raftery_client_requests", "Number of requests from each of the busiest clients", total.requests),
            ("raftery_client_received_bytes", "Bytes received in requests from each of the busiest clients", total.received_bytes),
            ("raftery_client_sent_bytes", "Bytes sent in responses to each of the busiest clients", total.sent_bytes),
        ] {
            page.labelled::<Counter>(name, help, &labels).inc_by(value);
        }
        let seconds: FloatCounter = page.labelled("raftery_client_request_seconds", "Duration of the unary requests from each of the busiest clients", &labels);
        seconds.inc_by(total.request_micros as f64 / 1e6);
    }
}

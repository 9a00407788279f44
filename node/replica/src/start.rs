//! Opens a member's log and state, and starts its tasks.

mod damaged_log;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use raftery_config::{ClusterStart, NodeConfig, ShedClients};
use raftery_driver::{Driver, DriverConfig, DriverParts, Input, request_timeout};
use raftery_export::ExportStatus;
use raftery_export::{ExportSettings, MongodbTls};
use raftery_fs::RealFs;
use raftery_raft::{
    HardState, LogIndex, MemberId, PROMISE_MAX, Raft, RaftConfig, RecoveredState, Status,
};
use raftery_state::{ClusterVersion, Leadership, LogRetention, StateError};
use raftery_store::StoreOptions;
use raftery_wal::{EvictedEntries, LogReader, Wal, WalEvent, WalWriter};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tracing::{info, warn};

use crate::background;
use crate::background::auto_compaction;
use crate::background::lease_expiry::revoke_expired_leases;
use crate::clock;
use crate::data::boot_id_key::BootIdKey;
use crate::data::boots;
use crate::data::boots::{Boot, PeerBoots};
use crate::data::identity::lineage_name;
use crate::data::identity::{LocalMember, random_id};
use crate::data::moved::MovedMember;
use crate::data::new_lineage::begin_lineage_if_forced;
use crate::data::playground;
use crate::data::quarantine::QuarantineFile;
use crate::data::recovery::{apply_committed, recover_if_requested};
use crate::data::reserve::{self, Reserve};
use crate::data::state_lock::{State, StateLock};
use crate::data::trial::OwnTrial;
use crate::data::volume;
pub use crate::data::volume::wal_dir;
use crate::data::volume_record::{VolumeRecord, birth_time};
use crate::error::{StartError, UnusableLog};
use crate::events::EventSender;
use crate::limits::answers::AnswerBudget;
use crate::limits::memory::ClientMemory;
use crate::limits::memory::container_shares;
use crate::limits::quota::QuotaSettings;
use crate::memory_gate::MemoryGate;
use crate::metrics::Metrics;
use crate::metrics::steps::Step;
use crate::metrics::verdict_metrics::VerdictMetrics;
use crate::prefix_gate::PrefixGate;
use crate::requests::DriverInput;
use crate::requests::proposer::{ProposalMetrics, Proposer};
use crate::running::RunningMember;
use crate::shared_status::SharedStatus;
use crate::staging::Staging;
use crate::tasks::apply::ApplyTask;
use crate::tasks::driver::{
    DriverHandle, DriverMetrics, DriverTask, ExitReason, Inbox, OldEntryReader, Outputs,
};
use crate::tasks::export;
use crate::tasks::maintenance::StoreMaintenance;
use crate::transport::codec::decode_stamp;
use crate::transport::peer_versions::PeerVersions;
use crate::transport::{Links, Witness, refused_snapshots};
use crate::transport::{
    PeerConnector, PeerGate, PeerStreams, SnapshotReceiveLock, SnapshotReceivers, SnapshotSender,
    Transport,
};
use crate::watch::WatchTask;

/// The most events of peers that wait for the driver. Beyond that, the streams of peers have to wait.
const PEER_QUEUE_LEN_MAX: usize = 4_096;
/// The most requests of clients that wait for the driver. Further requests wait in the API.
const CLIENT_QUEUE_LEN_MAX: usize = 4_096;

/// The tasks of a running member.
#[derive(Debug)]
pub struct MemberTasks {
    /// The driver. When it ends, the process must exit.
    pub driver: JoinHandle<ExitReason>,
    /// The apply task. It ends with the driver, or if an entry can't be applied.
    pub apply: JoinHandle<Result<(), StateError>>,
    /// Returns true once clients are served; false if the node stops before.
    pub ready: JoinHandle<bool>,
    /// The store's maintenance. It stops when it is dropped.
    pub maintenance: StoreMaintenance,
    /// Tasks that end with the driver.
    pub others: Vec<JoinHandle<()>>,
}

/// An opened write-ahead log and its recovered contents.
pub type OpenedWal = (Wal<RealFs>, raftery_wal::RecoveredState);

/// Opens the member's write-ahead log. Returns `None` if there is none.
///
/// # Errors
/// If the log is damaged beyond repair, belongs to another member, or can't be read. If it is missing,
/// but the node has a store. If the only voter has lost entries; see [`StartError::is_unusable_log`].
pub fn open_wal(config: &NodeConfig) -> Result<Option<OpenedWal>, StartError> {
    let Some((wal, recovered)) = damaged_log::open(config)? else {
        let dir = wal_dir(config);
        // A new node creates its log first. So the log was lost, or is in another directory.
        return if State::exists(&config.data_dir) {
            Err(StartError::LogMissing { dir })
        } else {
            Ok(None)
        };
    };
    if let Some(tail) = &recovered.torn_tail {
        warn!(
            file = %tail.file.display(),
            offset = tail.offset,
            bytes = tail.bytes,
            "removed an incomplete write from the end of the write-ahead log; it was never acknowledged"
        );
    }
    Ok(Some((wal, recovered)))
}

/// A member's log and state, which fit together. Its files stay locked as long as this value lives.
#[derive(Debug)]
pub struct OpenedData {
    wal: Wal<RealFs>,
    recovered: raftery_wal::RecoveredState,
    /// The entries before those of `recovered`, if the log's files have any.
    evicted: Option<EvictedEntries>,
    state: State,
}

impl OpenedData {
    /// Opens the state that belongs to the log. Begins a new lineage if the node was started for that.
    ///
    /// # Errors
    /// If the log and the store don't fit together, or if the data directory fails.
    pub fn open(config: &NodeConfig, log: OpenedWal) -> Result<Self, StartError> {
        let buffer_bytes = container_shares().buffer_bytes().unwrap_or(usize::MAX);
        Self::open_within(config, log, buffer_bytes)
    }

    /// Keeps only `buffer_bytes` of the applied entries in memory, and lets the store buffer no more than that.
    fn open_within(
        config: &NodeConfig,
        (mut wal, mut recovered): OpenedWal,
        buffer_bytes: usize,
    ) -> Result<Self, StartError> {
        let defaults = StoreOptions::default();
        let options = StoreOptions {
            segment_bytes: config.segment_bytes,
            buffered_bytes_max: defaults.buffered_bytes_max.min(buffer_bytes),
            ..defaults
        };
        let version_max = cluster_version_max(config);
        // The log drops only entries that are durable in the store.
        let dropped = recovered.base.index.0;
        let marks: Vec<_> = recovered
            .entries
            .iter()
            .filter_map(Leadership::of)
            .collect();
        let mut evicted = EvictedEntries::take(&mut recovered, buffer_bytes);
        let mut state = State::open(RealFs, &config.data_dir, options, version_max, dropped)?;
        let hides_conflict = state.cluster.leaderships.last().is_some_and(|mark| {
            (evicted.base().index.next()..=evicted.last().index).contains(&mark.at().index)
                && !marks.contains(mark)
        });
        let dir = wal_dir(config);
        let reader = LogReader::new(RealFs, &dir);
        if hides_conflict || !evicted.restore_after(state.applied().index, reader, &mut recovered) {
            drop((wal, recovered));
            (wal, recovered) = open_wal(config)?.ok_or(StartError::LogMissing { dir })?;
            evicted = EvictedEntries::take(&mut recovered, usize::MAX);
        }
        let identity = recovered.identity;
        let recovered = align_log_with_state(&mut wal, recovered, &state)?;
        let membership = state.cluster.membership.clone();
        let log = begin_lineage_if_forced(config, wal, recovered, membership, || state.scrub())?;
        if config.force_new_cluster {
            // No client may read from before the bump.
            apply_committed(&log.1, &mut state)?;
        }
        let (wal, recovered) = recover_if_requested(config, log, &mut state)?;
        // A log that was restarted or replaced no longer has the evicted entries.
        let is_same_log = (recovered.identity, recovered.base) == (identity, evicted.last());
        Ok(Self {
            wal,
            recovered,
            evicted: is_same_log.then_some(evicted),
            state,
        })
    }

    /// Describes the data if it is a copy from other addresses. No member may be started on it then.
    #[must_use]
    pub fn moved(&self, config: &NodeConfig) -> Option<MovedMember> {
        MovedMember::detect(config, &self.recovered, &self.state)
    }
}

/// Starts the tasks of a member.
///
/// # Errors
/// If the data directory, the random number generator or a thread fails.
pub fn start(
    config: &NodeConfig,
    data: OpenedData,
    metrics: &Arc<Metrics>,
    connector: &PeerConnector,
    memory: &Arc<ClientMemory>,
) -> Result<(Arc<RunningMember>, MemberTasks), StartError> {
    let OpenedMember {
        me,
        wal,
        state,
        raft,
    } = open_member(config, data)?;
    let applied = state.applied();
    let (inputs, inputs_in) = mpsc::unbounded_channel();
    let (peers, peers_in) = mpsc::channel(PEER_QUEUE_LEN_MAX);
    let (clients, clients_in) = mpsc::channel(CLIENT_QUEUE_LEN_MAX);
    let (status_out, status) = watch::channel(raft.status());
    let last_turn_ms = Arc::new(AtomicU64::new(clock::now_ms()));
    let driver_handle = DriverHandle {
        inputs,
        peers,
        clients,
        status,
        last_turn_ms: Arc::clone(&last_turn_ms),
    };

    let shared = Arc::new(SharedStatus::new(&state, raft.last_index()));
    shared.store.on_log_cut(raft.status().base.index);
    let lease_clock_ms = state.cluster.leases.clock_ms();
    let leaderships = state.cluster.leaderships.clone();
    let quarantine = QuarantineFile::new(&config.data_dir, me.lineage);
    let divergence = quarantine.read(&RealFs)?;
    let state = Arc::new(StateLock::new(state));
    let peer_versions = Arc::new(PeerVersions::default());
    let boots = Arc::new(PeerBoots::open(RealFs, &config.data_dir)?);
    let record = VolumeRecord::read(&RealFs, &config.data_dir, me.lineage)?;
    let volume_inputs = volume_inputs(config, &record);
    let (written, durable) = watch::channel(record.clone());
    let (volume_record, record_changes) = watch::channel(record);
    let store_record =
        VolumeRecord::store_changes(record_changes, written, config.data_dir.clone());
    let witness = Arc::new(Witness::new(volume_record.clone(), durable));
    let (committed, committed_in) = mpsc::unbounded_channel();
    let (applied_out, applied_in) = watch::channel(applied.index);
    let watched_in = applied_in.clone();
    let staging = Staging::new(&state, &shared, EventSender::new(&driver_handle.inputs));
    let clean_up = Arc::clone(&staging).clean_up(applied_in.clone());
    let apply = ApplyTask {
        state: Arc::clone(&state),
        driver: EventSender::new(&driver_handle.inputs),
        applied: applied_out,
        shared: Arc::clone(&shared),
        warning_duration: config.warning_apply_duration,
        slow_applies: crate::tasks::apply::slow_applies(metrics),
    };
    let apply_task = tokio::spawn(Step::new(metrics, "apply").run(apply.run(committed_in)));
    let maintenance = StoreMaintenance::spawn(
        Arc::clone(&state),
        config.data_dir.clone(),
        wal_dir(config),
        crate::tasks::space::Reclaimer::new(me.id, config.segment_bytes),
        EventSender::new(&driver_handle.inputs),
        Arc::clone(&shared),
        metrics,
    )?;
    let links = Arc::new(Links::new(me.id, metrics));
    let transport = Transport::new(
        Arc::clone(&me),
        driver_handle.peers.clone(),
        Arc::clone(&links),
        Arc::clone(&shared),
        Arc::clone(&peer_versions),
        (Arc::clone(&boots), Arc::clone(&witness)),
        connector.clone().measured_as(links.step.clone()),
    );
    let writer = WalWriter::spawn(wal, playground::sync_delay(config), {
        let events: EventSender<WalEvent> = EventSender::new(&driver_handle.inputs);
        move |event| {
            // Ignore an error: the driver has ended, and the process exits.
            let _ = events.send(event);
        }
    });
    let outputs = Outputs {
        wal: writer,
        old_entries: OldEntryReader::spawn(
            &wal_dir(config),
            EventSender::new(&driver_handle.inputs),
        )?,
        reserve: Reserve::spawn(
            &config.data_dir,
            config.segment_bytes,
            EventSender::new(&driver_handle.inputs),
        )?,
        quarantine,
        transport,
        apply: committed,
        metrics: DriverMetrics::new(metrics),
        sheds_clients: config.shed_clients != ShedClients::Off,
        shared: Arc::clone(&shared),
        snapshots: SnapshotSender {
            shared: Arc::clone(&shared),
            connector: connector.clone(),
            me: Arc::clone(&me),
            state: Arc::clone(&state),
            events: EventSender::new(&driver_handle.inputs),
        },
        status: status_out,
        last_turn_ms,
    };
    let parts = DriverParts {
        raft,
        retention: LogRetention::new(volume::log_retention(config)),
        applied,
        lease_clock_ms,
        first_renewal: random_id()?,
    };
    let timers = DriverConfig {
        heartbeat_interval: config.heartbeat_interval,
        election_timeout: config.election_timeout,
        adaptive_timers: config.adaptive_timers,
    };
    let inbox = Inbox {
        inputs: inputs_in,
        peers: peers_in,
        clients: clients_in,
    };
    let mut driver = Driver::new(clock::now(), timers, parts);
    if let Some(bytes) = container_shares().buffer_bytes() {
        driver.limit_memory(bytes);
    }
    if let Some(divergence) = divergence {
        shared.set_divergence(divergence);
    }
    if !config.leader_placement {
        driver.disable_placement();
    }
    if me.boot.number == 1 {
        driver.on_first_start();
    } else if boots::follows_planned_stop(&config.data_dir, me.boot) {
        driver.on_planned_restart();
    }
    for input in Input::at_start(leaderships, divergence, me.boot.number > 1).chain(volume_inputs) {
        driver.step(clock::now(), input);
    }
    let driver = DriverTask::new(driver, inbox, outputs);
    let driver_task = tokio::spawn(Step::new(metrics, "driver").run(driver.run()));

    let proposer = Arc::new(Proposer {
        member: me.id,
        is_managed: config.start == ClusterStart::Managed,
        clients: driver_handle.clients.clone(),
        shared: Arc::clone(&shared),
        request_timeout: request_timeout(config.election_timeout),
        next_number: AtomicU64::new(random_id()?),
        metrics: ProposalMetrics::new(metrics),
    });
    let export = start_export(
        config,
        me.lineage,
        driver_handle.status.clone(),
        &proposer,
        &state,
        applied_in.clone(),
    );
    let (export, export_task) = export.unzip();
    let answers = Arc::new(AnswerBudget::new(config, Arc::clone(memory), metrics));
    let (watch, watch_task) = WatchTask::new(
        Arc::clone(&state),
        Arc::clone(&shared),
        metrics,
        Arc::clone(&answers),
        watched_in,
        config.watch_progress_notify_interval,
    );
    let watch_task = Step::new(metrics, "watch").run(watch_task.run());
    let (leaderless_out, is_leaderless) = watch::channel(false);
    let leader =
        background::observe_leader(Arc::clone(&shared), config.election_timeout, leaderless_out);
    let peer_streams = Arc::new(PeerStreams {
        gate: PeerGate::new(config, &me, &shared, &peer_versions, metrics),
        me: Arc::clone(&me),
        events: driver_handle.peers.clone(),
        clients: driver_handle.clients.clone(),
        status: driver_handle.status.clone(),
        shared: Arc::clone(&shared),
        boots,
        witness,
        links,
        verdicts: VerdictMetrics::new(metrics),
        next_stream: AtomicU64::new(1),
    });
    let snapshots = SnapshotReceivers {
        state: Arc::clone(&state),
        events: EventSender::new(&driver_handle.inputs),
        status: driver_handle.status.clone(),
        shared: Arc::clone(&shared),
        refused: refused_snapshots(metrics),
        reserve_bytes: reserve::reserve_bytes(config.segment_bytes),
        staging: Arc::clone(&staging),
        receiving: SnapshotReceiveLock::default(),
    };
    let quota_settings = QuotaSettings::of(config);
    let running = Arc::new(RunningMember {
        memory_gate: MemoryGate::new(&shared, quota_settings, metrics),
        prefix_gate: PrefixGate::default(),
        quota_settings,
        me,
        driver: driver_handle,
        state,
        shared,
        applied: applied_in,
        answers,
        watch,
        is_leaderless,
        export,
        request_timeout: proposer.request_timeout,
        proposer,
        peer_streams,
        snapshots,
        staging,
        fan_out: Default::default(),
        peer_versions,
        connector: connector.clone(),
        volume_record,
    });
    let publish = background::publish_until_open(Arc::clone(&running), config.clone());
    let leader_work = background::run_leader_work(Arc::clone(&running));
    let space_reports = background::report_space(Arc::clone(&running));
    let measure = background::measure_volume(Arc::clone(&running.shared), config.data_dir.clone());
    let revoke_leases = revoke_expired_leases(Arc::clone(&running));
    let memory_limits = background::memory_limits::follow(Arc::clone(&running));
    let compactions = auto_compaction::quota_compactions(metrics);
    let compaction =
        auto_compaction::run(Arc::clone(&running), config.auto_compaction, compactions);
    let others = export_task
        .into_iter()
        .chain([tokio::spawn(compaction), tokio::spawn(clean_up)])
        .chain([tokio::spawn(measure), tokio::spawn(store_record)])
        .chain([tokio::spawn(leader_work), tokio::spawn(space_reports)])
        .chain([tokio::spawn(leader), tokio::spawn(watch_task)])
        .chain([tokio::spawn(revoke_leases), tokio::spawn(memory_limits)])
        .collect();
    Ok((
        running,
        MemberTasks {
            driver: driver_task,
            apply: apply_task,
            ready: tokio::spawn(publish),
            maintenance,
            others,
        },
    ))
}

/// Returns what the driver must know about the volume before its first turn.
fn volume_inputs(config: &NodeConfig, record: &VolumeRecord) -> Vec<DriverInput> {
    let evidence = (record.evidence.iter())
        .filter_map(|(holder, stamp)| Some((MemberId(*holder), decode_stamp(*stamp)?)));
    let mut inputs = vec![Input::StoredEvidence(evidence.collect())];
    if record.is_of_other_files(birth_time(&config.data_dir)) {
        info!(
            "the data directory is a copy: this member votes once it knows that no newer data is absent"
        );
        inputs.push(Input::Copied);
    }
    inputs
}

/// A member whose log and state are open.
struct OpenedMember {
    me: Arc<LocalMember>,
    wal: Wal<RealFs>,
    state: State,
    raft: Raft,
}

fn cluster_version_max(config: &NodeConfig) -> ClusterVersion {
    let limit = config.cluster_version_max;
    limit.map_or(ClusterVersion::HIGHEST, ClusterVersion)
}

/// Counts the start and creates the Raft value.
fn open_member(config: &NodeConfig, data: OpenedData) -> Result<OpenedMember, StartError> {
    let OpenedData {
        wal,
        recovered,
        evicted,
        state,
    } = data;
    let boot_id_key = BootIdKey::load_or_create(&RealFs, &config.data_dir)?;
    let highest = cluster_version_max(config);
    let boots_before = boots::boot_count(&RealFs, &config.data_dir)?;
    let trial = OwnTrial::open(config, highest, boots_before);
    // This comes first, so that a crash cannot make this start look like one of another build.
    if state.cluster.settings.cluster_version < highest {
        trial.save();
    }
    let number = boots::increment_boot_count(&RealFs, &config.data_dir)?;
    let id = boot_id_key.issue(number)?;
    let applied = state.applied();
    let identity = recovered.identity;
    let me = Arc::new(LocalMember {
        cluster_id: identity.cluster_id,
        lineage: identity.lineage,
        id: identity.member_id,
        cluster_version_max: highest,
        trial,
        boot: Boot { number, id },
        boot_id_key,
    });
    info!(
        member = %me.id,
        cluster = format!("{:x}", me.cluster_id),
        %applied,
        revision = state.store.revision(),
        entries = recovered.entries.len(),
        term = %recovered.hard_state.term,
        "starting this member"
    );
    let mut raft = Raft::new(
        clock::now(),
        RaftConfig {
            id: me.id,
            heartbeat_interval: config.heartbeat_interval,
            election_timeout: config.election_timeout,
            promise_max: PROMISE_MAX,
            lease_reads: config.lease_reads,
            seed: random_id()?,
        },
        RecoveredState {
            hard_state: recovered.hard_state,
            base: recovered.base,
            entries: recovered.entries,
            applied: applied.index,
            membership: state.cluster.membership.clone(),
            repair_until: wal.repair_until(),
        },
    );
    if let Some(evicted) = evicted {
        raft.restore_evicted(evicted.base(), evicted.ids());
    }
    Ok(OpenedMember {
        me,
        wal,
        state,
        raft,
    })
}

/// Starts the export of the ledger if a MongoDB is configured.
fn start_export(
    config: &NodeConfig,
    lineage: u64,
    raft: watch::Receiver<Status>,
    proposer: &Arc<Proposer>,
    state: &Arc<StateLock>,
    applied: watch::Receiver<LogIndex>,
) -> Option<(watch::Receiver<ExportStatus>, JoinHandle<()>)> {
    let settings = ExportSettings {
        uri_file: config.ledger_mongodb_uri_file.clone()?,
        tls: MongodbTls {
            is_required: config.ledger_mongodb_tls,
            ca_file: config.ledger_mongodb_ca_file.clone(),
            cert_key_file: config.ledger_mongodb_cert_key_file.clone(),
        },
        lineage: lineage_name(lineage),
        retention: config.ledger_retention,
        drops_oldest: config.ledger_drop_oldest,
    };
    let (proposer, state) = (Arc::clone(proposer), Arc::clone(state));
    let name = config
        .start
        .cluster_name(&config.initial_advertise_peer_urls);
    Some(export::start(
        settings, name, raft, proposer, state, applied,
    ))
}

/// If the log lacks the last applied entry, restarts the log after that entry. Applied entries are
/// committed, so this is safe, just as after installing a snapshot. It is needed if a crash destroyed
/// the end of the log, or if the node crashed before the log had recorded a snapshot or replaced entries.
fn align_log_with_state(
    wal: &mut Wal<RealFs>,
    recovered: raftery_wal::RecoveredState,
    state: &State,
) -> Result<raftery_wal::RecoveredState, StartError> {
    let (base, applied) = (recovered.base, state.applied());
    if applied.index < base.index {
        return Err(StartError::StateBehindLog { applied, base });
    }
    let place = usize::try_from(applied.index.0 - base.index.0).unwrap_or(usize::MAX);
    let at = match place.checked_sub(1) {
        None => Some(base),
        Some(place) => recovered.entries.get(place).map(|entry| entry.id),
    };
    let mark = state.cluster.leaderships.last();
    if at == Some(applied) && !mark.is_some_and(|it| it.is_contradicted_by(&recovered.entries)) {
        return Ok(recovered);
    }
    let (old, me) = (recovered.hard_state, recovered.identity.member_id);
    let membership = &state.cluster.membership;
    // A new member may install a snapshot from before its addition, but has neither voted nor committed more by then.
    if !membership.contains(me)
        && !membership.removed.contains(&me)
        && (old.vote.is_some() || old.commit >= applied.index)
    {
        let text = format!(
            "the write-ahead log belongs to member {me}, which the store does not know; nothing was changed. One of \
             them is from an earlier cluster, and may have the only copy of some writes. Move that one away, and put \
             back the directory that belongs to the other"
        );
        return Err(StartError::Io(std::io::Error::other(UnusableLog(text))));
    }
    warn!(%applied, "log lacks the last applied entry; restarting the log after that entry");
    let hard_state = HardState {
        // If the log has lost the term of the applied entry, the member can't have voted in that term:
        // it answers a vote request only once the vote is durable.
        term: old.term.max(applied.term),
        vote: old.vote.filter(|_| old.term >= applied.term),
        commit: old.commit.max(applied.index),
        ..old
    };
    wal.reset(applied, hard_state).map_err(StartError::Wal)?;
    Ok(raftery_wal::RecoveredState {
        hard_state,
        base: applied,
        entries: Vec::new(),
        ..recovered
    })
}

#[cfg(test)]
#[path = "start_test.rs"]
mod start_test;

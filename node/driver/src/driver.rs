//! The driver's state, and the order of the work in one turn. The submodules have the inputs.

mod adoption;
mod disk_space;
mod history;
mod invariants;
mod memory;
mod pace;
mod peers;
mod proposals;
mod ready;
mod restores;
mod shortcuts;
mod step;
mod storage;
mod windows;

use std::collections::BTreeSet;
use std::time::Duration;

use raftery_behaviour::{Felt, MaxTimers};
use raftery_raft::{Instant, LogId, MemberId, Raft, dispatch};
use raftery_state::{CommandStreams, LeaseClock, LogRetention, Settings};

use self::disk_space::DiskSpace;
use self::history::Trust;
use self::ready::{Awaiting, Pending, Work};
use self::restores::Restores;
use crate::admission::{Pauses, Stragglers};
use crate::availability::{Availability, Shedding};
use crate::behaviour::BehaviourTracker;
use crate::claims::PeerClaims;
use crate::clients::{Clients, Waiter, request_timeout};
use crate::effect::Effect;
use crate::group_commit::GroupCommit;
use crate::rush::Rush;
use crate::stall::StallGuard;

/// A turn follows at least this often, so that health checks can detect a stuck host.
const TURN_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// How often clients that have left are forgotten.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// The driver's settings.
#[derive(Clone, Copy, Debug)]
pub struct DriverConfig {
    /// The interval between a leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// How long a follower waits for a heartbeat before it starts an election.
    pub election_timeout: Duration,
    /// Whether the timers adapt to measured delays. The configured values are then upper limits.
    pub adaptive_timers: bool,
}

/// The state with which a driver starts, besides its settings.
#[derive(Debug)]
pub struct DriverParts {
    /// The Raft state of this member.
    pub raft: Raft,
    /// Decides how many entries the log keeps.
    pub retention: LogRetention,
    /// The last entry that is applied already.
    pub applied: LogId,
    /// The lease clock in the applied state.
    pub lease_clock_ms: u64,
    /// The number of the first command that renews leases. No earlier run of this member, and no other
    /// proposal of this run, may have numbers near it. It also identifies the terms that this run leads.
    pub first_renewal: u64,
}

/// The host's state at the end of a turn.
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    /// Milliseconds since 1970. They are only recorded for people.
    pub wall_clock_ms: u64,
    /// The earliest deadline of a lease in the applied state.
    pub first_lease_deadline_ms: Option<u64>,
    /// Whether a snapshot is arriving.
    pub is_receiving_snapshot: bool,
    /// Whether the driver's thread has hung since the last turn, while the rest of the process ran.
    pub has_hung: bool,
}

/// The decisions of one running member; see the documentation of this crate.
///
/// Read the clock for an input after taking the input from its queue. A time from before a suspension would make
/// an expired lease look valid.
#[derive(Debug)]
pub struct Driver<C: Clients> {
    raft: Raft,
    work: Work<C>,
    config: DriverConfig,
    settings: Settings,
    stall: StallGuard,
    space: DiskSpace,
    /// Peers whose stores have lost values. They would pass leadership on at once.
    damaged_peers: BTreeSet<MemberId>,
    claims: PeerClaims,
    trust: Trust,
    restores: Restores,
    adoption: adoption::Adoption,
    /// When this leader last tried to transfer leadership because its disk is full.
    transfer_tried_at: Instant,
    streams: CommandStreams,
    group_commit: GroupCommit<Pending<C::Writer>>,
    announcements: shortcuts::Announcements,
    read_rush: Rush,
    /// The reads of clients, and the questions of followers, in this turn.
    new_reads: usize,
    /// The bytes of forwarded commands that wait for their turn.
    queued_for_peers: usize,
    /// See [`Driver::limit_memory`].
    window_bytes_max: Option<usize>,
    stragglers: Stragglers,
    pauses: Pauses,
    /// See [`Driver::on_first_start`]: the voters that have not answered yet.
    awaited_founders: Option<BTreeSet<MemberId>>,
    last_turn: Instant,
    next_renewal: u64,
    /// Whether the leader promotes this member by itself once it has caught up.
    is_added_as_voter: bool,
    availability: Availability,
    /// The leader's last request to shed clients, and until when it holds.
    asked_to_shed: Option<(Felt, Instant)>,
    behind_since: Option<Instant>,
    shedding: Option<Shedding>,
    /// The leader whose connection has broken, and how many new ones it has refused since.
    refusing_leader: Option<(MemberId, u32)>,
    swept_at: Instant,
}

impl<C: Clients> Driver<C> {
    /// Creates a driver. Its first turn applies the entries that were committed before the start.
    #[must_use]
    pub fn new(now: Instant, config: DriverConfig, parts: DriverParts) -> Self {
        let DriverParts {
            mut raft,
            retention,
            applied,
            lease_clock_ms,
            first_renewal,
        } = parts;
        let trust = Trust::new(first_renewal);
        raft.set_first_entry(trust.mark.clone());
        let started = raft.status();
        let ceiling = MaxTimers {
            heartbeat_interval: config.heartbeat_interval,
            election_timeout: config.election_timeout,
        };
        let behaviour = BehaviourTracker::new(&started, ceiling, config.adaptive_timers);
        let clock = LeaseClock::new(now, applied, lease_clock_ms, config.election_timeout);
        let timeout = config.election_timeout;
        let restores = Restores::new(now, (!started.repairing).then(|| raft.last_id()));
        Self {
            raft,
            work: Work::new(
                now, started.id, applied, timeout, behaviour, retention, clock,
            ),
            config,
            settings: Settings::default(),
            stall: StallGuard::default(),
            space: DiskSpace::default(),
            damaged_peers: BTreeSet::new(),
            claims: PeerClaims::default(),
            trust,
            restores,
            adoption: adoption::Adoption::default(),
            transfer_tried_at: Instant::default(),
            streams: CommandStreams::default(),
            group_commit: GroupCommit::new(),
            announcements: shortcuts::Announcements::default(),
            read_rush: Rush::default(),
            new_reads: 0,
            queued_for_peers: 0,
            window_bytes_max: None,
            stragglers: Stragglers::default(),
            pauses: Pauses::default(),
            awaited_founders: None,
            last_turn: Instant::default(),
            next_renewal: first_renewal,
            is_added_as_voter: false,
            availability: Availability::default(),
            asked_to_shed: None,
            behind_since: None,
            shedding: None,
            refusing_leader: None,
            swept_at: now,
        }
    }

    /// Returns how long the host may wait for inputs before the next turn.
    pub fn sleep_time(&mut self, now: Instant) -> Duration {
        let idle = self.stall.plan_sleep(now, self.raft.next_deadline());
        let due = [
            self.group_commit.deadline(),
            self.work.renewals.due_at(),
            self.pauses.deadline(),
        ];
        let due = due.into_iter().flatten().map(|at| at.since(now));
        due.fold(idle.min(TURN_INTERVAL_MAX), Duration::min)
    }

    /// Lets Raft's timers expire. Call this in each turn, before the inputs of peers.
    pub fn tick(&mut self, now: Instant) {
        self.update_vote_floor(now);
        let is_leader = self.raft.last_id_if_leader().is_some();
        if self.stall.may_tick(now, is_leader) {
            self.raft.tick(now);
        }
    }

    /// Adds a client that wants a linearizable read.
    pub fn read(&mut self, client: C::Reader) {
        self.new_reads += 1;
        self.work.readers.add(client);
    }

    /// Adds a client that wants to renew leases. Its request `arrived` at this member then.
    pub fn renew(&mut self, arrived: Instant, leases: Vec<i64>, client: C::Renewer) {
        self.work.renewals.add(arrived, leases, client);
    }

    /// Decides what follows from the inputs of this turn.
    pub fn end_turn(&mut self, now: Instant, facts: Facts) {
        self.work.now = now;
        self.work.marks.update(&self.raft);
        self.update_restores(now);
        self.work.behaviour.continue_hand_over(now, &mut self.raft);
        self.sweep(now);
        self.propose_due_renewals(now);
        self.propose_due_commands(now);
        self.check_claims(now);
        if self.awaited_founders.take_if(|it| it.is_empty()).is_some() {
            self.raft.shorten_listening(now);
        }
        self.update_behaviour(now, facts.wall_clock_ms, facts.has_hung);
        self.advance_lease_clock(now, facts);
        self.transfer_if_disk_full(now);
        self.choose_read_shortcuts(now);
        self.start_read_round(now);
        dispatch(&mut self.raft, &mut self.work);
        self.update_pauses(now);
        // Commits have made room.
        while self.admit_waiting(now) {
            dispatch(&mut self.raft, &mut self.work);
        }
        self.announce_durable_entries();
        self.work.fail_unanswered();
        self.adjust_timers(now);
        self.update_availability(now, facts.is_receiving_snapshot);
        self.update_shedding(now);
    }

    /// Moves the effects into `effects`, which must be empty. Its memory is used for the next ones.
    pub fn take_effects(&mut self, effects: &mut Vec<Effect<C>>) {
        assert!(effects.is_empty());
        std::mem::swap(effects, &mut self.work.effects);
    }

    /// Returns the Raft value.
    #[must_use]
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Returns the Raft value, for simulations that also take decisions at random.
    pub fn raft_mut(&mut self) -> &mut Raft {
        &mut self.raft
    }

    /// Returns the time by which leases expire.
    #[must_use]
    pub fn lease_clock(&self) -> &LeaseClock {
        &self.work.lease_clock
    }

    /// Returns when a write that had to wait was last admitted.
    #[must_use]
    pub fn last_turn(&self) -> Instant {
        self.last_turn
    }

    /// Returns how many bytes of small writes, and again of large ones, may be under way.
    #[must_use]
    pub fn write_window_bytes(&self) -> usize {
        self.work.admission.window_bytes()
    }

    /// Returns the age of the oldest write to the log that isn't durable yet, or zero if there is none.
    #[must_use]
    pub fn oldest_write_age(&self, now: Instant) -> Duration {
        self.work.behaviour.oldest_write_age(now)
    }

    /// Returns true once this member's removal is committed, and it doesn't lead. The process should end.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.work.is_removed
    }

    /// Returns the clients whose commands may or may not be committed later, because the member stops.
    pub fn into_writers(self) -> impl Iterator<Item = C::Writer> {
        (self.work.entries.into_clients()).filter_map(Awaiting::into_client)
    }

    /// Starts a read round: asks Raft to confirm the commit index for all reads that have arrived in
    /// this turn. Raft confirms it at once by the leader's lease, or else by a round of heartbeats. Later reads
    /// belong to the next round, so that they are never confirmed by an earlier time.
    ///
    /// Without reads, the member asks now and then, to learn whether it keeps up.
    fn start_read_round(&mut self, now: Instant) {
        let work = &mut self.work;
        let is_question_due = work.pace.take_question(work.leader.is_some());
        let retry_after = self.config.election_timeout / 2;
        if !is_question_due && !work.readers.needs_round(now, retry_after) {
            return;
        }
        let id = work.readers.next_round();
        // If no leader is known, the next turn tries again, until the clients give up.
        if self.raft.read_index(now, id).is_ok() {
            work.readers.on_started(now, id);
        }
    }

    fn sweep(&mut self, now: Instant) {
        if now.since(self.swept_at) < SWEEP_INTERVAL {
            return;
        }
        self.make_room_for_stragglers(now, now.since(self.swept_at));
        self.swept_at = now;
        let timeout = request_timeout(self.config.election_timeout);
        self.repeat_late_renewals(now);
        self.drop_adoption(now);
        let work = &mut self.work;
        work.readers.sweep(now, timeout);
        work.renewals.sweep();
        work.entries.retain(|awaiting| match awaiting {
            Awaiting::Client(client) => client.awaits_entry(),
            Awaiting::Renewals(request) => work.renewals.is_under_way(*request),
        });
        self.sweep_admission(now, timeout);
    }
}

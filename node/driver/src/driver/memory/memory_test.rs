use std::time::Duration;

use bytes::Bytes;
use raftery_raft::{
    ConfChange, HardState, LogId, LogIndex, MemberId, Membership, PROMISE_MAX, Raft, RaftConfig,
    RecoveredState, Term,
};
use raftery_state::command::{self, Command};
use raftery_state::{ClusterVersion, LogRetention};

use super::*;
use crate::{DriverConfig, DriverParts, Effect, Facts, Proposal, Waiter};

#[derive(Debug)]
struct Patient;

impl Waiter for Patient {
    fn is_waiting(&self) -> bool {
        true
    }
}

impl Clients for Patient {
    type Writer = Self;
    type Reader = Self;
    type Renewer = Self;
}

fn at(index: u64) -> LogId {
    let (term, index) = (Term(2), LogIndex(index));
    LogId { term, index }
}

/// Returns the only voter of a cluster.
fn start() -> Driver<Patient> {
    let (heartbeat_interval, election_timeout) =
        (Duration::from_millis(100), Duration::from_secs(1));
    let members = vec![(MemberId(1), Bytes::new())];
    let mut membership = Membership::default();
    membership.apply_conf_change(LogIndex(1), &ConfChange::Bootstrap { members });
    let config = RaftConfig {
        id: MemberId(1),
        heartbeat_interval,
        election_timeout,
        promise_max: PROMISE_MAX,
        lease_reads: false,
        seed: 1,
    };
    let recovered = RecoveredState {
        hard_state: HardState {
            term: Term(2),
            ..HardState::default()
        },
        base: at(2),
        applied: LogIndex(2),
        membership,
        ..RecoveredState::default()
    };
    let parts = DriverParts {
        raft: Raft::new(Instant::default(), config, recovered),
        retention: LogRetention::default(),
        applied: at(2),
        lease_clock_ms: 0,
        first_renewal: 1,
    };
    let config = DriverConfig {
        heartbeat_interval,
        election_timeout,
        adaptive_timers: false,
    };
    Driver::new(Instant::default(), config, parts)
}

/// Runs some turns with a fast log, but applies nothing. Returns the number of committed writes.
fn commit(driver: &mut Driver<Patient>, now: &mut Instant) -> usize {
    let mut writes = 0;
    for _ in 0..20 {
        *now = *now + Duration::from_millis(1);
        let facts = Facts {
            wall_clock_ms: 0,
            first_lease_deadline_ms: None,
            is_receiving_snapshot: false,
            has_hung: false,
        };
        let mut effects = Vec::new();
        driver.end_turn(*now, facts);
        driver.take_effects(&mut effects);
        for effect in effects {
            assert!(!matches!(effect, Effect::Fail(..)), "{effect:?}");
            if let Effect::Persist(batch) = effect {
                driver.on_durable(*now, batch.seq, Duration::from_millis(1));
            } else if let Effect::Apply(entries) = effect {
                writes += entries.iter().filter(|it| it.client.is_some()).count();
            }
        }
    }
    writes
}

#[test]
fn writes_wait_for_room_and_all_of_them_pass() {
    const WINDOW: usize = 64 << 10;
    for bytes in [WINDOW / 2, 10 * WINDOW] {
        let (mut driver, mut now) = (start(), Instant::default());
        driver.limit_memory(WINDOW);
        driver.raft.tick(now);
        commit(&mut driver, &mut now);
        for request in 0..30 {
            let command = Command::SetClusterVersion {
                version: ClusterVersion::HIGHEST,
            };
            let mut data = command::encode(driver.own_id(request), &command)
                .unwrap()
                .to_vec();
            data.resize(bytes, 0);
            driver.propose(
                now,
                Proposal {
                    data: data.into(),
                    request,
                    may_forward: true,
                    caller: 1,
                    client: Patient,
                },
            );
        }
        let mut writes = 0;
        for _ in 0..30 {
            writes += commit(&mut driver, &mut now);
            assert!(driver.raft.unapplied_bytes() <= 3 * WINDOW + bytes);
            driver.on_applied(now, driver.raft.commit());
        }
        assert_eq!(writes, 30);
        let evicted = driver.raft.evict(now, LogIndex(0)).index;
        assert!((driver.raft.commit().0 - evicted.0) as usize * bytes <= LOG_WINDOWS * WINDOW);
        let cut = driver.work.retention.free_space(now, &mut driver.raft);
        assert_eq!(cut.evicted, LogIndex(2), "the store has synced nothing");
    }
}

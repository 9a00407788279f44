use std::iter;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;

use super::budget::Usage;
use super::*;
use crate::limits::caller::{Caller, User};
use crate::limits::pool::{Held, InTransit, STALL_MAX};
use crate::metrics::Metrics;

fn limited(mib: u64) -> Arc<ClientMemory> {
    Arc::new(ClientMemory::within(
        &NodeConfig::default(),
        Some(mib * MIB),
        &Metrics::new(),
    ))
}

fn caller(user: &str) -> Caller {
    Caller::unique().of(User::named(user))
}

fn connect(memory: &Arc<ClientMemory>, user: &str) -> Option<ConnectionMemory> {
    let connection = ConnectionMemory::new(memory, caller(user))?;
    let guest = connection.open(false, "").now_or_never()?.ok()?;
    guest.is_none().then_some(connection)
}

fn connect_all(memory: &Arc<ClientMemory>, user: &str) -> Vec<ConnectionMemory> {
    iter::from_fn(|| connect(memory, user)).collect()
}

/// Takes all that new connections of one user can get.
fn exhaust(memory: &ClientMemory, usage: MemoryUse) -> Vec<Held> {
    let (pool, amount) = (memory.pool(usage), (64 << 10) / usage.rules().unit);
    iter::from_fn(|| pool.try_take(caller("greedy"), amount)).collect()
}

#[test]
fn the_flag_caps_what_the_limit_leaves() {
    for (flag_mib, limit_mib, total_mib) in [
        (0, Some(512), 416),
        (0, Some(256), 192),
        (0, Some(20), 16),
        (100, Some(512), 100),
        (900, Some(512), 416),
        (9_000, None, 9_000),
    ] {
        let budget = Budget::new(limit_mib.map(|mib| mib * MIB), flag_mib * MIB).unwrap();
        assert_eq!(budget.total / MIB, total_mib);
    }
    assert!(Budget::new(None, 0).is_none());
    assert_eq!(
        MemoryPlan { budget_bytes: None }.connections_max(),
        u64::MAX
    );
}

#[test]
fn random_clients_never_get_the_headroom_and_leak_nothing() {
    for seed in 0..100 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let limit_mib = rng.u64(256..4_096);
        let (memory, limit) = (limited(limit_mib), limit_mib * MIB);
        let stored = rng.u64(..limit / 2);
        memory.balance(Instant::now(), stored, 0);
        let maxima = || MemoryUse::ALL.map(|it| memory.pool(it).counted_max());
        let (before, mut peak) = (maxima(), 0);
        let callers = Vec::from_iter((0..30).map(|at| caller(["root", "a", "b"][at % 3])));
        let mut held = Vec::<(u64, Held)>::new();
        for _ in 0..600 {
            let (usage, bits) = (rng.choice(MemoryUse::ALL).unwrap(), rng.u32(10..30));
            let (unit, bytes) = (usage.rules().unit, rng.u64(..1 << bits));
            match (rng.u8(..6), rng.choice(0..held.len())) {
                (0, Some(at)) => drop(held.swap_remove(at)),
                (1, Some(at)) => {
                    let (unit, it) = &mut held[at];
                    let shrinks = bytes / *unit <= it.amount();
                    assert!(it.try_resize(bytes / *unit) || !shrinks, "seed {seed}");
                }
                _ => {
                    let taken = memory
                        .pool(usage)
                        .try_take(*rng.choice(&callers).unwrap(), bytes / unit);
                    held.extend(taken.map(|it| (unit, it)));
                }
            }
            peak = peak.max(held.iter().map(|(unit, it)| unit * it.amount()).sum());
        }
        let free = limit - stored - 32 * MIB - limit / 8;
        assert!(
            peak <= free && peak > free * 2 / 3,
            "seed {seed}: {peak} of {free}"
        );
        held.clear();
        assert_eq!(maxima(), before, "seed {seed}");
    }
}

#[test]
fn each_use_keeps_its_reserve_whatever_the_others_take() {
    let has_reserve = |it: &MemoryUse| *it != MemoryUse::SendBuffers;
    for usage in MemoryUse::ALL.into_iter().filter(has_reserve) {
        let memory = limited(256);
        let others = MemoryUse::ALL.into_iter().filter(|it| *it != usage);
        let _held = Vec::from_iter(others.map(|it| exhaust(&memory, it)));
        assert!(exhaust(&memory, usage).len() >= 4, "{usage:?}");
    }
}

#[test]
fn lists_and_events_leave_room_for_writes_and_connections() {
    let memory = limited(256);
    let _held = [MemoryUse::Answers, MemoryUse::WatchEvents].map(|it| exhaust(&memory, it));
    let (requests, writer) = (memory.pool(MemoryUse::Requests), Caller::unique());
    let _puts = [(); 8].map(|()| requests.try_take(writer, MIB).unwrap());
    assert!(connect_all(&memory, "greedy").len() > 200);
}

#[test]
fn root_connects_after_many_users_have_taken_everything() {
    let memory = limited(256);
    let users = Vec::from_iter((0..20).map(|user| connect_all(&memory, &user.to_string())));
    assert!(users[0].len() > 3_000 && users[1].len() > 10 && users[19].is_empty());
    let guest = ConnectionMemory::new(&memory, Caller::unique()).unwrap();
    assert!(
        guest
            .open(false, "")
            .now_or_never()
            .unwrap()
            .unwrap()
            .is_some()
    );
    guest.retry(caller("0"));
    assert!(guest.is_guest());
    guest.retry(caller("root"));
    assert!(!guest.is_guest());
    let root = connect_all(&memory, "root");
    assert!((10..100).contains(&root.len()), "{}", root.len());
    assert!(connect(&memory, raftery_state::auth::BACKUP_NAME).is_some());
}

#[test]
fn a_growing_store_closes_the_newest_connections_of_the_largest_user() {
    let memory = limited(256);
    let old = connect(&memory, "greedy").unwrap();
    let quiet = [(); 100].map(|()| connect(&memory, "quiet").unwrap());
    let greedy = connect_all(&memory, "greedy");
    let closed =
        |all: &[ConnectionMemory]| all.iter().filter(|it| it.evicted().is_cancelled()).count();
    memory.balance(Instant::now(), 30 * MIB, 0);
    assert_eq!(closed(&greedy), 0, "they still fit");
    memory.balance(Instant::now(), 140 * MIB, 0);
    let kept = (greedy.len() - closed(&greedy)) as u64 * CONNECTION_BYTES;
    assert!((45 * MIB..55 * MIB).contains(&kept), "{kept}");
    assert_eq!(closed(&quiet) + closed(&[old]), 0);
}

#[test]
fn uncounted_memory_lowers_ceilings_only_if_it_lasts() {
    let mut budget = Budget::new(Some(512 * MIB), 0).unwrap();
    let (calm, kept) = (budget.sizes(), budget.kept_max());
    let usage = |mib| Usage {
        stored: 0,
        clients: 0,
        process: mib * MIB,
    };
    budget.observe(usage(216), Duration::ZERO);
    assert_eq!(
        (budget.sizes().common, budget.sizes().withheld),
        (calm.common, 200 * MIB)
    );
    assert_eq!(budget.kept_max(), 260 * MIB, "all that the limit can hold");
    budget.observe(usage(216), Duration::from_secs(60));
    assert_eq!(
        (budget.sizes().withheld, budget.kept_max()),
        (0, kept - 200 * MIB)
    );
    budget.observe(usage(10), Duration::ZERO);
    assert_eq!(budget.sizes(), calm);
}

#[tokio::test]
async fn a_stalled_response_gives_way_to_another_use() {
    let memory = limited(256);
    let [answers, events] = [MemoryUse::Answers, MemoryUse::WatchEvents].map(|it| memory.pool(it));
    let (held, transfer) = (
        answers.take(Caller::unique(), 50 * MIB).await,
        Arc::default(),
    );
    held.depends_on(&transfer);
    let _stalled = InTransit::new(transfer, held);
    let _rest = [MemoryUse::Calls, MemoryUse::Requests].map(|it| exhaust(&memory, it));
    let mut waiting = Box::pin(events.take(Caller::unique(), 20 * MIB));
    assert!((&mut waiting).now_or_never().is_none());
    events.drop_stalled(Instant::now() + STALL_MAX / 2, None);
    assert!(waiting.now_or_never().is_some());
}

#[test]
fn a_waiter_is_served_after_its_ceiling_has_fallen() {
    let memory = limited(256);
    let answers = memory.pool(MemoryUse::Answers);
    let first = answers.try_take(Caller::unique(), 10 * MIB);
    let mut waiting = Box::pin(answers.take(Caller::unique(), answers.counted_max()));
    assert!((&mut waiting).now_or_never().is_none());
    let _connection = connect(&memory, "late");
    drop(first);
    assert!(waiting.now_or_never().is_some());
}

#[test]
fn a_greedy_tenant_leaves_room_for_whole_api_servers() {
    let memory = limited(512);
    drop(connect(&memory, "root"));
    let alone = connect_all(&memory, "greedy").len();
    drop(connect(&memory, "tenant"));
    let greedy = connect_all(&memory, "greedy");
    assert!((alone * 7 / 8..alone).contains(&greedy.len()));
    assert!(connect_all(&memory, "tenant").len() > 10 * 60);
}

#[test]
fn a_nearly_full_large_member_keeps_its_connections() {
    let mut budget = Budget::new(Some(8_192 * MIB), 0).unwrap();
    budget.observe(
        Usage {
            stored: 7_800 * MIB,
            clients: 0,
            process: 0,
        },
        Duration::ZERO,
    );
    assert!(budget.kept_max() > 150 * MIB);
}

#[test]
fn few_guests_wait_and_another_origin_goes_ahead() {
    let memory = limited(32);
    let _full = connect_all(&memory, "a");
    let all = [(); 100].map(|()| ConnectionMemory::new(&memory, caller("a")).unwrap());
    let origins = Vec::from_iter((0..100).map(|at| at.to_string()));
    for (guest, origin) in all[1..].iter().zip(&origins) {
        drop(guest.open(false, origin).now_or_never());
        guest.note_dismissal();
    }
    let returning = all[1..].iter().zip(&origins);
    let mut flood = Vec::from_iter(returning.map(|(it, origin)| Box::pin(it.open(false, origin))));
    let mut ended = Vec::from_iter(flood.iter_mut().filter_map(FutureExt::now_or_never));
    assert_eq!(
        (ended.iter().flatten().count(), flood.len() - ended.len()),
        (64, 16)
    );
    let mut probe = Box::pin(all[0].open(false, "probe"));
    assert!((&mut probe).now_or_never().is_none());
    ended.drain(..2);
    assert!(matches!(probe.now_or_never(), Some(Ok(Some(_)))));
}

#[test]
fn a_delete_in_a_full_store_leaves_its_clients_connected() {
    let memory = limited(256);
    let clients = [(); 100].map(|()| connect(&memory, "app").unwrap());
    memory.balance(Instant::now(), 204 * MIB, 235 * MIB);
    assert!(!clients.iter().any(|it| it.evicted().is_cancelled()));
}

#[test]
fn clients_that_do_not_read_are_closed_first() {
    let memory = limited(256);
    let all = connect_all(&memory, "app");
    let (old, new) = all.split_at(all.len() / 4 * 3);
    old.iter().for_each(|it| it.set_blocked(true));
    for _ in 0..2 {
        memory.balance(Instant::now() + STALL_MAX, 140 * MIB, 0);
    }
    assert!(old.iter().any(|it| it.evicted().is_cancelled()));
    assert!(!new.iter().any(|it| it.evicted().is_cancelled()));
}

#[tokio::test]
async fn only_a_blocked_connection_loses_its_send_buffer_to_others() {
    let memory = limited(256);
    let all = [(); 3].map(|()| connect(&memory, "app").unwrap());
    let [blocked, _flowing, returned] = all
        .each_ref()
        .map(|it| it.borrow_for_socket(4 * MIB).unwrap());
    blocked.set_blocked(true);
    drop(returned);
    let rest = [MemoryUse::Calls, MemoryUse::Answers, MemoryUse::Requests];
    let _rest = rest.map(|it| exhaust(&memory, it));
    let wanted = (Caller::unique(), 20 * MIB);
    (memory.pool(MemoryUse::WatchEvents)).drop_stalled(Instant::now() + STALL_MAX, Some(wanted));
    assert_eq!(
        all.each_ref().map(|it| it.evicted().is_cancelled()),
        [true, false, false]
    );
}

#[test]
fn the_budget_follows_the_limit() {
    let memory = limited(128);
    let admitted = |limit_mib: Option<u64>| {
        memory.set_limit(limit_mib.map(|mib| mib * MIB));
        connect_all(&memory, "app").len()
    };
    let at_start = |mib| connect_all(&limited(mib), "app").len();
    for mib in [512, 64, 128] {
        assert_eq!(admitted(Some(mib)), at_start(mib));
    }
    assert!(admitted(None) > at_start(2_048));
}

#[test]
fn nothing_is_lent_while_connections_hold_the_whole_budget() {
    let memory = limited(256);
    let all = connect_all(&memory, "app");
    memory.balance(Instant::now(), 30 * MIB, 0);
    assert!(all[0].borrow_for_socket(MIB / 4).is_none());
}

#[tokio::test]
async fn stalled_clients_give_way_when_the_process_nears_its_limit() {
    for (process_mib, stall_ms, gives_way) in [
        (220, 60_000, false),
        (230, 1_000, false),
        (230, 5_000, true),
        (245, 1_000, true),
    ] {
        let memory = limited(256);
        let [blocked, reading] = [(); 2].map(|()| connect(&memory, "app").unwrap());
        let events = memory.pool(MemoryUse::WatchEvents);
        let (held, transfer) = (events.take(Caller::unique(), MIB).await, Arc::default());
        held.depends_on(&transfer);
        let unread = InTransit::new(transfer, held);
        blocked.set_blocked(true);
        let now = Instant::now() + Duration::from_millis(stall_ms);
        memory.balance(now, 180 * MIB, process_mib * MIB);
        let ended = [blocked.evicted().is_cancelled(), unread.finish().is_none()];
        assert_eq!(ended, [gives_way; 2], "{process_mib} MiB, {stall_ms} ms");
        assert!(!reading.evicted().is_cancelled());
    }
}

#[test]
fn few_connections_stay_while_uncounted_memory_keeps_the_process_at_its_limit() {
    let mut budget = Budget::new(Some(128 * MIB), 0).unwrap();
    let mut kept_after = |stored_mib: u64, process_mib: u64, seconds| {
        let usage = Usage {
            stored: stored_mib * MIB,
            clients: 0,
            process: process_mib * MIB,
        };
        budget.observe(usage, Duration::from_secs(seconds));
        budget.kept_max()
    };
    assert_eq!(kept_after(50, 115, 60), 6 * MIB);
    assert_eq!(kept_after(50, 122, 60), 6 * MIB, "it may be a peak");
    assert_eq!(kept_after(50, 122, 1), MIB / 2);
    assert_eq!(kept_after(100, 122, 1), 6 * MIB, "the keys take it");
}

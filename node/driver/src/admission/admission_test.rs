use std::collections::VecDeque;

use super::*;

const GREEDY: Source = Source::Caller(1);
const MIB: usize = 1 << 20;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn id(request: u64) -> ClientRequestId {
    let origin = MemberId(1);
    ClientRequestId { origin, request }
}

/// A greedy client writes values of `bytes` for a minute, through a link with this rate and round trip. Returns the
/// share of the rate that it got in the second half, and the longest time for which a write was under way then.
fn flood(bytes: usize, bytes_per_second: usize, round_trip: Duration) -> (f64, Duration) {
    let transfer = Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64);
    let (mut admission, mut under_way) = (Admission::<()>::new(), VecDeque::new());
    let (mut now, mut free_at) = (Instant::default(), Instant::default());
    let (mut request, mut busy, mut longest) = (0, Duration::ZERO, Duration::ZERO);
    while now.0 < ms(60_000) {
        admission.on_round_trip(now, round_trip);
        while admission.is_free(bytes, false) {
            request += 1;
            admission.on_admitted(now, id(request), UserId::NONE, bytes);
            free_at = free_at.max(now) + transfer;
            under_way.push_back((request, now, free_at + round_trip));
        }
        let (request, began, ends) = under_way.pop_front().unwrap();
        now = ends;
        admission.on_committed(now, id(request));
        if now.0 > ms(30_000) {
            busy += transfer;
            longest = longest.max(now.since(began));
        }
    }
    (busy.div_duration_f64(ms(30_000)), longest)
}

#[test]
fn links_are_used_and_their_queues_stay_short() {
    for (bytes, rate, round_trip_ms, longest_ms) in [
        (MIB, 6 * MIB, 1, 200),
        (256 << 10, MIB / 2, 1, 550),
        (1_000, MIB / 2, 1, 200),
        (1_000, 64 << 10, 1, 800),
        (4_000, 6 * MIB, 100, 400),
        (MIB, 6 * MIB, 600, 1_700),
    ] {
        let (share, longest) = flood(bytes, rate, ms(round_trip_ms));
        let case =
            format!("{bytes} bytes at {rate}/s and {round_trip_ms} ms: {share}, {longest:?}");
        assert!(share > 0.9 && longest < ms(longest_ms), "{case}");
    }
}

#[test]
fn a_quiet_connection_waits_for_one_turn() {
    let mut admission = Admission::new();
    admission.on_admitted(Instant::default(), id(0), UserId::NONE, MIB);
    for write in ["a", "b", "c"] {
        admission.wait(UserId::NONE, GREEDY, MIB, write);
    }
    admission.wait(UserId::NONE, Source::Caller(2), MIB, "quiet");
    assert_eq!(admission.next(false), None);
    assert!(admission.is_free(100, false), "small writes don't wait");
    assert_eq!(admission.take_waiting(|write| *write == "b"), ["b"]);
    admission.forget(id(0));
    let order: Vec<_> = std::iter::from_fn(|| admission.next(false)).collect();
    assert_eq!(order, ["a", "quiet", "c"]);
}

#[test]
fn users_take_turns_and_then_their_connections() {
    let mut admission = Admission::new();
    for (user, writes) in [(1, "aabbc"), (2, "QQQ")] {
        for write in writes.chars() {
            admission.wait(UserId(user), Source::Caller(write.into()), MIB, write);
        }
    }
    let order: String = std::iter::from_fn(|| admission.next(false)).collect();
    assert_eq!(order, "aQbQcQab");
}

#[test]
fn a_full_follower_forwards_for_two_idle_users() {
    let (mut admission, mut request) = (Admission::new(), 0);
    let mut forward = |admission: &mut Admission<u64>, users: &[u64]| {
        for &user in users {
            admission.wait(UserId(user), GREEDY, MIB, user);
        }
        Vec::from_iter(std::iter::from_fn(|| {
            let user = admission.next(true)?;
            request += 1;
            admission.on_admitted(Instant::default(), id(request), UserId(user), MIB);
            admission.check_invariants();
            Some(user)
        }))
    };
    assert_eq!(forward(&mut admission, &[1, 1, 1]), [1, 1]);
    assert_eq!(forward(&mut admission, &[0, 2, 2, 3, 4]), [2, 3]);
    admission.forget(id(3));
    assert_eq!(admission.next(false), None, "a leader has no spare room");
    assert_eq!(forward(&mut admission, &[]), [4]);
}

#[test]
fn an_idle_window_shrinks_again() {
    let mut admission = Admission::<()>::new();
    let smallest = admission.window_bytes();
    admission.on_admitted(Instant(ms(0)), id(0), UserId::NONE, MIB);
    admission.on_committed(Instant(ms(1)), id(0));
    assert_eq!(admission.window_bytes(), 8 * MIB);
    (1..30).for_each(|tenth| admission.age(Instant(ms(tenth * 100))));
    assert_eq!(admission.window_bytes(), smallest);
}

#[test]
fn only_slower_commits_widen_the_window_after_a_pause() {
    let (mut admission, mut now) = (Admission::<()>::new(), Instant::default());
    // A lone write follows a pause, and then large ones fill a link of 500 kB/s.
    let mut burst = |first_bytes: usize, sync_ms: u64| {
        for _ in 0..6 {
            now = now + ms(1_000);
            admission.age(now);
        }
        for bytes in [first_bytes, 100_000, 100_000] {
            admission.on_admitted(now, id(0), UserId::NONE, bytes);
            now = now + ms(sync_ms + bytes as u64 / 500);
            admission.on_committed(now, id(0));
        }
        admission.window_bytes()
    };
    let usual = burst(100, 4);
    assert_eq!([(); 3].map(|()| burst(20_000, 4)), [usual; 3]);
    burst(20_000, 100);
    assert!(
        burst(20_000, 100) > 2 * usual,
        "the followers' disks are slow"
    );
}

#[test]
fn tiny_writes_of_one_connection_share_a_turn() {
    let mut admission = Admission::new();
    for _ in 0..3 {
        admission.wait(UserId::NONE, GREEDY, SMALL_BYTES_MAX, 'G');
        admission.wait(UserId::NONE, Source::Caller(2), 100, 'q');
    }
    let order: String = std::iter::from_fn(|| admission.next(false)).collect();
    assert_eq!(order, "GqqqGG");
}

#[test]
fn a_steady_load_on_a_long_link_is_no_queue() {
    let mut admission = Admission::<()>::new();
    for request in 0..200 {
        let now = Instant(ms(request * 100));
        admission.on_round_trip(now, ms(600));
        admission.on_committed(now, id(request));
        admission.on_admitted(now, id(request + 6), UserId::NONE, 10_000);
    }
    assert_eq!(admission.full_rate(ms(600)), None);
    admission.on_admitted(Instant(ms(20_000)), id(0), UserId::NONE, MIB);
    assert_eq!(
        admission.full_rate(ms(600)).map(|it| (it / 1e3).round()),
        Some(100.0)
    );
}

#[test]
fn one_caller_can_fill_a_narrow_link() {
    let is_full = |bytes, reach| {
        let mut admission = Admission::<()>::new();
        for request in 0..20 {
            let now = Instant(ms(request * 150));
            admission.on_committed(now, id(request));
            admission.on_admitted(now, id(request + 1), UserId::NONE, bytes);
        }
        admission.full_rate(reach).is_some()
    };
    assert!(is_full(20_000, ms(2)) && is_full(5_000, ms(2)));
    assert!(!is_full(20_000, ms(140)), "the link is only long");
    assert!(!is_full(200, ms(2)), "the followers' disks are slow");
}

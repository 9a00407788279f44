use std::iter;
use std::pin::pin;
use std::task::Poll;

use futures::FutureExt;

use super::*;
use crate::limits::caller::User;

fn shared() -> Arc<Pool> {
    Arc::new(Pool::shared("test", 800, &Metrics::new()))
}

fn callers<const N: usize>() -> [Caller; N] {
    std::array::from_fn(|_| Caller::unique())
}

fn take_all(pool: &Arc<Pool>, caller: Caller, amount: u64) -> Vec<Held> {
    iter::from_fn(|| pool.try_take(caller, amount)).collect()
}

fn in_transit(held: Held) -> InTransit<Held> {
    let transfer = Arc::default();
    held.depends_on(&transfer);
    InTransit::new(transfer, held)
}

fn is_alive(transit: &InTransit<Held>) -> bool {
    transit.advance(|_| Poll::Ready(())).is_some()
}

#[test]
fn a_caller_leaves_room_whatever_amounts_it_takes() {
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (pool, [greedy, other]) = (shared(), callers());
        let mut held: Vec<Held> = Vec::new();
        for _ in 0..100 {
            let limit = [10, 100, 2_000][random.usize(..3)];
            let (amount, at) = (random.u64(0..limit), random.usize(..held.len().max(1)));
            match random.u8(..4) {
                0 if !held.is_empty() => drop(held.swap_remove(at)),
                1 if !held.is_empty() => _ = held[at].try_resize(amount),
                _ => held.extend(pool.try_take(greedy, amount)),
            }
            assert!(pool.try_take(other, 50).is_some(), "seed {seed}");
            let used: u64 = held.iter().map(|held| held.grant.amount).sum();
            assert_eq!(pool.metrics.used.get(), used.cast_signed());
        }
        held.clear();
        assert_eq!(take_all(&pool, other, 10).len(), 40, "half of the pool");
    }
}

#[test]
fn large_amounts_of_many_callers_leave_room_for_ordinary_ones() {
    let pool = shared();
    let large = callers::<9>().map(|caller| take_all(&pool, caller, 150));
    assert_eq!(large.iter().flatten().count(), 4);
    assert!(pool.try_take(Caller::unique(), 100).is_some());
}

#[test]
fn many_greedy_callers_leave_room_for_smaller_amounts() {
    let pool = shared();
    let _held = callers::<50>().map(|caller| take_all(&pool, caller, 20));
    assert!(pool.try_take(Caller::unique(), 10).is_some());
}

#[tokio::test]
async fn waiting_callers_take_turns() {
    let pool = Arc::new(Pool::in_turns("test", 1, &Metrics::new()));
    let [greedy, other] = callers();
    let first = pool.take(greedy, 1).await;
    let order = Mutex::new(Vec::new());
    let work = async |caller| {
        let _held = pool.take(caller, 1).await;
        order.lock().push(caller);
    };
    let all = iter::repeat_n(greedy, 20).chain([other]).map(work);
    tokio::join!(biased; futures::future::join_all(all), async { drop(first) });
    assert_eq!(order.lock()[..3], [greedy, other, greedy]);
}

#[tokio::test]
async fn small_amounts_pass_a_large_one_without_starving_it() {
    let (pool, [a, b, large]) = (shared(), callers());
    let first = pool.take(a, 50).await;
    let mut waiting = pin!(pool.take(large, 600));
    assert!(waiting.as_mut().now_or_never().is_none());
    let passing = take_all(&pool, b, 50);
    assert_eq!(passing.len(), 2);
    drop(first);
    assert!(waiting.now_or_never().is_some());
}

#[tokio::test]
async fn a_waiter_that_leaves_is_counted_and_blocks_nobody() {
    let (pool, [a, b, c]) = (shared(), callers());
    let _first = pool.take(a, 50).await;
    let refused = pool.take_within(b, 600, Duration::ZERO).await;
    assert_eq!(refused.err(), Some(RequestError::PoolFull("test")));
    assert_eq!(pool.metrics.refused.get(), 1);
    assert_eq!(pool.metrics.waiting.get(), 0);
    assert!(pool.try_take(c, 300).is_some());
}

#[tokio::test]
async fn the_stalled_holder_is_dropped_and_not_the_waiter() {
    let (pool, [frozen, idle, other]) = (shared(), callers());
    let idle = in_transit(pool.take(idle, 300).await);
    assert_eq!(idle.advance(|_| Poll::<()>::Pending), Some(Poll::Pending));
    let frozen = in_transit(pool.take(frozen, 300).await);
    pool.drop_stalled(Instant::now() + 10 * STALL_MAX, None);
    let mut waiting = pin!(pool.take(other, 300));
    assert!(waiting.as_mut().now_or_never().is_none(), "nobody waited");
    pool.drop_stalled(Instant::now() + STALL_BESIDE_OTHERS_MAX, None);
    assert!(waiting.now_or_never().is_some());
    assert!(!is_alive(&frozen) && is_alive(&idle));
    assert_eq!(pool.metrics.dropped.get(), 1);
}

#[tokio::test]
async fn stalled_holders_also_free_what_a_shrunk_pool_lacks() {
    let pool = Arc::new(Pool::in_turns("test", 1_000, &Metrics::new()));
    let stall = |caller| in_transit(pool.try_take(caller, 100).unwrap());
    let (stalled, other) = (callers::<10>().map(stall), Caller::unique());
    pool.resource.resize(Sizes {
        common: 500,
        uses: vec![(Ceiling::Sixteenths(16), 0)],
        ..Sizes::default()
    });
    let mut waiting = pin!(pool.take(Caller::unique(), 100));
    assert!(waiting.as_mut().now_or_never().is_none());
    pool.drop_stalled(Instant::now() + STALL_BESIDE_OTHERS_MAX, Some((other, 100)));
    let served = (waiting.now_or_never(), pool.try_take(other, 100));
    assert!(served.0.is_some() && served.1.is_some());
    assert_eq!(stalled.iter().filter(|it| is_alive(it)).count(), 3);
}

#[tokio::test]
async fn a_caller_beyond_its_share_displaces_only_itself() {
    let (pool, [greedy, slow]) = (shared(), callers());
    let slow = in_transit(pool.take(slow, 300).await);
    let own = in_transit(pool.take(greedy, 300).await);
    let mut waiting = pin!(pool.take(greedy, 300));
    assert!(waiting.as_mut().now_or_never().is_none());
    pool.drop_stalled(Instant::now() + STALL_BESIDE_OTHERS_MAX, None);
    assert!(waiting.as_mut().now_or_never().is_none());
    pool.drop_stalled(Instant::now() + STALL_MAX, None);
    assert!(is_alive(&slow) && !is_alive(&own));
}

#[tokio::test]
async fn an_impatient_pool_drops_stalled_transfers_although_nobody_waits() {
    let pool = Arc::new(Pool::shared("test", 800, &Metrics::new()).impatient());
    let unread = in_transit(pool.take(Caller::unique(), 1).await);
    pool.drop_stalled(Instant::now() + STALL_BESIDE_OTHERS_MAX, None);
    assert!(is_alive(&unread));
    pool.drop_stalled(Instant::now() + STALL_MAX, None);
    assert!(!is_alive(&unread));
    assert_eq!(pool.metrics.used.get(), 0);
}

#[tokio::test]
async fn an_overflow_costs_the_caller_that_holds_most() {
    let pool = Arc::new(Pool::in_turns("test", 100, &Metrics::new()));
    let [modest, greedy] = callers();
    let oldest = in_transit(pool.take_anyway(modest, 10));
    let flood = [(); 30].map(|()| in_transit(pool.take_anyway(greedy, 10)));
    assert!(is_alive(&oldest));
    assert_eq!(flood.iter().filter(|unread| is_alive(unread)).count(), 9);
}

#[test]
fn fifty_connections_of_one_user_get_one_turn() {
    let pool = Arc::new(Pool::in_turns("test", 1, &Metrics::new()));
    let mut held = pool.try_take(Caller::unique(), 1);
    let users = iter::repeat_n("greedy", 50).chain(["quiet"; 2]);
    let wait = |user| Box::pin(pool.take(Caller::unique().of(User::named(user)), 1).fuse());
    let mut waiting = Vec::from_iter(users.map(wait));
    assert!(waiting.iter_mut().all(|it| it.now_or_never().is_none()));
    for expected in [0, 50, 1, 51, 2, 3] {
        drop(held);
        held = (&mut waiting[expected]).now_or_never();
        assert!(held.is_some(), "{expected}");
    }
}

#[test]
fn many_connections_of_one_user_leave_room_for_another() {
    let pool = shared();
    let take = |user, amount| pool.try_take(Caller::unique().of(User::named(user)), amount);
    let alone = Vec::from_iter(iter::from_fn(|| take("greedy", 10))).len();
    assert_eq!(alone, 79, "a single user is not restricted");
    drop(take("quiet", 10));
    let _all = Vec::from_iter(iter::from_fn(|| take("greedy", 10)));
    assert!(take("quiet", 50).is_some());
}

//! Calls of Lock and Campaign that are cancelled at every step.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use raftery_proto::v3electionpb::CampaignRequest;
use raftery_proto::v3electionpb::election_server::Election;
use raftery_proto::v3lockpb::LockRequest;
use raftery_proto::v3lockpb::lock_server::Lock;
use tokio::time::{sleep, timeout};
use tonic::Request;

use super::*;
use crate::etcd::election::ElectionService;
use crate::etcd::lock::LockService;
use crate::server::unread::UnreadAnswers;
use crate::testing::TestMember;

const HOLDER: i64 = 1;
const CLIENT: i64 = 2;
/// A call that doesn't wake up for this long waits for its turn. If it is only slow, it is cancelled earlier.
const IDLE: Duration = Duration::from_millis(20);
/// More steps than any call takes.
const STEPS_MAX: usize = 16;

type PendingCall = BoxFuture<'static, ()>;

struct Scene {
    member: TestMember,
    contests: Contests,
    /// Counts the names. Even ones are locks, odd ones elections.
    number: usize,
}

impl Scene {
    async fn start() -> Self {
        let member = TestMember::start().await;
        for lease in [HOLDER, CLIENT] {
            member.client.grant_lease(lease, 600).await.unwrap();
        }
        let contests = Contests::new(member.client.clone());
        Self {
            member,
            contests,
            number: 0,
        }
    }

    fn name(&self) -> Bytes {
        self.number.to_string().into()
    }

    fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        request.extensions_mut().insert(self.member.client.clone());
        request
    }

    fn call(&self, lease: i64) -> PendingCall {
        let (contests, name) = (self.contests.clone(), self.name());
        if self.number.is_multiple_of(2) {
            let request = self.request(LockRequest { name, lease });
            return async move { drop(LockService(contests).lock(request).await.unwrap()) }.boxed();
        }
        let value = Bytes::from_static(b"value");
        let request = self.request(CampaignRequest { name, lease, value });
        let unread = UnreadAnswers::for_ledger(&self.member.handle);
        async move {
            drop(
                ElectionService(contests, unread)
                    .campaign(request)
                    .await
                    .unwrap(),
            );
        }
        .boxed()
    }

    async fn release(&self) {
        let delete = DeleteRangeOp {
            range: KeyRange::Key(format!("{}/{HOLDER}", self.number).into()),
            prev_kv: false,
        };
        let deleted = self.member.client.write(WriteOp::DeleteRange(delete));
        deleted.await.unwrap();
    }

    /// Checks, once all work is done, whether the client has its key. Then goes on to the next name.
    async fn assert_has_key(&mut self, expected: bool, steps: &[usize]) {
        let done = async {
            while !self.contests.claims.is_empty() {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(Duration::from_secs(60), done).await.unwrap();
        let key = KeyRange::Key(format!("{}/{CLIENT}", self.number).into());
        let contest = self
            .contests
            .named(self.member.client.clone(), &self.name());
        let (_, found) = contest.read(RangeOp::new(key)).await.unwrap();
        assert_eq!(found.is_some(), expected, "after steps {steps:?}");
        self.number += 1;
    }
}

/// Lets a call take some steps, and returns true if it succeeds. Steps alternate: the call runs until it
/// must wait; then what it waits for happens, without the call learning of it.
async fn advance(call: &mut PendingCall, steps: usize) -> bool {
    for step in (0..steps).step_by(2) {
        let mut has_run = false;
        let run = poll_fn(|context| {
            if std::mem::replace(&mut has_run, true) {
                return Poll::Ready(false);
            }
            match call.poll_unpin(context) {
                Poll::Ready(()) => Poll::Ready(true),
                Poll::Pending if step + 1 == steps => Poll::Ready(false),
                Poll::Pending => Poll::Pending,
            }
        });
        tokio::select! {
            biased;
            () = sleep(IDLE) => break,
            has_succeeded = run => if has_succeeded {
                return true;
            },
        }
    }
    false
}

/// Each number of steps twice: for a lock and for an election.
fn all_steps() -> impl Iterator<Item = usize> {
    (0..=STEPS_MAX).flat_map(|steps| [steps; 2])
}

#[tokio::test]
async fn a_cancelled_call_leaves_no_key() {
    let mut scene = Scene::start().await;
    for is_held in [false, true] {
        for steps in all_steps() {
            if is_held {
                scene.call(HOLDER).await;
            }
            let has_succeeded = advance(&mut scene.call(CLIENT), steps).await;
            assert!(!(is_held && has_succeeded));
            scene.assert_has_key(has_succeeded, &[steps]).await;
        }
    }
}

#[tokio::test]
async fn two_cancelled_calls_for_a_free_lock_leave_no_key() {
    let mut scene = Scene::start().await;
    for first_steps in 1..=2 {
        for steps in all_steps() {
            let (mut first, mut second) = (scene.call(CLIENT), scene.call(CLIENT));
            let first_succeeded = advance(&mut first, first_steps).await;
            let second_succeeded = advance(&mut second, steps).await;
            drop((first, second));
            let expected = first_succeeded || second_succeeded;
            scene.assert_has_key(expected, &[first_steps, steps]).await;
        }
    }
}

#[tokio::test]
async fn a_repeated_call_that_is_cancelled_leaves_no_key() {
    let mut scene = Scene::start().await;
    for steps in all_steps() {
        scene.call(HOLDER).await;
        let mut first = scene.call(CLIENT);
        assert!(!advance(&mut first, STEPS_MAX).await);
        assert!(!advance(&mut scene.call(CLIENT), steps).await);
        drop(first);
        scene.assert_has_key(false, &[steps]).await;
    }
}

#[tokio::test]
async fn a_call_that_is_cancelled_at_its_turn_leaves_no_key() {
    let mut scene = Scene::start().await;
    for steps in all_steps() {
        scene.call(HOLDER).await;
        let mut first = scene.call(CLIENT);
        assert!(!advance(&mut first, STEPS_MAX).await);
        // The first call must write the key again, since this one has written it last.
        assert!(!advance(&mut scene.call(CLIENT), 5).await);
        scene.release().await;
        let has_succeeded = advance(&mut first, steps).await;
        drop(first);
        scene.assert_has_key(has_succeeded, &[steps]).await;
    }
}

#[tokio::test]
async fn a_cancelled_call_takes_nothing_from_another_call() {
    let mut scene = Scene::start().await;
    for steps in all_steps() {
        scene.call(HOLDER).await;
        let mut waiting = scene.call(CLIENT);
        assert!(!advance(&mut waiting, STEPS_MAX).await);
        assert!(!advance(&mut scene.call(CLIENT), steps).await);
        scene.release().await;
        waiting.await;
        // Nor does it end the lock that its client holds.
        advance(&mut scene.call(CLIENT), steps).await;
        scene.assert_has_key(true, &[steps]).await;
    }
}

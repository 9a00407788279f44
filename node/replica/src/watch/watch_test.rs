use std::collections::BTreeSet;

use bytes::Bytes;
use futures::StreamExt;
use raftery_config::NodeConfig;
use raftery_fs::RealFs;
use raftery_state::ClusterVersion;
use raftery_store::{AppliedId, DeleteRangeOp, KeyRange, PutOp, StoreOptions, WriteOp};
use raftery_watch::{EventList, NO_WATCH_ID, WatchContent, WatchOptions};

use super::*;
use crate::data::state_lock::State;
use crate::limits::memory::ClientMemory;
use crate::limits::pool::{InTransit, STALL_MAX};

/// Longer than any response takes.
const TIMEOUT: Duration = Duration::from_secs(10);
const VALUE_BYTES: usize = 1_000;
/// So many puts don't fit into a queue.
const MANY: i64 = 2_000;

/// A store with a running watch task.
struct Member {
    _dir: tempfile::TempDir,
    state: Arc<StateLock>,
    shared: Arc<SharedStatus>,
    applied: watch::Sender<LogIndex>,
    opener: WatchOpener,
}

impl Member {
    fn new(max_response_bytes: u64) -> Self {
        Self::with_config(&NodeConfig {
            max_response_bytes,
            ..NodeConfig::default()
        })
    }

    fn with_config(config: &NodeConfig) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let options = StoreOptions::default();
        let state = State::open(RealFs, dir.path(), options, ClusterVersion::HIGHEST, 0).unwrap();
        let state = Arc::new(StateLock::new(state));
        let shared = Arc::new(SharedStatus::default());
        shared.set_applied(&state.read());
        let (applied, applied_in) = watch::channel(LogIndex(0));
        let (opener, task) = WatchTask::new(
            Arc::clone(&state),
            Arc::clone(&shared),
            &Metrics::new(),
            Arc::new(AnswerBudget::new(
                config,
                Arc::new(ClientMemory::new(config, &Metrics::new())),
                &Metrics::new(),
            )),
            applied_in,
            Duration::from_millis(100),
        );
        tokio::spawn(task.run());
        Self {
            _dir: dir,
            state,
            shared,
            applied,
            opener,
        }
    }

    /// Applies an operation like the apply task. Returns the revision.
    fn apply(&self, op: &WriteOp) -> i64 {
        let mut state = self.state.write();
        let index = state.store.applied().index + 1;
        let at = AppliedId { term: 1, index };
        state.store.apply(at, op).unwrap().unwrap();
        state.store.flush().unwrap();
        let revision = state.store.revision();
        self.shared.set_applied(&state);
        drop(state);
        self.applied.send_replace(LogIndex(index));
        revision
    }

    fn put(&self, key: &str) -> i64 {
        self.apply(&WriteOp::Put(PutOp {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: vec![b'v'; VALUE_BYTES].into(),
            ..PutOp::default()
        }))
    }

    async fn watch(&self, start_revision: i64, options: WatchOptions) -> Client {
        let (requests, responses) = self.opener.open(None);
        let all = KeyRange::From(Bytes::from_static(b"a"));
        let request = WatchRequest {
            options,
            ..WatchRequest::new(all, start_revision)
        };
        requests.send(StreamRequest::Create(request)).await.unwrap();
        let mut client = Client {
            requests,
            responses,
        };
        let created = client.next().await;
        assert!(matches!(created.content, WatchContent::Created));
        client
    }
}

struct Client {
    requests: WatchRequests,
    responses: WatchResponses,
}

impl Client {
    async fn next(&mut self) -> WatchResponse {
        let next = tokio::time::timeout(TIMEOUT, self.responses.next()).await;
        next.expect("a response in time").expect("an open stream")
    }

    async fn next_events(&mut self) -> Arc<EventList> {
        loop {
            match self.next().await.content {
                WatchContent::Events(events, _) => return events,
                WatchContent::Progress => {}
                other => panic!("{other:?}"),
            }
        }
    }

    /// Reads events until that of revision `last`. Each revision must have one event.
    async fn read_puts(&mut self, first: i64, last: i64) {
        let mut next = first;
        while next <= last {
            for event in self.next_events().await.events() {
                assert_eq!(event.kv.mod_revision, next);
                assert_eq!(event.kv.value.len(), VALUE_BYTES);
                next += 1;
            }
        }
    }
}

#[tokio::test]
async fn watchers_get_new_events_and_those_since_their_start() {
    let member = Member::new(1 << 30);
    for _ in 0..MANY {
        member.put("a");
    }
    let mut new = member.watch(0, WatchOptions::default()).await;
    let mut old = member.watch(2, WatchOptions::default()).await;
    let last = member.put("b");
    new.read_puts(last, last).await;
    old.read_puts(2, last).await;
    // Both are up to date now.
    let last = member.put("b");
    new.read_puts(last, last).await;
    old.read_puts(last, last).await;
}

#[tokio::test]
async fn a_slow_client_delays_nobody_and_loses_nothing() {
    let member = Member::new(1 << 30);
    let mut slow = member.watch(0, WatchOptions::default()).await;
    let mut fast = member.watch(0, WatchOptions::default()).await;
    let first = member.shared.revision() + 1;
    for _ in 0..MANY {
        let revision = member.put("a");
        fast.read_puts(revision, revision).await;
    }
    slow.read_puts(first, first + MANY - 1).await;
}

#[tokio::test]
async fn a_slow_client_learns_what_was_compacted() {
    let member = Member::new(1 << 30);
    let mut slow = member.watch(0, WatchOptions::default()).await;
    let mut last = 0;
    for _ in 0..MANY {
        last = member.put("a");
        tokio::task::yield_now().await;
    }
    member.apply(&WriteOp::Compact { revision: last });
    while member.state.write().store.sweep() {}
    let mut next = 2;
    loop {
        match slow.next().await.content {
            WatchContent::Events(events, _) => {
                assert_eq!(events.events()[0].kv.mod_revision, next);
                next += events.events().len() as i64;
            }
            WatchContent::Compacted { compact_revision } => {
                assert_eq!(compact_revision, last);
                break;
            }
            other => panic!("{other:?}"),
        }
    }
    assert!(next < last);
}

#[tokio::test]
async fn a_watcher_that_is_up_to_date_survives_an_immediate_compaction() {
    let member = Member::new(1 << 30);
    let mut client = member.watch(0, WatchOptions::default()).await;
    for round in 0..20 {
        // The watch task runs only after all of this.
        let first = member.put("a");
        let last = if round % 2 == 0 {
            member.put("a")
        } else {
            first
        };
        member.apply(&WriteOp::Compact { revision: last });
        assert!(!member.shared.has_watched_until(last));
        client.read_puts(first, last).await;
        assert!(member.shared.has_watched_until(last));
        while member.state.write().store.sweep() {}
    }
}

#[tokio::test]
async fn a_new_watcher_gets_no_compacted_previous_value() {
    let member = Member::new(1 << 30);
    let [_, revision, _] = ["a"; 3].map(|key| member.put(key));
    member.apply(&WriteOp::Compact { revision });
    let options = WatchOptions {
        prev_kv: true,
        ..WatchOptions::default()
    };
    let events = member.watch(revision, options).await.next_events().await;
    let has_previous = events.events().iter().map(|event| event.prev_kv.is_some());
    assert!(has_previous.eq([false, true]));
}

#[tokio::test]
async fn a_large_revision_is_one_response_unless_it_is_too_large() {
    const KEYS: usize = 3 * NEW_EVENTS_VISITS;
    for (bytes_max, is_too_large) in [(1 << 30, false), (1 << 20, true)] {
        let member = Member::new(bytes_max);
        for number in 0..KEYS {
            member.put(&format!("b{number}"));
        }
        let options = WatchOptions {
            prev_kv: true,
            ..WatchOptions::default()
        };
        let mut client = member.watch(0, options).await;
        let revision = member.apply(&WriteOp::DeleteRange(DeleteRangeOp {
            range: KeyRange::From(Bytes::from_static(b"b")),
            prev_kv: false,
        }));
        if is_too_large {
            let content = client.next().await.content;
            assert!(
                matches!(content, WatchContent::TooLarge { revision: r } if r == revision),
                "{content:?}"
            );
            continue;
        }
        let events = client.next_events().await;
        let keys: BTreeSet<_> = events.events().iter().map(|event| &event.kv.key).collect();
        assert_eq!(keys.len(), KEYS);
        let mut all = events.events().iter();
        assert!(all.all(|event| event.is_delete && event.prev_kv.is_some()));
    }
}

/// Writes keys and deletes them in one revision, which is returned.
fn put_and_delete(member: &Member, keys: usize) -> i64 {
    for number in 0..keys {
        member.put(&format!("b{number}"));
    }
    member.apply(&WriteOp::DeleteRange(DeleteRangeOp {
        range: KeyRange::From(Bytes::from_static(b"b")),
        prev_kv: false,
    }))
}

#[tokio::test]
async fn an_unread_large_revision_gives_way_to_another_client() {
    const KEYS: usize = 5_000;
    // The pool has room for one such revision.
    let member = Member::with_config(&NodeConfig {
        pool_memory_bytes: 56 << 20,
        ..NodeConfig::default()
    });
    let revision = put_and_delete(&member, KEYS);
    let options = WatchOptions {
        prev_kv: true,
        ..WatchOptions::default()
    };
    let watch = |from| Caller::unique().scope(member.watch(from, options));
    let mut frozen = watch(revision).await;
    // A response counts as unread until the next one is asked for.
    frozen.next_events().await;
    let mut waiting = watch(revision).await;
    let early = tokio::time::timeout(Duration::from_millis(500), waiting.next_events());
    assert!(early.await.is_err(), "the memory is used up");
    let small = member.put("a");
    watch(small).await.read_puts(small, small).await;

    let frozen = InTransit::new(frozen.responses.transfer(), frozen);
    let later = Instant::now() + STALL_MAX;
    member.opener.events.drop_stalled(later, None);
    assert_eq!(waiting.next_events().await.events().len(), KEYS);
    assert!(frozen.finish().is_none());
}

#[tokio::test]
async fn watchers_of_many_overlapping_ranges_get_every_event_once() {
    const KEYS: usize = 200;
    const WATCHERS: usize = 2 * NEW_EVENTS_MATCHES / KEYS;
    let member = Member::new(1 << 30);
    let mut client = member.watch(0, WatchOptions::default()).await;
    for number in 1..WATCHERS {
        let range = KeyRange::from_etcd("a".into(), format!("z{number}").into());
        let request = WatchRequest::new(range, 0);
        client
            .requests
            .send(StreamRequest::Create(request))
            .await
            .unwrap();
        client.next().await;
    }
    let last = put_and_delete(&member, KEYS);
    let expected: Vec<i64> = (2..last).chain([last; KEYS]).collect();
    let mut seen = vec![Vec::new(); WATCHERS];
    while seen.iter().any(|seen| seen.last() != Some(&last)) {
        let response = client.next().await;
        let WatchContent::Events(events, _) = response.content else {
            panic!("{response:?}");
        };
        let revisions = events.events().iter().map(|event| event.kv.mod_revision);
        seen[response.watch_id as usize].extend(revisions);
    }
    assert!(seen.iter().all(|seen| *seen == expected));
}

#[tokio::test]
async fn progress_covers_everything_that_was_applied_before() {
    let member = Member::new(1 << 30);
    let options = WatchOptions {
        progress_notify: true,
        ..WatchOptions::default()
    };
    let mut client = member.watch(0, options).await;
    let notified = client.next().await;
    assert!(matches!(notified.content, WatchContent::Progress));
    assert_eq!((notified.watch_id, notified.revision), (0, 1));
    let last = member.put("a");
    client.requests.send(StreamRequest::Progress).await.unwrap();
    client.read_puts(last, last).await;
    let mut answer = client.next().await;
    while answer.watch_id != NO_WATCH_ID {
        answer = client.next().await;
    }
    assert!(matches!(answer.content, WatchContent::Progress));
    assert_eq!(answer.revision, last);
}

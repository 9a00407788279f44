//! The Watch service: the same history must give the same events.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{Observed, SideBySide, System, WatchStream};
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::etcdserverpb::watch_create_request::FilterType;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseRevokeRequest, PutRequest, WatchCancelRequest,
    WatchCreateRequest, WatchProgressRequest, WatchResponse,
};
use tonic::Status;

use super::{delete, grant, put, txn};

/// A watcher that isn't told anything for this long isn't told anything at all.
const SILENCE: Duration = Duration::from_millis(400);
/// A request has at most 1.5 MiB, and a message to a watcher that accepts fragments 2 MiB.
const LARGE_VALUE_BYTES: usize = 700 << 10;

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn watchers_are_told_the_same_as_by_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    both.compare("creating and canceling", control).await;
    history(&mut both).await;
    both.compare("changes while watching", live).await;
    both.compare("a start in the future", future_start).await;
    fragments(&mut both).await;
    compacted(&mut both).await;
    Ok(())
}

/// Compares what watchers of past revisions are told. etcd starts a watcher before it notes the wish for previous
/// values, and now and then sends the first events without them. So it is asked again if its answer differs.
async fn compare_past<T: Debug + PartialEq>(
    both: &mut SideBySide,
    what: &str,
    read: impl AsyncFn(&System) -> Result<T, Status>,
) {
    let mut answers = both.run(&read).await;
    if answers.etcd.as_ref().ok() != answers.raftery.as_ref().ok() {
        answers.etcd = read(&both.etcd).await;
    }
    both.check_same(what, &answers);
}

/// A watcher of one key, or of the range up to `range_end`, from a revision or, if 0, from now on.
fn watch(key: &'static str, range_end: &'static str, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key.into(),
        range_end: range_end.into(),
        start_revision,
        ..Default::default()
    }
}

/// A watcher of all keys.
fn watch_all(start_revision: i64) -> WatchCreateRequest {
    watch("\0", "\0", start_revision)
}

fn create(request: WatchCreateRequest) -> RequestUnion {
    RequestUnion::CreateRequest(request)
}

fn cancel(watch_id: i64) -> RequestUnion {
    RequestUnion::CancelRequest(WatchCancelRequest { watch_id })
}

/// Requests that are answered at once, in their order.
async fn control(system: &System) -> Result<Vec<WatchResponse>, Status> {
    let with_id = |watch_id| {
        create(WatchCreateRequest {
            watch_id,
            ..watch("b", "", 0)
        })
    };
    let mut requests = vec![
        create(watch("a", "", 0)),
        with_id(5),
        with_id(5),
        with_id(1),
        // The server skips IDs that are taken.
        with_id(0),
        with_id(0),
        with_id(-7),
        create(watch("b", "a", 0)),
        create(watch("b", "b", 0)),
        create(watch("", "", 0)),
        create(watch("a", "", -1)),
        create(watch("a", "", i64::MAX)),
        cancel(5),
        with_id(5),
    ];
    let answers = requests.len();
    // These get no answer.
    requests.splice(1..1, [cancel(77), cancel(-1)]);
    WatchStream::open(system, requests)
        .await?
        .take(answers)
        .await
}

/// Changes of every kind. Returns the revision after them.
async fn write_history(both: &mut SideBySide) -> i64 {
    let write = |key, value| Request::RequestPut(put(key, value));
    let remove = |key, end| Request::RequestDeleteRange(delete(key, end));
    for (key, value) in [("a", "1"), ("b", "1"), ("a", "2"), ("c", "1"), ("d", "")] {
        both.same(put(key, value)).await;
    }
    both.same(delete("a", "")).await;
    both.same(delete("missing", "")).await;
    both.same(put("a", "3")).await;
    both.same(txn(vec![
        write("c", "2"),
        write("b", "2"),
        remove("a", ""),
        write("e", "1"),
    ]))
    .await;
    both.same(delete("b", "d")).await;
    // Keys of a lease are deleted in order.
    both.same(grant(1, 1000)).await;
    for key in ["z", "x", "y"] {
        both.same(PutRequest {
            lease: 1,
            ..put(key, "1")
        })
        .await;
    }
    both.same(LeaseRevokeRequest { id: 1 }).await;
    let answer = both.same(put("last", "1")).await.etcd;
    answer
        .ok()
        .and_then(|answer| answer.header)
        .unwrap_or_default()
        .revision
}

async fn history(both: &mut SideBySide) {
    let current = write_history(both).await;
    let filtered = |filters: &[i32]| WatchCreateRequest {
        filters: filters.to_vec(),
        ..watch_all(1)
    };
    let [no_put, no_delete]: [i32; 2] = [FilterType::Noput.into(), FilterType::Nodelete.into()];
    let watchers = vec![
        watch_all(1),
        WatchCreateRequest {
            prev_kv: true,
            ..watch_all(1)
        },
        WatchCreateRequest {
            prev_kv: true,
            ..watch_all(6)
        },
        watch_all(current),
        watch_all(0),
        watch("a", "", 1),
        watch("b", "d", 3),
        watch("", "", 1),
        watch("", "\0", 1),
        watch("c", "\0", 1),
        filtered(&[no_put]),
        filtered(&[no_delete]),
        filtered(&[no_put, no_delete]),
        filtered(&[9]),
        WatchCreateRequest {
            fragment: true,
            ..watch_all(1)
        },
        WatchCreateRequest {
            progress_notify: true,
            ..watch_all(1)
        },
    ];
    compare_past(both, "the history", async |system| {
        let mut stream =
            WatchStream::with_watchers(system, watchers.iter().cloned().map(create).collect())
                .await?;
        stream.read_until(current).await
    })
    .await;
}

type Told = BTreeMap<i64, Vec<Observed>>;

async fn live(system: &System) -> Result<Told, Status> {
    let watchers = [
        WatchCreateRequest {
            prev_kv: true,
            ..watch_all(0)
        },
        watch("b", "", 0),
        watch("missing", "", 0),
        watch("a", "c", 0),
    ];
    let mut stream = WatchStream::open(system, watchers.map(create)).await?;
    stream.take(4).await?;
    for (key, value) in [("a", "7"), ("b", "7"), ("c", "7"), ("b", "8")] {
        system.call(put(key, value)).await?;
    }
    let all = DeleteRangeRequest {
        prev_kv: true,
        ..delete("a", "c")
    };
    system.call(all).await?;
    let answer = system.call(put("a", "9")).await?;
    let mut told = stream.read_until(revision(answer.header)).await?;
    // Canceled watchers aren't told any more.
    stream.send(cancel(3))?;
    stream.take(1).await?;
    let answer = system.call(put("a", "10")).await?;
    for (watcher, observed) in stream.read_until(revision(answer.header)).await? {
        told.entry(watcher).or_default().extend(observed);
    }
    Ok(told)
}

fn revision(header: Option<raftery_proto::etcdserverpb::ResponseHeader>) -> i64 {
    header.unwrap_or_default().revision
}

/// While a watcher waits for its first revision, the stream has no progress.
async fn future_start(system: &System) -> Result<(bool, Told), Status> {
    let answer = system.call(put("a", "now")).await?;
    let start = revision(answer.header) + 3;
    let mut stream = WatchStream::open(system, [create(watch_all(start))]).await?;
    stream.take(1).await?;
    stream.send(RequestUnion::ProgressRequest(WatchProgressRequest {}))?;
    let is_silent = stream.is_silent_for(SILENCE).await;
    for value in ["1", "2", "3", "4"] {
        system.call(put("a", value)).await?;
    }
    Ok((is_silent, stream.read_until(start + 1).await?))
}

async fn fragments(both: &mut SideBySide) {
    let large = |key| {
        let value = vec![b'x'; LARGE_VALUE_BYTES];
        Request::RequestPut(put(key, value))
    };
    let mut start = 0;
    for _ in 0..3 {
        let answer = both.same(txn(vec![large("l1"), large("l2")])).await.etcd;
        start = revision(answer.ok().and_then(|answer| answer.header));
    }
    compare_past(both, "fragments", async |system| sizes(system, start).await).await;
}

/// Returns for each message with the events of `start` whether others follow, and the sizes of the values.
async fn sizes(system: &System, start: i64) -> Result<Vec<(bool, Vec<[usize; 2]>)>, Status> {
    let mut messages = Vec::new();
    for fragment in [true, false] {
        let watcher = WatchCreateRequest {
            prev_kv: true,
            fragment,
            ..watch_all(start)
        };
        let mut stream = WatchStream::open(system, [create(watcher)]).await?;
        stream.take(1).await?;
        let mut is_complete = false;
        while !is_complete {
            let message = stream.next().await?;
            is_complete = !message.fragment;
            let bytes = |pair: Option<raftery_proto::mvccpb::KeyValue>| {
                pair.unwrap_or_default().value.len()
            };
            let events = message.events.into_iter();
            let sizes = events.map(|event| [bytes(event.kv), bytes(event.prev_kv)]);
            messages.push((message.fragment, sizes.collect()));
        }
    }
    Ok(messages)
}

async fn compacted(both: &mut SideBySide) {
    both.same(put("a", "before")).await;
    let answer = both.same(put("a", "after")).await.etcd;
    let current = revision(answer.ok().and_then(|answer| answer.header));
    both.same(CompactionRequest {
        revision: current,
        physical: true,
    })
    .await;
    let with_previous = |start| WatchCreateRequest {
        prev_kv: true,
        ..watch_all(start)
    };
    for start in [1, current - 1, current, current + 1] {
        let what = format!("from revision {start} after a compaction to {current}");
        compare_past(both, &what, async |system| {
            let mut stream = WatchStream::open(system, [create(with_previous(start))]).await?;
            if start < current {
                // Created, then canceled.
                let messages = stream.take(2).await?;
                return Ok((messages, Told::new()));
            }
            if start > current {
                // A watcher that begins in the future gets no progress.
                return Ok((stream.take(1).await?, Told::new()));
            }
            Ok((Vec::new(), stream.read_until(current).await?))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn idle_watchers_that_ask_for_it_are_told_the_progress() -> Outcome {
    let flags = [("watch-progress-notify-interval", "200ms")];
    let mut both = SideBySide::start_with(1, &flags).await?;
    both.compare("progress notifications", async |system| {
        let notified = WatchCreateRequest {
            progress_notify: true,
            ..watch("a", "", 0)
        };
        let watchers = [create(notified), create(watch("a", "", 0))];
        let mut stream = WatchStream::open(system, watchers).await?;
        let created = stream.take(2).await?;
        let progress = stream.take(2).await?;
        // Two events and then the progress. A notification may have come before them. The second put
        // waits for the events, whose headers could otherwise have its revision.
        let mut told = BTreeMap::<i64, Vec<WatchResponse>>::new();
        for (key, total) in [("a", 2), ("b", 3)] {
            system.call(put(key, "1")).await?;
            while told.values().map(Vec::len).sum::<usize>() < total {
                let message = stream.next().await?;
                if message.events.is_empty() && revision(message.header) < 3 {
                    continue;
                }
                told.entry(message.watch_id).or_default().push(message);
            }
        }
        Ok((created, progress, told))
    })
    .await;
    Ok(())
}

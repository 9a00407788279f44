//! The KV service without transactions: every option and every error.

use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::SideBySide;
use raftery_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest,
};

use super::{delete, everything, grant, known, put, range};

/// Larger than a request may be, but smaller than a message may be.
const TOO_LARGE_BYTES: usize = 1_700_000;
/// Larger than a message may be.
const MESSAGE_TOO_LARGE_BYTES: usize = 2_200_000;
const LEASE: i64 = 7;

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn reads_writes_and_compactions_are_answered_as_by_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    // An empty store.
    both.same(everything()).await;
    both.same(delete("\0", "\0")).await;
    puts(&mut both).await;
    deletes(&mut both).await;
    let current = fill(&mut both).await;
    for request in ranges(current) {
        both.same(request).await;
    }
    range_streams(&mut both, current).await;
    compactions(&mut both, current).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_of_keys_only_has_their_leases() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    both.same(grant(LEASE, 1000)).await;
    for value in ["1", "2"] {
        both.same(PutRequest {
            lease: LEASE,
            ..put("a", value)
        })
        .await;
    }
    for revision in [0, 2] {
        let request = RangeRequest {
            keys_only: true,
            revision,
            ..range("a", "")
        };
        both.differ(known::KEYS_ONLY_LEASE, request, ["lease: 0", "lease: 7"])
            .await;
    }
    Ok(())
}

async fn puts(both: &mut SideBySide) {
    both.same(grant(LEASE, 1000)).await;
    let options = |key: &'static str, value: &'static str, lease| PutRequest {
        lease,
        prev_kv: true,
        ..put(key, value)
    };
    for request in [
        put("", "1"),
        put("a", "1"),
        put("a", ""),
        options("a", "3", 0),
        options("new", "1", 0),
        options("a", "4", LEASE),
        options("a", "5", LEASE + 1),
        put(&b"\xff\x00\xfe"[..], &b"\x80"[..]),
        put("large", vec![b'x'; TOO_LARGE_BYTES]),
        put("large", vec![b'x'; MESSAGE_TOO_LARGE_BYTES]),
    ] {
        both.same(request).await;
    }
    for key in ["a", "missing"] {
        for (ignore_value, ignore_lease) in [(true, false), (false, true), (true, true)] {
            for (value, lease) in [("", 0), ("6", 0), ("", LEASE), ("6", LEASE)] {
                both.same(PutRequest {
                    ignore_value,
                    ignore_lease,
                    ..options(key, value, lease)
                })
                .await;
            }
        }
    }
    both.same(everything()).await;
}

async fn deletes(both: &mut SideBySide) {
    for key in ["d1", "d2", "d3", "d4"] {
        both.same(put(key, key)).await;
    }
    let with_pairs = |request| DeleteRangeRequest {
        prev_kv: true,
        ..request
    };
    for request in [
        delete("", ""),
        delete("", "\0"),
        delete("missing", ""),
        delete("d1", ""),
        delete("d1", ""),
        with_pairs(delete("d2", "")),
        with_pairs(delete("d4", "d3")),
        with_pairs(delete("d3", "d4")),
        with_pairs(delete("d3", "\0")),
        with_pairs(delete("\0", "\0")),
    ] {
        both.same(request).await;
    }
}

/// Writes keys with different versions, revisions and values. Returns the current revision.
async fn fill(both: &mut SideBySide) -> i64 {
    for (key, value) in [
        ("a", "9"),
        ("b", "8"),
        ("c", "7"),
        ("b", "3"),
        ("e", "5"),
        ("b", "6"),
        ("d", "1"),
        ("a", "2"),
    ] {
        both.same(put(key, value)).await;
    }
    let answers = both.same(delete("c", "")).await;
    let header = answers.etcd.ok().and_then(|answer| answer.header);
    header.unwrap_or_default().revision
}

fn ranges(current: i64) -> Vec<RangeRequest> {
    let ends = [
        ("a", ""),
        ("c", ""),
        ("a", "c"),
        ("b", "\0"),
        ("c", "a"),
        ("a", "a"),
        ("zz", "\0"),
        ("", ""),
        ("", "\0"),
    ];
    let mut requests: Vec<RangeRequest> = ends.map(|(key, end)| range(key, end)).into();
    let all = everything;
    for limit in [-1, 0, 1, 3, 4, 5] {
        requests.push(RangeRequest { limit, ..all() });
        requests.push(RangeRequest {
            limit,
            count_only: true,
            ..all()
        });
        requests.push(RangeRequest {
            limit,
            keys_only: true,
            ..all()
        });
        requests.push(RangeRequest {
            limit,
            max_mod_revision: current - 3,
            ..all()
        });
    }
    for sort_order in -1..=3 {
        for sort_target in -1..=5 {
            for limit in [0, 2] {
                requests.push(RangeRequest {
                    sort_order,
                    sort_target,
                    limit,
                    ..all()
                });
            }
        }
    }
    for revision in [-1, 1, 2, current - 4, current, current + 1, i64::MAX] {
        requests.push(RangeRequest { revision, ..all() });
        requests.push(RangeRequest {
            revision,
            serializable: true,
            ..all()
        });
        requests.push(RangeRequest {
            min_mod_revision: revision,
            ..all()
        });
        requests.push(RangeRequest {
            max_mod_revision: revision,
            ..all()
        });
        requests.push(RangeRequest {
            min_create_revision: revision,
            ..all()
        });
        requests.push(RangeRequest {
            max_create_revision: revision,
            limit: 2,
            ..all()
        });
    }
    requests
}

/// Reads the same keys as a stream. How they are distributed over messages is up to the server.
async fn range_streams(both: &mut SideBySide, current: i64) {
    use etcd_client::{GetOptions, SortOrder, SortTarget};
    let all = || GetOptions::new().with_all_keys();
    for options in [
        all(),
        all().with_limit(2),
        all().with_revision(current - 4),
        all().with_revision(current + 1),
        all().with_keys_only(),
        all().with_count_only(),
        all().with_serializable(),
        all().with_sort(SortTarget::Key, SortOrder::Ascend),
        all().with_sort(SortTarget::Key, SortOrder::Descend),
        all().with_sort(SortTarget::Mod, SortOrder::Ascend),
        all().with_min_mod_revision(3),
        GetOptions::new(),
    ] {
        let what = format!("RangeStream {options:?}");
        both.compare(&what, async |system| {
            let mut client = system.client().await?.kv_client();
            let answer = client.get_stream("", Some(options.clone())).await;
            let mut answer = answer.map_err(to_status)?;
            let (mut pairs, mut last) = (Vec::new(), None);
            while let Some(mut part) = answer.message().await.map_err(to_status)? {
                pairs.extend(part.take_kvs());
                last = Some(part);
            }
            Ok((pairs, last))
        })
        .await;
    }
}

fn to_status(error: etcd_client::Error) -> tonic::Status {
    match error {
        etcd_client::Error::GRpcStatus(status) => status,
        other => tonic::Status::internal(other.to_string()),
    }
}

async fn compactions(both: &mut SideBySide, current: i64) {
    let compact = |revision, physical| CompactionRequest { revision, physical };
    for request in [
        compact(-1, false),
        compact(0, false),
        compact(0, false),
        compact(current + 1, false),
        compact(current - 4, true),
        compact(current - 4, false),
        compact(current - 5, true),
    ] {
        both.same(request).await;
    }
    for revision in [current - 5, current - 4, current - 3, current] {
        both.same(RangeRequest {
            revision,
            ..everything()
        })
        .await;
    }
    both.same(compact(current, true)).await;
    both.same(everything()).await;
    both.same(put("after", "1")).await;
}

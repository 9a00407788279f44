//! Random requests. Both systems get the same sequence, while watchers observe it.
//!
//! `SEED=N` repeats the sequence of a run. It ends with the first difference, so the last requests, which
//! are printed, lead to it.

mod generator;

use std::collections::VecDeque;

use anyhow::Result;
use raftery_e2e::environment::{is_soak, seed};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{Answers, SideBySide, System, WatchStream};
use raftery_proto::etcdserverpb::response_op::Response;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::etcdserverpb::{RangeResponse, ResponseHeader, TxnResponse};
use tonic::Status;

use generator::{Generator, Step};

const REQUESTS: usize = 2_000;
const REQUESTS_IN_SOAK: usize = 100_000;
/// Requests until new watchers replace the present ones.
const WATCHED_REQUESTS: usize = 100;
/// Requests that are printed after a difference.
const PRINTED_REQUESTS: usize = 12;

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn random_requests_are_answered_as_by_etcd() -> Outcome {
    let seed = seed()?;
    let requests = if is_soak() {
        REQUESTS_IN_SOAK
    } else {
        REQUESTS
    };
    let mut both = SideBySide::start(1).await?;
    let mut generator = Generator::new(seed);
    let mut latest = VecDeque::new();
    for _ in 0..requests / WATCHED_REQUESTS {
        let mut watchers = [
            Watchers::open(&mut both, &mut generator).await?,
            Watchers::catching_up(&both, &mut generator).await?,
        ];
        for _ in 0..WATCHED_REQUESTS {
            let step = generator.step();
            if latest.len() == PRINTED_REQUESTS {
                latest.pop_front();
            }
            latest.push_back(format!("{step:?}"));
            // Whether a watcher gets a previous value must not depend on when it is read.
            if matches!(step, Step::Compact(_)) {
                for watchers in &mut watchers {
                    watchers.compare(&mut both, generator.revision).await;
                }
            }
            let header = send(&mut both, &step).await;
            generator.learn(&step, header);
            if !both.is_same() {
                println!("SEED={seed} repeats this; the last requests were:");
                latest.iter().for_each(|request| println!("  {request}"));
                return Ok(());
            }
        }
        for watchers in &mut watchers {
            watchers.compare(&mut both, generator.revision).await;
        }
    }
    Ok(())
}

/// Sends a request to both and compares the answers. Returns the header of etcd's answer.
async fn send(both: &mut SideBySide, step: &Step) -> Option<ResponseHeader> {
    macro_rules! send {
        ($request:expr) => {{ both.same($request.clone()).await.etcd.ok()?.header }};
        ($request:expr, $normalise:expr) => {{
            let ask = async |system: &System| {
                let mut answer = system.call($request.clone()).await?;
                $normalise(&mut answer);
                Ok(answer)
            };
            let answers = both.compare(&format!("{:?}", $request), ask).await;
            answers.etcd.ok()?.header
        }};
    }
    match step {
        Step::Range(request) => send!(request, hide_leases_of_keys),
        Step::Put(request) => send!(request),
        Step::Delete(request) => send!(request),
        Step::Txn(request) => send!(request, hide_leases_in_txn),
        Step::Compact(request) => send!(request),
        Step::Hash(request) => send!(request),
        Step::Grant(request) => send!(request),
        Step::Revoke(request) => send!(request),
        Step::TimeToLive(request) => send!(request),
        Step::Leases(request) => send!(request),
    }
}

/// See [`super::known::KEYS_ONLY_LEASE`]. No stored value is empty, so only a range with `keys_only` changes.
fn hide_leases_of_keys(answer: &mut RangeResponse) {
    for pair in answer.kvs.iter_mut().filter(|it| it.value.is_empty()) {
        pair.lease = 0;
    }
}

fn hide_leases_in_txn(answer: &mut TxnResponse) {
    for response in answer.responses.iter_mut().flat_map(|it| &mut it.response) {
        match response {
            Response::ResponseRange(range) => hide_leases_of_keys(range),
            Response::ResponseTxn(nested) => hide_leases_in_txn(nested),
            Response::ResponsePut(_) | Response::ResponseDeleteRange(_) => {}
        }
    }
}

/// The same watchers on etcd and on Raftery.
struct Watchers([WatchStream; 2]);

impl Watchers {
    /// Opens new watchers and compares the past events that they are told. etcd is asked again after a difference, for
    /// the reason that `watch::compare_past` gives.
    async fn open(both: &mut SideBySide, generator: &mut Generator) -> Result<Self, Status> {
        let (requests, revision) = (generator.watchers(), generator.revision);
        let open = async |system: &System| {
            let mut stream = WatchStream::with_watchers(system, requests.clone()).await?;
            let told = stream.read_until(revision).await?;
            Ok::<_, Status>((stream, told))
        };
        let (mut etcd, raftery) = tokio::try_join!(open(&both.etcd), open(&both.raftery))?;
        if etcd.1 != raftery.1 {
            etcd = open(&both.etcd).await?;
        }
        let told = Answers {
            etcd: Ok(etcd.1),
            raftery: Ok(raftery.1),
        };
        both.check_same(&format!("new watchers at revision {revision}"), &told);
        Ok(Self([etcd.0, raftery.0]))
    }

    /// Opens watchers that catch up while the next writes go on. etcd can't be asked again for that, so those of past
    /// revisions ask for no previous values.
    async fn catching_up(both: &SideBySide, generator: &mut Generator) -> Result<Self, Status> {
        let mut requests = generator.watchers();
        for request in &mut requests {
            if let RequestUnion::CreateRequest(create) = request {
                create.prev_kv &= create.start_revision == 0;
            }
        }
        Ok(Self([
            WatchStream::with_watchers(&both.etcd, requests.clone()).await?,
            WatchStream::with_watchers(&both.raftery, requests).await?,
        ]))
    }

    /// Compares what the watchers were told since the last comparison.
    async fn compare(&mut self, both: &mut SideBySide, revision: i64) {
        let Self([etcd, raftery]) = self;
        let told = futures::future::join(etcd.read_until(revision), raftery.read_until(revision));
        let (etcd, raftery) = told.await;
        let what = format!("watchers at revision {revision}");
        both.check_same(&what, &Answers { etcd, raftery });
    }
}

//! The sender against a model of a cluster. The tests with processes have real members.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use raftery_etcd_file::{Put, Record};
use raftery_proto::imports::step_request::Step;
use raftery_proto::imports::{self as pb, Position, Progress, StepRequest};
use tonic::{Code, Status};

use crate::*;

const RECORDS: u64 = 5;
/// With this memory limit, each step has one record.
const LIMIT_BYTES: u64 = 0;

#[derive(Default)]
struct Data {
    is_known: bool,
    is_damaged: bool,
    value_bytes: usize,
    reads: AtomicUsize,
}

impl Data {
    fn known() -> Self {
        Self {
            is_known: true,
            ..Self::default()
        }
    }

    fn records(&self) -> impl Iterator<Item = Record> {
        (1..=RECORDS as i64).map(|revision| Record {
            revision,
            sub: 0,
            key: "key".into(),
            put: Some(Put {
                value: vec![0; self.value_bytes].into(),
                ..Put::default()
            }),
        })
    }

    fn describe(&self) -> Description {
        let mut tally = Tally::default();
        self.records().for_each(|record| tally.add(&record));
        tally.finish(ending())
    }
}

fn ending() -> Ending {
    Ending {
        revision: 1,
        compact_revision: -1,
        leases: vec![pb::Lease::default()],
        users: Some(pb::Users::default()),
        bump: 0,
    }
}

impl RecordSource for Data {
    type Error = &'static str;

    fn stage(&self) -> pb::Stage {
        pb::Stage::default()
    }

    fn description(&self) -> Option<Description> {
        self.is_known.then(|| self.describe())
    }

    fn read(
        &self,
        push: &mut dyn FnMut(Record) -> Result<(), Stopped>,
    ) -> Result<Ending, Self::Error> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.records().try_for_each(push).map_err(|_| "stopped")?;
        (!self.is_damaged).then(ending).ok_or("damaged")
    }
}

/// Counts each record as one byte.
#[derive(Default)]
struct Cluster {
    staged: u64,
    stored: u64,
    unfinished_adoptions: u32,
    /// Each fails the next step with its letter.
    failures: Vec<(char, Status)>,
    /// A letter for each step so far.
    steps: String,
}

impl Cluster {
    fn with(staged: u64, stored: u64) -> Self {
        Self {
            staged,
            stored,
            ..Self::default()
        }
    }

    fn failing(letter: char, status: Status, times: usize) -> Self {
        Self {
            failures: vec![(letter, status); times],
            ..Self::default()
        }
    }

    fn take(&mut self, step: Step) -> Result<Progress, Status> {
        let (letter, records) = match step {
            Step::Begin(_) => ('B', None),
            Step::Stage(pb::Stage { records: None, .. }) => ('O', None),
            Step::Stage(stage) => ('s', stage.records),
            Step::Records(records) => ('r', Some(records)),
            Step::Adopt(_) => ('A', None),
            Step::Leases(_) => ('L', None),
            Step::Finish(_) => ('F', None),
            Step::BeginWithUsers(_) | Step::FinishWithUsers(_) => panic!("there are no users"),
        };
        self.steps.push(letter);
        if let Some((_, status)) = self.failures.pop_if(|(at, _)| *at == letter) {
            self.staged = 0;
            return Err(status);
        }
        match (letter, self.unfinished_adoptions) {
            ('A', 0) => self.stored = self.staged,
            ('A', _) => self.unfinished_adoptions -= 1,
            _ => {}
        }
        let done = match letter {
            'O' | 's' => &mut self.staged,
            _ => &mut self.stored,
        };
        let position = |done| {
            (done > 0).then_some(Position {
                revision: done as i64,
                sub: 0,
            })
        };
        if let Some(batch) = records {
            assert_eq!(batch.after, position(*done));
            assert_eq!(batch.records[0].revision as u64, *done + 1);
            *done += batch.records.len() as u64;
        }
        Ok(Progress {
            newest: position(*done),
            done_bytes: *done,
            total_bytes: RECORDS,
            is_finished: letter == 'F',
            ..Progress::default()
        })
    }
}

/// Returns the steps, the number of reads, and the error.
async fn run(data: Data, cluster: Cluster) -> (String, usize, Option<SourceError<&'static str>>) {
    let (data, cluster) = (Arc::new(data), RefCell::new(cluster));
    let call = async |request: StepRequest| {
        assert!(request.source.is_none_or(|it| it == data.describe().source));
        cluster.borrow_mut().take(request.step.unwrap())
    };
    let mut sender = Sender::new(Arc::clone(&data), call, |_| {}).within(LIMIT_BYTES);
    let error = sender.send().await.err();
    (
        cluster.take().steps,
        data.reads.load(Ordering::Relaxed),
        error,
    )
}

#[tokio::test]
async fn each_cluster_gets_only_the_steps_that_it_lacks() {
    let (file, stream) = (Data::known, Data::default);
    let failing = |letter, code| Cluster::failing(letter, Status::new(code, "refused"), 1);
    let slow = Cluster {
        unfinished_adoptions: 2,
        ..Cluster::default()
    };
    for (data, cluster, expected) in [
        (file(), Cluster::with(0, 0), ("BOsssssALF", 1)),
        (stream(), Cluster::with(0, 0), ("OsssssBALF", 1)),
        (stream(), Cluster::with(3, 0), ("OssBALF", 1)),
        (file(), Cluster::with(RECORDS, 0), ("BOALF", 0)),
        (file(), Cluster::with(0, RECORDS), ("BLF", 0)),
        (file(), Cluster::with(0, 3), ("BBrrLF", 1)),
        (file(), slow, ("BOsssssAAALF", 1)),
        (file(), failing('O', Code::Unimplemented), ("BOBrrrrrLF", 1)),
        (
            stream(),
            failing('O', Code::Unimplemented),
            ("OBrrrrrLF", 2),
        ),
        (
            file(),
            failing('s', Code::FailedPrecondition),
            ("BOsBOsssssALF", 2),
        ),
        (
            stream(),
            failing('A', Code::Aborted),
            ("OsssssBABOsssssALF", 2),
        ),
        (
            stream(),
            failing('F', Code::Unavailable),
            ("OsssssBALFBLF", 1),
        ),
    ] {
        let (steps, reads, error) = run(data, cluster).await;
        assert_eq!((&*steps, reads), expected);
        assert!(error.is_none(), "{steps}: {error:?}");
    }
}

#[tokio::test]
async fn a_stage_that_differs_is_filled_again_only_once() {
    let cluster = Cluster::failing('A', Status::data_loss("it differs"), 2);
    let (steps, _, error) = run(Data::known(), cluster).await;
    assert_eq!(steps, "BOsssssABOsssssA");
    assert!(matches!(
        error,
        Some(SourceError::Send(SendError::Refused(_)))
    ));
}

#[tokio::test]
async fn a_bad_stream_never_binds_the_cluster() {
    let damaged = Data {
        is_damaged: true,
        ..Data::default()
    };
    let (steps, _, error) = run(damaged, Cluster::default()).await;
    assert!(matches!(error, Some(SourceError::Read("damaged"))));
    assert_eq!(steps, "Ossss");
    let large = Data {
        value_bytes: RECORD_BYTES_MAX,
        ..Data::default()
    };
    let (steps, _, error) = run(large, Cluster::default()).await;
    assert!(matches!(error, Some(SourceError::Obstacle(_))));
    assert_eq!(steps, "O");
}

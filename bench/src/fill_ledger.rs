//! `fill-ledger`: appends twelve hours of windows to the logs of a stopped cluster, which applies them at its next start.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use raftery_behaviour::{
    Observation, Percentiles, Reason, Report, Rules, Scoring, Verdict, Window,
};
use raftery_fs::RealFs;
use raftery_ledger::{LedgerBatch, RETAINED_BATCHES_MAX};
use raftery_raft::{
    Entry, HardState, LogId, LogIndex, MemberId, Payload, PersistBatch, PersistSeq, Term,
};
use raftery_state::command::{self, ClientRequestId, Command};
use raftery_wal::{Wal, WalOptions};

const SEGMENT_BYTES: u64 = 64 << 20;
const ENTRIES_PER_SYNC: usize = 1_000;
/// Once in so many windows, the disk of the next member is slow for a while.
const FAULT_PERIOD: u64 = 300;
const FAULT_WINDOWS: u64 = 10;

pub(crate) fn fill_ledger(data_dirs: &[PathBuf]) -> Result<ExitCode> {
    let mut logs = Vec::new();
    for dir in data_dirs {
        let opened = Wal::open(
            RealFs,
            &dir.join("wal"),
            WalOptions {
                segment_bytes: SEGMENT_BYTES,
            },
        )?;
        logs.push(opened.with_context(|| format!("{} has no log", dir.display()))?);
    }
    let members = Vec::from_iter(logs.iter().map(|(_, log)| log.identity.member_id.0));
    let longest = logs
        .iter()
        .map(|(_, log)| &log.entries)
        .max_by_key(|entries| entries.last().map(|it| it.id));
    let mut entries = longest.context("name a data directory")?.clone();
    let last = entries.last().context("the logs are empty")?.id.index.0;
    let term = 1 + logs
        .iter()
        .map(|(_, log)| log.hard_state.term.0)
        .max()
        .unwrap_or(0);
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as u64;
    let nobody = ClientRequestId {
        origin: MemberId(0),
        request: 0,
    };
    for window in 0..RETAINED_BATCHES_MAX as u64 {
        let at_unix_ms = now_ms - 1_000 * (RETAINED_BATCHES_MAX as u64 - window);
        let data = command::encode(
            nobody,
            &Command::Ledger(batch(&members, term, window, at_unix_ms)),
        )?;
        let id = LogId {
            term: Term(term),
            index: LogIndex(last + 1 + window),
        };
        entries.push(Entry {
            id,
            payload: Payload::Data(data),
        });
    }
    for (mut wal, log) in logs {
        ensure!(
            entries.starts_with(&log.entries),
            "the logs differ; use a new cluster that was idle when it stopped"
        );
        let hard_state = HardState {
            term: Term(term),
            vote: None,
            ..log.hard_state
        };
        for (seq, chunk) in (1..).zip(entries[log.entries.len()..].chunks(ENTRIES_PER_SYNC)) {
            wal.append(&PersistBatch {
                seq: PersistSeq(seq),
                hard_state,
                base: None,
                entries: chunk.to_vec(),
            })?;
            wal.sync()?;
        }
        wal.seal()?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The first member leads.
fn batch(members: &[u64], term: u64, window: u64, at_unix_ms: u64) -> LedgerBatch {
    let faulty = (window % FAULT_PERIOD < FAULT_WINDOWS)
        .then_some((window / FAULT_PERIOD) as usize % members.len());
    let times = |micros: u64| {
        Some(Percentiles {
            p50_micros: micros / 2,
            p95_micros: micros,
            max_micros: 2 * micros,
        })
    };
    let judge = |(at, id): (usize, &u64)| {
        let (member, is_slow) = (raftery_behaviour::MemberId(*id), faulty == Some(at));
        let sync_micros = fastrand::u64(400..600) * if is_slow { 100 } else { 1 };
        let (points, reason) = match is_slow {
            true => (
                -10,
                Reason::SlowDisk {
                    sync_micros,
                    median_micros: 500,
                },
            ),
            false => (1, Reason::AcknowledgedInTime { acknowledged: 10 }),
        };
        let report = Report {
            syncs: times(sync_micros),
            lateness: times(300),
            commits: times(900),
            ..Report::default()
        };
        let interval = Observation {
            is_leader: at == 0,
            heartbeats_sent: 10,
            heartbeats_acknowledged: 10,
            round_trips: times(200),
            appends: times(sync_micros + 200),
            last_heard_ms: Some(50),
            report: Some(report),
            ..Observation::blank(member)
        };
        (
            Verdict {
                member,
                points,
                reason,
            },
            interval,
        )
    };
    let (verdicts, intervals) = members.iter().enumerate().map(judge).unzip();
    LedgerBatch {
        rules: Rules::HIGHEST,
        term,
        window: Window(window),
        at_unix_ms,
        window_ms: 1_000,
        scoring: (window == 0).then(Scoring::default),
        verdicts,
        intervals,
    }
}

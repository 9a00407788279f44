//! The ledger for the console: verdicts in a short form, and single batches with their measurements.

use raftery_behaviour::{Reason, Verdict};
use raftery_ledger::{ChainHash, LedgerRow, RowJson};
use raftery_proto::insight as pb;
use raftery_replica::handle::Handle;
use serde::Serialize;
use tonic::Status;

/// With nine members, so many batches take about 5 MB while they are decoded.
const WINDOWS_MAX: usize = 1_024;

pub(super) async fn windows(handle: &Handle, from: u64) -> Result<pb::WindowsResponse, Status> {
    let rows = rows(handle, from, WINDOWS_MAX).await?;
    let is_first = |row: &LedgerRow| ChainHash::default().after(row.index, &row.batch) == row.chain;
    Ok(pb::WindowsResponse {
        lineage: handle.lineage(),
        windows: rows.iter().map(window).collect(),
        has_beginning: rows.first().is_some_and(is_first),
        scoring_json: json(&handle.scoring().await),
    })
}

pub(super) async fn batch_json(handle: &Handle, index: u64) -> Result<String, Status> {
    let rows = rows(handle, index, 1).await?;
    let row = rows.first().filter(|row| row.index == index);
    Ok(row.map(|row| json(&RowJson::from(row))).unwrap_or_default())
}

async fn rows(handle: &Handle, from: u64, limit: usize) -> Result<Vec<LedgerRow>, Status> {
    handle.status().ok_or_else(|| handle.not_running())?;
    let read = handle.view().ledger_rows(from, limit).await;
    Ok(read
        .map_err(|error| Status::internal(error.to_string()))?
        .rows)
}

fn window(row: &LedgerRow) -> pb::Window {
    let batch = &row.batch;
    let leader = batch.intervals.iter().find(|interval| interval.is_leader);
    let verdict = |verdict: &Verdict| pb::Verdict {
        member: verdict.member.0,
        points: verdict.points,
        reason: match verdict.reason {
            Reason::AcknowledgedInTime { .. } | Reason::Led | Reason::NotMeasured => String::new(),
            _ => verdict.reason.name().to_owned(),
        },
    };
    pb::Window {
        index: row.index,
        at_unix_ms: batch.at_unix_ms,
        window_ms: batch.window_ms,
        term: batch.term,
        leader: leader.map_or(0, |leader| leader.member.0),
        scoring_json: batch.scoring.as_ref().map(json).unwrap_or_default(),
        verdicts: batch.verdicts.iter().map(verdict).collect(),
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("names and numbers always encode")
}

//! Brings a plan up to date with the cluster's history. This finds the outcome of unanswered writes, and the writes
//! of other clients that a compare cannot see.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use raftery_client::{
    Authorized, LONG_CALL_TIMEOUT, Revisions, Selection, Session, is_compacted, replay_pairs,
};
use raftery_proto::mvccpb::KeyValue;
use tonic::Status;

use super::format::Record;
use super::plan::Plan;
use super::requests::{OUTAGE_MAX, REQUEST_TIMEOUT, explain, get_at};
use crate::progress::Progress;

/// How often a compaction may interrupt one replay.
const COMPACTIONS_MAX: u32 = 10;
const WHAT: &str = "read the changes since the preview";

/// The writes to one key, apart from the plan's acknowledged one.
#[derive(Default)]
struct Writes {
    /// The first one after an unanswered write was sent. Only it can be that write.
    candidate: Option<KeyValue>,
    /// The revisions of the last writes before and after the candidate, or 0.
    earlier: i64,
    later: i64,
}

/// Afterwards, the plan reflects all acknowledged writes, and is durable.
pub(super) async fn catch_up(
    session: &Session,
    plan: &mut Plan,
    progress: &Progress,
) -> Result<()> {
    let selection = plan.selection()?;
    let mut compactions = 0;
    let (revisions, found) = loop {
        let revisions = verify_cluster(session, plan, &selection).await?;
        let read = async |channel| read_writes(&channel, plan, &selection, revisions).await;
        match session.call(LONG_CALL_TIMEOUT, OUTAGE_MAX, read).await {
            Err(status) if is_compacted(&status) && compactions < COMPACTIONS_MAX => {
                compactions += 1;
            }
            found => break (revisions, found.map_err(|it| explain(WHAT, &it))?),
        }
    };
    // The session may have moved to another endpoint.
    verify_cluster(session, plan, &selection).await?;
    if revisions.oldest > plan.replayed_revision {
        progress.note(
            "Some history since the preview has been compacted. A key that was created and deleted again in that \
             time counts as unchanged.",
        );
    }
    for (at, writes) in found {
        let mut state = plan.entries[at].state.after_foreign_write(writes.earlier);
        if let Some(event) = &writes.candidate {
            let [_, sent_value] = plan.values(at)?;
            state = state.after_event(event, sent_value.as_deref());
        }
        plan.set_state(at, state.after_foreign_write(writes.later))?;
    }
    plan.append(&Record::Replayed(revisions.newest))?;
    plan.sync()
}

async fn verify_cluster(
    session: &Session,
    plan: &Plan,
    selection: &Selection,
) -> Result<Revisions> {
    let read = async |channel| Revisions::read(&channel, selection).await;
    let found = session.call(REQUEST_TIMEOUT, OUTAGE_MAX, read).await;
    let found = found.map_err(|status| explain(WHAT, &status))?;
    let summary = &plan.summary;
    ensure!(
        found.cluster_id == summary.cluster_id,
        "the plan belongs to cluster {:x}, but {} is a member of cluster {:x}. Name the plan's cluster, or start a \
         new rewind",
        summary.cluster_id,
        session.member_name(),
        found.cluster_id
    );
    let written = plan.entries.iter().map(|it| it.state.revision);
    let lineages = found.lineage.zip(summary.lineage);
    ensure!(
        found.newest >= written.fold(plan.replayed_revision, i64::max)
            && lineages.is_none_or(|(a, b)| a == b),
        "the cluster has been restored, recovered or emptied since the preview, so the plan's revisions are no longer \
         valid. Start a new rewind"
    );
    Ok(found)
}

async fn read_writes(
    channel: &Authorized,
    plan: &Plan,
    selection: &Selection,
    Revisions { oldest, newest, .. }: Revisions,
) -> Result<BTreeMap<usize, Writes>, Status> {
    let mut found = BTreeMap::<usize, Writes>::new();
    // The key's oldest readable state stands for its compacted events.
    for at in plan.unanswered() {
        let state = plan.entries[at].state;
        if oldest > plan.replayed_revision && Some(oldest) > state.sent_after {
            let pair = get_at(channel, plan.entries[at].key.clone(), oldest).await?;
            if pair.version > 0 || state.expected_mod_revision() > 0 {
                found.entry(at).or_default().candidate =
                    Some(pair).filter(|it| it.mod_revision != state.revision);
            }
        }
    }
    let note = |event: KeyValue| {
        let revision = event.mod_revision;
        let is_unknown = |at: &usize| plan.entries[*at].state.revision != revision;
        let Some(at) = plan.position(&event.key).filter(is_unknown) else {
            return;
        };
        let writes = found.entry(at).or_default();
        if plan.entries[at]
            .state
            .sent_after
            .is_none_or(|it| revision <= it)
        {
            writes.earlier = revision;
        } else if writes.candidate.is_some() {
            writes.later = revision;
        } else {
            writes.candidate = Some(event);
        }
    };
    let first = oldest.max(plan.replayed_revision) + 1;
    replay_pairs(channel, selection, first..=newest, note).await?;
    Ok(found)
}

//! Finds missing permissions, oversized values and a lack of space before the first write.
//!
//! A cluster checks the permissions and the size of a transaction whether or not its compare holds. So a *probe*, whose
//! compare never holds, gets the cluster's own verdict without changing a key.

use std::collections::HashMap;

use anyhow::{Result, bail, ensure};
use raftery_client::{Authorized, MESSAGE_BYTES_MAX, Session, is_denial};
use raftery_proto::Failure;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::etcdserverpb::{StatusRequest, TxnRequest};
use raftery_proto::quotas::quotas_client::QuotasClient;
use raftery_proto::quotas::{ListRequest, Rule, RuleUsage};
use tonic::{Code, Status};

use super::key_state::Side;
use super::plan::{Entry, Plan, common_prefix};
use super::requests::{
    OUTAGE_MAX, REQUEST_TIMEOUT, explain, guarded_write, is_too_large, operation, send,
};
use crate::output::{count, escape_key, format_bytes};
use crate::progress::{Progress, Unit};

const IMPOSSIBLE_REVISION: i64 = i64::MAX;
/// The default of `--max-txn-ops`.
const PROBE_KEYS_MAX: usize = 128;
/// Quotas count this for each key, in addition to its name and value.
const KEY_OVERHEAD_BYTES: usize = 64;

/// Marks the keys that are too large, and fails if the cluster would refuse any other.
pub(super) async fn run(session: &Session, plan: &mut Plan, progress: &Progress) -> Result<()> {
    check_permissions(session, plan, progress).await?;
    progress.wait("Checking the quotas");
    // A large probe could raise the NOSPACE alarm, so the space comes first.
    check_space(session, plan).await?;
    mark_too_large(session, plan).await
}

async fn check_permissions(session: &Session, plan: &Plan, progress: &Progress) -> Result<()> {
    let keys = Vec::from_iter(plan.pending().into_iter().map(|at| &plan.entries[at].key));
    let (mut done, mut step) = (0, PROBE_KEYS_MAX);
    while let Some(batch) = keys[done..].chunks(step).next() {
        progress.report(
            "Checking the permissions",
            Unit::Steps,
            done as u64,
            keys.len() as u64,
        );
        let mut txn = guarded_write(batch[0], IMPOSSIBLE_REVISION, None);
        txn.success = Vec::from_iter(batch.iter().map(|&key| operation(key.clone(), None)));
        match probe(session, &txn).await {
            Err(status) if batch.len() > 1 && (is_too_large(&status) || is_denial(&status)) => {
                step = batch.len() / 2;
            }
            Err(status) if !is_too_large(&status) => {
                return Err(explain(&format!("write {}", escape_key(batch[0])), &status));
            }
            Ok(()) | Err(_) => done += batch.len(),
        }
    }
    Ok(())
}

async fn check_space(session: &Session, plan: &Plan) -> Result<()> {
    let entries = Vec::from_iter(plan.pending().into_iter().map(|at| &plan.entries[at]));
    let needed: u64 = entries.iter().map(|it| counted_bytes(it)[1]).sum();
    if needed == 0 {
        return Ok(());
    }
    let status = async |it| {
        Ok(MaintenanceClient::new(it)
            .status(StatusRequest {})
            .await?
            .into_inner())
    };
    let status = read_if_offered(session, status).await?;
    let is_full = status.errors.iter().any(|it| it.contains("NOSPACE"));
    let free = if is_full {
        0
    } else {
        (status.db_size_quota - status.db_size_in_use).max(0)
    };
    // etcd reports its quota only since 3.6.
    ensure!(
        needed.cast_signed() <= free || (status.db_size_quota <= 0 && !is_full),
        "the keys need {}, but the cluster's quota has only {} free. Raise it, or compact the history; a saved plan \
         does not need the history",
        format_bytes(needed),
        format_bytes(free)
    );
    let prefix = common_prefix(&Vec::from_iter(entries.iter().map(|it| &it.key[..])));
    let list = async |channel| {
        let request = ListRequest {
            prefix: prefix.to_vec().into(),
            ..ListRequest::default()
        };
        let client = QuotasClient::new(channel);
        let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
        Ok(client.list(request).await?.into_inner())
    };
    let rules = read_if_offered(session, list).await?.rules;
    rules.iter().try_for_each(|it| check_quota(it, &entries))
}

/// Judges the writes in their order: new keys may fill the quota, and growth 110 % of it. Any room beyond is for deletes.
fn check_quota(usage: &RuleUsage, entries: &[&Entry]) -> Result<()> {
    let Some(rule) = &usage.rule else {
        return Ok(());
    };
    let used = usage
        .prefixes
        .iter()
        .map(|it| (&it.prefix[..], (it.bytes, it.keys)));
    let mut used: HashMap<_, _> = used.collect();
    let [bytes_max, keys_max] = [rule.bytes_max, rule.keys_max].map(|it| it.unwrap_or(u64::MAX));
    let mut full = None;
    for entry in entries {
        let Some(prefix) = counted_prefix(rule, &entry.key) else {
            continue;
        };
        let ([old, new], (bytes, keys)) = (counted_bytes(entry), used.entry(prefix).or_default());
        *bytes = (*bytes + new).saturating_sub(old);
        *keys = (*keys + u64::from(new > 0)).saturating_sub(u64::from(old > 0));
        let fits = match old {
            0 => *bytes <= bytes_max && *keys <= keys_max,
            _ => new <= old || *bytes <= bytes_max.saturating_add(bytes_max / 10),
        };
        if !fits {
            full = Some((prefix, *bytes, *keys));
        }
    }
    if let Some((prefix, bytes, keys)) = full {
        bail!(
            "{} would grow to {} in {}, which exceeds the quota {}. Raise that quota, or delete other keys",
            escape_key(prefix),
            format_bytes(bytes),
            count(keys, "key"),
            rule.name
        );
    }
    Ok(())
}

fn counted_prefix<'a>(rule: &Rule, key: &'a [u8]) -> Option<&'a [u8]> {
    let rest = key.strip_prefix(&rule.prefix[..])?;
    let child = match rule.each {
        true => rest.iter().position(|byte| *byte == b'/')? + 1,
        false => 0,
    };
    Some(&key[..rule.prefix.len() + child])
}

/// Returns the key's size before and after its write, which is 0 if it does not exist.
fn counted_bytes(entry: &Entry) -> [u64; 2] {
    let size = |value| (entry.key.len() + value + KEY_OVERHEAD_BYTES) as u64;
    entry.sizes().map(|it| it.map_or(0, size))
}

/// The compare makes a transaction larger than the put that wrote the value. A value that an undo could not write
/// back must not be overwritten, so both sides count.
async fn mark_too_large(session: &Session, plan: &mut Plan) -> Result<()> {
    let is_undo = plan.goal == Side::Preview;
    let value_bytes = |entry: &Entry| {
        let [old, new] = entry.sizes();
        new.max(old.filter(|_| !is_undo))
    };
    let mut pending = plan.pending();
    pending.sort_by_key(|at| {
        2 * plan.entries[*at].key.len() + value_bytes(&plan.entries[*at]).unwrap_or(0)
    });
    while let Some(at) = pending.pop() {
        let entry = &mut plan.entries[at];
        let value = value_bytes(entry).map(|bytes| vec![0; bytes].into());
        match probe(
            session,
            &guarded_write(&entry.key, IMPOSSIBLE_REVISION, value),
        )
        .await
        {
            Err(status) if is_too_large(&status) => entry.is_too_large = true,
            // The plan's deletes may free the space that the probe lacks.
            Err(status) if !Failure::of(&status).lacks_space() => {
                return Err(explain(
                    &format!("write {}", escape_key(&entry.key)),
                    &status,
                ));
            }
            Ok(()) | Err(_) => break,
        }
    }
    Ok(())
}

async fn probe(session: &Session, txn: &TxnRequest) -> Result<(), Status> {
    let probe = async |channel| send(channel, txn).await.map(drop);
    session.call(REQUEST_TIMEOUT, OUTAGE_MAX, probe).await
}

/// Returns the default if the cluster lacks the method, or does not offer it to this user.
async fn read_if_offered<T: Default>(
    session: &Session,
    read: impl AsyncFn(Authorized) -> Result<T, Status>,
) -> Result<T> {
    match session.call(REQUEST_TIMEOUT, OUTAGE_MAX, read).await {
        Err(status) if status.code() == Code::Unimplemented || is_denial(&status) => {
            Ok(T::default())
        }
        response => response.map_err(|status| explain("read the quotas", &status)),
    }
}

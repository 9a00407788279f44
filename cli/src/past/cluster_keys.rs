//! Reads the selected keys of one revision from a cluster. The values of other keys are not transferred.

use std::time::Duration;

use anyhow::{Result, anyhow};
use futures::{StreamExt, TryStreamExt, stream};
use raftery_client::{
    KeyRange, Selection, Session, describe, describe_denial, is_compacted, is_denial,
};
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::{RangeRequest, RangeResponse};
use raftery_proto::mvccpb::KeyValue;
use tonic::Status;

use crate::progress::{Progress, Unit};

/// An election ends within this time.
pub(crate) const PATIENCE: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const NAMES_PER_PAGE: i64 = 2_000;
const VALUES_PER_REQUEST: usize = 16;
const REQUESTS_AT_ONCE: usize = 4;
/// A value has at most 11 MiB.
const RESPONSE_BYTES_MAX: usize = VALUES_PER_REQUEST * (12 << 20);

/// `wants` sees each selected key once, and decides whether `each` gets its value.
pub(super) async fn read(
    session: &Session,
    selection: &Selection,
    revision: i64,
    progress: &Progress,
    mut wants: impl FnMut(&[u8]) -> bool,
    mut each: impl FnMut(KeyValue) -> Result<()>,
) -> Result<()> {
    for KeyRange { key, range_end } in selection.ranges() {
        let mut names = RangeRequest {
            key,
            range_end,
            revision,
            limit: NAMES_PER_PAGE,
            keys_only: true,
            ..RangeRequest::default()
        };
        let mut done = 0;
        loop {
            let page = range(session, names.clone()).await?;
            progress.report(
                "Reading the keys",
                Unit::Steps,
                done,
                done + page.count.unsigned_abs(),
            );
            let runs = page
                .kvs
                .split(|it| !selection.contains(&it.key) || !wants(&it.key));
            let requests = runs
                .flat_map(|run| run.chunks(VALUES_PER_REQUEST))
                .map(|pairs| RangeRequest {
                    key: pairs[0].key.clone(),
                    range_end: successor(&pairs[pairs.len() - 1]).into(),
                    revision,
                    ..RangeRequest::default()
                });
            let mut responses = stream::iter(requests)
                .map(|it| range(session, it))
                .buffered(REQUESTS_AT_ONCE);
            while let Some(response) = responses.try_next().await? {
                response.kvs.into_iter().try_for_each(&mut each)?;
            }
            let Some(last) = page.kvs.last().filter(|_| page.more) else {
                break;
            };
            names.key = successor(last).into();
            done += page.kvs.len() as u64;
        }
    }
    Ok(())
}

pub(crate) fn explain(status: &Status) -> anyhow::Error {
    if is_denial(status) {
        let cause = describe_denial(status, "read each whole prefix");
        anyhow!("cannot read the keys: {cause}. The prefix of a pattern ends at its first wildcard")
    } else if is_compacted(status) {
        anyhow!("the cluster was compacted while the keys were read; run the command again")
    } else {
        anyhow!("cannot read the keys: {}", describe(status))
    }
}

pub(super) async fn try_range(
    session: &Session,
    request: RangeRequest,
) -> Result<RangeResponse, Status> {
    let read = async |channel| {
        let mut client = KvClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
        client.range(request.clone()).await
    };
    Ok(session
        .call(READ_TIMEOUT, PATIENCE, read)
        .await?
        .into_inner())
}

async fn range(session: &Session, request: RangeRequest) -> Result<RangeResponse> {
    try_range(session, request).await.map_err(|it| explain(&it))
}

fn successor(pair: &KeyValue) -> Vec<u8> {
    [&pair.key[..], &[0]].concat()
}

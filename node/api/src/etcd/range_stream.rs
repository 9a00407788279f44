//! The answer to etcd's RangeStream: a range as a stream of chunks, which is read as fast as the client
//! takes it.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use raftery_proto::etcdserverpb as pb;
use raftery_replica::answers::ReservedMemory;
use raftery_replica::client::RangeStream;
use raftery_replica::handle::Header;
use raftery_store::{RangeChunk, RangeOp, SortOrder, SortTarget};
use tonic::{Response, Status};

use crate::etcd::convert;

pub(crate) type RangeResponses = BoxStream<'static, Result<pb::RangeStreamResponse, Status>>;

/// Refuses options that need the whole answer at once. Clients then use Range.
pub(crate) fn check_streamable(op: &RangeOp) -> Result<(), Status> {
    if op.sort_target != SortTarget::Key || op.sort_order == SortOrder::Descend {
        return Err(Status::unimplemented(
            "RangeStream does not support custom sort orders",
        ));
    }
    let filters = [
        op.min_mod_revision,
        op.max_mod_revision,
        op.min_create_revision,
        op.max_create_revision,
    ];
    if filters != [0; 4] {
        return Err(Status::unimplemented(
            "RangeStream does not support revision filters",
        ));
    }
    Ok(())
}

/// Answers a request with these chunks. The answer holds the reserved memory until it ends.
pub(crate) fn respond(
    chunks: RangeStream,
    reserved: Option<ReservedMemory>,
) -> Response<RangeResponses> {
    let responses = stream::try_unfold(Some(chunks), |chunks| async move {
        let Some(mut chunks) = chunks else {
            return Ok(None);
        };
        let chunk = chunks.next_chunk().await?;
        let is_last = chunk.end.is_some();
        let response = chunk_response(chunk, &chunks.header());
        Ok::<_, Status>(Some((response, (!is_last).then_some(chunks))))
    });
    let mut response = Response::new(responses.boxed());
    if let Some(reserved) = reserved {
        response.extensions_mut().insert(Arc::new(reserved));
    }
    response
}

/// Builds the message for a chunk. As in etcd, only the last one has a header, `more` and `count`.
fn chunk_response(chunk: RangeChunk, header: &Header) -> pb::RangeStreamResponse {
    let kvs = chunk.kvs.into_iter().map(convert::key_value).collect();
    let response = match chunk.end {
        Some(end) => pb::RangeResponse {
            header: Some(convert::header(header, end.revision)),
            kvs,
            more: end.more,
            count: end.count,
        },
        None => pb::RangeResponse {
            kvs,
            ..Default::default()
        },
    };
    pb::RangeStreamResponse {
        range_response: Some(response),
    }
}

#[cfg(test)]
mod tests {
    use raftery_store::KeyRange;
    use tonic::Code;

    use super::*;

    #[test]
    fn only_ranges_in_key_order_without_filters_are_streamed() {
        let all = || RangeOp::new(KeyRange::From("a".into()));
        let ascending = RangeOp {
            sort_order: SortOrder::Ascend,
            keys_only: true,
            limit: 7,
            ..all()
        };
        assert!(check_streamable(&all()).is_ok());
        assert!(check_streamable(&ascending).is_ok());
        for op in [
            RangeOp {
                sort_order: SortOrder::Descend,
                ..all()
            },
            RangeOp {
                sort_order: SortOrder::Ascend,
                sort_target: SortTarget::Version,
                ..all()
            },
            RangeOp {
                max_create_revision: 1,
                ..all()
            },
        ] {
            let refused = check_streamable(&op).expect_err("not streamable");
            assert_eq!(refused.code(), Code::Unimplemented, "{op:?}");
        }
    }
}

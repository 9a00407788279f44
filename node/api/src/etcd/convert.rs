//! Conversion between etcd's protobuf messages and the store's types. Enum values are validated here.

use bytes::Bytes;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::mvccpb;
use raftery_replica::error::RequestError;
use raftery_replica::handle::Header;
use raftery_store::{
    Compare, CompareResult, CompareTarget, DeleteRangeOp, DeleteRangeResult, Event, KeyRange,
    KeyValue, PutOp, PutResult, RangeOp, RangeResult, RequestError as InvalidRequest, TxnOp,
    TxnRequestOp, TxnResponseOp, TxnResult,
};
use raftery_watch::{WatchOptions, WatchRequest};
use tonic::Status;

pub(crate) fn range_op(request: pb::RangeRequest) -> Result<RangeOp, RequestError> {
    Ok(RangeOp {
        range: KeyRange::from_etcd(request.key, request.range_end),
        limit: request.limit,
        revision: request.revision,
        sort_order: request.sort_order.try_into()?,
        sort_target: request.sort_target.try_into()?,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    })
}

pub(crate) fn put_op(request: pb::PutRequest) -> PutOp {
    PutOp {
        key: request.key,
        value: request.value,
        lease: request.lease,
        prev_kv: request.prev_kv,
        ignore_value: request.ignore_value,
        ignore_lease: request.ignore_lease,
    }
}

pub(crate) fn delete_range_op(request: pb::DeleteRangeRequest) -> DeleteRangeOp {
    DeleteRangeOp {
        range: KeyRange::from_etcd(request.key, request.range_end),
        prev_kv: request.prev_kv,
    }
}

pub(crate) fn txn_op(request: pb::TxnRequest) -> Result<TxnOp, Status> {
    let ops = |ops: Vec<pb::RequestOp>| {
        ops.into_iter()
            .map(request_op)
            .collect::<Result<Vec<_>, _>>()
    };
    Ok(TxnOp {
        compare: request
            .compare
            .into_iter()
            .map(compare_op)
            .collect::<Result<_, Status>>()?,
        success: ops(request.success)?,
        failure: ops(request.failure)?,
    })
}

fn request_op(op: pb::RequestOp) -> Result<TxnRequestOp, Status> {
    use pb::request_op::Request;
    Ok(match op.request {
        Some(Request::RequestRange(range)) => TxnRequestOp::Range(range_op(range)?),
        Some(Request::RequestPut(put)) => TxnRequestOp::Put(put_op(put)),
        Some(Request::RequestDeleteRange(delete)) => {
            TxnRequestOp::DeleteRange(delete_range_op(delete))
        }
        Some(Request::RequestTxn(txn)) => TxnRequestOp::Txn(txn_op(txn)?),
        None => return Err(RequestError::from(InvalidRequest::MissingOperation).into()),
    })
}

/// Converts the condition of a transaction. If its value is missing or belongs to another target, it
/// counts as 0 or empty, as in etcd.
fn compare_op(compare: pb::Compare) -> Result<Compare, Status> {
    use pb::compare::{CompareResult as Result_, CompareTarget as Target, TargetUnion};
    let result = match Result_::try_from(compare.result) {
        Ok(Result_::Equal) => CompareResult::Equal,
        Ok(Result_::Greater) => CompareResult::Greater,
        Ok(Result_::Less) => CompareResult::Less,
        Ok(Result_::NotEqual) => CompareResult::NotEqual,
        Err(_) => {
            return Err(Status::invalid_argument(
                "etcdserver: invalid compare result",
            ));
        }
    };
    let given = compare.target_union;
    let target = match Target::try_from(compare.target) {
        Ok(Target::Version) => CompareTarget::Version(match given {
            Some(TargetUnion::Version(version)) => version,
            _ => 0,
        }),
        Ok(Target::Create) => CompareTarget::CreateRevision(match given {
            Some(TargetUnion::CreateRevision(revision)) => revision,
            _ => 0,
        }),
        Ok(Target::Mod) => CompareTarget::ModRevision(match given {
            Some(TargetUnion::ModRevision(revision)) => revision,
            _ => 0,
        }),
        Ok(Target::Value) => CompareTarget::Value(match given {
            Some(TargetUnion::Value(value)) => value,
            _ => Default::default(),
        }),
        Ok(Target::Lease) => CompareTarget::Lease(match given {
            Some(TargetUnion::Lease(lease)) => lease,
            _ => 0,
        }),
        Err(_) => {
            return Err(Status::invalid_argument(
                "etcdserver: invalid compare target",
            ));
        }
    };
    Ok(Compare {
        range: KeyRange::from_etcd(compare.key, compare.range_end),
        result,
        target,
    })
}

pub(crate) fn watch_request(request: pb::WatchCreateRequest) -> WatchRequest {
    use pb::watch_create_request::FilterType;
    // An empty key stands for the smallest one.
    let key = match request.key.is_empty() {
        true => Bytes::from_static(b"\0"),
        false => request.key,
    };
    let has_filter = |filter: FilterType| request.filters.contains(&filter.into());
    WatchRequest {
        watch_id: request.watch_id,
        range: KeyRange::from_etcd(key, request.range_end),
        start_revision: request.start_revision,
        options: WatchOptions {
            no_put: has_filter(FilterType::Noput),
            no_delete: has_filter(FilterType::Nodelete),
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            progress_notify: request.progress_notify,
        },
    }
}

/// Converts an event, with or without the previous key-value pair.
pub(crate) fn event(event: &Event, prev_kv: bool) -> mvccpb::Event {
    use mvccpb::event::EventType;
    let kind = if event.is_delete {
        EventType::Delete
    } else {
        EventType::Put
    };
    let previous = event.prev_kv.as_ref().filter(|_| prev_kv);
    mvccpb::Event {
        r#type: kind.into(),
        kv: Some(key_value(event.kv.clone())),
        prev_kv: previous.cloned().map(key_value),
    }
}

/// Returns true if a read-only transaction may be answered from this member's state, without asking a
/// quorum. That is so if all its ranges are serializable or, as in etcd, if it has no ranges.
pub(crate) fn is_serializable(request: &pb::TxnRequest) -> bool {
    request
        .success
        .iter()
        .chain(&request.failure)
        .all(|op| match &op.request {
            Some(pb::request_op::Request::RequestRange(range)) => range.serializable,
            _ => false,
        })
}

/// Builds a response header. `revision` is the one at which the answer was read or written.
pub(crate) fn header(header: &Header, revision: i64) -> pb::ResponseHeader {
    Header {
        revision,
        ..*header
    }
}

/// Builds the header of a response inside a transaction. As in etcd, it contains only the revision.
pub(crate) fn inner_header(revision: i64) -> pb::ResponseHeader {
    pb::ResponseHeader {
        revision,
        ..Default::default()
    }
}

pub(crate) fn range_response(header: pb::ResponseHeader, result: RangeResult) -> pb::RangeResponse {
    pb::RangeResponse {
        header: Some(header),
        kvs: result.kvs.into_iter().map(key_value).collect(),
        more: result.more,
        count: result.count,
    }
}

pub(crate) fn put_response(header: pb::ResponseHeader, result: PutResult) -> pb::PutResponse {
    pb::PutResponse {
        header: Some(header),
        prev_kv: result.prev_kv.map(key_value),
    }
}

pub(crate) fn delete_range_response(
    header: pb::ResponseHeader,
    result: DeleteRangeResult,
) -> pb::DeleteRangeResponse {
    pb::DeleteRangeResponse {
        header: Some(header),
        deleted: result.deleted,
        prev_kvs: result.prev_kvs.into_iter().map(key_value).collect(),
    }
}

pub(crate) fn txn_response(header: pb::ResponseHeader, result: TxnResult) -> pb::TxnResponse {
    pb::TxnResponse {
        header: Some(header),
        succeeded: result.succeeded,
        responses: result.responses.into_iter().map(response_op).collect(),
    }
}

fn response_op(response: TxnResponseOp) -> pb::ResponseOp {
    use pb::response_op::Response;
    let response = match response {
        TxnResponseOp::Range(result) => {
            Response::ResponseRange(range_response(inner_header(result.revision), result))
        }
        TxnResponseOp::Put(result) => {
            Response::ResponsePut(put_response(inner_header(result.revision), result))
        }
        TxnResponseOp::DeleteRange(result) => Response::ResponseDeleteRange(delete_range_response(
            inner_header(result.revision),
            result,
        )),
        TxnResponseOp::Txn(result) => Response::ResponseTxn(txn_response(inner_header(0), result)),
    };
    pb::ResponseOp {
        response: Some(response),
    }
}

pub(crate) fn key_value(kv: KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: kv.key,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        value: kv.value,
        lease: kv.lease,
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    fn range(serializable: bool) -> pb::RequestOp {
        let range = pb::RangeRequest {
            key: "k".into(),
            serializable,
            ..Default::default()
        };
        pb::RequestOp {
            request: Some(pb::request_op::Request::RequestRange(range)),
        }
    }

    #[test]
    fn unknown_sort_options_are_refused() {
        for (sort_order, sort_target) in [(3, 0), (0, 5), (-1, 0)] {
            let request = pb::RangeRequest {
                sort_order,
                sort_target,
                ..Default::default()
            };
            let error = range_op(request).expect_err("no such option");
            assert_eq!(
                error,
                RequestError::Invalid(InvalidRequest::InvalidSortOption)
            );
        }
    }

    #[test]
    fn an_empty_operation_is_refused_with_etcds_error() {
        let empty = pb::RequestOp { request: None };
        let request = pb::TxnRequest {
            success: vec![empty],
            ..Default::default()
        };
        let status = txn_op(request).expect_err("empty");
        assert_eq!(status.code(), Code::InvalidArgument);
        assert_eq!(status.message(), "etcdserver: key not found");
    }

    #[test]
    fn unknown_kinds_of_conditions_are_refused() {
        for (result, target) in [(4, 0), (0, 5)] {
            let compare = pb::Compare {
                result,
                target,
                key: "k".into(),
                ..Default::default()
            };
            let request = pb::TxnRequest {
                compare: vec![compare],
                ..Default::default()
            };
            let status = txn_op(request).expect_err("no such compare");
            assert_eq!(status.code(), Code::InvalidArgument);
        }
    }

    #[test]
    fn a_condition_ignores_the_value_of_another_target() {
        use pb::compare::{CompareResult as Result_, CompareTarget as Target, TargetUnion};
        let given = pb::Compare {
            result: Result_::Greater.into(),
            target: Target::Mod.into(),
            key: "a".into(),
            range_end: "b".into(),
            target_union: Some(TargetUnion::ModRevision(7)),
        };
        let read = compare_op(given.clone()).expect("valid");
        assert_eq!(read.result, CompareResult::Greater);
        assert_eq!(read.target, CompareTarget::ModRevision(7));
        assert_eq!(read.range, KeyRange::from_etcd("a".into(), "b".into()));
        let of_another = pb::Compare {
            target: Target::Version.into(),
            ..given
        };
        let read = compare_op(of_another).expect("valid");
        assert_eq!(read.target, CompareTarget::Version(0));
    }

    #[test]
    fn a_transaction_is_serializable_if_all_its_ranges_are() {
        let txn = |success, failure| pb::TxnRequest {
            success,
            failure,
            ..Default::default()
        };
        assert!(is_serializable(&txn(vec![], vec![])));
        assert!(is_serializable(&txn(vec![range(true)], vec![range(true)])));
        assert!(!is_serializable(&txn(
            vec![range(true)],
            vec![range(false)]
        )));
    }

    #[test]
    fn headers_inside_a_transaction_contain_only_the_revision() {
        let inner = RangeResult {
            kvs: vec![],
            more: false,
            count: 0,
            revision: 7,
        };
        let nested = TxnResult {
            succeeded: true,
            responses: vec![TxnResponseOp::Range(inner)],
            revision: 7,
        };
        let result = TxnResult {
            succeeded: true,
            responses: vec![TxnResponseOp::Txn(nested)],
            revision: 7,
        };
        let outer = Header {
            cluster_id: 1,
            member_id: 2,
            revision: 7,
            raft_term: 3,
        };
        let response = txn_response(header(&outer, 7), result);
        assert_eq!(
            response.header.map(|h| (h.cluster_id, h.revision)),
            Some((1, 7))
        );
        let Some(pb::response_op::Response::ResponseTxn(nested)) = &response.responses[0].response
        else {
            panic!("a transaction")
        };
        assert_eq!(nested.header, Some(pb::ResponseHeader::default()));
        let Some(pb::response_op::Response::ResponseRange(range)) = &nested.responses[0].response
        else {
            panic!("a range")
        };
        assert_eq!(range.header, Some(inner_header(7)));
    }
}

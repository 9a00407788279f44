//! Finds what an encoded request refers to. Only slow, failed and administrative requests are decoded for this.

use bytes::Bytes;
use prost::Message;
use raftery_config::parse_url;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::alarm_request::AlarmAction;
use raftery_proto::etcdserverpb::request_op::Request as Op;
use raftery_proto::{quotas, upgrade};

use crate::methods::Method;

/// Keys are truncated to this length.
const KEY_BYTES_MAX: usize = 256;

/// Returns copies of the key and the range end of a get, a put or a delete, or of the first range of a transaction,
/// and their whole lengths. Returns `None` for other methods, and for a malformed message.
pub(super) fn key_range(method: &Method, message: &Bytes) -> Option<([Bytes; 2], [u64; 2])> {
    let op = match method.name() {
        "Range" => Op::RequestRange(decode(message)?),
        "Put" => Op::RequestPut(decode(message)?),
        "DeleteRange" => Op::RequestDeleteRange(decode(message)?),
        "Txn" => Op::RequestTxn(decode(message)?),
        _ => return None,
    };
    let copy = |key: &[u8]| Bytes::copy_from_slice(&key[..key.len().min(KEY_BYTES_MAX)]);
    let range = first_range(&op).unwrap_or_default();
    Some((range.map(copy), range.map(|key| key.len() as u64)))
}

fn first_range(op: &Op) -> Option<[&[u8]; 2]> {
    match op {
        Op::RequestRange(get) => Some([&get.key, &get.range_end]),
        Op::RequestPut(put) => Some([&put.key, &[]]),
        Op::RequestDeleteRange(delete) => Some([&delete.key, &delete.range_end]),
        Op::RequestTxn(txn) => match txn.compare.first() {
            Some(compare) => Some([&compare.key, &compare.range_end]),
            None => (txn.success.iter().chain(&txn.failure))
                .find_map(|op| first_range(op.request.as_ref()?)),
        },
    }
}

/// Returns the subject of an administrative request, which contains no key and no password. Returns `None` for all
/// other requests, and for the steps of imports, whose service notes their subjects.
pub(super) fn subject(method: &Method, message: &Bytes) -> Option<String> {
    let member = |id: u64| format!("member {id:x}");
    let user = |name: String| format!("user {name}");
    let role = |name: String| format!("role {name}");
    Some(match method.name() {
        "Compact" => {
            let request: pb::CompactionRequest = decode(message)?;
            format!("revision {}", request.revision)
        }
        "MemberAdd" => {
            let request: pb::MemberAddRequest = decode(message)?;
            let url = request.peer_ur_ls.first().map(|url| parse_url(url));
            (url.and_then(Result::ok)).map_or_else(String::new, |url| format!("peer URL {url}"))
        }
        "MemberRemove" => member(decode::<pb::MemberRemoveRequest>(message)?.id),
        "MemberUpdate" => member(decode::<pb::MemberUpdateRequest>(message)?.id),
        "MemberPromote" => member(decode::<pb::MemberPromoteRequest>(message)?.id),
        "MoveLeader" => member(decode::<pb::MoveLeaderRequest>(message)?.target_id),
        "Alarm" => alarm_change(&decode(message)?)?,
        "UserAdd" => user(decode::<pb::AuthUserAddRequest>(message)?.name),
        "UserDelete" => user(decode::<pb::AuthUserDeleteRequest>(message)?.name),
        "UserChangePassword" => user(decode::<pb::AuthUserChangePasswordRequest>(message)?.name),
        "UserGrantRole" => {
            let request: pb::AuthUserGrantRoleRequest = decode(message)?;
            format!("{}, {}", user(request.user), role(request.role))
        }
        "UserRevokeRole" => {
            let request: pb::AuthUserRevokeRoleRequest = decode(message)?;
            format!("{}, {}", user(request.name), role(request.role))
        }
        "RoleAdd" => role(decode::<pb::AuthRoleAddRequest>(message)?.name),
        "RoleDelete" => role(decode::<pb::AuthRoleDeleteRequest>(message)?.role),
        "RoleGrantPermission" => role(decode::<pb::AuthRoleGrantPermissionRequest>(message)?.name),
        "RoleRevokePermission" => {
            role(decode::<pb::AuthRoleRevokePermissionRequest>(message)?.role)
        }
        "Set" => format!("quota {}", decode::<quotas::Rule>(message)?.name),
        "Delete" => format!("quota {}", decode::<quotas::DeleteRequest>(message)?.name),
        "Finalize" => format!(
            "cluster version {}",
            decode::<upgrade::FinalizeRequest>(message)?.version
        ),
        "AcceptLoss" | "AuthEnable" | "AuthDisable" | "Defragment" | "Snapshot" => String::new(),
        _ => return None,
    })
}

fn alarm_change(request: &pb::AlarmRequest) -> Option<String> {
    let verb = match request.action() {
        AlarmAction::Get => return None,
        AlarmAction::Activate => "raise",
        AlarmAction::Deactivate => "disarm",
    };
    let alarm = request.alarm().as_str_name();
    Some(match request.member_id {
        0 => format!("{verb} {alarm}"),
        id => format!("{verb} {alarm} of member {id:x}"),
    })
}

fn decode<M: Message + Default>(message: &Bytes) -> Option<M> {
    M::decode(message.clone()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::methods::{METHODS, Right};

    fn method(name: &str) -> &'static Method {
        METHODS.iter().find(|it| it.name() == name).unwrap()
    }

    #[test]
    fn a_transaction_is_described_by_its_first_range() {
        let put = Op::RequestPut(pb::PutRequest {
            key: vec![b'k'; 999].into(),
            value: "value".into(),
            ..Default::default()
        });
        let mut txn = pb::TxnRequest {
            failure: vec![pb::RequestOp { request: Some(put) }],
            ..Default::default()
        };
        let range = |txn: &pb::TxnRequest| key_range(method("Txn"), &txn.encode_to_vec().into());
        assert_eq!(range(&txn).unwrap().0, [&[b'k'; KEY_BYTES_MAX][..], &[]]);
        assert_eq!(range(&txn).unwrap().1, [999, 0]);
        txn.compare.push(pb::Compare {
            key: "a".into(),
            range_end: "b".into(),
            ..Default::default()
        });
        assert_eq!(range(&txn).unwrap().0, ["a", "b"]);
        assert_eq!(key_range(method("Txn"), &Bytes::from_static(&[255])), None);
    }

    #[test]
    fn each_change_that_needs_root_is_an_action() {
        let needs_root = |it: &&Method| matches!(it.right, Right::Root | Right::LatestRoot);
        let others = METHODS.iter().filter(needs_root);
        let others = others.filter(|it| subject(it, &Bytes::new()).is_none());
        assert_eq!(
            Vec::from_iter(others.map(Method::name)),
            ["Downgrade", "UserList", "RoleList", "Clients", "Requests"]
        );
    }
}

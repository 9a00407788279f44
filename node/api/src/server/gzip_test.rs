//! Calls of every kind accept compressed requests.

use std::io::Write;

use axum::body::Body;
use axum::http::Request;
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::BodyExt;
use prost::Message;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use tonic::{Code, Status};
use tower::Service;

use crate::testing::TestMember;

/// Returns the first message of the answer.
async fn call<A: Message + Default>(
    member: &TestMember,
    (path, encoding): (&str, &str),
    message: impl Message,
) -> Result<A, Status> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&message.encode_to_vec()).unwrap();
    let packed = encoder.finish().unwrap();
    let frame = [&[1][..], &(packed.len() as u32).to_be_bytes(), &packed].concat();
    let request = Request::post(format!("/etcdserverpb.{path}"))
        .header("content-type", "application/grpc")
        .header("grpc-encoding", encoding)
        .body(tonic::body::Body::new(Body::from(frame)));
    let Ok(mut answer) = member.channel().call(request.unwrap()).await;
    if let Some(status) = Status::from_header_map(answer.headers()) {
        return Err(status);
    }
    let mut bytes = Vec::new();
    loop {
        let piece = answer.body_mut().frame().await.unwrap().unwrap();
        bytes.extend(piece.into_data().unwrap());
        let length = u32::from_be_bytes(bytes[1..5].try_into().unwrap()) as usize;
        if let Some(message) = bytes.get(5..5 + length) {
            return Ok(A::decode(message).unwrap());
        }
    }
}

fn put(bytes: usize) -> pb::PutRequest {
    pb::PutRequest {
        key: "key".into(),
        value: vec![7; bytes].into(),
        ..Default::default()
    }
}

#[tokio::test]
async fn unary_calls_and_streams_accept_gzip() {
    let member = &TestMember::start().await;
    let gzip = |path| (path, "gzip");
    let written = call::<pb::PutResponse>(member, gzip("KV/Put"), put(20_000));
    written.await.unwrap();
    let get = pb::RangeRequest {
        key: "key".into(),
        ..Default::default()
    };
    let read = call::<pb::RangeResponse>(member, gzip("KV/Range"), get).await;
    assert_eq!(read.unwrap().kvs[0].value, put(20_000).value);

    let grant = pb::LeaseGrantRequest { id: 7, ttl: 600 };
    let granted = call::<pb::LeaseGrantResponse>(member, gzip("Lease/LeaseGrant"), grant).await;
    assert_eq!(granted.unwrap().id, 7);
    let renew = pb::LeaseKeepAliveRequest { id: 7 };
    let renewed = call::<pb::LeaseKeepAliveResponse>(member, gzip("Lease/LeaseKeepAlive"), renew);
    assert!(renewed.await.unwrap().ttl > 0);

    let create = RequestUnion::CreateRequest(pb::WatchCreateRequest {
        key: "key".into(),
        watch_id: 9,
        ..Default::default()
    });
    let watch = pb::WatchRequest {
        request_union: Some(create),
    };
    let created = call::<pb::WatchResponse>(member, gzip("Watch/Watch"), watch).await;
    assert_eq!(created.unwrap().watch_id, 9);
}

#[tokio::test]
async fn other_encodings_and_large_unpacked_messages_are_refused() {
    let member = &TestMember::start().await;
    for (encoding, bytes, code, reason) in [
        ("gzip", 3 << 20, Code::ResourceExhausted, "max 2097152"),
        ("gzip", 1_600 << 10, Code::InvalidArgument, "too large"),
        ("snappy", 1, Code::Unimplemented, "\"snappy\""),
        ("identity", 1, Code::Internal, "compressed flag"),
    ] {
        let refused = call::<pb::PutResponse>(member, ("KV/Put", encoding), put(bytes)).await;
        let refused = refused.unwrap_err();
        assert_eq!(refused.code(), code, "{refused}");
        assert!(refused.message().contains(reason), "{refused}");
    }
}

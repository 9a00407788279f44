//! Tests the gateway's limits, its pools, and its intended differences from etcd.

use std::convert::Infallible;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http_body_util::BodyExt;
use prost::Message;
use raftery_config::NodeConfig;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::mvccpb::{Event, KeyValue};
use raftery_replica::caller::Caller;
use serde_json::{Value, json};
use tower::Service;

use super::answers::{JSON_PER_MESSAGE_BYTE, line};
use super::decode::{LIST_ITEMS_MAX, decode};
use super::schema::Signature;
use super::{Gateway, metadata};
use crate::entrance::Entrance;
use crate::testing::TestMember;

fn decoded<M: Message + Default>(method: &str, document: &str) -> Result<M, String> {
    let request = Signature::of(&format!("/etcdserverpb.{method}"))
        .unwrap()
        .request;
    let mut encoded = Vec::new();
    decode(request, document.as_bytes(), &mut encoded).map_err(|error| error.0)?;
    Ok(M::decode(&encoded[..]).unwrap())
}

async fn post(member: &TestMember, path: &str, body: impl Into<Body>) -> (u16, Value) {
    let request = Request::post(path)
        .body(tonic::body::Body::new(body.into()))
        .unwrap();
    let Ok(answer) = member.channel().call(request).await;
    let status = answer.status().as_u16();
    let body = answer.into_body().collect().await.unwrap().to_bytes();
    (status, serde_json::from_slice(&body).unwrap_or_default())
}

#[test]
fn integers_are_exact_in_every_notation() {
    let id = |number: &str| {
        let request =
            decoded::<pb::LeaseRevokeRequest>("Lease/LeaseRevoke", &format!("{{\"ID\":{number}}}"));
        request.ok().map(|request| request.id)
    };
    for (number, expected) in [
        ("9223372036854775807", i64::MAX),
        ("\"-9223372036854775808\"", i64::MIN),
        ("9.007199254740993e15", (1 << 53) + 1),
        ("1500e-2", 15),
        ("0.01E+2", 1),
        ("-0.0e99999999999", 0),
    ] {
        assert_eq!(id(number), Some(expected), "{number}");
    }
    for number in [
        "9223372036854775808",
        "1e19",
        "1e2147483647",
        "15e-1",
        "\"\"",
        "\"+1\"",
        "\"01\"",
        "true",
    ] {
        assert_eq!(id(number), None, "{number}");
    }
}

#[test]
fn errors_repeat_no_password_and_no_long_value() {
    for document in [
        r#"{"password":73501}"#,
        r#""{\"password\":\"73501\"}""#,
        r#"{"name":73501}"#,
    ] {
        for method in [
            "Auth/Authenticate",
            "Auth/UserAdd",
            "Auth/UserChangePassword",
        ] {
            let error = decoded::<()>(method, document).unwrap_err();
            assert!(
                error.ends_with("(hidden)") && !error.contains("73501"),
                "{error}"
            );
        }
    }
    let error =
        decoded::<()>("KV/Put", &json!({"value": "é".repeat(1_000)}).to_string()).unwrap_err();
    assert!(error.len() < 200 && error.ends_with("é..."), "{error}");
}

#[test]
fn nesting_and_lists_have_limits() {
    let nested =
        |depth| r#"{"success":[{"request_txn":"#.repeat(depth) + "{}" + &"}]}".repeat(depth);
    assert!(decoded::<pb::TxnRequest>("KV/Txn", &nested(50)).is_ok());
    let error = decoded::<()>("KV/Txn", &nested(100_000)).unwrap_err();
    assert!(
        error.contains("exceeded max depth") && error.contains("49 levels"),
        "{error}"
    );
    let urls = |count| {
        decoded::<()>(
            "Cluster/MemberAdd",
            &json!({"peerURLs": vec![""; count]}).to_string(),
        )
    };
    assert!(urls(LIST_ITEMS_MAX).is_ok());
    assert!(
        urls(LIST_ITEMS_MAX + 1)
            .unwrap_err()
            .ends_with("field peerURLs has more than 1024 items")
    );
}

#[test]
fn the_smallest_events_fit_the_memory_that_is_reserved() {
    let kv = KeyValue {
        key: "k".into(),
        create_revision: 100,
        mod_revision: 100,
        version: 100,
        ..Default::default()
    };
    let event = Event {
        kv: Some(kv),
        ..Default::default()
    };
    let encoded = pb::WatchResponse {
        events: vec![event; 1_000],
        ..Default::default()
    }
    .encode_to_vec();
    let answer = Signature::of("/etcdserverpb.Watch/Watch").unwrap().answer;
    assert!(
        line(answer, encoded.clone().into()).unwrap().len()
            <= JSON_PER_MESSAGE_BYTE * encoded.len()
    );
}

#[test]
fn tokens_and_metadata_reach_the_call() {
    let of = |headers: &[(&'static str, &str)]| {
        let headers = headers
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        metadata::of(&HeaderMap::from_iter(headers)).unwrap()
    };
    for headers in [
        &[("authorization", "t.1")][..],
        &[("authorization", "Bearer t.1")],
        &[("grpc-metadata-authorization", "t.1")],
        &[("authorization", "other"), ("grpc-metadata-token", "t.1")],
    ] {
        assert_eq!(of(headers)["token"], "t.1");
    }
    let metadata = of(&[
        ("grpc-metadata-hasleader", "true"),
        ("grpc-metadata-grpc-encoding", "gzip"),
        ("token", "t"),
    ]);
    let names: Vec<_> = metadata.keys().collect();
    assert_eq!(names, ["hasleader", "content-type"]);
}

#[tokio::test]
async fn empty_and_broken_streams_are_refused() {
    let member = TestMember::start().await;
    for path in ["/v3/watch", "/v3/lease/keepalive"] {
        for (body, message) in [
            ("", "the request is empty: send a JSON object"),
            ("{", "unexpected EOF"),
        ] {
            assert_eq!(
                post(&member, path, body).await,
                (400, json!({"code": 3, "message": message}))
            );
        }
    }
}

#[tokio::test]
async fn a_flood_of_compares_is_refused_before_it_is_decoded() {
    let member = TestMember::start().await;
    let (_, error) = post(
        &member,
        "/v3/kv/txn",
        json!({"compare": vec![json!({}); 2_000]}).to_string(),
    )
    .await;
    assert_eq!(
        error["message"],
        "etcdserver: too many operations in txn request"
    );
}

#[tokio::test]
async fn unfinished_documents_hold_memory_for_a_limited_time() {
    let member = TestMember::start().await;
    let entrance = Entrance::new(
        member.handle.clone(),
        crate::NodeTls::default(),
        None,
        Router::new(),
    );
    let (gateway, pool) = (
        Gateway::new(member.handle.metrics()),
        entrance.request_memory(),
    );
    let is_free = || {
        pool.try_take(Caller::unique(), pool.counted_max())
            .is_some()
    };
    for path in ["/v3/kv/put", "/v3/watch"] {
        let first =
            Ok::<_, Infallible>(Bytes::from(format!("{{\"key\":\"{}", "A".repeat(20 << 10))));
        let body = Body::from_stream(stream::iter([first]).chain(stream::pending()));
        let is_held = async {
            while is_free() {
                tokio::task::yield_now().await;
            }
        };
        let is_held = tokio::time::timeout(Duration::from_secs(20), is_held);
        let answer = gateway.serve(&entrance, Request::post(path).body(body).unwrap());
        let (answer, is_held) = tokio::join!(answer, is_held);
        let status = answer.status();
        assert!(
            status == 504 && is_held.is_ok() && is_free(),
            "{path}: {status}"
        );
    }
}

#[tokio::test]
async fn an_endless_document_is_refused() {
    let member = TestMember::start().await;
    let endless = stream::repeat(Ok::<_, Infallible>(Bytes::from(vec![b'['; 64 << 10])));
    let (status, answer) = post(&member, "/v3/watch", Body::from_stream(endless)).await;
    assert_eq!((status, &answer["error"]["code"]), (429, &json!(8)));
}

#[tokio::test]
async fn without_the_gateway_no_page_reaches_a_service() {
    let config = NodeConfig {
        enable_grpc_gateway: false,
        cors: vec!["*".to_owned()],
        ..NodeConfig::default()
    };
    let member = TestMember::with_config(config).await;
    assert_eq!(
        post(&member, "/v3/kv/put", r#"{"key":"YQ=="}"#).await.0,
        404
    );
    let put = Body::from(&b"\0\0\0\0\x03\x0a\x01a"[..]);
    let request = Request::post("/etcdserverpb.KV/Put").header("origin", "https://example.com");
    let Ok(answer) = member
        .channel()
        .call(request.body(tonic::body::Body::new(put)).unwrap())
        .await;
    assert_eq!(answer.status(), 404);
}

#[tokio::test]
async fn a_proxy_may_pass_an_origin_to_a_listed_host() {
    let config = NodeConfig {
        host_whitelist: vec!["listed".to_owned()],
        cors: vec!["https://example.com".to_owned()],
        ..NodeConfig::default()
    };
    let member = TestMember::with_config(config).await;
    let revision = member.handle.header().revision;
    for (host, puts) in [("other", 0), ("listed", 1)] {
        let put = Body::from(&b"\0\0\0\0\x03\x0a\x01a"[..]);
        let request = Request::post(format!("http://{host}/etcdserverpb.KV/Put"))
            .header("origin", "https://example.com")
            .header("content-type", "application/grpc")
            .body(tonic::body::Body::new(put));
        let Ok(_) = member.channel().call(request.unwrap()).await;
        assert_eq!(member.handle.header().revision, revision + puts, "{host}");
    }
}

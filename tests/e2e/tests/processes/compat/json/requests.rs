//! Requests as the clients of the gateway really write them, and broken ones.

use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{SideBySide, json_routes};

use super::exchange::{Answer, ask, wait_for_users};

/// A route and a body in each line.
const BODIES: &str = r#"
kv/put {"key":"YQ==","value":"MQ=="}
kv/put {"key":"YQ","value":"Mg","prevKv":true,"ignore_lease":false,"lease":null,"unknown":{"a":[1,{}]}}
kv/put {"key":"-_-_","value":"+\/+\/"} and anything {
kv/put {"k\u0065y":"YR==","value":"YWJj\r\nYWJj\r\n","prev_kv":true}
kv/put {"key":"Yg==","value":""}{"key":"Yw=="}
kv/range {"key":"AA==","range_end":"AA==","sortOrder":"DESCEND","sort_target":0,"limit":"2e0"}
kv/range {"key":"AA==","rangeEnd":"AA==","sort_order":"descend","sort_target":"create","limit":1.0}
kv/range {"key":"bm9uZQ=="}
kv/range {"key":"YQ==","sort_order":7}
kv/range {"key":"YQ==","revision":99}
kv/range {"Key":"YQ=="}
kv/deleterange {"key":"bm9uZQ=="}
kv/txn {"compare":[{"key":"YQ==","target":1,"createRevision":0}],"success":[{"requestPut":{"key":"YQ=="}}]}
kv/txn {"compare":[{"key":"YQ==","target":"CREATE","result":"GREATER","create_revision":"0"}],"success":[{"request_txn":{}}]}
kv/txn {"compare":[{"key":"YQ==","TargetUnion":null}],"success":[{"Request":{"request_put":{"key":"YQ=="}}}]}
lease/grant {"ID":9007199254740993,"TTL":"600"}
lease/grant {"ID":"-5","ttl":600}
kv/lease/revoke {"ID":-5}
kv/lease/leases {}
kv/lease/timetolive {"ID":7}
lease/revoke {"ID":7}
lease/keepalive {"ID":7}
lease/keepalive {"ID":7}{"ID":"8"} {"ID":9}
lease/keepalive {"ID":7} {"ID":x}
maintenance/defragment {}
maintenance/downgrade {"action":0,"version":"3.0"}
election/leader {"name":"YQ=="}
election/observe {
kv/range {
kv/range x
kv/range {"key"}
kv/range {"key":}
kv/range {"key":"a" "b"}
kv/range {"key":"YQ==",}
kv/range {key:1}
kv/range {'key':1}
kv/range {"key":"\x"}
kv/range {"key":"\u12x4"}
kv/range {"a":tru}
kv/range {"a":-x}
kv/range {"a":1.x}
kv/range {"a":1ex}
kv/range {"a":01}
kv/range {"a":[1 2]}
kv/range {"a":[1,]}
kv/range {"a":1]
kv/range null
kv/range []
kv/range "a"
kv/range 12x
kv/range {"key":"!"}
kv/range {"key":"YQ="}
kv/range {"key":"+-+-"}
kv/range {"key":1}
kv/range {"key":{}}
kv/range {"key":"YQ==","limit":1.5}
kv/range {"key":"YQ==","limit":""}
kv/range {"key":"YQ==","limit":"1 "}
kv/range {"key":"YQ==","limit":9223372036854775808}
kv/range {"key":"YQ==","keys_only":"true"}
kv/range {"key":"YQ==","range_end":"","rangeEnd":""}
kv/txn {"success":{}}
kv/txn {"success":[null]}
kv/txn {"success":[{"request_put":{},"requestRange":{}}]}
cluster/member/remove {"ID":-1}
cluster/member/add {"peerURLs":[1]}"#;

/// etcd allows all web pages by default.
const ETCDS_CORS: (&str, &str) = ("cors", "*");

const HEADS: [&str; 12] = [
    "POST /v3beta/kv/range HTTP/1.1",
    "POST /v3/kv/range?key=Yg== HTTP/1.1\nContent-Type: text/plain\nOrigin: https://example.com",
    "POST /v3/kv/range HTTP/1.0",
    "POST /v3/kv/range HTTP/1.1\nGrpc-Timeout: 1x",
    "GET /v3/kv/range HTTP/1.1",
    "OPTIONS /v3/kv/range HTTP/1.1",
    "OPTIONS /v3/unknown HTTP/1.1",
    "POST /v3/kv/range/ HTTP/1.1",
    "POST /v3/kv/rangestream HTTP/1.1",
    "POST /v3alpha/kv/range HTTP/1.1",
    "POST /v3beta//kv/range?a=1 HTTP/1.1",
    "POST //v3/kv/range HTTP/1.1",
];

/// Sends the same request to both, and returns Raftery's answer.
async fn same(both: &mut SideBySide, head: &str, body: &[u8]) -> Answer {
    let what = format!("{head} {}", body[..body.len().min(200)].escape_ascii());
    let answers = both.compare(&what, async |system| ask(system, head, body).await);
    answers.await.raftery.expect("an answer in time")
}

async fn same_post(both: &mut SideBySide, route: &str, body: &[u8]) -> Answer {
    same(both, &format!("POST /v3/{route} HTTP/1.1"), body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn unusual_and_broken_requests_are_answered_as_by_etcd() -> Outcome {
    let mut both = SideBySide::start_with(1, &[ETCDS_CORS]).await?;
    for (route, body) in BODIES.lines().filter_map(|line| line.split_once(' ')) {
        same_post(&mut both, route, body.as_bytes()).await;
    }
    for body in [
        &b""[..],
        b" \r\n",
        b"\xef\xbb\xbf{}",
        b"{\"key\":\"a\nb\"}",
        b"{\"a\":\"\xff\"}",
        "\r\n {\"key\":\"YQ==\",\r\n \"é\":1, \"sort_order\":true}".as_bytes(),
    ] {
        same_post(&mut both, "kv/range", body).await;
    }
    for head in HEADS {
        same(&mut both, head, br#"{"key":"YQ=="}"#).await;
    }
    for route in json_routes() {
        assert_eq!(
            same(&mut both, &format!("GET /v3/{route} HTTP/1.1"), b"")
                .await
                .status,
            501,
            "{route}"
        );
    }
    for (bytes, status) in [(1_500_000, 200), (1_600_000, 400), (3_000_000, 429)] {
        let put = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "AAAA".repeat(bytes / 3));
        assert_eq!(
            same_post(&mut both, "kv/put", put.as_bytes()).await.status,
            status
        );
    }
    let escaped = format!(r#"{{"key":"YQ==","value":"{}"}}"#, r"\/".repeat(2_000_000));
    assert_eq!(
        same_post(&mut both, "kv/put", escaped.as_bytes())
            .await
            .status,
        200
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_are_understood_as_by_etcd() -> Outcome {
    let mut both = SideBySide::start_with(1, &[("bcrypt-cost", "4"), ETCDS_CORS]).await?;
    wait_for_users(&both.raftery.cluster).await?;
    for (route, body) in [
        ("authenticate", r#"{"name":"app","password":"\"é\""}"#),
        (
            "user/add",
            r#"{"name":"root","options":{"no_password":true}}"#,
        ),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        ("user/add", r#"{"name":"app","password":"\"é\""}"#),
        ("role/add", r#"{"name":"<app>\n"}"#),
        ("role/grant", r#"{"name":"<app>\n","perm":{"key":"YQ=="}}"#),
        (
            "role/grant",
            r#"{"name":"<app>\n","perm":{"permType":"READWRITE","key":"Yg==","range_end":"Yw=="}}"#,
        ),
        ("user/grant", r#"{"user":"app","role":"<app>\n"}"#),
        ("role/get", r#"{"role":"<app>\n"}"#),
        ("user/get", r#"{"name":"app"}"#),
        ("user/list", ""),
        ("status", ""),
        ("enable", ""),
        ("authenticate", r#"{"name":"app","password":"wrong"}"#),
    ] {
        same_post(&mut both, &format!("auth/{route}"), body.as_bytes()).await;
    }
    for (header, route, status) in [
        ("Authorization: TOKEN", "kv/range", 200),
        ("Authorization: Bearer TOKEN", "kv/range", 200),
        ("Grpc-Metadata-Token: TOKEN", "kv/range", 200),
        ("Authorization: TOKEN", "kv/put", 403),
        ("Authorization: Basic YXBwOnB3", "kv/range", 401),
        ("Authorization: wrong", "kv/range", 401),
        ("Token: TOKEN", "kv/range", 400),
        ("Accept: */*", "cluster/member/list", 400),
        ("Accept: */*", "maintenance/snapshot", 400),
        ("Accept: */*", "lease/keepalive", 400),
    ] {
        let what = format!("{route} with {header}");
        let answers = both.compare(&what, async |system| {
            let login = br#"{"name":"app","password":"\"\u00e9\""}"#;
            let login = ask(system, "POST /v3/auth/authenticate HTTP/1.1", login).await?;
            let header = header.replace(
                "TOKEN",
                login.documents[0]["token"].as_str().expect("a token"),
            );
            ask(
                system,
                &format!("POST /v3/{route} HTTP/1.1\n{header}"),
                br#"{"key":"YQ=="}"#,
            )
            .await
        });
        assert_eq!(answers.await.raftery?.status, status, "{what}");
    }
    Ok(())
}

//! The flags of the gateway, and the ports on which it answers.

use raftery_e2e::bare::{Cluster, LOOPBACK};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::SideBySide;
use raftery_e2e::{ports, process};
use tokio::process::Command;

use super::exchange::{Exchange, ask, wait_for_users};

const PUT: &str = r#"{"key":"YQ=="}"#;

#[tokio::test(flavor = "multi_thread")]
async fn origins_and_hosts_are_checked_as_by_etcd() -> Outcome {
    let flags = [
        ("cors", "https://a.example:443,https://b.example:8443"),
        ("host-whitelist", "127.0.0.1,::1,etcd"),
    ];
    let mut both = SideBySide::start_with(1, &flags).await?;
    for line in ["POST /v3/kv/put", "OPTIONS /v3/kv/put", "GET /version"] {
        for (header, status, origin) in [
            (
                "Origin: https://b.example:8443",
                200,
                Some("https://b.example:8443"),
            ),
            ("Host: etcd", 200, None),
            ("Host: [::1]:2379", 200, None),
            ("Host: etcd.example:2379", 421, None),
        ] {
            let head = format!("{line} HTTP/1.1\n{header}");
            let answer = both
                .compare(&head, async |system| {
                    ask(system, &head, PUT.as_bytes()).await
                })
                .await
                .raftery?;
            let allowed = answer
                .headers
                .get("access-control-allow-origin")
                .map(String::as_str);
            assert_eq!((answer.status, allowed), (status, origin), "{head}");
        }
        // etcd executes the request, and only hides the response.
        let head = format!("{line} HTTP/1.1\nOrigin: https://b.example");
        assert_eq!(ask(&both.raftery, &head, PUT.as_bytes()).await?.status, 403);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_moves_to_the_port_for_http() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    let http = format!("http://{LOOPBACK}:{}", ports::free_port());
    cluster.set("listen-client-http-urls", &http);
    cluster.start().await?;
    assert_eq!(
        Exchange::post(&cluster.nodes[0].client_url(), "kv/put", PUT)
            .await?
            .status,
        404
    );
    assert_eq!(Exchange::post(&http, "kv/put", PUT).await?.status, 200);
    assert_eq!(
        Exchange::send(&http, "POST /etcdserverpb.KV/Range HTTP/1.1", b"")
            .await?
            .status,
        404
    );
    assert_eq!(
        cluster
            .etcdctl()
            .run(&["get", "a", "--keys-only"])
            .await?
            .trim(),
        "a"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn with_tls_any_host_passes_and_the_certificate_is_the_user() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    cluster.set("host-whitelist", "other");
    cluster.start().await?;
    wait_for_users(&cluster).await?;
    let (files, url) = (cluster.pki().user(), cluster.nodes[0].client_url());
    let post = async |version: &str, route: &str, body: &str| {
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--show-error",
            "--noproxy",
            "*",
            version,
            "--data",
            body,
        ]);
        curl.args(["--write-out", " %{http_version} %{http_code}"]);
        curl.arg("--cacert")
            .arg(&files.ca)
            .arg("--cert")
            .arg(&files.cert)
            .arg("--key")
            .arg(&files.key);
        process::run(curl.arg(format!("{url}/v3/{route}"))).await
    };
    // The common name of the certificate is "user".
    for (route, body) in [
        (
            "user/add",
            r#"{"name":"root","options":{"no_password":true}}"#,
        ),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        (
            "user/add",
            r#"{"name":"user","options":{"no_password":true}}"#,
        ),
        ("role/add", r#"{"name":"a"}"#),
        (
            "role/grant",
            r#"{"name":"a","perm":{"permType":2,"key":"YQ=="}}"#,
        ),
        ("user/grant", r#"{"user":"user","role":"a"}"#),
        ("enable", "{}"),
    ] {
        let answer = post("--http2", &format!("auth/{route}"), body).await?;
        assert!(answer.trim_end().ends_with("} 2 200"), "{answer}");
    }
    for (version, shown) in [("--http1.1", "1.1"), ("--http2", "2")] {
        for (route, body, status) in [
            ("kv/put", PUT, 200),
            ("kv/put", r#"{"key":"Yg=="}"#, 403),
            ("lease/keepalive", r#"{"ID":1}"#, 200),
        ] {
            let answer = post(version, route, body).await?;
            assert!(
                answer.trim_end().ends_with(&format!(" {shown} {status}")),
                "{answer}"
            );
        }
    }
    Ok(())
}

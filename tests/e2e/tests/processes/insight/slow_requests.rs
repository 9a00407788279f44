//! A slow request can be traced to its sender.

use anyhow::{Context, Result, ensure};
use etcd_client::{Compare, CompareOp, DeleteOptions, GetOptions, Txn, TxnOp};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{http, wait};
use serde_json::Value;

use super::{TIMEOUT, log_lines, post, requests};

const WARNING: &str = "took too long";
const VALUE_BYTES: usize = 100_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_request_is_logged_and_listed_with_its_sender() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("warning-unary-request-duration", "1ns");
    cluster.set("bcrypt-cost", "4");
    cluster.start().await?;
    let node = &mut cluster.nodes[0];
    let mut client = node.client().await?;
    for key in ["/pods/a", "/pods/b", "/jobs/a"] {
        client.put(key, vec![0; VALUE_BYTES], None).await?;
    }
    let list = || Some(GetOptions::new().with_prefix());
    client.get("/pods/", list()).await?;
    let is_new = Compare::version("/new", CompareOp::Equal, 0);
    let puts = ["/new", "/jobs/b"].map(|key| TxnOp::put(key, "", None));
    client.txn(Txn::new().when([is_new]).and_then(puts)).await?;
    let all = DeleteOptions::new().with_prefix();
    client.delete("/jobs/", Some(all)).await?;
    let future = GetOptions::new().with_revision(999);
    assert!(client.get("/future", Some(future)).await.is_err());
    post(node, "kv/put", r#"{"key":"L2pzb24="}"#).await?;

    let slowest = requests(node).await?.slowest;
    assert!(slowest.is_sorted_by(|a, b| a.took_micros >= b.took_micros));
    for (method, key, range_end, code, keys) in [
        ("Put", "/pods/a", "", "OK", Some(1)),
        ("Range", "/pods/", "/pods0", "OK", Some(2)),
        ("Txn", "/new", "", "OK", Some(2)),
        ("DeleteRange", "/jobs/", "/jobs0", "OK", Some(2)),
        ("Range", "/future", "", "OutOfRange", None),
        ("Put", "/json", "", "OK", Some(1)),
    ] {
        let request = slowest.iter().find(|it| it.key == key);
        let request = request.with_context(|| format!("{key} is not in {slowest:?}"))?;
        assert_eq!(request.method, format!("/etcdserverpb.KV/{method}"));
        assert_eq!(request.range_end, range_end);
        assert_eq!((&*request.code, request.keys), (code, keys), "{key}");
        let sizes = [request.request_bytes, request.response_bytes];
        let values = sizes.map(|bytes| bytes as usize / VALUE_BYTES);
        match key {
            "/pods/a" => assert_eq!(values, [1, 0]),
            "/pods/" => assert_eq!(values, [0, 2]),
            _ => assert_eq!(values, [0, 0]),
        }
    }
    let is_counted = async || check_that_warnings_count_all_requests(node).await;
    wait::until("the last warning is logged", TIMEOUT, is_counted).await?;

    // The log has only one request each second, so the client repeats its request until it is that one.
    let logged = async || {
        client.get("/pods/", list()).await?;
        find_warning(node, |it| it["response_bytes"].as_u64() > Some(200_000))
    };
    let (line, _) = wait::until("the list is logged", TIMEOUT, logged).await?;
    assert_eq!(line["keys"], 2);
    assert_eq!(line["method"], "/etcdserverpb.KV/Range");
    assert_eq!([&line["remote"], &line["code"]], ["127.0.0.1", "OK"]);
    assert!(!node.log().contains("/pods"), "keys are logged by default");

    let user = "two\nlines";
    for name in ["root", user] {
        client.user_add(name, "secret", None).await?;
        client.user_grant_role(name, "root").await?;
    }
    node.kill()?;
    node.set("log-slow-request-keys", "true");
    node.start()?;
    node.serves(TIMEOUT).await?;
    node.client().await?.auth_enable().await?;
    let login = etcd_client::ConnectOptions::new().with_user(user, "secret");
    let mut client = etcd_client::Client::connect([node.client_url()], Some(login)).await?;
    let logged = async || {
        client.get(&b"a\n\x1b\xff"[..], list()).await?;
        find_warning(node, |line| line["user"] == user)
    };
    let (line, _) = wait::until("the user is logged", TIMEOUT, logged).await?;
    assert_eq!(
        [&line["key"], &line["range_end"]],
        [r"a\n\x1b\xff", r"a\n\x1c"]
    );
    Ok(())
}

fn find_warning(node: &Node, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
    let warning = log_lines(node, WARNING)?.into_iter().find(is_wanted);
    warning.context("the log has no such warning")
}

/// This also holds for the requests that follow a warning too closely, and are the last ones.
async fn check_that_warnings_count_all_requests(node: &Node) -> Result<()> {
    let (_, page) = http::get(&format!("{}/metrics", node.metrics_url())).await?;
    let is_unary = |line: &&str| line.starts_with("grpc_server_handled") && line.contains("unary");
    let count = |line: &str| line.rsplit(' ').next()?.parse::<u64>().ok();
    let handled: u64 = page.lines().filter(is_unary).filter_map(count).sum();
    let warnings = log_lines(node, WARNING)?;
    let logged: u64 = warnings.iter().filter_map(|it| it["slow"].as_u64()).sum();
    ensure!(logged == handled, "{logged} of {handled} are counted");
    Ok(())
}

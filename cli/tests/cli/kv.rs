//! Which cluster the commands for keys and members use, and how often they send a write.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use axum::Router;
use axum::routing::post;
use raftery_proto::etcdserverpb::{MemberListResponse, PutResponse, RangeResponse};
use raftery_proto::mvccpb::KeyValue;
use raftery_tls::{Settings, Tls};
use serde_json::json;
use tokio::process::Command;
use tonic::Code;

use crate::member::{answer, sending, snapshot};
use crate::mock::{certificates_for, complaint, printed, raftery_with, serve, serve_tls};
use crate::port_forward::{SERVICE, api_server, secret, serve_member};

/// Returns a member that has one key with this value, and counts the puts, which end with `code`.
fn member(value: &'static str, code: Code, puts: &Arc<AtomicUsize>) -> Router {
    let kvs = vec![KeyValue {
        key: "key".into(),
        value: value.into(),
        ..KeyValue::default()
    }];
    let found = RangeResponse {
        kvs,
        ..RangeResponse::default()
    };
    let puts = Arc::clone(puts);
    let put = async move || {
        puts.fetch_add(1, Ordering::SeqCst);
        answer(&[PutResponse::default()], code)
    };
    let list = async || answer(&[MemberListResponse::default()], Code::Ok);
    let range = async move || answer(&[found], Code::Ok);
    sending(&snapshot(&[]), 2, true)
        .route("/etcdserverpb.Cluster/MemberList", post(list))
        .route("/etcdserverpb.KV/Range", post(range))
        .route("/etcdserverpb.KV/Put", post(put))
}

fn raftery(line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftery"));
    command.env_clear().args(line.split(' '));
    command
}

#[tokio::test]
async fn only_a_named_raft_cluster_is_used() -> Result<()> {
    let (own, puts) = (certificates_for(SERVICE)?, Arc::default());
    let port = serve_member(member("in a pod", Code::Ok, &puts), &own, true).await?;
    let api = api_server(&json!({}), json!({"demo-client": secret(&own)}), port);
    let api = json!({"server": serve(api).await?});
    let other = serve(member("at the endpoint", Code::Ok, &Arc::default())).await?;
    let variables = [("ETCDCTL_ENDPOINTS", &*other), ("ETCDCTL_CERT", "")];
    let run =
        async |line: &str| raftery_with(&api, &variables, &Vec::from_iter(line.split(' '))).await;
    for (line, expected) in [
        ("get key --cluster demo", "key\nin a pod\n"),
        ("-n shop --raftcluster raft/demo put key 1", "OK\n"),
    ] {
        assert_eq!(printed(run(line).await?)?, expected);
    }
    for (line, expected) in [
        ("put key 1 -n shop", "add --cluster NAME"),
        ("put key 1 --cluster=", "only: demo"),
        (
            "put key 1 --cluster demo --endpoints 127.0.0.1:1",
            "not both",
        ),
        ("put key --cluster demo", "standard input is empty"),
        ("put key 1 --cluster demo -w fields", "use -w json"),
        ("member remove demo-1 --cluster demo", "spec.replicas"),
    ] {
        let error = complaint(run(line).await?)?;
        assert!(error.contains(expected), "{line}: {error}");
    }
    assert_eq!(puts.load(Ordering::SeqCst), 1);

    let directory = tempfile::tempdir()?;
    let kubeconfig = json!({
        "current-context": "test",
        "clusters": [{"name": "c", "cluster": api}],
        "contexts": [{"name": "test", "context": {"cluster": "c", "namespace": "shop"}}],
    });
    let path = directory.path().join("kubeconfig");
    std::fs::write(&path, kubeconfig.to_string())?;
    for name in ["raftery", "kubectl-raftery"] {
        for (line, expected) in [
            ("get key", "key\nat the endpoint\n"),
            ("get key --cluster demo", "key\nin a pod\n"),
        ] {
            let mut command = raftery(line);
            command.arg0(name).env("KUBECONFIG", &path).envs(variables);
            assert_eq!(printed(command.output().await?)?, expected);
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_write_with_an_unknown_outcome_is_not_repeated() -> Result<()> {
    let puts = Arc::default();
    let unavailable = async || answer::<PutResponse>(&[], Code::Unavailable);
    let without_quorum = serve(sending(&snapshot(&[]), 2, false).fallback(unavailable)).await?;
    let failing = serve(member("a", Code::Unavailable, &puts)).await?;
    let healthy = serve(member("b", Code::Ok, &puts)).await?;
    let put = async |list: String| {
        raftery(&format!("put key 1 --endpoints={list}"))
            .output()
            .await
    };

    let error = complaint(put(format!("{failing},{healthy}")).await?)?;
    assert!(error.contains("its outcome is unknown"), "{error}");
    assert_eq!(puts.load(Ordering::SeqCst), 1);
    assert_eq!(
        printed(put(format!("{without_quorum},{healthy}")).await?)?,
        "OK\n"
    );
    assert_eq!(puts.load(Ordering::SeqCst), 2);
    Ok(())
}

#[tokio::test]
async fn only_the_flag_skips_the_verification_of_certificates() -> Result<()> {
    let (_, issued) = certificates_for("another-host")?;
    let tls = Tls::new(Settings {
        identity: Some((&issued).into()),
        ..Settings::default()
    })?;
    let port = serve_tls(member("a", Code::Ok, &Arc::default()), tls).await?;
    let get = format!("--endpoints 127.0.0.1:{port} get key");

    let output = raftery(&format!("{get} --insecure-skip-tls-verify"))
        .output()
        .await?;
    assert!(String::from_utf8_lossy(&output.stderr).contains("are not verified"));
    assert_eq!(printed(output)?, "key\na\n");

    let mut command = raftery(&format!("{get} --insecure-transport=false"));
    command.env("ETCDCTL_INSECURE_SKIP_TLS_VERIFY", "true");
    let error = complaint(command.output().await?)?;
    assert!(
        error.contains(&format!("https://127.0.0.1:{port}")),
        "{error}"
    );
    Ok(())
}

//! Runs `raftery import`, `snapshot save`, `backup` and `ledger` through a stand-in for the API server and kubelet.

use std::fs;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;
use axum::extract::{Path, Request};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use futures::{SinkExt, StreamExt};
use hyper_util::rt::TokioIo;
use k8s_openapi::ByteString;
use raftery_tls::{Issued, Settings, Source, Tls, Trust};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;
use tower::ServiceExt;

use crate::backup::await_note;
use crate::first_release::page;
use crate::member::{Imported, large_snapshot, refusing_reads, saving, snapshot};
use crate::mock::{
    CLUSTERS, certificates_for, complaint, failure, printed, raftery, raftery_with, serve,
    serve_tls, with_kubeconfig,
};

pub(crate) const SERVICE: &str = "demo-client.shop.svc";

/// Nothing listens in pod demo-0, demo-1 dies after 3 MiB, and demo-2 works. They all lead to `port`.
pub(crate) fn api_server(spec: &Value, secrets: Value, port: u16) -> Router {
    let members = [0, 1, 2].map(|at| json!({"name": format!("demo-{at}"), "role": "Follower"}));
    let clusters = Json(json!({"items": [{
        "metadata": {"name": "demo", "namespace": "shop"}, "spec": spec,
        "status": {"observedGeneration": 0, "members": members, "import": {"phase": "Waiting"}},
    }]}));
    let secret = async move |Path(name): Path<String>| match secrets.get(name) {
        Some(data) => (StatusCode::OK, Json(json!({"metadata": {}, "data": data}))),
        None => failure(StatusCode::FORBIDDEN),
    };
    let forward = async move |Path(pod): Path<String>, request: Request| match port {
        0 => failure(StatusCode::FORBIDDEN).into_response(),
        _ => upgrade(pod, request, port),
    };
    Router::new()
        .route(CLUSTERS, get(clusters))
        .route("/api/v1/namespaces/shop/secrets/{name}", get(secret))
        .route(
            "/api/v1/namespaces/shop/pods/{pod}/portforward",
            get(forward),
        )
}

fn upgrade(pod: String, request: Request, port: u16) -> Response {
    assert_eq!(request.uri().query(), Some("ports=2379"));
    let protocol = ("sec-websocket-protocol", "v4.channel.k8s.io");
    assert_eq!(request.headers()[protocol.0], protocol.1);
    assert_eq!(request.headers()["sec-websocket-key"].len(), 24);
    tokio::spawn(kubelet(pod, request, port));
    let headers = [
        ("connection", "Upgrade"),
        ("upgrade", "websocket"),
        protocol,
    ];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

async fn kubelet(pod: String, request: Request, port: u16) -> Result<()> {
    let socket = TokioIo::new(hyper::upgrade::on(request).await?);
    let mut socket = WebSocketStream::from_raw_socket(socket, Role::Server, None).await;
    let message = |channel: u8, data: &[u8]| Message::binary([&[channel], data].concat());
    for channel in [0, 1] {
        socket
            .send(message(channel, &2379_u16.to_le_bytes()))
            .await?;
    }
    if pod == "demo-0" {
        socket.send(message(1, b"connection refused")).await?;
        while socket.next().await.transpose()?.is_some() {}
        return Ok(());
    }
    let bytes_max = if pod == "demo-1" { 3 << 20 } else { u64::MAX };
    let (mut sink, mut source) = socket.split();
    let (reader, mut writer) = TcpStream::connect(("127.0.0.1", port)).await?.into_split();
    let upward = async {
        let mut bytes = 0;
        while let Some(Ok(Message::Binary(data))) = source.next().await
            && bytes < bytes_max
        {
            assert_eq!(data[0], 0);
            writer.write_all(&data[1..]).await?;
            bytes += data.len() as u64;
        }
        anyhow::Ok(())
    };
    let downward = async {
        let (mut reader, mut buffer) = (reader.take(bytes_max), vec![0; 32 << 10]);
        while let length @ 1.. = reader.read(&mut buffer).await? {
            sink.send(message(0, &buffer[..length])).await?;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        result = upward => result,
        result = downward => result,
    }
}

pub(crate) async fn serve_member(
    router: Router,
    (ca, issued): &(String, Issued),
    is_mutual: bool,
) -> Result<u16> {
    let tls = Tls::new(Settings {
        identity: Some(issued.into()),
        trust: Trust::Authorities(Source::Pem(ca.clone())),
        requires_client_certificate: is_mutual,
        ..Settings::default()
    })?;
    serve_tls(router, tls).await
}

pub(crate) fn secret((ca, issued): &(String, Issued)) -> Value {
    let bytes = |text: &str| ByteString(text.into());
    json!({"ca.crt": bytes(ca), "client-ca.crt": bytes(ca), "tls.crt": bytes(&issued.certificate), "tls.key": bytes(&issued.key)})
}

#[tokio::test]
async fn transfers_survive_the_death_of_a_pod() -> Result<()> {
    let (file, cluster, own) = (
        large_snapshot(),
        Imported::default(),
        certificates_for(SERVICE)?,
    );
    let port = serve_member(saving(&file, 4, true).merge(cluster.member(9)), &own, true).await?;
    let api = api_server(&json!({}), json!({"demo-client": secret(&own)}), port);
    let server = json!({"server": serve(api).await?});
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("a.db").display().to_string();
    let left_over =
        ["RAFTERY_ENDPOINT", "ETCDCTL_CACERT", "ETCDCTL_CERT"].map(|name| (name, "left-over://"));
    for args in [
        &["snapshot", "save", "raftcluster/demo", &path][..],
        &["import", "demo", "-n", "shop", &path],
    ] {
        let output = raftery_with(&server, &left_over, args).await?;
        let warnings = String::from_utf8(output.stderr.clone())?;
        printed(output)?;
        assert!(
            warnings.contains("pod demo-0: connection refused"),
            "{warnings}"
        );
        assert!(warnings.contains("pod demo-1: "), "{warnings}");
    }
    assert!(fs::read(&path)? == file);
    assert_eq!(cluster.keys(), ["a", "b", "c"]);
    Ok(())
}

#[tokio::test]
async fn a_restore_finds_a_pod_that_works() -> Result<()> {
    let (dir, own) = (tempfile::tempdir()?, certificates_for(SERVICE)?);
    let port = serve_member(Imported::default().member(9), &own, true).await?;
    let api = serve(api_server(
        &json!({}),
        json!({"demo-client": secret(&own)}),
        port,
    ))
    .await?;
    let url = format!("file://{}", dir.path().display());
    let error = complaint(raftery(&api, &["backup", "restore", "demo", &url]).await?)?;
    assert!(error.contains("it has no backup"), "{error}");
    let output = raftery(&api, &["backup", "restore", "demo", &url, "--start-empty"]).await?;
    assert!(printed(output)?.ends_with("serves clients without data.\n"));
    Ok(())
}

#[tokio::test]
async fn the_ledger_comes_from_a_pod_that_works() -> Result<()> {
    let own = certificates_for(SERVICE)?;
    let port = serve_member(Router::new().route("/ledger", get(page)), &own, true).await?;
    let secrets = json!({"demo-client": secret(&own)});
    let api = serve(api_server(&json!({}), secrets, port)).await?;
    let ledger = async |line: &str| {
        let words = Vec::from_iter(["ledger"].into_iter().chain(line.split(' ')));
        raftery(&api, &words).await
    };
    for (line, expected) in [
        ("scores demo -n shop", "SLOWNESS"),
        ("scores", "SLOWNESS"),
        ("tail raftcluster/demo -n 1 --namespace shop", "REASON"),
        ("export demo --format jsonl", "points"),
    ] {
        let output = printed(ledger(line).await?)?;
        assert!(output.contains(expected), "{line}: {output}");
    }
    for (line, expected) in [
        ("why demo nobody", r#""nobody"; the members are"#),
        ("why nobody", r#""nobody"; the members are"#),
        ("scores other", "only: demo"),
        ("scores demo --endpoint 127.0.0.1:1", "not both"),
    ] {
        let error = complaint(ledger(line).await?)?;
        assert!(error.contains(expected), "{line}: {error}");
    }
    Ok(())
}

#[tokio::test]
async fn a_running_backup_reads_the_renewed_secret() -> Result<()> {
    let (old, new) = (certificates_for(SERVICE)?, certificates_for(SERVICE)?);
    let port = serve_member(refusing_reads(), &new, true).await?;
    let apis =
        [old, new].map(|it| api_server(&json!({}), json!({"demo-client": secret(&it)}), port));
    let is_renewed = Arc::new(AtomicBool::new(false));
    let choice = Arc::clone(&is_renewed);
    let answer = async move |request: Request| {
        let api = apis[usize::from(choice.load(Ordering::SeqCst))].clone();
        api.oneshot(request).await
    };
    let server = json!({"server": serve(Router::new().fallback(answer)).await?});
    let dir = tempfile::tempdir()?;
    let url = dir.path().display().to_string();
    let (mut command, _kubeconfig) =
        with_kubeconfig(&server, &["backup", "run", "demo", &url, "--keep-trying"])?;
    let mut backup = command.stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    await_note(&mut backup, "cannot use pod").await?;
    is_renewed.store(true, Ordering::SeqCst);
    await_note(&mut backup, "role root").await?;
    Ok(())
}

#[tokio::test]
async fn each_way_of_access_finds_its_certificates() -> Result<()> {
    let member = || saving(&snapshot(&[(b"a", 1)]), 2, true);
    let (operator, user) = (
        certificates_for(SERVICE)?,
        certificates_for("*.example.com")?,
    );
    let plain = serve(member()).await?.rsplit(':').next().unwrap().parse()?;
    let tls = serve_member(member(), &operator, false).await?;
    let mutual = serve_member(member(), &operator, true).await?;
    let users = serve_member(member(), &user, true).await?;
    let dir = tempfile::tempdir()?;
    let [path, of_operator, of_user] =
        ["a.db", "o.pem", "u.pem"].map(|name| dir.path().join(name).display().to_string());
    fs::write(&of_operator, operator.1.combined())?;
    fs::write(&of_user, user.1.combined())?;
    let (operator, user) = (secret(&operator), secret(&user));
    let (own_ca, own_server) = (json!({"name": "ca"}), json!({"name": "server"}));
    let ca = json!({"tls": {"clientCASecretRef": own_ca}});
    let server = json!({"tls": {"serverSecretRef": own_server}});
    let both = json!({"tls": {"clientCASecretRef": own_ca, "serverSecretRef": own_server}});
    let (open, encrypted) = (
        json!({"clientAccess": "Plaintext"}),
        json!({"clientAccess": "TLS"}),
    );
    for (spec, secrets, port, certificate, expected) in [
        (&open, json!({}), plain, None, None),
        (
            &encrypted,
            json!({"demo-client": {"ca.crt": operator["ca.crt"]}}),
            tls,
            None,
            None,
        ),
        (
            &ca,
            json!({"demo-admin": operator}),
            mutual,
            Some(&of_operator),
            None,
        ),
        (&both, json!({"server": user}), users, Some(&of_user), None),
        // The rollout to the user's certificate has not begun.
        (
            &server,
            json!({"server": user, "demo-client": operator}),
            mutual,
            None,
            None,
        ),
        (&ca, json!({}), mutual, None, Some("with --cert and --key")),
        (
            &encrypted,
            json!({"demo-client": user}),
            tls,
            None,
            Some("not signed by a trusted CA"),
        ),
        (
            &json!({}),
            json!({"demo-client": user}),
            users,
            None,
            Some(SERVICE),
        ),
        (
            &encrypted,
            json!({}),
            tls,
            None,
            Some("the permission to get the Secret demo-client"),
        ),
        (
            &open,
            json!({}),
            0,
            None,
            Some("get and create on pods/portforward"),
        ),
    ] {
        let mut args = vec!["snapshot", "save", "demo", &path];
        args.extend(
            certificate
                .iter()
                .flat_map(|file| ["--cert", file, "--key", file]),
        );
        let output = raftery(&serve(api_server(spec, secrets, port)).await?, &args).await?;
        match expected {
            None => assert!(printed(output)?.ends_with("from pod demo-1.\n")),
            Some(expected) => {
                let error = complaint(output)?;
                assert!(error.contains(expected), "{spec}: {error}");
            }
        }
    }
    Ok(())
}

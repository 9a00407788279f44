//! Stand-ins on loopback, and a way to run `raftery` against them.

use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::Result;
use axum::http::StatusCode;
use axum::{Json, Router};
use raftery_tls::{Authority, Issued, Profile, Tls, Usage, valid_for};
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

pub(crate) const CLUSTERS: &str = "/apis/raftery.dev/v1alpha1/namespaces/shop/raftclusters";

/// Returns the URL of the server.
pub(crate) async fn serve(router: Router) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, router).into_future());
    Ok(url)
}

/// Returns the port of the server.
pub(crate) async fn serve_tls(router: Router, tls: Tls) -> Result<u16> {
    let plain = serve(router).await?.replace("http://", "");
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let both = (tls.accept(stream).await, TcpStream::connect(&plain).await);
            if let (Ok((mut outer, _)), Ok(mut inner)) = both {
                tokio::spawn(async move { copy_bidirectional(&mut outer, &mut inner).await });
            }
        }
    });
    Ok(port)
}

/// Returns the certificate of a new CA, and one that it has issued for 127.0.0.1.
pub(crate) fn certificates() -> Result<(String, Issued)> {
    certificates_for("127.0.0.1")
}

pub(crate) fn certificates_for(host: &str) -> Result<(String, Issued)> {
    let validity = valid_for(Duration::from_secs(3600));
    let authority = Authority::generate("test", validity.clone())?;
    let issued = authority.issue(&Profile {
        common_name: "test".to_owned(),
        hosts: vec![host.to_owned()],
        usage: Usage::Both,
        validity,
    })?;
    Ok((authority.pem().certificate.clone(), issued))
}

pub(crate) fn failure(code: StatusCode) -> (StatusCode, Json<Value>) {
    (code, Json(json!({"code": code.as_u16(), "message": "no"})))
}

pub(crate) async fn raftery(server: &str, args: &[&str]) -> Result<Output> {
    raftery_with(&json!({ "server": server }), &[], args).await
}

/// `cluster` is the entry in the kubeconfig, and `variables` is the whole environment.
pub(crate) async fn raftery_with(
    cluster: &Value,
    variables: &[(&str, &str)],
    args: &[&str],
) -> Result<Output> {
    let (mut command, _kubeconfig) = with_kubeconfig(cluster, args)?;
    Ok(command.envs(variables.iter().copied()).output().await?)
}

/// Returns a command without variables, and the file that it needs.
pub(crate) fn with_kubeconfig(cluster: &Value, args: &[&str]) -> Result<(Command, NamedTempFile)> {
    let file = NamedTempFile::new()?;
    let context = json!({"cluster": "c", "user": "u", "namespace": "shop"});
    let kubeconfig = json!({
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": {"token": "test"}}],
        "contexts": [{"name": "test", "context": context}],
    });
    std::fs::write(&file, kubeconfig.to_string())?;
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftery"));
    command
        .stdin(Stdio::null())
        .env_clear()
        .args(args)
        .args(["--context", "test", "--kubeconfig"])
        .arg(file.path());
    Ok((command, file))
}

/// Returns the output of a command that must succeed.
pub(crate) fn printed(output: Output) -> Result<String> {
    let error = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{error}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the messages of a command that must fail.
pub(crate) fn complaint(output: Output) -> Result<String> {
    let error = String::from_utf8(output.stderr)?;
    anyhow::ensure!(
        output.status.code() == Some(1),
        "{}: {error}",
        output.status
    );
    Ok(error)
}

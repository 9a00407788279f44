//! Object stores on loopback. Each backup gets an endpoint and credentials, so that no library asks a cloud.

use std::process::Command;

use anyhow::Result;
use object_store::azure::{AzureAccessKey, AzureAuthorizer, AzureCredential};
use object_store::client::HttpRequestBody;
use raftery_e2e::ports::free_port;
use raftery_e2e::process::{self, Process};
use raftery_e2e::s3::{BUCKET, S3Server};
use raftery_e2e::{environment, wait};
use serde_json::json;

use crate::backups::TIMEOUT;
use crate::backups::program::Backup;

/// It needs escaping in URLs and in XML.
pub(super) const PREFIX: &str = "a%20b/c%26d";
const USER: &str = "tester";
const KEY: &str = "dGVzdGtleQ==";

/// Returns a backup whose first variable is its endpoint.
pub(super) fn backup_at(scheme: &str, endpoint: &str) -> Result<Backup> {
    let variables = match scheme {
        "s3" => [
            ("AWS_ENDPOINT_URL", endpoint),
            ("AWS_ACCESS_KEY_ID", USER),
            ("AWS_SECRET_ACCESS_KEY", KEY),
        ],
        "gs" => [
            ("GOOGLE_BASE_URL", endpoint),
            ("GOOGLE_BEARER_TOKEN", KEY),
            ("GOOGLE_SKIP_SIGNATURE", "true"),
        ],
        _ => [
            ("AZURE_STORAGE_ENDPOINT", endpoint),
            ("AZURE_STORAGE_ACCOUNT_NAME", USER),
            ("AZURE_STORAGE_ACCOUNT_KEY", KEY),
        ],
    };
    let mut backup = Backup::in_directory()?;
    backup.url = format!("{scheme}://{BUCKET}/{PREFIX}");
    backup.variables = variables.map(|(name, it)| (name, it.to_owned())).into();
    Ok(backup)
}

/// Lets MinIO stand in for GCS. It knows no login of Google, so its bucket becomes public.
pub(super) async fn as_gcs(server: &S3Server) -> Result<Backup> {
    let all = ["", "/*"].map(|it| format!("arn:aws:s3:::{BUCKET}{it}"));
    let rule = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": all});
    let policy = json!({"Version": "2012-10-17", "Statement": [rule]});
    ask_s3(&server.variables(), "PUT", "?policy=", &policy.to_string()).await?;
    backup_at("gs", &server.endpoint())
}

pub(super) async fn azurite() -> Result<(Backup, Process)> {
    let port = free_port().to_string();
    let endpoint = format!("http://127.0.0.1:{port}/{USER}");
    let backup = backup_at("az", &endpoint)?;
    let mut command = installed("azurite.sh", &[], "azurite-blob").await?;
    command
        .args(["--blobHost", "127.0.0.1", "--blobPort", &port])
        .args(["--inMemoryPersistence", "--disableTelemetry"])
        .env("AZURITE_ACCOUNTS", format!("{USER}:{KEY}"))
        .current_dir(backup.path(""));
    let server = Process::start("Azurite", &command, &backup.path("store.log"))?;
    let url = format!("{endpoint}/{BUCKET}?restype=container");
    let mut request = hyper::Request::put(&url).body(HttpRequestBody::empty())?;
    let key = AzureCredential::AccessKey(AzureAccessKey::try_new(KEY)?);
    AzureAuthorizer::new(&key, USER).try_authorize(&mut request)?;
    let create = async || {
        let mut curl = curl("PUT", &url);
        for (name, value) in request.headers() {
            curl.args(["-H", &format!("{name}: {}", value.to_str()?)]);
        }
        process::run(&mut curl).await
    };
    wait::until("Azurite has a container", TIMEOUT, create).await?;
    Ok((backup, server))
}

pub(super) async fn seaweedfs() -> Result<(Backup, Process)> {
    let port = free_port();
    let backup = backup_at("s3", &format!("http://127.0.0.1:{port}"))?;
    let user = json!({"name": USER, "credentials": [{"accessKey": USER, "secretKey": KEY}], "actions": ["Admin"]});
    std::fs::write(
        backup.path("s3.json"),
        json!({"identities": [user]}).to_string(),
    )?;
    let mut command = installed("conda.sh", &["seaweedfs"], "weed").await?;
    command
        .args([
            "server",
            "-dir=.",
            "-ip=127.0.0.1",
            "-master.telemetry=false",
        ])
        .args(["-master.volumeSizeLimitMB=64", "-volume.max=40"])
        .args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"])
        .current_dir(backup.path(""));
    for part in ["master", "volume", "filer", "s3"] {
        let port = if part == "s3" { port } else { free_port() };
        command.arg(format!("-{part}.port={port}"));
        command.arg(format!("-{part}.port.grpc={}", free_port()));
    }
    let server = Process::start("SeaweedFS", &command, &backup.path("store.log"))?;
    let create = async || ask_s3(&backup.variables, "PUT", "", "").await;
    wait::until("SeaweedFS has a bucket", TIMEOUT, create).await?;
    Ok((backup, server))
}

/// Sends a signed request. `target` follows the name of the bucket.
pub(super) async fn ask_s3(
    variables: &[(&str, String)],
    method: &str,
    target: &str,
    body: &str,
) -> Result<String> {
    let [endpoint, user, key] = [
        "AWS_ENDPOINT_URL",
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
    ]
    .map(|name| &variables.iter().find(|it| it.0 == name).expect(name).1);
    let mut curl = curl(method, &format!("{endpoint}/{BUCKET}{target}"));
    curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3"])
        .args(["--user", &format!("{user}:{key}"), "--data-raw", body])
        .args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
        .args(["-H", "content-type: text/plain"]);
    process::run(&mut curl).await
}

fn curl(method: &str, url: &str) -> tokio::process::Command {
    let mut curl = tokio::process::Command::new("curl");
    curl.args([
        "-sS",
        "--fail-with-body",
        "--noproxy",
        "*",
        "-X",
        method,
        url,
    ]);
    curl
}

async fn installed(script: &str, arguments: &[&str], program: &str) -> Result<Command> {
    let script = environment::checkout(&format!("hack/tools/{script}"));
    let directory = process::run(tokio::process::Command::new(script).args(arguments)).await?;
    Ok(Command::new(format!("{}/{program}", directory.trim())))
}

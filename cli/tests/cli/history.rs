//! Runs `raftery history NAME`. A stand-in for the kubelet runs the pod's command on a released backup.

use std::fs::File;
use std::path::Path;
use std::process::Output;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use axum::Json;
use axum::extract::{Query, Request};
use axum::http::StatusCode;
use axum::routing::{get, post};
use futures::SinkExt;
use hyper_util::rt::TokioIo;
use raftery_backup::excerpt::{self, Excerpt, Wanted};
use raftery_backup::{Bucket, IfAbsent, Keys, Reporter, Unit, Workplace};
use raftery_client::{Revisions, Selection};
use raftery_proto::etcdserverpb::RangeResponse;
use raftery_proto::mvccpb::KeyValue;
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;
use tonic::Code;

use crate::member::{answer, sending, snapshot};
use crate::mock::{certificates_for, complaint, printed, raftery, serve};
use crate::port_forward::{SERVICE, api_server, secret, serve_member};

/// It has the revisions 7 to 18, with bases at 7 and 15.
const SAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../tests/releases/backups/format-1-plain.tar.gz"
);
const HISTORY: &str = "0001-c2ba676139c1a268";

#[derive(Clone, Copy, PartialEq)]
enum Pod {
    Healthy,
    Truncating,
}

struct Silent;

impl Reporter for Silent {
    fn report(&self, _: &'static str, _: Unit, _: u64, _: u64) {}
    fn note(&self, _: &str) {}
}

/// Adds a point to the backup at this URL when the reader waits for it.
struct Uploader(String);

impl Reporter for Uploader {
    fn report(&self, label: &'static str, _: Unit, _: u64, _: u64) {
        let point = |time| {
            format!(
                "{}/{HISTORY}/point-000000000018-20261227T{time}.721Z.zst",
                self.0
            )
        };
        if label.contains("next upload") {
            assert!(std::fs::copy(point("062512"), point("062522")).is_ok());
        }
    }
    fn note(&self, _: &str) {}
}

async fn sample() -> Result<(TempDir, String)> {
    let dir = tempfile::tempdir()?;
    ensure!(
        Command::new("tar")
            .args(["-xf", SAMPLE])
            .current_dir(&dir)
            .status()
            .await?
            .success()
    );
    let url = dir.path().join("objects").display().to_string();
    Ok((dir, url))
}

async fn history(pod: Pod, flags: &[&str]) -> Result<Output> {
    let ((_dir, url), own) = (sample().await?, certificates_for(SERVICE)?);
    let range = post(async || answer(&[RangeResponse::default()], Code::Ok));
    let member = sending(&snapshot(&[]), 1, true).route("/etcdserverpb.KV/Range", range);
    let port = serve_member(member, &own, true).await?;
    let pods = json!({"items": [{
        "metadata": {"name": "b"}, "status": {"phase": "Running"},
        "spec": {"containers": [{"name": "backup", "args": ["backup", "run", url]}]},
    }]});
    let exec = async move |Query(query): Query<Vec<(String, String)>>, request: Request| {
        let words = query
            .into_iter()
            .filter(|it| it.0 == "command")
            .map(|it| it.1);
        tokio::spawn(kubelet(pod, words.collect(), request));
        let headers = [
            ("connection", "Upgrade"),
            ("upgrade", "websocket"),
            ("sec-websocket-protocol", "v4.channel.k8s.io"),
        ];
        (StatusCode::SWITCHING_PROTOCOLS, headers)
    };
    let api = api_server(
        &json!({"backup": {"url": url}}),
        json!({"demo-client": secret(&own)}),
        port,
    )
    .route("/api/v1/namespaces/shop/pods", get(Json(pods)))
    .route("/api/v1/namespaces/shop/pods/{pod}/exec", get(exec));
    raftery(
        &serve(api).await?,
        &[
            &["history", "demo", "--match=**", "--from-revision=1"],
            flags,
        ]
        .concat(),
    )
    .await
}

async fn kubelet(pod: Pod, words: Vec<String>, request: Request) -> Result<()> {
    let socket = TokioIo::new(hyper::upgrade::on(request).await?);
    let mut socket = WebSocketStream::from_raw_socket(socket, Role::Server, None).await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftery"));
    let mut output = command
        .env_clear()
        .env("TMPDIR", "/nonexistent")
        .args(&words[1..])
        .output()
        .await?;
    output.stdout.pop_if(|_| pod == Pod::Truncating);
    let result = json!({"status": if output.status.success() { "Success" } else { "Failure" }});
    for (channel, data, size) in [
        (1, output.stdout, 5),
        (2, output.stderr, 5),
        (3, result.to_string().into(), 100),
    ] {
        for part in data.chunks(size) {
            socket
                .send(Message::binary([&[channel], part].concat()))
                .await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_backup_pod_sends_all_changes_or_fails() -> Result<()> {
    let named = ["--history", HISTORY];
    let table = printed(history(Pod::Healthy, &named).await?)?;
    assert!(
        table.contains("Revisions 8 to 18: read from the backup")
            && table.contains("2026-12-27T06:25"),
        "{table}"
    );
    let error = complaint(history(Pod::Truncating, &named).await?)?;
    assert!(error.contains("is incomplete"), "{error}");
    let output = history(Pod::Healthy, &[]).await?;
    let warning = String::from_utf8(output.stderr.clone())?;
    assert!(warning.contains("no history of cluster"), "{warning}");
    assert!(printed(output)?.contains("no changes"));
    Ok(())
}

async fn newest_keys(dir: &Path, url: &str) -> Result<Vec<KeyValue>> {
    read_keys(dir, url, Wanted::KeysAtRevision(18)).await
}

async fn read_keys(dir: &Path, url: &str, wanted: Wanted) -> Result<Vec<KeyValue>> {
    let (bucket, file) = (
        Bucket::open(url, Keys::default(), IfAbsent::Fail)?,
        tempfile::tempfile()?,
    );
    let cluster = Revisions {
        cluster_id: 0xc2ba_6761_39c1_a268,
        lineage: None,
        oldest: 1,
        newest: 18,
    };
    let query = excerpt::Query::new(&Selection::of_prefix(b""), wanted, cluster, None);
    excerpt::write(
        &bucket,
        &Workplace::without_files(Arc::new(Uploader(url.to_owned()))),
        &query,
        file.try_clone()?,
    )
    .await?;
    let mut keys = Vec::new();
    Excerpt::open(file)?.keys(&Workplace::new(dir.to_owned(), Arc::new(Silent))?, |pair| {
        keys.push(pair);
        Ok(())
    })?;
    Ok(keys)
}

#[tokio::test]
async fn a_time_just_beyond_the_backup_waits_for_the_next_upload() -> Result<()> {
    let (dir, url) = sample().await?;
    let at =
        async |time: &str| read_keys(dir.path(), &url, Wanted::KeysAtTime(time.parse()?)).await;
    assert_eq!(
        at("2026-12-27T06:25:15Z").await?,
        newest_keys(dir.path(), &url).await?
    );
    let error = at("2026-12-27T07:00:00Z")
        .await
        .err()
        .context("the backup has ended")?;
    assert!(
        error.to_string().contains("--time 2026-12-27T07:00:00Z"),
        "{error:#}"
    );
    Ok(())
}

#[tokio::test]
async fn an_older_base_replaces_one_that_ends_early() -> Result<()> {
    let (dir, url) = sample().await?;
    let expected = newest_keys(dir.path(), &url).await?;
    assert!(!expected.is_empty());
    let truncate = |name: &str| {
        let file = File::options()
            .write(true)
            .open(format!("{url}/{HISTORY}/{name}"))?;
        file.set_len(file.metadata()?.len() - 1)
    };
    truncate("base-000000000015-20261227T062512.249Z.zst")?;
    assert_eq!(newest_keys(dir.path(), &url).await?, expected);
    truncate("base-000000000007-20261227T062511.388Z.zst")?;
    let error = newest_keys(dir.path(), &url)
        .await
        .err()
        .context("no base is left")?;
    assert!(format!("{error:#}").contains("is damaged"), "{error:#}");
    Ok(())
}

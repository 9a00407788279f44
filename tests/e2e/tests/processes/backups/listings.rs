//! A listing has many pages, and a wrong or failed one never passes for a shorter backup or for none.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStoreExt;
use object_store::aws::AmazonS3Builder;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::s3::{BUCKET, S3Server};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::program::Backup;
use super::state::State;
use super::{QUICK, assert_refused, put, s3, single, waiting};

/// A page has 1,000 objects.
const FILLERS: usize = 1_010;
const LATER_PAGE: &str = "continuation-token";
const DENIED: &str = "HTTP/1.1 403 Forbidden\r\nconnection: close\r\n\r\n<Error><Code>AccessDenied</Code><Message>No</Message></Error>";
const CUT_OFF: &str = "HTTP/1.1 200 OK\r\ncontent-length: 999\r\n\r\n<ListBucketResult>";
const WEB_PAGE: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 31\r\n\r\n<html><body>Hello</body></html>";

/// Passes requests on to a server, but answers those with a certain text by itself.
struct Proxy {
    endpoint: String,
    answered: Arc<AtomicUsize>,
    _task: JoinSet<()>,
}

impl Proxy {
    async fn start(server: SocketAddr, text: &'static str, answer: &'static str) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (endpoint, answered) = (format!("http://{}", listener.local_addr()?), Arc::default());
        let (mut task, count): (_, Arc<AtomicUsize>) = (JoinSet::new(), Arc::clone(&answered));
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let count = Arc::clone(&count);
                connections.spawn(async move {
                    let mut client = forward_until(client, server, text).await?;
                    count.fetch_add(1, Ordering::Relaxed);
                    client.write_all(answer.as_bytes()).await
                });
            }
        });
        Ok(Self {
            endpoint,
            answered,
            _task: task,
        })
    }
}

/// Returns the client's connection when a request has the text. A request without a body arrives in one read.
async fn forward_until(
    mut client: TcpStream,
    server: SocketAddr,
    text: &str,
) -> std::io::Result<TcpStream> {
    let mut server = TcpStream::connect(server).await?;
    let (mut request, mut answer) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    loop {
        tokio::select! {
            bytes = client.read(&mut request) => match &request[..bytes?] {
                [] => break,
                request if String::from_utf8_lossy(request).contains(text) => return Ok(client),
                request => server.write_all(request).await?,
            },
            bytes = server.read(&mut answer) => match &answer[..bytes?] {
                [] => break,
                answer => client.write_all(answer).await?,
            },
        }
    }
    Err(std::io::ErrorKind::UnexpectedEof.into())
}

/// Writes objects of this size, whose names begin like this.
async fn fill(server: &S3Server, start: &str, count: usize, bytes: usize) -> Result<()> {
    // It fails only if it was done before.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(BUCKET)
        .with_allow_http(true);
    for (name, value) in server.variables() {
        builder = builder.with_config(name.to_lowercase().parse()?, value);
    }
    let store = builder.build()?;
    let write = async |number| {
        store
            .put(&format!("{start}{number}").into(), vec![0; bytes].into())
            .await
            .map(drop)
    };
    Ok(stream::iter(0..count)
        .map(write)
        .buffer_unordered(8)
        .try_collect()
        .await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_that_fails_on_a_later_page_restores_nothing() -> Outcome {
    let ((_directory, server), cluster, target) = tokio::try_join!(s3(), single(), waiting())?;
    let mut backup = Backup::in_bucket(&server, "demo")?;
    let status = cluster.nodes[0].client().await?.status().await?;
    let id = status.header().map_or(0, |header| header.cluster_id());
    // Empty objects are ignored. These follow the base and the changes from revision 2 on, and precede all others.
    fill(
        &server,
        &format!("demo/0001-{id:016x}/changes-000000000002~"),
        FILLERS,
        0,
    )
    .await?;

    for has_backup in [false, true] {
        for keys in [0..5, 3..9].into_iter().filter(|_| has_backup) {
            let runner = backup.follow(&cluster, &[QUICK]).await?;
            put(&cluster, keys).await?;
            runner.stop().await?;
        }
        for answer in [DENIED, CUT_OFF, WEB_PAGE] {
            let proxy = Proxy::start(server.address(), LATER_PAGE, answer).await?;
            backup
                .variables
                .push(("AWS_ENDPOINT_URL", proxy.endpoint.clone()));
            // A broken connection is tried again for this time.
            let limit = if answer == CUT_OFF { "3s" } else { "60s" };
            backup.variables.push(("AWS_TIMEOUT", limit.to_owned()));
            let expected = ["cannot list s3://backups/demo"];
            assert_refused(
                backup.restore_into(&target, &["--start-empty"]).await,
                &expected,
            );
            if has_backup && answer == DENIED {
                assert_refused(backup.list().await, &expected);
                assert_refused(backup.verify(&[]).await, &expected);
                assert_refused(backup.run("run", Some(&cluster), &[]).await, &expected);
            }
            assert!(proxy.answered.load(Ordering::Relaxed) > 0);
            backup.variables.truncate(backup.variables.len() - 2);
        }
    }
    assert_eq!(backup.verify(&[]).await?, 1);
    backup.restore_into(&target, &["--start-empty"]).await?;
    assert_eq!(
        State::of_cluster(&target).await?,
        State::of_cluster(&cluster).await?
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_empty_prefix_starts_an_empty_cluster() -> Outcome {
    let ((_directory, server), target) = tokio::try_join!(s3(), waiting())?;
    let start = async |backup: &Backup| {
        backup
            .run("restore", Some(&target), &["--start-empty"])
            .await
    };
    fill(&server, "full/notes-", 1, 1).await?;
    assert_refused(
        start(&Backup::in_bucket(&server, "full")?).await,
        &["notes-0"],
    );
    assert_refused(
        start(&Backup::in_directory()?).await,
        &["cannot use the directory"],
    );

    // The name of this prefix begins that of the other one.
    let mut backup = Backup::in_bucket(&server, "ful")?;
    let web_server = Proxy::start(server.address(), "HTTP", WEB_PAGE).await?;
    for (name, value) in [
        ("AWS_SECRET_ACCESS_KEY", "wrong".to_owned()),
        ("AWS_ENDPOINT_URL", web_server.endpoint.clone()),
    ] {
        backup.variables.push((name, value));
        assert_refused(start(&backup).await, &["cannot list", name]);
        backup.variables.pop();
    }
    let mut misspelled = Backup::in_bucket(&server, "ful")?;
    misspelled.url = "s3://backup/ful".to_owned();
    assert_refused(start(&misspelled).await, &["NoSuchBucket"]);
    assert_refused(backup.restore_into(&target, &[]).await, &["no backup"]);

    start(&backup).await?;
    assert_eq!(State::of_cluster(&target).await?, State::default());
    assert_eq!(put(&target, 0..1).await?, 2);

    (backup.variables).push(("AWS_SSE_KMS_KEY_ID", "key".to_owned()));
    assert_refused(
        backup.run("run", Some(&target), &[]).await,
        &["would not be encrypted"],
    );
    Ok(())
}

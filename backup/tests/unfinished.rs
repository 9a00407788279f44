//! An unfinished upload is removed only when it has stopped advancing.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use http::{Method, Uri};
use raftery_backup::catalog::name::HistoryId;
use raftery_backup::{Bucket, IfAbsent, Keys};

const HOUR: Duration = Duration::from_secs(3_600);

fn history(number: u32) -> HistoryId {
    HistoryId {
        number,
        cluster_id: 1,
    }
}

fn base(number: u32) -> String {
    format!(
        "{}/base-000000000002-20260101T000000.000Z.zst",
        history(number)
    )
}

#[tokio::test]
async fn only_idle_files_of_the_history_are_removed() -> Result<()> {
    let root = tempfile::tempdir()?;
    let mut paths = Vec::new();
    for (number, end, hours) in [(1, "#1", 2), (1, "#2", 0), (1, "", 2), (2, "#1", 2)] {
        let path = root.path().join(base(number) + end);
        fs::create_dir_all(path.with_file_name(""))?;
        File::create(&path)?.set_modified(SystemTime::now() - hours * HOUR)?;
        paths.push(path);
    }
    let url = root.path().display().to_string();
    let bucket = Bucket::open(&url, Keys::default(), IfAbsent::Fail)?;
    assert_eq!(bucket.remove_unfinished(Some(history(1)), HOUR).await?, 1);
    let stay = Vec::from_iter(paths.iter().map(|it| it.exists()));
    assert_eq!(stay, [false, true, true, true]);
    Ok(())
}

/// The ID of an upload is the hour of its last part. The store's clock is years behind.
#[tokio::test]
async fn an_upload_is_idle_by_the_clock_of_the_store() -> Result<()> {
    let (aborts, aborted) = std::sync::mpsc::channel();
    let answer = move |method: Method, uri: Uri| async move {
        let upload = |(number, id)| {
            let began = "<Initiated>2001-01-01T00:00:00Z</Initiated>";
            format!(
                "<Upload><Key>{}</Key><UploadId>{id}</UploadId>{began}</Upload>",
                base(number)
            )
        };
        let body = match uri.query().and_then(|it| it.split_once('=')) {
            Some(("uploads", _)) => [(1, 10), (1, 12), (2, 11)].map(upload).concat(),
            Some(("uploadId", id)) if method == Method::DELETE => {
                aborts.send(id.to_owned()).expect("the test listens");
                String::new()
            }
            Some(("uploadId", id)) => {
                format!("<Part><LastModified>2001-01-01T{id}:00:00.000Z</LastModified></Part>")
            }
            _ => "<ListBucketResult/>".to_owned(),
        };
        ([("date", "Mon, 01 Jan 2001 12:30:00 GMT")], body)
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let endpoint = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
    let variables = [
        ("AWS_ENDPOINT_URL", &*endpoint),
        // This keeps a proxy of the environment out.
        ("AWS_PROXY_URL", &*endpoint),
        ("AWS_ACCESS_KEY_ID", "a"),
        ("AWS_SECRET_ACCESS_KEY", "b"),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let bucket = Bucket::open_with("s3://b", Keys::default(), IfAbsent::Fail, variables.into())?;
    assert_eq!(bucket.remove_unfinished(Some(history(1)), HOUR).await?, 1);
    assert_eq!(Vec::from_iter(aborted.try_iter()), ["10"]);
    Ok(())
}

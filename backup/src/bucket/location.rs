//! Turns the URL of a backup into an object store.

use std::error::Error;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use url::Url;

use super::pages::CheckingConnector;

const FORMS: &str = "write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, file:///DIRECTORY or ./DIRECTORY";
/// The default of the variables `AWS_TIMEOUT`, `GOOGLE_TIMEOUT` and `AZURE_TIMEOUT`.
const REQUEST_TIMEOUT: &str = "60s";
/// Mistakes show within seconds. `run` repeats failed work by itself.
const RETRIES_MAX: usize = 4;
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);

/// Decides about a directory that doesn't exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IfAbsent {
    /// Only its owner can read it.
    Create,
    /// A volume that isn't mounted must not pass for an empty backup.
    Fail,
}

/// The builders have the same methods, but no common trait. Values are trimmed, since those from Secrets
/// often end with a line break. Only an endpoint that the user writes with `http://` is reached without TLS.
macro_rules! build {
    ($builder:ty, $variables:literal, $url:expr) => {{
        let defaults = [("timeout", REQUEST_TIMEOUT), ("allow_http", "true")];
        let defaults = defaults.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut builder = <$builder>::from_env();
        for (name, value) in defaults.into_iter().chain(variables($variables)) {
            if let Ok(key) = name.parse() {
                builder = builder.with_config(key, value.trim());
            }
        }
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIMEOUT,
            ..RetryConfig::default()
        };
        builder
            .with_url($url)
            .with_retry(retry)
            .with_http_connector(CheckingConnector)
            .build()
            .map(|store| Arc::new(store) as Arc<dyn ObjectStore>)
    }};
}

/// No error repeats a URL that may contain credentials.
pub(super) fn open(text: &str, if_absent: IfAbsent) -> Result<(Arc<dyn ObjectStore>, Path)> {
    if text.starts_with(['/', '.']) {
        return directory(text.as_ref(), if_absent);
    }
    let url = Url::parse(text).map_err(|_| anyhow!("the backup's URL is invalid; {FORMS}"))?;
    let is_azure = matches!(url.scheme(), "abfs" | "abfss");
    ensure!(
        (is_azure || url.username().is_empty())
            && url.password().or(url.query()).or(url.fragment()).is_none(),
        "the backup's URL must contain no credentials, `?` or `#`; set variables such as AWS_ACCESS_KEY_ID, \
         AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL"
    );
    // It fails only if it was done before.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let store = match (url.scheme(), url.host_str(), url.port()) {
        ("file", ..) => {
            let path = url.to_file_path().ok().with_context(|| format!("{text} names a host; write file:///DIRECTORY with three slashes, or ./DIRECTORY"))?;
            return directory(&path, if_absent);
        }
        ("http" | "https", ..) | (_, _, Some(_)) => {
            bail!("{text} names a server; put that into AWS_ENDPOINT_URL, and {FORMS}")
        }
        ("s3" | "s3a", Some(_), _) => build!(AmazonS3Builder, "AWS_", url.as_str()),
        ("gs", Some(_), _) => build!(GoogleCloudStorageBuilder, "GOOGLE_", url.as_str()),
        ("az" | "azure" | "abfs" | "abfss", Some(_), _) => {
            build!(MicrosoftAzureBuilder, "AZURE_", url.as_str())
        }
        _ => bail!("{text} is no URL of a backup; {FORMS}"),
    };
    let store = store.map_err(|error| anyhow!("cannot use {text}: {}", explain(text, &error)))?;
    let prefix =
        Path::from_url_path(url.path()).map_err(|error| anyhow!("cannot use {text}: {error}"))?;
    Ok((store, prefix))
}

fn variables(prefix: &str) -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(move |(name, value)| {
        let name = name.to_str().filter(|name| name.starts_with(prefix))?;
        Some((name.to_ascii_lowercase(), value.into_string().ok()?))
    })
}

/// Creates a directory again that was removed under a running backup. The store would let everybody read it.
pub(super) fn recreate_directory(text: &str) {
    let path = match text.starts_with(['/', '.']) {
        true => Some(text.into()),
        false => Url::parse(text)
            .ok()
            .filter(|url| url.scheme() == "file")
            .and_then(|url| url.to_file_path().ok()),
    };
    if let Some(path) = path {
        // The write that follows reports a failure.
        let _ = create_private(&path);
    }
}

fn create_private(path: &std::path::Path) -> std::io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

fn directory(path: &std::path::Path, if_absent: IfAbsent) -> Result<(Arc<dyn ObjectStore>, Path)> {
    let failed = || format!("cannot use the directory {}", path.display());
    if if_absent == IfAbsent::Create {
        create_private(path).with_context(failed)?;
    }
    path.read_dir().with_context(failed)?;
    let store = LocalFileSystem::new_with_prefix(path).with_context(failed)?;
    Ok((
        Arc::new(store.with_fsync(true).with_automatic_cleanup(true)),
        Path::default(),
    ))
}

/// Returns an error in one line, with its first cause and with advice.
pub(super) fn explain(url: &str, error: &object_store::Error) -> String {
    let mut text = error.to_string();
    let cause = std::iter::successors(error.source(), |&error| error.source()).last();
    if let Some(cause) = cause
        .map(ToString::to_string)
        .filter(|cause| !text.contains(cause))
    {
        text = format!("{text}: {cause}");
    }
    // The rest of an answer of S3 has IDs that differ for each request.
    let tag = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once("</")?.0);
    let short = tag("Code")
        .zip(tag("Message"))
        .map(|(code, message)| format!("{code}: {}", message.trim_end_matches('.')));
    let advice = match url.split_once("://").map(|(scheme, _)| scheme) {
        Some("s3" | "s3a") => {
            "check the bucket, its rights, AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        }
        Some("gs") => "check the bucket, its rights and GOOGLE_SERVICE_ACCOUNT_KEY",
        Some("file") | None => "check the directory's rights and its free space",
        Some(_) => {
            "check the container, its rights, AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY"
        }
    };
    format!(
        "{}; {advice}",
        Vec::from_iter(short.as_ref().unwrap_or(&text).split_whitespace()).join(" ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistyped_urls_are_refused_without_their_secrets() {
        for (url, expected) in [
            ("bucket/prefix", "s3://BUCKET/PREFIX"),
            ("s3:/bucket", "s3://BUCKET/PREFIX"),
            ("s3://id:hunter2@bucket/a", "no credentials"),
            ("s3://bucket/a?secret=hunter2", "no credentials"),
            ("https://127.0.0.1/bucket", "AWS_ENDPOINT_URL"),
            ("s3://127.0.0.1:9000/bucket", "AWS_ENDPOINT_URL"),
            ("file://backups/demo", "three slashes"),
            ("file:///no/such/directory", "/no/such/directory"),
        ] {
            let error = format!("{:#}", open(url, IfAbsent::Fail).unwrap_err());
            assert!(
                error.contains(expected) && !error.contains("hunter2"),
                "{url}: {error}"
            );
        }
    }
}

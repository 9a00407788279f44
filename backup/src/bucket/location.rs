//! Turns the URL of a backup into a store.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use url::Url;

use super::directory::{Directory, IfAbsent};
use super::remote::Remote;
use super::store::Store;
use super::transport::Connector;
use super::trust;
use super::variables::{Cloud, Variables, is_url};

const FORMS: &str = "write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, file:///DIRECTORY or ./DIRECTORY";

/// No error repeats a URL that may contain credentials.
pub(super) fn open(
    text: &str,
    if_absent: IfAbsent,
    variables: &BTreeMap<String, String>,
    warnings: &mut Vec<String>,
) -> Result<Arc<dyn Store>> {
    if text.starts_with(['/', '.']) {
        return directory(text.as_ref(), if_absent);
    }
    let url = Url::parse(text).map_err(|_| anyhow!("the backup's URL is invalid; {FORMS}"))?;
    let is_azure = matches!(url.scheme(), "abfs" | "abfss");
    ensure!(
        (is_azure || url.username().is_empty())
            && url.password().or(url.query()).or(url.fragment()).is_none(),
        "the backup's URL must contain no credentials, `?` or `#`; set environment variables such as \
         AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL"
    );
    let cloud = match (url.scheme(), url.host_str(), url.port()) {
        ("file", ..) => {
            let path = url.to_file_path().ok().with_context(|| format!("{text} names a host; write file:///DIRECTORY with three slashes, or ./DIRECTORY"))?;
            return directory(&path, if_absent);
        }
        ("http" | "https", ..) | (_, _, Some(_)) => {
            bail!("{text} names a server; put that into AWS_ENDPOINT_URL, and {FORMS}")
        }
        ("s3" | "s3a", Some(_), _) => Cloud::Amazon,
        ("gs", Some(_), _) => Cloud::Google,
        ("az" | "azure" | "abfs" | "abfss", Some(_), _) => Cloud::Azure,
        _ => bail!("{text} is not a backup URL; {FORMS}"),
    };
    match remote(&url, cloud, variables, warnings) {
        Ok(store) => Ok(Arc::new(store)),
        Err(error) => {
            let notes = String::from_iter(warnings.iter().map(|it| format!(". Also, {it}")));
            bail!("cannot use {text}: {error:#}{notes}")
        }
    }
}

fn directory(path: &Path, if_absent: IfAbsent) -> Result<Arc<dyn Store>> {
    let failed = || format!("cannot use the directory {}", path.display());
    Ok(Arc::new(
        Directory::open(path, if_absent).with_context(failed)?,
    ))
}

fn remote(
    url: &Url,
    cloud: Cloud,
    all: &BTreeMap<String, String>,
    warnings: &mut Vec<String>,
) -> Result<Remote> {
    let variables = Variables::check(cloud, all, warnings)?;
    let bucket = url.host_str().unwrap_or_default();
    let address = match variables.is_on("VIRTUAL_HOSTED_STYLE_REQUEST") {
        true => format!("https://{bucket}.host"),
        false => format!("https://host/{bucket}"),
    };
    ensure!(is_url(&address), "the name of its bucket is invalid");
    let connector = Connector::new(cloud, trust::config(&variables, all, warnings)?);
    Remote::new(url, &variables, connector.clone()).map_err(|error| {
        // The library's errors name no variable. The one without which it works is the cause.
        let culprit = variables.values.keys().find(|name| {
            let mut others = variables.clone();
            others.values.remove(*name);
            Remote::new(url, &others, connector.clone()).is_ok()
        });
        let text = match error {
            _ if error.to_string().contains("PRIVATE KEY") => {
                "a private key was given where a path is expected, or the key is enclosed in quotes"
                    .to_owned()
            }
            object_store::Error::Generic { source, .. } => source.to_string(),
            _ => error.to_string(),
        };
        match culprit {
            Some(name) => anyhow!("{text}; check {name}"),
            None => anyhow!("{text}; {}", cloud.advice()),
        }
    })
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
            let opened = open(url, IfAbsent::Fail, &BTreeMap::new(), &mut Vec::new());
            let error = format!("{:#}", opened.err().unwrap());
            assert!(
                error.contains(expected) && !error.contains("hunter2"),
                "{url}: {error}"
            );
        }
    }
}

//! A backup in an object store.

use std::collections::BTreeSet;
use std::fs::File;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use jiff::Timestamp;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, RetryConfig};
use url::Url;

use super::failure::{Cause, Failure, Result};
use super::leftovers::{Leftovers, Signer};
use super::store::{Abandoned, Entry, PART_BYTES, PARTS_AT_ONCE, Report, Store, parts, read_part};
use super::transport::Connector;
use super::variables::{Cloud, Variables};

/// Variables such as `AWS_TIMEOUT` replace these. Only an endpoint with `http://` is reached without TLS.
const DEFAULTS: [(&str, &str); 2] = [("timeout", "60s"), ("allow_http", "true")];

pub(super) struct Remote {
    cloud: Cloud,
    store: Box<dyn ObjectStore>,
    /// Amazon's Object Lock needs checksums, which some other servers refuse. So they are sent on demand.
    with_checksums: Option<Box<dyn ObjectStore>>,
    needs_checksums: AtomicBool,
    /// Empty, or with a slash at its end.
    prefix: String,
    connector: Connector,
    signer: Signer,
}

impl Remote {
    /// Sends nothing.
    pub(super) fn new(
        url: &Url,
        variables: &Variables,
        connector: Connector,
    ) -> object_store::Result<Self> {
        // The builders have the same methods, but no common trait.
        macro_rules! configured {
            ($builder:ty) => {{
                let mut builder = <$builder>::new().with_url(url.as_str());
                let mut given = Vec::from_iter(variables.values.iter().map(|(a, b)| (&**a, &**b)));
                given.sort_by_key(|(name, _)| name.starts_with(variables.cloud.prefix()));
                for (name, value) in DEFAULTS.into_iter().chain(given) {
                    builder = builder.with_config(name.to_lowercase().parse()?, value);
                }
                // The connector's clients repeat requests.
                let once = RetryConfig {
                    max_retries: 0,
                    ..RetryConfig::default()
                };
                builder
                    .with_retry(once)
                    .with_http_connector(connector.clone())
            }};
        }
        let mut with_checksums: Option<Box<dyn ObjectStore>> = None;
        let (store, signer): (Box<dyn ObjectStore>, _) = match variables.cloud {
            Cloud::Amazon => {
                let builder = configured!(AmazonS3Builder);
                let store = builder.clone().build()?;
                let builder = builder.with_checksum_algorithm(Checksum::SHA256);
                with_checksums = Some(Box::new(builder.build()?));
                let region = variables.get("REGION").or(variables.get("DEFAULT_REGION"));
                let signer = Signer::Amazon {
                    credentials: store.credentials().clone(),
                    region: region.unwrap_or("us-east-1").to_owned(),
                    pays: variables.is_on("REQUEST_PAYER")
                        || variables.get("REQUEST_PAYER") == Some("requester"),
                };
                (Box::new(store), signer)
            }
            Cloud::Google => {
                // Batches need Google's JSON API. All else uses the XML API, which compatible services also have.
                let store = configured!(GoogleCloudStorageBuilder)
                    .with_disable_bulk_delete(true)
                    .build()?;
                let signer = Signer::Google(store.credentials().clone());
                (Box::new(store), signer)
            }
            Cloud::Azure => {
                let store = configured!(MicrosoftAzureBuilder).build()?;
                let in_url = url.host_str().and_then(|it| Some(it.split_once('.')?.0));
                let account = in_url.or(variables.get("STORAGE_ACCOUNT_NAME"));
                let signer = Signer::Azure {
                    credentials: store.credentials().clone(),
                    account: account.unwrap_or_default().to_owned(),
                };
                (Box::new(store), signer)
            }
        };
        let prefix = Path::from_url_path(url.path())?;
        Ok(Self {
            cloud: variables.cloud,
            store,
            with_checksums,
            needs_checksums: AtomicBool::new(false),
            prefix: prefix
                .parts()
                .map(|it| it.as_ref().to_owned() + "/")
                .collect(),
            connector,
            signer: match variables.is_on("SKIP_SIGNATURE") {
                true => Signer::Anonymous,
                false => signer,
            },
        })
    }

    fn key(&self, path: &str) -> object_store::Result<Path> {
        Ok(Path::parse(format!("{}{path}", self.prefix))?)
    }

    fn relative(&self, key: &Path) -> String {
        let key = key.as_ref();
        key.strip_prefix(&self.prefix).unwrap_or(key).to_owned()
    }

    async fn write<'a, F: Future<Output = Result<()>>>(
        &'a self,
        upload: impl Fn(&'a dyn ObjectStore) -> F,
    ) -> Result<()> {
        let Some(with_checksums) = &self.with_checksums else {
            return upload(&*self.store).await;
        };
        if !self.needs_checksums.load(Ordering::Relaxed) {
            match upload(&*self.store).await {
                Err(failure) if failure.text.to_lowercase().contains("content-md5") => {}
                result => return result,
            }
        }
        upload(&**with_checksums).await?;
        self.needs_checksums.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn leftovers(&self) -> Result<Leftovers<'_>> {
        if self.connector.bucket().is_none() {
            self.directories().await?;
        }
        let unknown = || Cause::Refused.because("the bucket's address is unknown");
        let (bucket_url, transport) = self.connector.bucket().ok_or_else(unknown)?;
        Ok(Leftovers {
            cloud: self.cloud,
            transport,
            signer: &self.signer,
            bucket_url,
            prefix: &self.prefix,
        })
    }
}

#[async_trait]
impl Store for Remote {
    async fn entries(&self) -> Result<Vec<Entry>> {
        let entries = self.store.list(Some(&self.key("")?)).map_ok(|it| Entry {
            path: self.relative(&it.location),
            bytes: it.size,
            stored_at: Timestamp::from_millisecond(it.last_modified.timestamp_millis())
                .unwrap_or_default(),
        });
        Ok(entries.try_collect().await?)
    }

    async fn directories(&self) -> Result<BTreeSet<String>> {
        let top = self.store.list_with_delimiter(Some(&self.key("")?)).await?;
        Ok((top.common_prefixes.iter().map(|it| self.relative(it))).collect())
    }

    async fn paths_after(&self, directory: &str, start: &str) -> Result<Vec<String>> {
        let offset = self.key(&format!("{directory}/{start}"))?;
        let listed = self
            .store
            .list_with_offset(Some(&self.key(directory)?), &offset);
        let paths = listed.map_ok(|it| self.relative(&it.location));
        Ok(paths.try_collect().await?)
    }

    async fn size(&self, path: &str) -> Result<u64> {
        Ok(self.store.head(&self.key(path)?).await?.size)
    }

    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        let key = self.key(path)?;
        let first = self
            .store
            .get_opts(&key, GetOptions::new().with_range(range))
            .await?;
        let (range, tag) = (first.range.clone(), first.meta.e_tag.clone());
        // After a broken connection, the transport returns what has arrived. `GetResult::bytes` would refuse that.
        let arrived = async |answer: object_store::GetResult| {
            answer.into_stream().map_ok(Vec::from).try_concat().await
        };
        let mut all = arrived(first).await?;
        while let rest = (range.start + all.len() as u64..range.end)
            && !rest.is_empty()
        {
            let options = GetOptions::new()
                .with_range(Some(rest))
                .with_if_match(tag.clone());
            let more = arrived(self.store.get_opts(&key, options).await?).await?;
            if more.is_empty() {
                return Err(Cause::Unavailable.because("the object storage sent only a part of it"));
            }
            all.extend_from_slice(&more);
        }
        Ok(all.into())
    }

    async fn put(&self, path: &str, contents: Bytes) -> Result<()> {
        let (key, contents) = (&self.key(path)?, &contents);
        self.write(|store| async move {
            store.put(key, contents.clone().into()).await?;
            Ok(())
        })
        .await
    }

    async fn put_file(&self, path: &str, file: &File, report: Report<'_>) -> Result<()> {
        let (key, total) = (&self.key(path)?, file.metadata()?.len());
        if total <= PART_BYTES {
            return self.put(path, read_part(file, &(0..total))?).await;
        }
        self.write(|store| async move {
            let mut upload = store.put_multipart(key).await?;
            let parts = stream::iter(parts(total)).map(|range| {
                let sent = read_part(file, &range).map(|part| upload.put_part(part.into()));
                async move {
                    sent?.await?;
                    report(range.end);
                    Ok(())
                }
            });
            let mut result: Result<()> = parts.buffered(PARTS_AT_ONCE).try_collect().await;
            if result.is_ok() {
                result = upload.complete().await.map(drop).map_err(Failure::from);
            }
            if result.is_err() {
                // If this fails too, the parts are removed as an unfinished upload.
                let _ = upload.abort().await;
            }
            result
        })
        .await
    }

    fn delete(&self, paths: &[String]) -> BoxStream<'static, Result<()>> {
        let keys = Vec::from_iter(paths.iter().map(|path| self.key(path)));
        let results = self.store.delete_stream(stream::iter(keys).boxed());
        results.map_ok(drop).map_err(Failure::from).boxed()
    }

    async fn remove_unfinished(&self, which: Abandoned) -> Result<u64> {
        self.leftovers().await?.remove_unfinished(which).await
    }

    async fn has_hidden_versions(&self) -> Result<bool> {
        self.leftovers().await?.has_hidden_versions().await
    }

    fn is_remote(&self) -> bool {
        true
    }

    fn advice(&self) -> &'static str {
        self.cloud.advice()
    }
}

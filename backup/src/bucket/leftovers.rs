//! Finds what no listing shows: old versions and unfinished uploads. `object_store` has no calls for these.

use std::ops::ControlFlow;

use http::header::{AUTHORIZATION, DATE, SERVER};
use http::{Method, Response};
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::azure::{AzureAuthorizer, AzureCredentialProvider};
use object_store::client::{HttpRequest, HttpRequestBody};
use object_store::gcp::GcpCredentialProvider;

use super::failure::{Cause, Result};
use super::store::Abandoned;
use super::transport::Transport;
use super::variables::Cloud;
use super::xml;
use crate::name::Name;

/// The elements that lead to the next page, with their parameters.
const MARKERS: [(&str, &str); 6] = [
    ("NextMarker", "marker"),
    ("NextKeyMarker", "key-marker"),
    ("NextVersionIdMarker", "version-id-marker"),
    ("NextGenerationMarker", "generation-marker"),
    ("NextUploadIdMarker", "upload-id-marker"),
    ("NextPartNumberMarker", "part-number-marker"),
];

pub(super) enum Signer {
    Anonymous,
    Amazon {
        credentials: AwsCredentialProvider,
        region: String,
        pays: bool,
    },
    Google(GcpCredentialProvider),
    Azure {
        credentials: AzureCredentialProvider,
        account: String,
    },
}

pub(super) struct Leftovers<'a> {
    pub(super) cloud: Cloud,
    pub(super) transport: Transport,
    pub(super) signer: &'a Signer,
    pub(super) bucket_url: &'a str,
    pub(super) prefix: &'a str,
}

struct Upload {
    /// The end of its URL.
    target: String,
    began_at: Option<Timestamp>,
}

impl Leftovers<'_> {
    pub(super) async fn has_hidden_versions(&self) -> Result<bool> {
        let query = match self.cloud {
            Cloud::Amazon => "versions=",
            Cloud::Google => "versions=true",
            Cloud::Azure => "restype=container&comp=list&include=deleted%2Cversions",
        };
        let (target, mut has_any) = (format!("?{query}&prefix={}", encode(self.prefix)), false);
        self.pages(&target, |page| {
            has_any = hidden_keys(page.body()).any(|key| self.name(&key).is_some());
            match has_any {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })
        .await?;
        Ok(has_any)
    }

    pub(super) async fn remove_unfinished(&self, which: Abandoned) -> Result<u64> {
        // Azure has no call for this. It drops uncommitted blocks by itself.
        if self.cloud == Cloud::Azure {
            return Ok(0);
        }
        let (mut uploads, is_minio) = self.uploads(self.prefix, which).await?;
        // MinIO takes the prefix for the whole name of an object.
        if uploads.is_empty() && is_minio {
            (uploads, _) = self.uploads("", which).await?;
        }
        let mut removed = 0;
        for upload in uploads {
            if which.idle_for.is_zero() || self.is_idle(&upload, which).await? {
                removed += u64::from(self.ask(Method::DELETE, &upload.target).await?.is_some());
            }
        }
        Ok(removed)
    }

    /// Also returns whether the server is MinIO.
    async fn uploads(&self, prefix: &str, which: Abandoned) -> Result<(Vec<Upload>, bool)> {
        let (mut uploads, mut is_minio) = (Vec::new(), false);
        let parse = |upload: &str| {
            let (key, id) = (xml::text(upload, "Key")?, xml::text(upload, "UploadId")?);
            let path = encode(&key).replace("%2F", "/");
            which.covers(self.name(&key)?.history).then(|| Upload {
                target: format!("/{path}?uploadId={}", encode(&id)),
                began_at: xml::text(upload, "Initiated").and_then(|it| it.parse().ok()),
            })
        };
        self.pages(&format!("?uploads=&prefix={}", encode(prefix)), |page| {
            is_minio = page.headers().get(SERVER).is_some_and(|it| it == "MinIO");
            let listed = xml::elements(page.body(), "Upload");
            uploads.extend(listed.into_iter().filter_map(parse));
            ControlFlow::Continue(())
        })
        .await?;
        Ok((uploads, is_minio))
    }

    /// Uses only the store's clock. An upload whose parts can't be seen may be advancing.
    async fn is_idle(&self, upload: &Upload, which: Abandoned) -> Result<bool> {
        let (mut advanced_at, mut now) = (upload.began_at, None);
        self.pages(&upload.target, |page| {
            for time in xml::elements(page.body(), "LastModified") {
                advanced_at = advanced_at.max(time.parse().ok());
            }
            let date = page.headers().get(DATE);
            now = date.and_then(|it| DateTimeParser::new().parse_timestamp(it).ok());
            ControlFlow::Continue(())
        })
        .await?;
        Ok((advanced_at.zip(now)).is_some_and(|(then, now)| which.is_idle(then, now)))
    }

    fn name(&self, key: &str) -> Option<Name> {
        Name::parse(key.strip_prefix(self.prefix)?)
    }

    /// Visits no page if the store doesn't offer this listing. A listing that ends early is an error.
    async fn pages(
        &self,
        target: &str,
        mut visit: impl FnMut(&Response<String>) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut markers = String::new();
        loop {
            let next = match self.ask(Method::GET, &format!("{target}{markers}")).await? {
                None if markers.is_empty() => return Ok(()),
                None => break,
                Some(page) if visit(&page).is_break() => return Ok(()),
                Some(page) => next_markers(page.body()),
            };
            match next {
                None => return Ok(()),
                Some(next) if next.is_empty() || next == markers => break,
                Some(next) => markers = next,
            }
        }
        Err(Cause::Refused.because("the server doesn't continue its listing"))
    }

    /// Returns `None` if the right is missing, or if the store has no such thing.
    async fn ask(&self, method: Method, target: &str) -> Result<Option<Response<String>>> {
        let url = format!("{}{target}", self.bucket_url.trim_end_matches('/'));
        let request = http::Request::builder().method(method).uri(url);
        let request = request.body(HttpRequestBody::empty());
        let mut request = request.map_err(|error| Cause::Refused.because(error))?;
        self.signer.sign(&mut request).await?;
        let answer = self.transport.send(request).await?;
        let answer = answer.map(|body| String::from_utf8_lossy(&body).into_owned());
        match answer.status().as_u16() {
            200..300 => Ok(Some(answer)),
            400..=499 | 501 => Ok(None),
            _ => Err(Cause::Refused.because(format!("{}: {}", answer.status(), answer.body()))),
        }
    }
}

impl Signer {
    async fn sign(&self, request: &mut HttpRequest) -> Result<()> {
        match self {
            Self::Anonymous => {}
            Self::Amazon {
                credentials,
                region,
                pays,
            } => AwsAuthorizer::new(&*credentials.get_credential().await?, "s3", region)
                .with_request_payer(*pays)
                .try_authorize(request, None)?,
            Self::Google(credentials) => {
                let token = &credentials.get_credential().await?.bearer;
                let value = http::HeaderValue::try_from(format!("Bearer {token}"));
                let value = value.map_err(|error| Cause::Refused.because(error))?;
                request.headers_mut().insert(AUTHORIZATION, value);
            }
            Self::Azure {
                credentials,
                account,
            } => AzureAuthorizer::new(&*credentials.get_credential().await?, account)
                .try_authorize(request)?,
        }
        Ok(())
    }
}

/// Returns the keys of versions that have data, but aren't current.
fn hidden_keys(page: &str) -> impl Iterator<Item = String> {
    let versions = xml::elements(page, "Version").into_iter();
    let versions = versions.filter(|it| it.contains("<IsLatest>false<"));
    let blobs = xml::elements(page, "Blob").into_iter().filter(|it| {
        it.contains("<Deleted>true<")
            || (it.contains("<VersionId>") && !it.contains("<IsCurrentVersion>true<"))
    });
    (versions.chain(blobs)).filter_map(|it| xml::text(it, "Key").or_else(|| xml::text(it, "Name")))
}

/// Returns the parameters for the next page, if there is one.
fn next_markers(page: &str) -> Option<String> {
    let pair = |(element, name)| Some(format!("&{name}={}", encode(&xml::text(page, element)?)));
    let markers = String::from_iter(MARKERS.into_iter().filter_map(pair));
    let has_more = xml::text(page, "IsTruncated").map_or(!markers.is_empty(), |it| it == "true");
    has_more.then_some(markers)
}

/// Encodes as the signatures of S3 require.
fn encode(text: &str) -> String {
    String::from_iter(text.bytes().map(|byte| {
        match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delete_markers_and_current_versions_hide_nothing() {
        let page = "<DeleteMarker><Key>a</Key><IsLatest>false</IsLatest></DeleteMarker>\
            <Version><Key>b</Key><IsLatest>true</IsLatest></Version>\
            <Version><Key>c&amp;</Key><IsLatest>false</IsLatest></Version>\
            <Blob><Name>d</Name></Blob>\
            <Blob><Name>e</Name><VersionId>1</VersionId><IsCurrentVersion>true</IsCurrentVersion></Blob>\
            <Blob><Name>f</Name><VersionId>1</VersionId></Blob>\
            <Blob><Name>g</Name><Deleted>true</Deleted></Blob>";
        assert_eq!(Vec::from_iter(hidden_keys(page)), ["c&", "f", "g"]);
    }

    #[test]
    fn only_a_truncated_page_leads_to_another() {
        let page =
            |it| format!("<IsTruncated>{it}</IsTruncated><NextKeyMarker>a b</NextKeyMarker>");
        assert_eq!(next_markers(&page(true)).unwrap(), "&key-marker=a%20b");
        assert_eq!(next_markers(&page(false)), None);
        assert_eq!(
            next_markers("<NextMarker>x</NextMarker>").unwrap(),
            "&marker=x"
        );
        assert_eq!(next_markers("<NextMarker />"), None);
    }
}

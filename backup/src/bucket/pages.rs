//! Refuses answers that only look like the last page of a listing.
//!
//! `object_store` takes any XML document for a page, and a page without a token for the last one. So a web server
//! at the endpoint would pass for an empty bucket, and a restore would start a cluster without its data.

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};

/// Makes HTTP clients that check each page.
#[derive(Debug)]
pub(super) struct CheckingConnector;

#[derive(Debug)]
struct CheckingClient(HttpClient);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum BadPage {
    #[error("the server's answer is no list of objects")]
    NoListing,
    #[error("the server has more objects, but names no next page; it must support ListObjectsV2")]
    NoToken,
}

impl HttpConnector for CheckingConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(CheckingClient(client)))
    }
}

#[async_trait]
impl HttpService for CheckingClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let root = root_element(request.uri().query().unwrap_or_default());
        let response = self.0.execute(request).await?;
        let Some(root) = root.filter(|_| response.status().is_success()) else {
            return Ok(response);
        };
        let (head, body) = response.into_parts();
        let page = body.bytes().await?;
        let checked = check(root, &String::from_utf8_lossy(&page));
        checked.map_err(|error| HttpError::new(HttpErrorKind::Decode, error))?;
        Ok(HttpResponse::from_parts(head, page.into()))
    }
}

/// Returns the name of the answer's root element, if the query asks S3, GCS or Azure for a listing.
fn root_element(query: &str) -> Option<&'static str> {
    query.split('&').find_map(|pair| match pair {
        // Some servers continue this with `V2Result`, in place of `Result`.
        "list-type=2" => Some("ListBucket"),
        "comp=list" => Some("EnumerationResults"),
        _ => None,
    })
}

/// Names of objects can't mislead this, since XML escapes their `<`.
fn check(root: &str, page: &str) -> Result<(), BadPage> {
    let mut tags = page.split('<').skip(1);
    let first = tags.find(|tag| !tag.starts_with(['?', '!']));
    if !first.is_some_and(|tag| tag.contains(root)) {
        return Err(BadPage::NoListing);
    }
    match page.contains("<IsTruncated>true<") && !page.contains("<NextContinuationToken>") {
        true => Err(BadPage::NoToken),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pages_of_a_listing_pass() {
        const S3: &str = "prefix=a%2F&list-type=2";
        for (query, page, expected) in [
            (
                S3,
                "<?xml version='1.0'?>\n<ListBucketResult xmlns='x'/>",
                Ok(()),
            ),
            (
                S3,
                "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>",
                Ok(()),
            ),
            (
                S3,
                "<ListBucketResult><IsTruncated>true</IsTruncated>",
                Err(BadPage::NoToken),
            ),
            (S3, "<ListAllMyBucketsResult/>", Err(BadPage::NoListing)),
            (
                S3,
                "<!doctype html><html>Hello</html>",
                Err(BadPage::NoListing),
            ),
            (S3, "", Err(BadPage::NoListing)),
            (
                "restype=container&comp=list",
                "\u{feff}<?xml?><EnumerationResults>",
                Ok(()),
            ),
            (
                "restype=container&comp=list",
                "<Error/>",
                Err(BadPage::NoListing),
            ),
        ] {
            assert_eq!(
                check(root_element(query).unwrap(), page),
                expected,
                "{page}"
            );
        }
        assert_eq!(root_element("comp=blocklist"), None);
    }
}

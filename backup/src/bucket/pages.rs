//! Checks the pages of a listing before `object_store` reads them.
//!
//! `object_store` takes any XML document for a page, and a page without a token for the last one. So a web server
//! at the endpoint would pass for an empty bucket, and a restore would start a cluster without its data.

use object_store::path::{Path, PathPart};

use super::xml;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BadPage {
    #[error("the server's response is not a list of objects")]
    NoListing,
    #[error("the server has more objects, but names no next page; it must support ListObjectsV2")]
    NoToken,
}

/// Returns the name of the answer's root element, if the query asks S3, GCS or Azure for a listing.
pub(super) fn root_element(query: &str) -> Option<&'static str> {
    query.split('&').find_map(|pair| match pair {
        // Some servers continue this with `V2Result`, in place of `Result`.
        "list-type=2" => Some("ListBucket"),
        "comp=list" => Some("EnumerationResults"),
        _ => None,
    })
}

/// Names of objects can't mislead this, since XML escapes their `<`.
pub(super) fn check(root: &str, page: &str) -> Result<(), BadPage> {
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

/// Escapes foreign names such as `a//b`, for which `object_store` would refuse the whole page.
pub(super) fn with_plain_names(page: &str) -> String {
    let plain = |part: &str| match PathPart::parse(part) {
        _ if part.is_empty() => "%2F".to_owned(),
        Ok(_) => part.to_owned(),
        Err(_) => PathPart::from(part).as_ref().to_owned(),
    };
    let pieces = page.split('<').map(|piece| match piece.split_once('>') {
        Some((tag @ ("Key" | "Name" | "Prefix"), raw))
            if Path::parse(xml::unescape(raw)).is_err() =>
        {
            let name = Vec::from_iter(xml::unescape(raw).split('/').map(plain)).join("/");
            format!("{tag}>{}", quick_xml::escape::escape(name))
        }
        _ => piece.to_owned(),
    });
    Vec::from_iter(pieces).join("<")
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

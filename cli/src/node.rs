//! Reads a node's ledger over HTTP.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use raftery_ledger::{LedgerPage, LedgerRow, RowJson};

use crate::http::Endpoint;
use crate::renamed;

/// The most ledger batches that one request asks for. They take a few MB.
const LEDGER_PAGE_BATCHES: usize = 1_000;
/// Timeout of an HTTP request to the node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The node whose ledger is read.
#[derive(Debug)]
pub(crate) struct Node {
    endpoint: Endpoint,
}

impl Node {
    /// Uses `fallback` if `endpoint` returns no ledger. The choice is made once, so that all pages
    /// come from the same node.
    pub(crate) async fn find(endpoint: Endpoint, fallback: Option<Endpoint>) -> Result<Self> {
        let first = Self { endpoint };
        let Some(second) = fallback.map(|endpoint| Self { endpoint }) else {
            return Ok(first);
        };
        let Err(error) = first.newest_batches(0).await else {
            return Ok(first);
        };
        if second.newest_batches(0).await.is_err() {
            bail!(
                "{error:#}. {} returned no ledger either",
                second.endpoint.url
            );
        }
        Ok(second)
    }

    /// Returns the newest `batches` batches, with the state of the whole ledger.
    pub(crate) async fn newest_batches(&self, batches: usize) -> Result<LedgerPage> {
        self.request_page(&format!("last={batches}")).await
    }

    /// Returns the first batches at or after a Raft index.
    pub(crate) async fn batches_from(&self, index: u64) -> Result<LedgerPage> {
        self.request_page(&format!("from={index}&limit={LEDGER_PAGE_BATCHES}"))
            .await
    }

    async fn request_page(&self, query: &str) -> Result<LedgerPage> {
        let (url, path) = (&self.endpoint.url, format!("/ledger?{query}"));
        let response = tokio::time::timeout(REQUEST_TIMEOUT, self.endpoint.get(&path)).await;
        let body = response.with_context(|| {
            format!("{url}: no response within {} s", REQUEST_TIMEOUT.as_secs())
        })??;
        renamed::parse_page(&body).with_context(|| {
            format!(
                "{url} did not return a ledger; check that this is a Raftery node of the same version \
                 as this program"
            )
        })
    }
}

/// Reads all retained batches, oldest first, page by page.
pub(crate) struct LedgerReader<'a> {
    node: &'a Node,
    next_index: u64,
    last: Option<LedgerRow>,
}

impl<'a> LedgerReader<'a> {
    /// `from_index` is the Raft index to start at.
    pub(crate) fn new(node: &'a Node, from_index: u64) -> Self {
        Self {
            node,
            next_index: from_index,
            last: None,
        }
    }

    /// Returns the next page and its batches, or `None` after the last one.
    pub(crate) async fn next_page(&mut self) -> Result<Option<(LedgerPage, Vec<LedgerRow>)>> {
        let page = self.node.batches_from(self.next_index).await?;
        let rows = page.rows.iter().map(RowJson::row);
        let rows: Vec<LedgerRow> = rows.collect::<Result<_, _>>()?;
        let Some(newest) = rows.last() else {
            return Ok(None);
        };
        if let Some(last) = &self.last {
            ensure!(
                page.oldest_index <= last.index,
                "the node dropped batches after index {} before they were read; try again",
                last.index
            );
        }
        ensure!(
            newest.index >= self.next_index,
            "the node returned batches before index {}, which were not requested",
            self.next_index
        );
        self.next_index = newest.index + 1;
        self.last = Some(newest.clone());
        Ok(Some((page, rows)))
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::get;
    use raftery_behaviour::Scoring;
    use serde_json::json;

    use super::*;
    use crate::args::NodeArgs;

    /// Starts a server that has a ledger of this lineage, or none.
    async fn serve(lineage: Option<&str>) -> Endpoint {
        let page = axum::Json(json!({
            "lineage": lineage, "oldest_index": 0, "last_index": 0, "exported_index": 0,
            "gaps": [], "scoring": Scoring::default(), "members": [], "rows": [],
        }));
        let router = match lineage {
            Some(_) => Router::new().route("/ledger", get(page)),
            None => Router::new(),
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, router).into_future());
        let args = NodeArgs {
            endpoint: None,
            cacert: None,
            cert: None,
            key: None,
        };
        Endpoint::new(url, &args).unwrap()
    }

    #[tokio::test]
    async fn the_fallback_is_used_only_without_a_first_ledger() {
        for (first, expected) in [(Some("aa"), "aa"), (None, "bb")] {
            let node = Node::find(serve(first).await, Some(serve(Some("bb")).await)).await;
            let page = node.unwrap().batches_from(0).await.unwrap();
            assert_eq!(page.lineage, expected);
        }
    }

    #[tokio::test]
    async fn the_error_names_both_endpoints() {
        let (first, second) = (serve(None).await, serve(None).await);
        let urls = [first.url.clone(), second.url.clone()];
        let error = Node::find(first, Some(second))
            .await
            .unwrap_err()
            .to_string();
        assert!(urls.iter().all(|url| error.contains(url)), "{error}");
    }
}

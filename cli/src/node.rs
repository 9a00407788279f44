//! Reads a node's ledger over HTTP.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use raftery_client::{Endpoint, HttpConnection, try_each};
use raftery_ledger::{LedgerPage, LedgerRow, MemberJson, RowJson};
use serde::Deserialize;
use tokio::time::timeout;
use tonic::Status;

use crate::target::Addresses;

/// The most ledger batches that one request asks for. They take a few MB.
pub(crate) const LEDGER_PAGE_BATCHES: usize = 1_000;
/// The time limit for the handshake and a page without batches.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for any other page.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const UNREADABLE: &str = "it did not return a ledger that this version can read";

/// The node whose ledger is read. All pages come from the same one, unless [`Node::change`] is called.
pub(crate) struct Node {
    members: Addresses,
    member: Cell<usize>,
    /// That of the last page.
    lineage: RefCell<String>,
    /// The members that the node had seen leave when it was found, the latest first.
    pub(crate) former_members: Vec<MemberJson>,
    /// It is kept, because each new connection to a pod is a request to the API server.
    connection: Cell<Option<HttpConnection>>,
}

/// The fields of a member's first page that [`Node`] keeps.
#[derive(Deserialize)]
struct Greeting {
    lineage: String,
    /// Nodes before 0.12.0 don't have this field.
    #[serde(default)]
    former_members: Vec<MemberJson>,
}

impl Node {
    /// Takes the first member that returns a ledger. The error has a line for each member.
    pub(crate) async fn find(members: Addresses) -> Result<Self> {
        let mut skipped = String::new();
        let attempt = async |member| Ok((member, connect(&members, member).await?));
        let on_skip = |cause: &str| skipped += &format!("{cause}\n");
        let found = try_each(0..members.count(), on_skip, attempt).await;
        let (member, (connection, page)) =
            found.map_err(|status| anyhow!("{skipped}{}", status.message()))?;
        Ok(Self {
            members,
            member: Cell::new(member),
            lineage: RefCell::new(page.lineage),
            former_members: page.former_members,
            connection: Cell::new(Some(connection)),
        })
    }

    /// Changes to the next member that has the same ledger, if there is one, and returns its name.
    pub(crate) async fn change(&self) -> Option<String> {
        let count = self.members.count();
        let others = (1..count).map(|offset| (self.member.get() + offset) % count);
        let attempt = async |member| {
            let (connection, page) = connect(&self.members, member).await?;
            match page.lineage == *self.lineage.borrow() {
                true => Ok((member, connection)),
                false => Err(Status::unavailable("it belongs to another cluster")),
            }
        };
        let (member, connection) = try_each(others, |_| {}, attempt).await.ok()?;
        self.member.set(member);
        self.connection.set(Some(connection));
        Some(self.members.name(member))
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
        let member = self.member.get();
        let failed = || format!("cannot read the ledger of {}", self.members.name(member));
        let read = async |mut connection| {
            let page = within(REQUEST_TIMEOUT, get_page(&mut connection, query)).await?;
            self.connection.set(Some(connection));
            self.lineage.replace(page.lineage.clone());
            anyhow::Ok(page)
        };
        // The node may have closed the connection while it was idle.
        if let Some(connection) = self.connection.take()
            && let Ok(page) = read(connection).await
        {
            return Ok(page);
        }
        let opened = connect(&self.members, member).await;
        let (connection, _) = opened.map_err(|status| anyhow!("{}", status.message()))?;
        read(connection).await.with_context(failed)
    }
}

/// Returns a connection to a member that has a ledger.
async fn connect(members: &Addresses, member: usize) -> Result<(HttpConnection, Greeting), Status> {
    let greet = async |stream, to: &Endpoint| {
        let greeting = async {
            let mut connection = HttpConnection::open(stream, to).await?;
            let body = connection.get("/ledger?last=0").await?;
            let greeting = serde_json::from_slice::<LedgerPage>(&body)
                .and_then(|_| serde_json::from_slice(&body));
            Ok((connection, greeting.context(UNREADABLE)?))
        };
        within(GREETING_TIMEOUT, greeting).await
    };
    members.reach(member, greet).await.map_err(|error| {
        let name = members.name(member);
        Status::unavailable(format!("cannot read the ledger of {name}: {error:#}"))
    })
}

pub(crate) async fn get_page(connection: &mut HttpConnection, query: &str) -> Result<LedgerPage> {
    let body = connection.get(&format!("/ledger?{query}")).await?;
    serde_json::from_slice(&body).context(UNREADABLE)
}

pub(crate) async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    let answer = timeout(limit, work).await;
    answer.map_err(|_| anyhow!("no response within {} s", limit.as_secs()))?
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
    use raftery_client::TlsFiles;
    use serde_json::json;

    use super::*;
    use crate::target::ADVICE;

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
        Endpoint::parse(&url, &TlsFiles::default()).unwrap()
    }

    #[tokio::test]
    async fn the_fallback_is_used_only_without_a_first_ledger() {
        for (first, expected) in [(Some("aa"), "aa"), (None, "bb")] {
            let all = vec![serve(first).await, serve(Some("bb")).await];
            let node = Node::find(Addresses::Endpoints(all, ADVICE)).await.unwrap();
            assert_eq!(node.batches_from(0).await.unwrap().lineage, expected);
        }
    }

    #[tokio::test]
    async fn the_error_names_both_endpoints() {
        let all = vec![serve(None).await, serve(None).await];
        let found = Node::find(Addresses::Endpoints(all.clone(), ADVICE)).await;
        let error = found.err().unwrap().to_string();
        assert!(all.iter().all(|it| error.contains(&it.name())), "{error}");
    }

    #[tokio::test]
    async fn a_change_skips_the_members_of_another_cluster() {
        let lineages = [Some("aa"), Some("bb"), None, Some("aa")];
        let all = futures::future::join_all(lineages.map(serve)).await;
        let node = Node::find(Addresses::Endpoints(all.clone(), ADVICE))
            .await
            .unwrap();
        assert_eq!(node.change().await, Some(all[3].name()));
        assert_eq!(node.change().await, Some(all[0].name()));
    }
}

//! Reads the part of a member's ledger that a report covers.

use anyhow::{Result, ensure};
use raftery_client::HttpConnection;
use raftery_ledger::LedgerPage;

use super::story::Story;
use crate::node::{LEDGER_PAGE_BATCHES, REQUEST_TIMEOUT, get_page, within};
use crate::progress::{Progress, Unit};

/// Returns the story of the batches up to those of `head`, and a line of JSON for each. They begin with the last one
/// before `from_ms`, which dates an outage that had already begun.
pub(super) async fn read(
    mut connection: HttpConnection,
    head: &LedgerPage,
    from_ms: u64,
    progress: &Progress,
) -> Result<(Story, String)> {
    let mut rows = async |from: u64, limit: usize| {
        let query = format!("from={from}&limit={limit}");
        let page = within(REQUEST_TIMEOUT, get_page(&mut connection, &query)).await?;
        anyhow::Ok(page.rows)
    };
    progress.wait("Searching the ledger");
    let (mut first, mut beyond) = (head.oldest_index, head.last_index + 1);
    while first + 1 < beyond {
        let middle = first.midpoint(beyond);
        match rows(middle, 1).await?.first() {
            Some(row) if row.at_unix_ms < from_ms => first = middle,
            Some(_) | None => beyond = middle,
        }
    }
    let (mut story, mut lines, mut next) = (Story::new(&head.scoring), String::new(), first);
    while (1..=head.last_index).contains(&next) {
        progress.report(
            "Reading the ledger",
            Unit::Steps,
            next - first,
            head.last_index - first,
        );
        let page = rows(next, LEDGER_PAGE_BATCHES).await?;
        let newest = page.last().map_or(0, |row| row.index);
        ensure!(newest >= next, "it has no batch from index {next} on");
        next = newest + 1;
        for row in page {
            story.push(row.row()?.batch);
            lines += &serde_json::to_string(&row)?;
            lines.push('\n');
        }
    }
    Ok((story, lines))
}

//! `raftery ledger scores`.

use anyhow::Result;
use raftery_ledger::{LedgerPage, MemberJson};

use super::display_name;
use crate::args::Output;
use crate::node::Node;
use crate::output;

pub(super) async fn run(node: &Node, output: Output) -> Result<()> {
    let page = node.newest_batches(0).await?;
    output::print(output, &page.members, |_| format_scores(&page))
}

fn format_scores(page: &LedgerPage) -> String {
    let row = |member: &MemberJson| {
        let mut row = vec![display_name(member), member.id.to_string()];
        match &member.standing {
            None => row.extend(["-", "-", "not judged yet", "", ""].map(str::to_owned)),
            Some(standing) => {
                let verdict = &standing.last_verdict;
                row.extend([
                    standing.fast.to_string(),
                    standing.slow.to_string(),
                    format!("{:+} {}", verdict.points, verdict.reason),
                    format!("{}/{}", standing.term, standing.window),
                    output::format_details(verdict),
                ]);
            }
        }
        row
    };
    output::format_table(
        &[
            "MEMBER",
            "ID",
            "SLOWNESS",
            "SCORE",
            "LAST VERDICT",
            "TERM/WINDOW",
            "DETAILS",
        ],
        page.members.iter().map(row),
    )
}

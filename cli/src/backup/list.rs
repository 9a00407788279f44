//! `raftery backup list`.

use std::time::Duration;

use anyhow::Result;
use jiff::Timestamp;
use raftery_backup::catalog::name::HistoryId;
use raftery_backup::catalog::{Catalog, History, Link, Owner, Span};
use serde::Serialize;

use super::shared;
use crate::args::ListArgs;
use crate::cluster::backup_pod;
use crate::output::{self, count, escape_key, format_bytes, format_seconds, format_table};

/// The table names so many objects that belong to no backup. JSON and YAML have all.
const OTHERS_SHOWN_MAX: usize = 5;

#[derive(Serialize)]
struct Listing {
    histories: Vec<Summary>,
    gaps: Vec<Gap>,
    others: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    id: HistoryId,
    owner: Option<Owner>,
    lineage: Option<String>,
    parent: Option<Link>,
    /// Whether no other history of its owner has taken its place.
    is_candidate: bool,
    spans: Vec<Span>,
    flaws: Vec<String>,
    recovery_point: Option<Timestamp>,
    verified_at: Option<Timestamp>,
    bytes: u64,
    /// Whether any of its objects needs a key.
    is_encrypted: bool,
    #[serde(skip)]
    has_plaintext: bool,
}

/// No history can restore a time between these two.
#[derive(Serialize)]
struct Gap {
    from: Timestamp,
    until: Timestamp,
}

pub(super) async fn run(args: &ListArgs) -> Result<()> {
    if args.location.names_cluster()? {
        let format = format!("{:?}", args.output).to_lowercase();
        let words = ["list".to_owned(), "-o".to_owned(), format];
        return backup_pod::run(&args.location, "list", &words, Duration::ZERO).await;
    }
    let catalog = shared::catalog(&shared::open_for_names(&args.location.url)?).await?;
    output::print(args.output, &Listing::of(&catalog), |listing| {
        listing.describe(Timestamp::now())
    })
}

impl Listing {
    fn of(catalog: &Catalog) -> Self {
        let summary = |history: &History| Summary {
            id: history.id,
            owner: history.owner().cloned(),
            lineage: history.lineage().map(|it| format!("{it:016x}")),
            parent: history.parent(),
            is_candidate: catalog
                .candidates(history.owner())
                .iter()
                .any(|it| it.id == history.id),
            spans: history.spans(),
            flaws: (history.flaws().iter().map(ToString::to_string))
                .chain(shared::conflict(catalog, history.id))
                .collect(),
            recovery_point: history.recovery_point(),
            verified_at: history.verified_at(),
            bytes: history.objects.iter().map(|object| object.bytes).sum(),
            has_plaintext: history.objects.iter().any(|it| !it.name.is_encrypted),
            is_encrypted: history
                .objects
                .iter()
                .any(|object| object.name.is_encrypted),
        };
        let histories = Vec::from_iter(catalog.histories.iter().map(summary));
        let gaps = gaps(histories.iter().flat_map(|it| it.spans.clone()).collect());
        Self {
            histories,
            gaps,
            others: catalog.others.clone(),
        }
    }

    fn describe(&self, now: Timestamp) -> String {
        let mut lines = Vec::new();
        match self.histories.is_empty() {
            true => lines.push("There is no backup at this URL.".to_owned()),
            false => lines.extend([self.table(now), String::new()]),
        }
        let candidates = Vec::from_iter(self.histories.iter().filter(|it| it.is_candidate));
        for history in &candidates {
            if let Some(point) = history.recovery_point {
                let mut line = format!("Recovery point: {point:.3} ({})", format_age(point, now));
                line.extend((candidates.len() > 1).then(|| format!(" in {}", history.id)));
                lines.push(line);
            }
        }
        for Summary { id, parent, .. } in &self.histories {
            lines.extend(parent.map(|link| format!("History {id} {link}.")));
        }
        for Summary { id, flaws, .. } in &self.histories {
            lines.extend(flaws.iter().map(|flaw| format!("Problem in {id}: {flaw}")));
        }
        if !self.others.is_empty() {
            lines.push(format!(
                "Not part of a backup: {}",
                count(self.others.len() as u64, "object")
            ));
            let shown = self.others.iter().take(OTHERS_SHOWN_MAX);
            lines.extend(shown.map(|name| format!("  {}", escape_key(name.as_bytes()))));
            lines.extend((self.others.len() > OTHERS_SHOWN_MAX).then(|| "  …".to_owned()));
        }
        lines.join("\n")
    }

    /// Has a row for each span and each gap, in the order of time.
    fn table(&self, now: Timestamp) -> String {
        let row = |name: String, from: Timestamp, until: Timestamp| {
            (
                from,
                vec![name, format!("{from:.3}"), format!("{until:.3}")],
            )
        };
        let mut rows = Vec::new();
        for history in &self.histories {
            let mut totals = vec![
                format_bytes(history.bytes),
                match (history.is_encrypted, history.has_plaintext) {
                    (true, false) => "yes",
                    (true, true) => "partly",
                    (false, _) => "no",
                }
                .to_owned(),
                history
                    .verified_at
                    .map_or("never".to_owned(), |time| format_age(time, now)),
            ];
            totals.extend(history.owner.as_ref().map(ToString::to_string));
            if history.spans.is_empty() {
                let mut cells = vec![history.id.to_string()];
                cells.extend(["-"; 3].map(String::from));
                cells.append(&mut totals);
                rows.push((Timestamp::MAX, cells));
            }
            for span in &history.spans {
                let (time, mut cells) = row(history.id.to_string(), span.from, span.until);
                cells.push(format!("{}-{}", span.first_revision, span.last_revision));
                // This empties the totals, so only the first row of a history has them.
                cells.append(&mut totals);
                rows.push((time, cells));
            }
        }
        // The sort is stable, so a gap follows a span of one moment.
        let gap = |it: &Gap| row("(gap)".to_owned(), it.from, it.until);
        rows.extend(self.gaps.iter().map(gap));
        rows.sort_by_key(|(time, _)| *time);
        let mut headings = vec![
            "HISTORY",
            "FROM",
            "UNTIL",
            "REVISIONS",
            "SIZE",
            "ENCRYPTED",
            "VERIFIED",
        ];
        if self.histories.iter().any(|it| it.owner.is_some()) {
            headings.push("OWNER");
        }
        format_table(&headings, rows.into_iter().map(|(_, row)| row))
    }
}

fn gaps(mut spans: Vec<Span>) -> Vec<Gap> {
    spans.sort_by_key(|span| span.from);
    let (mut gaps, mut reached) = (Vec::new(), None);
    for span in spans {
        let from = reached.filter(|reached| *reached < span.from);
        gaps.extend(from.map(|from| Gap {
            from,
            until: span.from,
        }));
        reached = reached.max(Some(span.until));
    }
    gaps
}

fn format_age(time: Timestamp, now: Timestamp) -> String {
    match now.duration_since(time).as_secs().try_into() {
        Ok(seconds) => format_seconds(seconds) + " ago",
        Err(_) => "ahead of this host's clock".to_owned(),
    }
}

//! The first page of a report.

mod format;
mod impact;
mod requests;
mod timeline;
mod unhealthy;

use self::format::{and, date, heading};
use super::dossier::Dossier;
use super::redact::Redactor;
use crate::args::KubeArgs;
use crate::cluster::findings;
use crate::cluster::screen::Screen;

const HOUR_MS: u64 = 3_600_000;
/// A member keeps its samples and its ledger for this long.
const KEPT_MS: u64 = 12 * HOUR_MS;

pub(super) fn first_page(dossier: &Dossier, redactor: &Redactor) -> String {
    let screen = &mut Screen::new(&KubeArgs::default());
    let version = env!("CARGO_PKG_VERSION");
    screen.paragraph("", &format!("Incident report for {}", dossier.title));
    let range = format!("{} to {}", date(dossier.from_ms), date(dossier.now_ms));
    screen.paragraph(
        "",
        &format!("{range}, written by raftery {version}. All times are UTC."),
    );
    impact::show(dossier, redactor, screen);
    if let Some(overview) = &dossier.overview {
        heading("CURRENT STATUS", screen);
        // Wrapping would part a secret from the name by which it is found.
        findings::summary(overview, |text| redactor.text(text), screen);
        findings::details(overview, |text| redactor.text(text), screen);
    }
    let moments = timeline::moments(dossier, redactor);
    unhealthy::show(dossier, &moments, screen);
    timeline::show(&moments, screen);
    requests::show_slowest(dossier, screen);
    heading("LIMITS OF THIS REPORT", screen);
    for limit in gaps(dossier).into_iter().chain(other_limits(dossier)) {
        screen.paragraph("- ", &limit);
    }
    if !dossier.missing.is_empty() {
        heading("PARTS THAT COULD NOT BE COLLECTED", screen);
    }
    for part in &dossier.missing {
        screen.paragraph("- ", &redactor.text(part));
    }
    redactor.text(&screen.text())
}

/// Returns the reasons why the impact on clients may have been greater than the page shows.
fn gaps(dossier: &Dossier) -> Vec<String> {
    let mut gaps = Vec::from_iter(timeline::starts(dossier).map(|(name, at_ms)| {
        format!(
            "{name} started at {}. A restart erases a member's record of requests, failures, alarms, shedding and \
             administrative actions.",
            date(at_ms)
        )
    }));
    let has_record = |id| dossier.served.iter().any(|it| it.member == id);
    let present = dossier.overview.iter().flat_map(|it| &it.members);
    let all = present.map(|it| it.id).chain(dossier.story.departed());
    let silent = and(all
        .filter(|id| !has_record(id.0))
        .map(|id| dossier.name(id)));
    if !silent.is_empty() {
        gaps.push(format!("No record of requests is available from {silent}."));
    }
    if dossier.story.span().is_none() {
        gaps.push("Outages and elections are unknown, because no ledger is available.".to_owned());
    }
    if dossier.now_ms - dossier.from_ms > KEPT_MS {
        gaps.push("Members keep their records for only twelve hours.".to_owned());
    }
    gaps
}

fn other_limits(dossier: &Dossier) -> impl Iterator<Item = String> {
    let is_long = dossier.now_ms - dossier.from_ms > HOUR_MS;
    let limits = [
        (
            dossier.lacks_root,
            "Slow requests and administrative actions are omitted, because only a user with the role root may read \
             them. To include them, name such a user with --user.",
        ),
        (
            is_long && !dossier.requests.is_empty(),
            "The slowest requests cover only the last hour.",
        ),
        (
            true,
            "Members cannot count requests that never reached them. Check the logs of your clients for those.",
        ),
    ];
    let applying = limits.into_iter().filter(|(applies, _)| *applies);
    applying.map(|(_, text)| text.to_owned())
}

#[cfg(test)]
mod impact_test;
#[cfg(test)]
mod page_test;

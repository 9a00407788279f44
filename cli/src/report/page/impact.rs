//! The section about the impact on clients: each affected period with its errors, its latency and its likely causes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use raftery_diagnosis::SLOW_REQUEST_MICROS;
use raftery_proto::insight::Sample;

use super::format::{and, clock, date, during, heading, latency, length, list};
use super::timeline::{self, Outage};
use super::unhealthy;
use crate::cluster::screen::Screen;
use crate::output::count;
use crate::report::dossier::Dossier;
use crate::report::periods::{self, High, Period};
use crate::report::redact::Redactor;

const PERIODS_MAX: usize = 10;
const ERRORS_MAX: usize = 5;
/// A new leader scores the members only some seconds after its election.
const VERDICT_DELAY_MS: u64 = 5_000;

pub(super) fn show(dossier: &Dossier, redactor: &Redactor, screen: &mut Screen) {
    heading("IMPACT ON CLIENTS", screen);
    let outages = timeline::outages(dossier);
    let mut affected = periods::affected(dossier, outages.iter().map(|it| it.period));
    screen.paragraph("", &summary(dossier, affected.len()));
    affected.sort_by_cached_key(|it| Reverse((failed(dossier, *it), it.until_ms - it.from_ms)));
    let omitted = affected.split_off(affected.len().min(PERIODS_MAX)).len();
    affected.sort();
    for period in affected {
        screen.section();
        let Period { from_ms, until_ms } = period;
        let mut length = length(from_ms, until_ms.max(from_ms + 1));
        if period.touches(Period::new(dossier.now_ms, dossier.now_ms)) {
            length += ", possibly ongoing";
        }
        screen.line(&format!(
            "{} to {} ({length})",
            date(from_ms),
            clock(until_ms)
        ));
        let outages = Vec::from_iter(outages.iter().filter(|it| period.touches(it.period)));
        let longest = (outages.iter()).max_by_key(|it| (it.is_lasting, it.length_ms()));
        let outage = longest.map(|it| match outages.len() {
            1 => it.text.clone(),
            n => format!("{} It was one of {n} outages; see the timeline.", it.text),
        });
        list("  Outage:       ", outage, screen);
        if !dossier.served.is_empty() {
            let errors = errors(dossier, period, redactor);
            list("  Errors:       ", errors, screen);
            screen.paragraph("  Latency:      ", &worst_p99(dossier, period));
        }
        let causes = causes(dossier, period, &outages);
        list("  Likely cause: ", causes, screen);
    }
    if omitted > 0 {
        screen.section();
        let periods = count(omitted as u64, "period");
        screen.line(&format!("Not shown: {periods} with less impact."));
    }
}

fn summary(dossier: &Dossier, affected: usize) -> String {
    let whole = Period::whole(dossier);
    if dossier.served.is_empty() {
        return "Failed requests and latency are unknown, because no member returned its record of requests."
            .to_owned();
    }
    let requests = count(total(dossier, whole, |it| it.requests), "request");
    let failed = match failed(dossier, whole) {
        0 => "no failures".to_owned(),
        failed => count(failed, "failure"),
    };
    let periods = match affected {
        0 => format!(
            "They recorded no outage, and no p99 latency above {}.",
            latency(SLOW_REQUEST_MICROS.into())
        ),
        n => format!("Service was degraded in {}.", count(n as u64, "period")),
    };
    let caveat = match super::gaps(dossier).is_empty() {
        true => "",
        false => " This record is incomplete; see the limits at the end.",
    };
    format!("The members recorded {requests} and {failed}. {periods}{caveat}")
}

fn errors(dossier: &Dossier, period: Period, redactor: &Redactor) -> Vec<String> {
    let mut by_error = BTreeMap::<_, (u64, Period, Vec<String>)>::new();
    for (member, it) in period.failures(dossier) {
        let own = Period::new(it.from_unix_ms, it.until_unix_ms);
        let (number, all, members) = by_error.entry(&it.error).or_insert((0, own, vec![]));
        *number += it.count;
        *all = all.union(own);
        members.push(dossier.name(member));
    }
    let mut errors = Vec::from_iter(by_error);
    errors.sort_by_key(|(_, (number, ..))| Reverse(*number));
    let (mut lines, mut others) = (Vec::new(), failed(dossier, period));
    for (error, (number, when, members)) in errors.into_iter().take(ERRORS_MAX) {
        others -= number;
        // The error comes first, so that no line break splits the text that people search for.
        lines.push(format!(
            "\"{}\" for {} to {} {}.",
            redactor.text(error),
            count(number, "request"),
            and(members),
            during(when)
        ));
    }
    if others > 0 {
        let requests = count(others, "request");
        lines.push(format!(
            "{requests} failed with errors that are not listed."
        ));
    }
    let refused = total(dossier, period, |it| it.connection_refusals);
    if refused > 0 {
        let connections = count(refused, "connection");
        lines.push(format!("The members refused or closed {connections}."));
    }
    if lines.is_empty() {
        lines.push(match dossier.served.is_empty() {
            true => "Unknown.".to_owned(),
            false => "None were recorded.".to_owned(),
        });
    }
    lines
}

fn worst_p99(dossier: &Dossier, period: Period) -> String {
    let busy = period.samples(dossier).filter(|(_, it)| it.requests > 0);
    let Some((member, worst)) = busy.min_by_key(|(_, it)| Reverse(it.p99_micros)) else {
        return "No requests were recorded.".to_owned();
    };
    let p99 = match worst.p99_micros {
        u32::MAX => "above 10 s".to_owned(),
        micros => format!("up to {}", latency(micros.into())),
    };
    format!(
        "The worst p99 was {p99}, on {} at {}. The period had {}.",
        dossier.name(member),
        clock(worst.at_unix_ms),
        count(total(dossier, period, |it| it.requests), "request")
    )
}

fn causes(dossier: &Dossier, period: Period, outages: &[&Outage]) -> Vec<String> {
    let mut lines = Vec::new();
    let alarms = periods::alarms(dossier);
    for alarm in alarms.iter().filter(|it| period.touches(it.period)) {
        let when = match alarm.is_active {
            true => format!("has been active since {}", clock(alarm.period.from_ms)),
            false => format!("was active {}", during(alarm.period)),
        };
        lines.push(format!("{} {when}.", timeline::alarm_name(dossier, alarm)));
    }
    let each = |all: Vec<High>, unit: fn(u64) -> String| {
        let when = all.iter().map(|it| it.period).reduce(Period::union)?;
        let one = |it: &High| format!("{} ({})", dossier.name(it.member), unit(it.mean));
        Some(format!("{} {}", and(all.iter().map(one)), during(when)))
    };
    if let Some(members) = each(period.slow_fsyncs(dossier), latency) {
        lines.push(format!("Slow disk: the mean fsync was high on {members}."));
    }
    if let Some(members) = each(period.throttling(dossier), |it| {
        format!("{it}% of the time")
    }) {
        lines.push(format!("The CPU was throttled on {members}."));
    } else if let Some(members) = each(period.late_timers(dossier), latency) {
        lines.push(format!(
            "CPU starvation: the process waited for the CPU on {members}."
        ));
    }
    let members_with = |measure: fn(&Sample) -> u32| {
        let samples = period.samples(dossier).filter(|(_, it)| measure(it) > 0);
        Some(and(samples.map(|(id, _)| dossier.name(id)))).filter(|it| !it.is_empty())
    };
    if let Some(members) = members_with(|it| it.memory_refusals) {
        lines.push(format!(
            "Requests waited or were refused for lack of memory on {members}."
        ));
    }
    if let Some(members) = members_with(|it| it.connection_refusals) {
        lines.push(format!("{members} reached the limit on open files."));
    }
    let is_near =
        |from_ms, until_ms| period.is_within(VERDICT_DELAY_MS, Period::new(from_ms, until_ms));
    let episodes = (dossier.story.episodes()).filter(|it| is_near(it.from_ms, it.until_ms));
    let unhealthy = and(episodes.map(|it| {
        let reasons = Vec::from_iter(it.causes.keys().copied()).join(", ");
        format!("{} ({reasons})", dossier.name(it.member))
    }));
    if !unhealthy.is_empty() {
        lines.push(format!("The leader scored {unhealthy} as unhealthy."));
    }
    for (name, at_ms) in timeline::starts(dossier).filter(|(_, at_ms)| is_near(*at_ms, *at_ms)) {
        lines.push(format!("{name} started or restarted at {}.", clock(at_ms)));
    }
    if outages.iter().any(|it| it.is_lasting) {
        lines.extend(unhealthy::now(dossier).map(unhealthy::describe_now));
    }
    if lines.is_empty() {
        lines.push("The members' records show none.".to_owned());
    }
    lines
}

/// A member keeps the counts of failures for longer than their errors, but it counts them only with its next sample.
fn failed(dossier: &Dossier, period: Period) -> u64 {
    let listed = period.failures(dossier).map(|(_, it)| it.count).sum();
    total(dossier, period, |it| it.failed_requests).max(listed)
}

fn total(dossier: &Dossier, period: Period, measure: fn(&Sample) -> u32) -> u64 {
    let samples = period.samples(dossier);
    samples.map(|(_, it)| u64::from(measure(it))).sum()
}

//! The first page of a report.

use std::cmp::Reverse;
use std::time::Duration;

use jiff::Timestamp;
use raftery_behaviour::{MemberId, Reason};
use raftery_console::Level;
use raftery_ledger::VerdictJson;

use super::dossier::Dossier;
use super::redact::Redactor;
use super::story::{Cause, Change, Episode};
use crate::args::KubeArgs;
use crate::cluster::screen::Screen;
use crate::direct;
use crate::output::{count, format_details};

const EPISODES_MAX: usize = 20;
const CONSEQUENCES_MAX: usize = 10;
const MOMENTS_MAX: usize = 200;
/// What happens to a member within this time of an episode is listed with it.
const CONSEQUENCE_MS: u64 = 5_000;
const INDENT: &str = "          ";

/// A line of the time line.
struct Moment {
    at_ms: u64,
    /// The members to whose episodes it may belong.
    members: Vec<MemberId>,
    text: String,
}

pub(super) fn first_page(dossier: &Dossier, redactor: &Redactor, program: &'static str) -> String {
    let screen = &mut Screen::new(program, &KubeArgs::default());
    let version = env!("CARGO_PKG_VERSION");
    screen.paragraph("", &format!("Report on {}", dossier.title));
    let range = format!("From {} to {}", date(dossier.from_ms), date(dossier.now_ms));
    screen.paragraph(
        "",
        &format!("{range}, by raftery {version}. All times are UTC."),
    );
    let mut moments = Vec::from_iter(
        changes(dossier)
            .chain(sheddings(dossier))
            .chain(starts(dossier)),
    );
    moments.extend(events(dossier, redactor).chain(lasting_outage(dossier)));
    moments.sort_by_key(|moment| moment.at_ms);
    show_members(dossier, &moments, screen);
    heading("TIME LINE", screen);
    let omitted = moments.len().saturating_sub(MOMENTS_MAX);
    match (moments.len(), omitted) {
        (0, _) => {
            screen.line("Nothing is recorded.");
        }
        (_, 0) => {}
        _ => screen.line(&format!("({omitted} earlier lines are left out.)")),
    }
    for moment in &moments[omitted..] {
        screen.paragraph(&format!("{}  ", date(moment.at_ms)), &moment.text);
    }
    if let Some(overview) = &dossier.overview {
        heading("NOW", screen);
        // Wrapping would part a secret from the name by which it is found.
        direct::status_with(overview, |text| redactor.text(text), screen);
    }
    if !dossier.missing.is_empty() {
        heading("MISSING", screen);
    }
    for part in &dossier.missing {
        screen.paragraph("- ", &redactor.text(part));
    }
    redactor.text(&screen.text())
}

fn heading(title: &str, screen: &mut Screen) {
    screen.section();
    screen.line(title);
}

fn show_members(dossier: &Dossier, moments: &[Moment], screen: &mut Screen) {
    heading("WHO WAS BAD", screen);
    let Some((first_ms, last_ms)) = dossier.story.span() else {
        return screen.line("Unknown: no member has returned verdicts.");
    };
    let mut episodes = Vec::from_iter(dossier.story.episodes());
    episodes.sort_by_key(|it| Reverse(it.until_ms.saturating_sub(it.from_ms)));
    let omitted = episodes.split_off(episodes.len().min(EPISODES_MAX)).len();
    episodes.sort_by_key(|it| it.from_ms);
    for episode in &episodes {
        show_episode(dossier, episode, moments, screen);
        screen.section();
    }
    // Without a quorum, nobody judges the members that have taken it away.
    let is_told = |id| {
        episodes
            .iter()
            .any(|it| it.member == id && it.good_windows == 0)
    };
    let now = dossier.overview.iter().flat_map(|it| &it.members);
    let untold = Vec::from_iter(now.filter(|it| it.state.level == Level::Bad && !is_told(it.id)));
    for member in &untold {
        let state = member.state.title.to_lowercase();
        screen.paragraph(
            "",
            &format!(
                "{} (member {}), now: {state}. No verdict says so yet.",
                member.name, member.id
            ),
        );
    }
    if episodes.is_empty() && untold.is_empty() {
        screen.line("Nobody, by the verdicts.");
    }
    if omitted > 0 {
        screen.line(&format!(
            "Left out: {}.",
            count(omitted as u64, "shorter episode")
        ));
    }
    for (member, windows) in dossier.story.distant() {
        let text = format!(
            "{} had slower links than the others in {windows} windows, and they were no faster before. Distance is no \
             fault. If it isn't far away, look further back with --since.",
            dossier.name(member)
        );
        screen.paragraph("Note: ", &text);
    }
    screen.line(&format!(
        "The verdicts reach from {} to {}.",
        date(first_ms),
        date(last_ms)
    ));
}

fn show_episode(dossier: &Dossier, episode: &Episode, moments: &[Moment], screen: &mut Screen) {
    let &Episode {
        member,
        from_ms,
        until_ms,
        points,
        ..
    } = episode;
    let who = match dossier.name(member) {
        name if name.ends_with(&member.to_string()) => name,
        name => format!("{name} (member {member})"),
    };
    screen.paragraph("", &format!("{who}, {points} points"));
    let is_cut = dossier
        .story
        .span()
        .is_some_and(|(first_ms, _)| from_ms < first_ms);
    let earlier = if is_cut { " or earlier" } else { "" };
    let when = format!(
        "from {}{earlier} to {}, {}",
        date(from_ms),
        clock(until_ms),
        length(from_ms, until_ms)
    );
    screen.paragraph("  When:   ", &when);
    let mut causes = Vec::from_iter(&episode.causes);
    causes.sort_by_key(|(_, cause)| Reverse(cause.windows));
    let why = causes.iter().map(|(reason, cause)| {
        format!(
            "{reason} in {}: {}",
            count(cause.windows, "window"),
            evidence(cause)
        )
    });
    list("  Why:    ", why, screen);
    let start_ms = if is_cut { 0 } else { from_ms };
    let near = start_ms.saturating_sub(CONSEQUENCE_MS)..=until_ms + CONSEQUENCE_MS;
    let own = moments
        .iter()
        .filter(|it| near.contains(&it.at_ms) && it.members.contains(&member));
    let then = own
        .take(CONSEQUENCES_MAX)
        .map(|it| format!("{} {}", clock(it.at_ms), it.text));
    list(
        "  Then:   ",
        then.chain([outcome(dossier, episode)]),
        screen,
    );
}

fn list(mut label: &str, lines: impl Iterator<Item = String>, screen: &mut Screen) {
    for line in lines {
        screen.paragraph(std::mem::replace(&mut label, INDENT), &line);
    }
}

fn outcome(dossier: &Dossier, episode: &Episode) -> String {
    let newcomer = dossier
        .story
        .changes
        .iter()
        .find_map(|change| match change {
            (at_ms, Change::Joined(id)) if *at_ms >= episode.from_ms && *id != episode.member => {
                Some((*at_ms, *id))
            }
            _ => None,
        });
    match (episode.has_left, newcomer, episode.good_windows) {
        (true, Some((at_ms, id)), _) => format!(
            "It was replaced: {} joined at {}.",
            dossier.name(id),
            clock(at_ms)
        ),
        (true, None, _) => "It was removed, and no member has joined since.".to_owned(),
        _ if episode.has_recovered() => format!("It recovered at {}.", clock(episode.until_ms)),
        (false, _, 0) => "It was still bad when it was last judged.".to_owned(),
        (false, _, windows) => format!("It has been well again for {}.", count(windows, "window")),
    }
}

fn evidence(cause: &Cause) -> String {
    let beside =
        |what, own, usual| format!("{what} took {}, against {}", millis(own), millis(usual));
    match (&cause.worst.reason, cause.growth) {
        (_, Some((now, before))) => beside("a round trip", now, before) + " before",
        (
            &Reason::SlowDisk {
                sync_micros,
                median_micros,
            },
            _,
        ) => beside("a sync", sync_micros, median_micros) + " at the others",
        (
            &Reason::SlowAcknowledgements {
                append_micros,
                median_micros,
            },
            _,
        ) => beside("an acknowledgement", append_micros, median_micros) + " at the others",
        (
            &Reason::SlowLinks {
                slow,
                links,
                fast_micros,
            },
            None,
        ) => format!(
            "{slow} of its {links} links took far longer than a fast one, at {}. That is its network or its CPU",
            millis(fast_micros)
        ),
        (Reason::Unreachable { .. }, _) => "the leader heard nothing from it".to_owned(),
        _ => format_details(&VerdictJson::from(&cause.worst)),
    }
}

fn changes(dossier: &Dossier) -> impl Iterator<Item = Moment> {
    let name = |id| dossier.name(id);
    dossier
        .story
        .changes
        .iter()
        .map(move |&(at_ms, ref change)| {
            let (members, text) = match *change {
                Change::HandOver { from, to } => (
                    vec![from],
                    format!("{} handed leadership over to {}", name(from), name(to)),
                ),
                Change::Election { from, to } if from == to => {
                    (vec![from], format!("{} was elected again", name(to)))
                }
                Change::Election { from, to } => (
                    vec![from],
                    format!("{} was elected in place of {}", name(to), name(from)),
                ),
                Change::Joined(id) => (vec![], format!("{} joined the cluster", name(id))),
                Change::Left(id) => (vec![id], format!("{} left the cluster", name(id))),
                Change::Outage { until_ms } => {
                    let (length, end) = (length(at_ms, until_ms), clock(until_ms));
                    (
                        vec![],
                        format!("Outage of up to {length}: no verdicts were committed until {end}"),
                    )
                }
            };
            Moment {
                at_ms,
                members,
                text,
            }
        })
}

fn lasting_outage(dossier: &Dossier) -> Option<Moment> {
    let (_, at_ms) = dossier.story.span()?;
    let has_leader = dossier
        .overview
        .as_ref()
        .map(|it| direct::leader(it).is_some());
    let text = match has_leader {
        Some(false) => "Outage until now: the verdicts end here, and no leader has a majority",
        _ if dossier.now_ms.saturating_sub(at_ms) <= dossier.story.pause_ms_max() => return None,
        _ => {
            "Outage until now, unless this machine's clock is ahead of the leader's: the verdicts end here"
        }
    };
    Some(Moment {
        at_ms,
        members: vec![],
        text: text.to_owned(),
    })
}

fn sheddings(dossier: &Dossier) -> impl Iterator<Item = Moment> {
    let all = dossier
        .served
        .iter()
        .flat_map(|it| it.episodes.iter().map(|one| (MemberId(it.member), one)));
    all.filter(|(_, it)| it.until_unix_ms >= dossier.from_ms)
        .map(|(member, it)| {
            let why = match it.cause.filter(|cause| !cause.is_behind) {
                Some(felt) => format!(
                    "they waited {}, against {} at the others",
                    millis(felt.delay_micros),
                    millis(felt.usual_micros)
                ),
                None => "it was behind".to_owned(),
            };
            let (name, length) = (
                dossier.name(member),
                length(it.from_unix_ms, it.until_unix_ms),
            );
            Moment {
                at_ms: it.from_unix_ms,
                members: vec![member],
                text: format!("{name} shed its clients for {length}: {why}"),
            }
        })
}

fn starts(dossier: &Dossier) -> impl Iterator<Item = Moment> {
    let members = dossier.overview.iter().flat_map(|it| &it.members);
    members.filter_map(|member| {
        let at_ms = dossier
            .now_ms
            .checked_sub(member.uptime_seconds?.saturating_mul(1_000))?;
        (at_ms > dossier.story.span()?.0).then(|| Moment {
            at_ms,
            members: vec![],
            text: format!(
                "{} started; it has no record of earlier shedding",
                member.name
            ),
        })
    })
}

fn events(dossier: &Dossier, redactor: &Redactor) -> impl Iterator<Item = Moment> {
    let notable = dossier
        .events
        .iter()
        .filter(|it| it.kind == "RaftCluster" || it.is_warning);
    notable.map(|event| {
        let text = format!(
            "Event {} of {}: {}",
            event.reason, event.object, event.message
        );
        let words = || text.split(|c: char| !c.is_alphanumeric() && c != '-');
        let named = dossier
            .names
            .iter()
            .filter(|(_, name)| words().any(|it| it == *name));
        let ids = words().filter_map(|it| u64::from_str_radix(it, 16).ok().map(MemberId));
        Moment {
            at_ms: event.at.as_millisecond().unsigned_abs(),
            members: named.map(|(id, _)| *id).chain(ids).collect(),
            text: redactor.text(&text),
        }
    })
}

fn date(unix_ms: u64) -> String {
    time(unix_ms).strftime("%F %T").to_string()
}

fn clock(unix_ms: u64) -> String {
    time(unix_ms).strftime("%T").to_string()
}

fn time(unix_ms: u64) -> Timestamp {
    Timestamp::from_millisecond(unix_ms.cast_signed()).unwrap_or(Timestamp::MAX)
}

fn length(from_ms: u64, until_ms: u64) -> String {
    let seconds = until_ms.saturating_sub(from_ms).div_ceil(1_000);
    humantime::format_duration(Duration::from_secs(seconds)).to_string()
}

fn millis(micros: u64) -> String {
    format!("{:.1} ms", micros as f64 / 1_000.0)
}

#[cfg(test)]
mod page_test;

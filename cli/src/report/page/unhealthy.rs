//! The section about unhealthy members: when each was unhealthy, why, and with what outcome.

use std::cmp::Reverse;

use raftery_behaviour::Reason;
use raftery_diagnosis::{Level, MemberRow, describe_reason};

use super::format::{clock, date, heading, latency, length, list};
use super::timeline::Moment;
use crate::cluster::screen::Screen;
use crate::output::count;
use crate::report::dossier::Dossier;
use crate::report::story::{Cause, Change, Episode};

const EPISODES_MAX: usize = 20;
const CONSEQUENCES_MAX: usize = 10;
/// An episode lists the events of its member that occur within this time of it.
const CONSEQUENCE_MS: u64 = 5_000;

pub(super) fn show(dossier: &Dossier, moments: &[Moment], screen: &mut Screen) {
    heading("UNHEALTHY MEMBERS", screen);
    let Some((first_ms, last_ms)) = dossier.story.span() else {
        return screen.line("Unknown, because no member returned its ledger of scores.");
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
    let untold = Vec::from_iter(now(dossier).filter(|it| !is_told(it.id)));
    for member in &untold {
        let text = format!("{} The scores do not show this yet.", describe_now(member));
        screen.paragraph("", &text);
    }
    if episodes.is_empty() && untold.is_empty() {
        screen.line("None. Scores compare the members, so they do not reveal a problem that all members share.");
    }
    if omitted > 0 {
        screen.line(&format!(
            "Not shown: {}.",
            count(omitted as u64, "shorter episode")
        ));
    }
    for (member, windows) in dossier.story.distant() {
        let text = format!(
            "{} had higher network latency than the other members in {windows} scoring windows, and its latency was \
             no lower before. That is normal for a distant member. If it is nearby, look further back with --since.",
            dossier.name(member)
        );
        screen.paragraph("Note: ", &text);
    }
    screen.line(&format!(
        "The scores cover {} to {}.",
        date(first_ms),
        date(last_ms)
    ));
}

/// Returns the members that are unhealthy now.
pub(super) fn now(dossier: &Dossier) -> impl Iterator<Item = &MemberRow> {
    let all = dossier.overview.iter().flat_map(|it| &it.members);
    all.filter(|it| it.state.level == Level::Bad)
}

pub(super) fn describe_now(member: &MemberRow) -> String {
    let (name, state) = (&member.name, &member.state.title);
    format!(
        "{name} (member {}) is now in the state \"{state}\".",
        member.id
    )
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
    screen.paragraph("", &format!("{who}, score change {points}"));
    let is_cut = dossier
        .story
        .span()
        .is_some_and(|(first_ms, _)| from_ms < first_ms);
    let earlier = if is_cut { " or earlier" } else { "" };
    let when = format!(
        "{}{earlier} to {} ({})",
        date(from_ms),
        clock(until_ms),
        length(from_ms, until_ms)
    );
    screen.paragraph("  Period:  ", &when);
    let mut causes = Vec::from_iter(&episode.causes);
    causes.sort_by_key(|(_, cause)| Reverse(cause.windows));
    let why = causes.iter().map(|(reason, cause)| {
        format!(
            "{reason} in {}. {}.",
            count(cause.windows, "scoring window"),
            evidence(cause)
        )
    });
    list("  Reason:  ", why, screen);
    let start_ms = if is_cut { 0 } else { from_ms };
    let near = start_ms.saturating_sub(CONSEQUENCE_MS)..=until_ms + CONSEQUENCE_MS;
    let own = moments
        .iter()
        .filter(|it| near.contains(&it.at_ms) && it.members.contains(&member));
    let then = own
        .take(CONSEQUENCES_MAX)
        .map(|it| format!("{} {}", clock(it.at_ms), it.text));
    list(
        "  Outcome: ",
        then.chain([outcome(dossier, episode)]),
        screen,
    );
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
        (false, _, 0) => "It was still unhealthy when it was last scored.".to_owned(),
        (false, _, windows) => format!(
            "It has been healthy again for {}.",
            count(windows, "scoring window")
        ),
    }
}

fn evidence(cause: &Cause) -> String {
    let text = describe_reason(&cause.worst.reason, |id| format!("member {id}"));
    let growth = cause.growth.map(|(now, before)| [now, before].map(latency));
    match (growth, &cause.worst.reason) {
        (Some([now, before]), _) => {
            format!("A round trip took {now}, compared with {before} before")
        }
        (None, Reason::SlowLinks { .. }) => text + ". Check its network and its CPU",
        (None, _) => text,
    }
}

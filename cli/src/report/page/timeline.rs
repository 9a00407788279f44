//! The timeline: elections, outages, restarts, shedding, alarms, administrative actions and Kubernetes Events.

use raftery_behaviour::MemberId;

use super::format::{clock, date, heading, latency, length};
use super::requests;
use crate::cluster::findings;
use crate::cluster::screen::Screen;
use crate::output::count;
use crate::report::dossier::Dossier;
use crate::report::periods::{self, Alarm, Period};
use crate::report::redact::Redactor;
use crate::report::story::Change;

const MOMENTS_MAX: usize = 200;

/// A line of the timeline.
pub(super) struct Moment {
    pub(super) at_ms: u64,
    /// The members to whose episodes it may belong.
    pub(super) members: Vec<MemberId>,
    pub(super) text: String,
}

/// A gap in the ledger. The cluster had no leader then, or its leader could not commit.
pub(super) struct Outage {
    pub(super) period: Period,
    pub(super) is_lasting: bool,
    pub(super) text: String,
}

impl Moment {
    fn new(at_ms: u64, member: Option<MemberId>, text: String) -> Self {
        let members = member.into_iter().collect();
        Self {
            at_ms,
            members,
            text,
        }
    }
}

impl Outage {
    pub(super) fn length_ms(&self) -> u64 {
        self.period.until_ms - self.period.from_ms
    }
}

/// Returns all lines, the oldest first.
pub(super) fn moments(dossier: &Dossier, redactor: &Redactor) -> Vec<Moment> {
    let outages = outages(dossier).into_iter();
    let starts = starts(dossier).map(|(name, at_ms)| (at_ms, format!("{name} started.")));
    let actions = requests::actions(dossier).into_iter();
    let actions = actions.map(|(at_ms, text)| (at_ms, redactor.text(&text)));
    let plain = (outages.map(|it| (it.period.from_ms, format!("Outage: {}", it.text))))
        .chain(starts)
        .chain(actions);
    let mut moments = Vec::from_iter(plain.map(|(at_ms, text)| Moment::new(at_ms, None, text)));
    moments.extend(changes(dossier).chain(sheddings(dossier)));
    moments.extend(alarms(dossier).chain(events(dossier, redactor)));
    moments.sort_by_key(|moment| moment.at_ms);
    moments
}

pub(super) fn show(moments: &[Moment], screen: &mut Screen) {
    heading("TIMELINE", screen);
    let omitted = moments.len().saturating_sub(MOMENTS_MAX);
    if moments.is_empty() {
        screen.line("No events were recorded.");
    } else if omitted > 0 {
        let events = count(omitted as u64, "earlier event");
        screen.line(&format!("Not shown: {events}."));
    }
    for moment in &moments[omitted..] {
        screen.paragraph(&format!("{}  ", date(moment.at_ms)), &moment.text);
    }
}

pub(super) fn outages(dossier: &Dossier) -> Vec<Outage> {
    let ended = dossier.story.changes.iter().filter_map(|(at_ms, change)| {
        let Change::Outage { until_ms } = *change else {
            return None;
        };
        let (length, end) = (length(*at_ms, until_ms), clock(until_ms));
        Some(Outage {
            period: Period::new(*at_ms, until_ms),
            is_lasting: false,
            text: format!("The cluster had no working leader for up to {length}, until {end}."),
        })
    });
    ended.chain(lasting_outage(dossier)).collect()
}

fn lasting_outage(dossier: &Dossier) -> Option<Outage> {
    let (_, at_ms) = dossier.story.span()?;
    let has_leader = (dossier.overview.as_ref()).map(|it| findings::leader(it).is_some());
    let since = clock(at_ms);
    let text = match has_leader {
        Some(false) => format!(
            "The cluster still has no leader with a quorum. It last scored its members at {since}."
        ),
        _ if dossier.now_ms.saturating_sub(at_ms) <= dossier.story.pause_ms_max() => return None,
        _ => format!(
            "No leader has committed since {since}, unless the clock of this host is ahead of the leader's."
        ),
    };
    Some(Outage {
        period: Period::new(at_ms, dossier.now_ms),
        is_lasting: true,
        text,
    })
}

/// Returns the name and the start time of each member that has started during the period, but after the cluster.
pub(super) fn starts(dossier: &Dossier) -> impl Iterator<Item = (&str, u64)> {
    let first_ms = dossier.story.span().map_or(dossier.from_ms, |it| it.0);
    let members = dossier.overview.iter().flat_map(|it| &it.members);
    members.filter_map(move |member| {
        let uptime_ms = member.uptime_seconds?.saturating_mul(1_000);
        let at_ms = dossier.now_ms.checked_sub(uptime_ms)?;
        (at_ms > first_ms).then_some((&*member.name, at_ms))
    })
}

pub(super) fn alarm_name(dossier: &Dossier, alarm: &Alarm) -> String {
    match alarm.member {
        Some(id) => format!("The {} alarm of {}", alarm.kind, dossier.name(id)),
        None => format!("The {} alarm", alarm.kind),
    }
}

fn alarms(dossier: &Dossier) -> impl Iterator<Item = Moment> {
    periods::alarms(dossier).into_iter().flat_map(|alarm| {
        let (Period { from_ms, until_ms }, name) = (alarm.period, alarm_name(dossier, &alarm));
        let moment =
            |at_ms, what: &str| Moment::new(at_ms, alarm.member, format!("{name} {what}."));
        let cleared = format!("was cleared after {}", length(from_ms, until_ms));
        match alarm.is_active {
            true => vec![moment(from_ms, "was raised, and is still active")],
            false => vec![moment(from_ms, "was raised"), moment(until_ms, &cleared)],
        }
    })
}

fn changes(dossier: &Dossier) -> impl Iterator<Item = Moment> {
    let name = |id| dossier.name(id);
    let all = dossier.story.changes.iter();
    all.filter_map(move |(at_ms, change)| {
        let (member, text) = match *change {
            Change::HandOver { from, to } => (
                Some(from),
                format!("{} transferred leadership to {}.", name(from), name(to)),
            ),
            Change::Election { from, to } if from == to => (
                Some(from),
                format!("{} was elected leader again.", name(to)),
            ),
            Change::Election { from, to } => (
                Some(from),
                format!(
                    "{} was elected leader in place of {}.",
                    name(to),
                    name(from)
                ),
            ),
            Change::Joined(id) => (None, format!("{} joined the cluster.", name(id))),
            Change::Left(id) => (Some(id), format!("{} left the cluster.", name(id))),
            Change::Outage { .. } => return None,
        };
        Some(Moment::new(*at_ms, member, text))
    })
}

fn sheddings(dossier: &Dossier) -> impl Iterator<Item = Moment> {
    let all = (dossier.served.iter())
        .flat_map(|it| it.episodes.iter().map(|one| (MemberId(it.member), one)));
    all.filter(|(_, it)| it.until_unix_ms >= dossier.from_ms)
        .map(|(member, it)| {
            let why = match it.cause.filter(|cause| !cause.is_behind) {
                Some(cause) => format!(
                    "their latency was {}, compared with {} on the other members",
                    latency(cause.delay_micros),
                    latency(cause.usual_micros)
                ),
                None => "it lagged behind the leader".to_owned(),
            };
            let name = dossier.name(member);
            let length = length(it.from_unix_ms, it.until_unix_ms);
            let text = format!("{name} shed its clients for {length}, because {why}.");
            Moment::new(it.from_unix_ms, Some(member), text)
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

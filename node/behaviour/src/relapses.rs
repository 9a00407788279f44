//! Tells slowness from chance. Every disk and link is slow now and then. So a member's slowness must last, or be
//! far worse or far more frequent than that of the others.

use std::collections::BTreeMap;

use crate::judge::{append_micros, sync_micros};
use crate::observation::{MemberId, Observation};
use crate::recent::Recent;
use crate::verdict::{Reason, Verdict};

/// Episodes are counted in so many windows.
const WINDOWS: usize = 60;
/// Slowness recurs after so many episodes,
const EPISODES_MIN: f64 = 6.0;
/// and so many more for each one of the other members.
const EPISODES_PER_USUAL: f64 = 8.0;
/// The usual number is also averaged over so many windows.
const USUAL_WINDOWS: f64 = 1_800.0;
/// So many slow windows in a row are no chance, however noisy the others are.
pub(crate) const LASTING_WINDOWS: usize = 6;
/// Recurring slowness has ended after so many good windows.
const ENDED_WINDOWS: u32 = 12;

#[derive(Debug, Clone, Default)]
struct Member {
    /// Whether an episode began in each window.
    onsets: Recent<bool, WINDOWS>,
    /// The time that made it slow in each window, in microseconds; 0 if it wasn't.
    times: Recent<u64, WINDOWS>,
    /// The time of its syncs or acknowledgements in each window, whether that was slow or not.
    noise: Recent<u64, WINDOWS>,
    windows: f64,
    mean_episodes: f64,
    /// The reason of its last slow window, and the number of windows since then.
    last: Option<(Reason, u32)>,
}

/// Follows the members during one term.
#[derive(Debug, Clone, Default)]
pub(crate) struct Relapses(BTreeMap<MemberId, Member>);

impl Relapses {
    pub(crate) fn on_window(&mut self, seen: &[&Observation], verdicts: &[Verdict]) {
        self.0
            .retain(|id, _| seen.iter().any(|it| it.member == *id));
        for one in seen {
            let verdict =
                (verdicts.iter()).find(|it| it.member == one.member && slow_micros(it).is_some());
            let member = self.0.entry(one.member).or_default();
            member
                .noise
                .add(sync_micros(one).max(append_micros(one)).unwrap_or(0));
            member.times.add(verdict.and_then(slow_micros).unwrap_or(0));
            let reason = (verdict.filter(|it| it.points < 0)).map(|it| it.reason.clone());
            let begins = reason.is_some() && !matches!(member.last, Some((_, 0)));
            member.onsets.add(begins);
            member.windows = USUAL_WINDOWS.min(member.windows + 1.0);
            let episodes = f64::from(begins) * WINDOWS as f64;
            member.mean_episodes += (episodes - member.mean_episodes) / member.windows;
            let earlier = member.last.take().filter(|(_, age)| *age < ENDED_WINDOWS);
            let earlier = earlier.map(|(reason, age)| (reason, age + 1));
            member.last = reason.map(|reason| (reason, 0)).or(earlier);
        }
    }

    /// Returns true if the member's slowness in the last window is no chance.
    pub(crate) fn is_confirmed(&self, id: MemberId) -> bool {
        let lasts = |above: u64| {
            let times = self.0.get(&id).into_iter().flat_map(|it| it.times.iter());
            times.take_while(|micros| *micros > above).count()
        };
        lasts(self.chance_micros(id)) >= 2
            || lasts(0) >= LASTING_WINDOWS
            || self.recurring(id).is_some()
    }

    /// Returns the reason of the member's last slow window, if its slowness recurs.
    pub(crate) fn recurring(&self, id: MemberId) -> Option<&Reason> {
        let member = self.0.get(&id)?;
        let (reason, _) = member.last.as_ref()?;
        let usual = self.of_others(id, |it| it.mean_episodes.max(it.episodes()));
        let chance = self.chance_micros(id);
        let beyond_chance = member.times.iter().filter(|it| *it > chance).count();
        let episodes = member.episodes().min(beyond_chance as f64);
        (episodes >= EPISODES_MIN + EPISODES_PER_USUAL * usual).then_some(reason)
    }

    /// Returns the longest time that may be chance: twice the recent worst of the others.
    fn chance_micros(&self, id: MemberId) -> u64 {
        (self.of_others(id, |it| it.noise.iter().max().unwrap_or(0) as f64) * 2.0) as u64
    }

    /// Returns the higher middle value of the other members.
    fn of_others(&self, id: MemberId, value: impl Fn(&Member) -> f64) -> f64 {
        let others = self.0.iter().filter(|(other, _)| **other != id);
        let mut values = Vec::from_iter(others.map(|(_, it)| value(it)));
        values.sort_by(f64::total_cmp);
        values.get(values.len() / 2).copied().unwrap_or(0.0)
    }
}

impl Member {
    fn episodes(&self) -> f64 {
        self.onsets.iter().map(f64::from).sum()
    }
}

/// Returns the time in a verdict on slow syncs or acknowledgements.
pub(crate) fn slow_micros(verdict: &Verdict) -> Option<u64> {
    match verdict.reason {
        Reason::SlowDisk { sync_micros, .. } => Some(sync_micros),
        Reason::SlowAcknowledgements { append_micros, .. } => Some(append_micros),
        _ => None,
    }
}

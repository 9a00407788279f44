//! The samples of a member, and the episodes of shedding, failures and alarms. Each list has the oldest first.

use std::collections::{BTreeMap, VecDeque};

use raftery_proto::insight as pb;

use crate::journal::failures::merge;

/// Twelve hours, like the ledger.
const SAMPLES_MAX: usize = 21_600;
const _: () = assert!(SAMPLES_MAX * size_of::<pb::Sample>() <= 7 << 18, "1.75 MiB");
const ANSWER_SAMPLES_MAX: usize = 8_192;
const EPISODES_MAX: usize = 64;
const FAILURE_EPISODES_MAX: usize = 256;
/// Failures with the same error belong to one episode unless the pause between them is longer than this.
const FAILURE_PAUSE_MS_MAX: u64 = 10_000;
/// Twice the number of alarms that clients can raise.
const ALARM_EPISODES_MAX: usize = 128;
const FORMER_MEMBERS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct History {
    samples: VecDeque<pb::Sample>,
    episodes: VecDeque<pb::SheddingEpisode>,
    is_shedding: bool,
    failures: VecDeque<pb::Failures>,
    alarms: Vec<pb::AlarmEpisode>,
    names: BTreeMap<u64, String>,
    pub(super) former_members: VecDeque<pb::FormerMember>,
}

impl History {
    pub(super) fn add(
        &mut self,
        sample: pb::Sample,
        shedding: Option<pb::Shedding>,
        names: BTreeMap<u64, String>,
    ) {
        let now = sample.at_unix_ms;
        // The samples stay in order if the clock is set back.
        (self.samples).truncate(self.samples.partition_point(|it| it.at_unix_ms < now));
        push(&mut self.samples, sample, SAMPLES_MAX);
        match self.episodes.back_mut() {
            Some(episode) if self.is_shedding => episode.until_unix_ms = now,
            _ if shedding.is_some() => {
                let episode = pb::SheddingEpisode {
                    from_unix_ms: now,
                    until_unix_ms: now,
                    cause: shedding,
                };
                push(&mut self.episodes, episode, EPISODES_MAX);
            }
            _ => {}
        }
        self.is_shedding = shedding.is_some();
        for (id, name) in std::mem::replace(&mut self.names, names) {
            if !self.names.contains_key(&id) && !name.is_empty() {
                push(
                    &mut self.former_members,
                    pb::FormerMember { id, name },
                    FORMER_MEMBERS_MAX,
                );
            }
        }
    }

    pub(super) fn add_failures(&mut self, new: &pb::Failures) {
        let last = self.failures.iter_mut().rfind(|it| it.error == new.error);
        match last.filter(|it| new.from_unix_ms <= it.until_unix_ms + FAILURE_PAUSE_MS_MAX) {
            Some(episode) => merge(episode, new),
            None => push(&mut self.failures, new.clone(), FAILURE_EPISODES_MAX),
        }
    }

    /// Begins and ends episodes, so that exactly the `active` alarms have an open one.
    pub(super) fn set_alarms(&mut self, mut active: Vec<pb::Alarm>, now: u64) {
        for episode in (self.alarms.iter_mut()).filter(|it| it.until_unix_ms.is_none()) {
            match (active.iter()).position(|alarm| episode.alarm.as_ref() == Some(alarm)) {
                Some(index) => _ = active.remove(index),
                None => episode.until_unix_ms = Some(now.max(episode.from_unix_ms)),
            }
        }
        for alarm in active {
            if self.alarms.len() == ALARM_EPISODES_MAX {
                let ended = self.alarms.iter().position(|it| it.until_unix_ms.is_some());
                self.alarms.remove(ended.unwrap_or(0));
            }
            self.alarms.push(pb::AlarmEpisode {
                alarm: Some(alarm),
                from_unix_ms: now,
                until_unix_ms: None,
            });
        }
    }

    /// Returns what has ended after a time, or still lasts.
    pub(super) fn after(&self, member: u64, unix_ms: u64) -> pb::ServedResponse {
        let first = (self.samples).partition_point(|it| it.at_unix_ms <= unix_ms);
        let samples = self.samples.range(first..).take(ANSWER_SAMPLES_MAX);
        let episodes = self.episodes.iter().filter(|it| it.until_unix_ms > unix_ms);
        let failures = self.failures.iter().filter(|it| it.until_unix_ms > unix_ms);
        let alarms = self.alarms.iter();
        let alarms = alarms.filter(|it| it.until_unix_ms.is_none_or(|until| until > unix_ms));
        pb::ServedResponse {
            member,
            samples: samples.copied().collect(),
            episodes: episodes.copied().collect(),
            failures: failures.cloned().collect(),
            alarms: alarms.cloned().collect(),
        }
    }
}

fn push<T>(items: &mut VecDeque<T>, item: T, limit: usize) {
    if items.len() == limit {
        items.pop_front();
    } else if items.len() == items.capacity() {
        items.reserve_exact(items.len().min(limit - items.len()));
    }
    items.push_back(item);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_time_of_shedding_is_one_episode() {
        let mut history = History::default();
        for (at_unix_ms, sheds) in (1..).zip([false, true, true, false, false, true]) {
            let sample = pb::Sample {
                at_unix_ms,
                ..pb::Sample::default()
            };
            history.add(sample, sheds.then(pb::Shedding::default), BTreeMap::new());
        }
        let times = (history.episodes.iter()).map(|it| (it.from_unix_ms, it.until_unix_ms));
        assert_eq!(Vec::from_iter(times), [(2, 4), (6, 6)]);
    }

    #[test]
    fn a_long_pause_ends_an_episode_of_failures() {
        let mut history = History::default();
        for (error, second) in [("a", 1), ("b", 2), ("a", 11), ("a", 22)] {
            history.add_failures(&pb::Failures {
                from_unix_ms: second * 1_000,
                until_unix_ms: second * 1_000,
                count: 2,
                error: error.to_owned(),
            });
        }
        let counts = |after| {
            let failures = history.after(0, after).failures.into_iter();
            Vec::from_iter(failures.map(|it| format!("{} {}", it.error, it.count)))
        };
        assert_eq!(counts(0), ["a 4", "b 2", "a 2"]);
        assert_eq!(counts(2_000), ["a 4", "a 2"]);
    }

    #[test]
    fn a_flapping_alarm_does_not_displace_a_lasting_one() {
        let mut history = History::default();
        let alarm = |member| pb::Alarm {
            kind: "NOSPACE".to_owned(),
            member,
        };
        for now in 1..=1_000 {
            history.set_alarms((1..=1 + now % 2).map(alarm).collect(), now);
        }
        assert_eq!(history.alarms.len(), ALARM_EPISODES_MAX);
        let alarms = history.after(0, 998).alarms.into_iter();
        let times = Vec::from_iter(alarms.map(|it| (it.from_unix_ms, it.until_unix_ms)));
        assert_eq!(times, [(1, None), (999, Some(1_000))]);
    }
}

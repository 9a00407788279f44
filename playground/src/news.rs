//! Tells in the terminal what the cluster does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use raftery_console::Console;
use raftery_diagnosis::{Level, Overview};
use raftery_proto::insight::Verdict;

/// A member's trouble is over after so long without a bad verdict.
const CALM: Duration = Duration::from_secs(5);
/// A shorter interruption of writes, such as a leader transfer, is not announced.
const OUTAGE_MIN: Duration = Duration::from_secs(3);
/// Without points, these verdicts are the noise of any machine.
const NOISE: [&str; 3] = ["slow_disk", "slow_acknowledgements", "heartbeats_missed"];

#[derive(Default)]
pub(super) struct News {
    cluster: String,
    outage_since: Option<Instant>,
    /// The Raft index from which verdicts are new.
    next_index: u64,
    members: BTreeMap<String, Trouble>,
}

/// All that was told about a member since it was last well.
#[derive(Default)]
struct Trouble {
    reasons: BTreeSet<String>,
    last_seen: Option<Instant>,
    is_shedding: bool,
}

impl News {
    /// Returns a sentence for the cluster and for each member, if that has changed.
    pub(super) async fn since_last(&mut self, console: &Console, now: Instant) -> Vec<String> {
        let overview = console.overview();
        let is_writable = overview.writes.level == Level::Good;
        let cluster = format!("{}. {}", overview.writes.title, overview.writes.text);
        let mut news = Vec::from_iter(self.on_writes(is_writable, cluster, now));
        // Without a leader, nobody is judged.
        if !is_writable {
            return news;
        }
        for (index, verdict) in console.verdicts_from(self.next_index) {
            self.next_index = index + 1;
            if let Some(text) = self.on_verdict(&overview, &verdict, now) {
                news.push(text);
                news.extend(
                    console
                        .explain(index, &verdict)
                        .await
                        .map(|it| format!("  {it}")),
                );
            }
        }
        for row in &overview.members {
            let trouble = self.members.entry(row.name.clone()).or_default();
            let is_rewarded = row.verdict.as_ref().is_some_and(|(points, _)| *points > 0);
            let verdict = (is_rewarded && trouble.ends(now)).then(|| "is healthy again".to_owned());
            let shedding = row
                .is_shedding
                .filter(|it| *it != std::mem::replace(&mut trouble.is_shedding, *it));
            let shedding = shedding.map(|begins| match begins {
                true => format!("sheds clients. {}", row.state.text),
                false => "no longer sheds clients".to_owned(),
            });
            news.extend(
                (verdict.into_iter().chain(shedding)).map(|text| format!("{} {text}", row.name)),
            );
        }
        news
    }

    fn on_verdict(
        &mut self,
        overview: &Overview,
        verdict: &Verdict,
        now: Instant,
    ) -> Option<String> {
        let row = overview
            .members
            .iter()
            .find(|it| it.id.0 == verdict.member)?;
        let trouble = self.members.entry(row.name.clone()).or_default();
        let text = trouble.on_verdict(verdict.points, &verdict.reason, now)?;
        Some(format!("{} {text}", row.name))
    }

    /// Returns `text` if it is new, unless it describes an outage that has only just begun.
    fn on_writes(&mut self, is_writable: bool, text: String, now: Instant) -> Option<String> {
        self.outage_since = (!is_writable).then(|| self.outage_since.unwrap_or(now));
        let is_brief = self.outage_since.is_some_and(|at| now < at + OUTAGE_MIN);
        if is_brief || self.cluster == text {
            return None;
        }
        self.cluster.clone_from(&text);
        Some(text)
    }
}

impl Trouble {
    fn on_verdict(&mut self, points: i32, reason: &str, now: Instant) -> Option<String> {
        if points > 0 || (points == 0 && NOISE.contains(&reason)) {
            return None;
        }
        self.last_seen = Some(now);
        // A slow disk also delays acknowledgements.
        let is_explained = reason == "slow_acknowledgements" && self.reasons.contains("slow_disk");
        (!is_explained && self.reasons.insert(reason.to_owned())).then(|| match points {
            0.. => format!("gets a verdict without points: {reason}"),
            _ => format!("is penalised: {points} {reason}"),
        })
    }

    /// Returns true once, when the member has been calm for a while.
    fn ends(&mut self, now: Instant) -> bool {
        let has_ended = self.last_seen.take_if(|at| now >= *at + CALM).is_some();
        self.reasons.retain(|_| !has_ended);
        has_ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_outage_is_announced() {
        let (mut news, start) = (News::default(), Instant::now());
        let announced = [
            (0, true, "a leads"),
            (1, false, "a transfer"),
            (2, true, "b leads"),
            (5, false, "a pause"),
            (6, true, "b leads"),
            (7, false, "an outage"),
            (9, false, "an outage"),
            (10, false, "an outage"),
            (11, false, "an outage"),
            (12, true, "b leads"),
        ]
        .into_iter()
        .filter_map(|(second, is_writable, text)| {
            let now = start + Duration::from_secs(second);
            let text = news.on_writes(is_writable, text.to_owned(), now)?;
            Some(format!("{second}: {text}"))
        });
        assert_eq!(
            Vec::from_iter(announced),
            ["0: a leads", "2: b leads", "10: an outage", "12: b leads"]
        );
    }

    #[test]
    fn each_trouble_is_told_once() {
        let (mut trouble, start) = (Trouble::default(), Instant::now());
        let told = [
            (0, 1, "led"),
            (1, -10, "slow_disk"),
            (2, -5, "slow_acknowledgements"),
            (3, 1, "led"),
            (4, -9, "slow_disk"),
            (9, 1, "led"),
            (10, 1, "led"),
            (11, -8, "slow_disk"),
            (12, 0, "heartbeats_missed"),
            (12, 0, "link_down"),
            (13, 0, "link_down"),
        ]
        .map(|(second, points, reason)| {
            let now = start + Duration::from_secs(second);
            let ended = (points > 0 && trouble.ends(now)).then(|| "is healthy again".to_owned());
            trouble.on_verdict(points, reason, now).or(ended)
        });
        assert_eq!(
            Vec::from_iter(told.into_iter().flatten()),
            [
                "is penalised: -10 slow_disk",
                "is healthy again",
                "is penalised: -8 slow_disk",
                "gets a verdict without points: link_down"
            ]
        );
    }
}

//! Collects the [`Circumstances`] of a leader's windows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raftery_behaviour::{self as behaviour, Circumstances, Score, Situation};
use raftery_raft::{Entry, Instant, MemberId, Status};

use super::arrivals::Arrivals;
use crate::reports::{Service, micros};

/// A leader creates it when it is elected.
#[derive(Debug, Default)]
pub(super) struct Surroundings {
    pub(super) arrivals: Arrivals,
    /// The members whose present start has been counted as a restart.
    pub(super) restarted: BTreeSet<MemberId>,
    pub(super) scores: BTreeMap<behaviour::MemberId, Score>,
    pub(super) misses: BTreeSet<(behaviour::MemberId, behaviour::MemberId)>,
    services: BTreeMap<MemberId, Service>,
    bytes: u64,
    entry_bytes_max: u64,
    /// The number of the last regular heartbeat, and when the next is due.
    heartbeat: Option<(u64, Instant)>,
    /// By how much the two latest heartbeats of the window were late, the worse one first.
    lateness: [Duration; 2],
}

impl Surroundings {
    pub(super) fn on_service(&mut self, from: MemberId, service: Service) {
        // Two notes may arrive in one window.
        let lapse = service
            .lapse
            .or(self.services.get(&from).and_then(|it| it.lapse));
        self.services.insert(from, Service { lapse, ..service });
    }

    pub(super) fn on_appended(&mut self, entries: &[Entry]) {
        for bytes in entries.iter().map(|entry| entry.payload.len() as u64) {
            self.bytes += bytes;
            self.entry_bytes_max = self.entry_bytes_max.max(bytes);
        }
    }

    pub(super) fn on_heartbeat(&mut self, now: Instant, number: u64, interval: Duration) {
        let before = self.heartbeat.replace((number, now + interval));
        if let Some((_, due)) = before.filter(|(last, _)| *last != number) {
            let ([worst, second], late) = (self.lateness, now.since(due));
            self.lateness = [worst.max(late), second.max(worst.min(late))];
        }
    }

    /// Ends a window that `took` this long. `known` returns what this member knows of another one in any role.
    pub(super) fn end_window(
        &mut self,
        now: Instant,
        took: Duration,
        status: &Status,
        election_timeout: Duration,
        known: impl Fn(MemberId) -> Situation,
    ) -> Circumstances {
        self.services
            .retain(|id, _| status.membership.contains(*id));
        self.restarted.retain(|id| status.membership.contains(*id));
        let members = status.membership.members().map(|id| {
            let service = self.services.entry(id).or_default();
            let member = behaviour::MemberId(id.0);
            let situation = Situation {
                is_voter: status.membership.voters.contains(&id),
                excuse: self.arrivals.end_window(now, id, status, election_timeout),
                score: self.scores.get(&member).copied().unwrap_or_default(),
                load: service.load,
                wait_micros: service.wait_micros,
                timer_delay_micros: service.timer_delay_micros,
                lapse: service.lapse.take(),
                ..known(id)
            };
            (member, situation)
        });
        Circumstances {
            members: members.collect(),
            bytes_per_second: (std::mem::take(&mut self.bytes) as f64 / took.as_secs_f64()) as u64,
            entry_bytes_max: std::mem::take(&mut self.entry_bytes_max),
            own_lateness_micros: micros(std::mem::take(&mut self.lateness)[1]),
            misses: std::mem::take(&mut self.misses),
            has_first_rules: false,
        }
    }
}

//! The slowest requests of the last hour.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use raftery_proto::insight::SlowRequest;

const AGE_MAX: Duration = Duration::from_secs(3_600);
/// Each period has a list of its own, so that an old incident can't hide the requests that outlast it.
const PERIOD: Duration = Duration::from_secs(300);
/// The length of each list, and of the result.
const REQUESTS_MAX: usize = 50;

#[derive(Default)]
pub(super) struct Slowest {
    /// The oldest first.
    periods: VecDeque<Period>,
}

struct Period {
    end: Instant,
    /// The slowest first, each with the time at which it ended.
    requests: Vec<(Instant, SlowRequest)>,
}

impl Slowest {
    pub(super) fn add(&mut self, now: Instant, request: &SlowRequest) {
        let current = self.periods.pop_back_if(|period| now < period.end);
        let mut period = current.unwrap_or_else(|| Period {
            end: now + PERIOD,
            requests: Vec::new(),
        });
        let requests = &mut period.requests;
        let rank = requests.partition_point(|(_, it)| it.took_micros >= request.took_micros);
        if rank < REQUESTS_MAX {
            requests.truncate(REQUESTS_MAX - 1);
            requests.insert(rank, (now, request.clone()));
        }
        self.periods.retain(|period| now < period.end + AGE_MAX);
        self.periods.push_back(period);
    }

    /// Returns the slowest first.
    pub(super) fn list(&self, now: Instant) -> Vec<SlowRequest> {
        let all = self.periods.iter().flat_map(|period| &period.requests);
        let mut recent = Vec::from_iter(all.filter(|(ended, _)| now < *ended + AGE_MAX));
        recent.sort_by_key(|(_, request)| Reverse(request.took_micros));
        let slowest = recent.into_iter().take(REQUESTS_MAX);
        slowest.map(|(_, request)| request.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_incident_gives_way_to_later_requests() {
        let (mut slowest, start) = (Slowest::default(), Instant::now());
        let minute = |number: u64| start + Duration::from_secs(60 * number);
        let request = |took_micros| SlowRequest {
            took_micros,
            ..SlowRequest::default()
        };
        let times = |list: Vec<SlowRequest>| Vec::from_iter(list.iter().map(|it| it.took_micros));
        (100..200).for_each(|micros| slowest.add(minute(0), &request(micros)));
        slowest.add(minute(30), &request(7));
        assert_eq!(
            times(slowest.list(minute(59))),
            Vec::from_iter((150..200).rev())
        );
        assert_eq!(times(slowest.list(minute(60))), [7]);
        assert!(slowest.list(minute(90)).is_empty());
        (90..999).for_each(|number| slowest.add(minute(number), &request(1)));
        assert_eq!(slowest.periods.len(), 13);
    }
}

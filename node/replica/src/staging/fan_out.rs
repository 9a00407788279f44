//! Decides which members get the steps of a stage, and how long the slowest may hold up the others.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_proto::Failure;
use raftery_proto::peer::StageState;
use raftery_proto::peer::peer_client::PeerClient;
use raftery_raft::MemberId;
use raftery_store::WritePosition;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// A step waits at most so long for members beyond a quorum.
const EXTRA_WAIT_MAX: Duration = Duration::from_secs(5);
/// A member is left out once it has held up the steps for so long in total. The time grows with the data, as
/// the cost of the member's snapshot does.
const DELAY_MIN: Duration = Duration::from_secs(2);
const DELAY_MAX: Duration = Duration::from_secs(15);
const BYTES_PER_SECOND_OF_DELAY: u64 = 100_000_000;
/// Waiting for a member that takes a step at this rate is no delay. Equal disks also take turns in being the last.
const BYTES_PER_SECOND_MIN: f64 = 10e6;
/// The refusals of members that reach the sender, with the most final one first.
const TELLING_CODES: [Code; 6] = [
    Code::InvalidArgument,
    Code::OutOfRange,
    Code::FailedPrecondition,
    Code::DataLoss,
    Code::ResourceExhausted,
    Code::Aborted,
];

/// The members of the stage that was last opened through this member.
#[derive(Debug, Default)]
pub(crate) struct FanOut {
    pub(crate) clients: BTreeMap<MemberId, PeerClient<Channel>>,
    /// The last response of each member. After an error, it gets no more steps.
    states: BTreeMap<MemberId, Result<StageState, Status>>,
    delay: Duration,
    total_bytes: u64,
}

impl FanOut {
    pub(crate) fn for_import_of(total_bytes: u64) -> Self {
        Self {
            total_bytes,
            ..Self::default()
        }
    }

    pub(crate) fn is_left_out(&self, id: MemberId) -> bool {
        matches!(self.states.get(&id), Some(Err(_)))
    }

    /// Returns false if the member has the records up to `last`, or reads them itself.
    pub(crate) fn needs_records(&self, id: MemberId, last: Option<WritePosition>) -> bool {
        !matches!(self.states.get(&id), Some(Ok(it)) if it.is_self_fed || newest_of(it) >= last)
    }

    pub(crate) fn on_response(&mut self, id: MemberId, response: Result<StageState, Status>) {
        if !self.is_left_out(id) {
            self.states.insert(id, response);
        }
    }

    /// Returns how long to wait for the other members, after a quorum `took` so long for a step of this size.
    pub(crate) fn extra_wait(&mut self, bytes: usize, took: Duration) -> Duration {
        let free = took + Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND_MIN);
        self.delay = self.delay.saturating_sub(free);
        let allowed = DELAY_MIN + Duration::from_secs(self.total_bytes / BYTES_PER_SECOND_OF_DELAY);
        (allowed.min(DELAY_MAX) + free)
            .saturating_sub(self.delay)
            .min(EXTRA_WAIT_MAX)
    }

    pub(crate) fn on_waited(&mut self, time: Duration) {
        self.delay += time;
    }

    /// Explains why too few members have taken a step.
    pub(crate) fn failure(&self) -> Status {
        let errors = (self.states.iter()).filter_map(|(id, it)| Some((id, it.as_ref().err()?)));
        let rank = |status: &Status| TELLING_CODES.iter().position(|it| *it == status.code());
        let Some((id, status)) = errors.min_by_key(|(_, it)| rank(it).unwrap_or(usize::MAX)) else {
            return Status::unavailable("too few members can stage the data");
        };
        let code = rank(status).map_or(Code::Unavailable, |_| status.code());
        let named = Status::new(code, format!("member {id}: {}", status.message()));
        match Failure::of(status) {
            failure @ (Failure::DiskFull | Failure::ImportExceedsMemory) => failure.mark(named),
            _ => named,
        }
    }
}

pub(crate) fn newest_of(state: &StageState) -> Option<WritePosition> {
    (state.revision > 0).then_some((state.revision, state.sub))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the time that a member costs the others before it is left out; `None` if it stays.
    fn cost_of(quorum_ms: u64, member_ms: u64) -> Option<Duration> {
        let (mut fan_out, mut cost) = (FanOut::for_import_of(40 << 30), Duration::ZERO);
        let late = Duration::from_millis(member_ms - quorum_ms);
        for _ in 0..20_000 {
            let allowed = fan_out.extra_wait(2 << 20, Duration::from_millis(quorum_ms));
            cost += late.min(allowed);
            if late > allowed {
                return Some(cost);
            }
            fan_out.on_waited(late);
        }
        None
    }

    #[test]
    fn only_a_far_slower_member_is_left_out() {
        assert_eq!(cost_of(1, 60), None, "a busy volume");
        assert_eq!(cost_of(2_000, 3_500), None, "all links are slow");
        assert_eq!(cost_of(10, 1_000_000), Some(EXTRA_WAIT_MAX));
        assert!(cost_of(10, 1_000).unwrap() < 2 * DELAY_MAX);
        assert_eq!(
            FanOut::for_import_of(30 << 20).extra_wait(0, Duration::ZERO),
            DELAY_MIN
        );
    }

    #[test]
    fn a_full_disk_explains_more_than_a_broken_connection() {
        let mut fan_out = FanOut::default();
        fan_out.on_response(MemberId(1), Err(Status::unimplemented("proxy")));
        assert_eq!(fan_out.failure().code(), Code::Unavailable);
        fan_out.on_response(MemberId(2), Err(Status::resource_exhausted("full")));
        fan_out.on_response(MemberId(2), Ok(StageState::default()));
        assert_eq!(fan_out.failure().code(), Code::ResourceExhausted);
        assert!(fan_out.failure().message().ends_with("2: full"));
    }
}

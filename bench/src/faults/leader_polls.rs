//! Polls every member for its view of the current leader.

use std::cell::{Ref, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::JoinSet;

use super::observed_leaders::ObservedLeaders;
use crate::wire::Connection;

/// The resolution of the time at which a new leader is seen.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time limit for a member's answer to a poll. A member that doesn't answer in time counts as
/// unavailable.
const POLL_TIMEOUT: Duration = Duration::from_millis(200);

/// The leader that a member reported in its latest answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LeaderReport {
    /// ID of the reporting member.
    pub(crate) member: u64,
    /// ID of the leader that the member knows, or 0 if it knows none.
    pub(crate) leader: u64,
    /// The member's current term.
    pub(crate) term: u64,
}

/// Continuously asks all members for the current leader, until it is dropped.
pub(crate) struct LeaderWatcher {
    seen: Rc<RefCell<ObservedReports>>,
    _tasks: JoinSet<()>,
}

#[derive(Default)]
struct ObservedReports {
    views: Vec<Option<LeaderReport>>,
    leaders: ObservedLeaders,
}

impl LeaderWatcher {
    /// Starts polling. Times count from `began`.
    pub(crate) fn start(endpoints: &[String], began: Instant) -> Self {
        let seen = Rc::new(RefCell::new(ObservedReports {
            views: vec![None; endpoints.len()],
            leaders: ObservedLeaders::default(),
        }));
        let mut tasks = JoinSet::new();
        for (index, endpoint) in endpoints.iter().enumerate() {
            tasks.spawn_local(poll_member(
                Rc::clone(&seen),
                index,
                endpoint.clone(),
                began,
            ));
        }
        Self {
            seen,
            _tasks: tasks,
        }
    }

    /// The leaders observed so far.
    pub(crate) fn leaders(&self) -> Ref<'_, ObservedLeaders> {
        Ref::map(self.seen.borrow(), |seen| &seen.leaders)
    }

    /// Returns the latest report of each member, in the order of the endpoints. `None` means that
    /// the member doesn't answer.
    pub(crate) fn latest_reports(&self) -> Vec<Option<LeaderReport>> {
        self.seen.borrow().views.clone()
    }

    /// Returns the index of the leader if all members answer and agree on it.
    pub(crate) fn agreed_leader(&self) -> Option<usize> {
        agreed_leader(&self.seen.borrow().views)
    }
}

fn agreed_leader(views: &[Option<LeaderReport>]) -> Option<usize> {
    let all: Option<Vec<LeaderReport>> = views.iter().copied().collect();
    let all = all?;
    let first = all.first()?;
    let agree = |view: &LeaderReport| (view.leader, view.term) == (first.leader, first.term);
    let leads = |view: &LeaderReport| view.member == first.leader;
    all.iter().all(agree).then(|| all.iter().position(leads))?
}

async fn poll_member(
    seen: Rc<RefCell<ObservedReports>>,
    index: usize,
    endpoint: String,
    began: Instant,
) {
    let mut connection = None;
    let mut last = (None, Duration::ZERO);
    loop {
        let answer = tokio::time::timeout(
            POLL_TIMEOUT,
            request_leader_report(&mut connection, &endpoint),
        )
        .await;
        let view = answer.ok().and_then(Result::ok);
        if view != last.0 {
            last = (view, began.elapsed());
        } else if let Some(view) = view.filter(|view| view.leader != 0) {
            // Record a leader only after two equal reports: during an election, etcd may report the
            // new term together with the previous term's leader.
            let mut seen = seen.borrow_mut();
            seen.leaders.record_report(view.term, view.leader, last.1);
        }
        seen.borrow_mut().views[index] = view;
        if view.is_none() {
            connection = None;
        }
        tokio::time::sleep(LEADER_POLL_INTERVAL).await;
    }
}

async fn request_leader_report(
    connection: &mut Option<Connection>,
    endpoint: &str,
) -> Result<LeaderReport> {
    let open = match connection {
        Some(open) => open,
        None => connection.insert(Connection::open(endpoint, None).await?),
    };
    let status = open.status().await?;
    let header = status.header.unwrap_or_default();
    Ok(LeaderReport {
        member: header.member_id,
        leader: status.leader,
        term: status.raft_term,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(member: u64, leader: u64, term: u64) -> Option<LeaderReport> {
        Some(LeaderReport {
            member,
            leader,
            term,
        })
    }

    #[test]
    fn members_agree_if_all_name_the_same_leader_in_the_same_term() {
        assert_eq!(
            agreed_leader(&[view(7, 8, 2), view(8, 8, 2), view(9, 8, 2)]),
            Some(1)
        );
        assert_eq!(
            agreed_leader(&[view(7, 8, 2), view(8, 8, 3), view(9, 8, 2)]),
            None
        );
        assert_eq!(agreed_leader(&[view(7, 8, 2), None, view(9, 8, 2)]), None);
        assert_eq!(
            agreed_leader(&[view(7, 0, 2), view(8, 0, 2), view(9, 0, 2)]),
            None
        );
    }
}

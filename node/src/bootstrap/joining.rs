//! The first start with `--initial-cluster-state=existing`.

use std::time::{Duration, Instant};

use raftery_replica::log_limit::LogLimit;
use tracing::{info, warn};

use super::calls::{Calls, Joined};
use super::first_log::FirstLog;
use super::plan::Plan;
use crate::error::RunError;

/// Pause between two rounds of requests to all peers.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// The same while this node isn't added. Each such request costs the cluster a log entry.
const NOT_ADDED_PAUSE: Duration = Duration::from_millis(500);
/// Blank peers that bootstrap a cluster without this node need less time than this.
const BOOTSTRAP_PATIENCE: Duration = Duration::from_secs(5);

/// Asks the other members of the plan in turn, until one of them accepts or refuses this disk.
pub(super) async fn join(plan: &Plan, place: usize, calls: &Calls) -> Result<FirstLog, RunError> {
    let others = plan.members.iter().enumerate();
    let others = others.filter(|(other, _)| *other != place);
    let urls: Vec<&String> = others.flat_map(|(_, member)| &member.urls).collect();
    let log_limit = LogLimit::default();
    let mut only_blank_since = None;
    loop {
        let mut pause = ROUND_PAUSE;
        let (mut blank, mut has_found_member) = (Vec::new(), false);
        for &url in &urls {
            match calls.join(url).await {
                Joined::As(identity) => return Ok(FirstLog::empty(identity)),
                Joined::Refused(reason) => {
                    let url = url.clone();
                    return Err(RunError::JoinRefused { url, reason });
                }
                Joined::NotAdded(reason) => {
                    (pause, has_found_member) = (NOT_ADDED_PAUSE, true);
                    if log_limit.allows(&reason) {
                        warn!(
                            url,
                            reason,
                            "cannot join: no member has this node's peer URLs, neither as text nor by \
                             their addresses. Compare them with `etcdctl member list`; will retry"
                        );
                    }
                }
                Joined::Blank => blank.push(url),
                Joined::NotYet => has_found_member = true,
                Joined::Unreachable => {}
            }
        }
        if has_found_member || (blank.is_empty() && !urls.is_empty()) {
            only_blank_since = None;
        } else if only_blank_since.get_or_insert_with(Instant::now).elapsed() > BOOTSTRAP_PATIENCE
            && log_limit.allows("blank")
        {
            warn!(
                empty_peers = ?blank,
                "cannot join: no reachable peer belongs to a cluster, and --initial-cluster-state=existing never \
                 bootstraps one. If members with data exist, start them. To bootstrap a new cluster, for example for \
                 a restore, restart all members with --initial-cluster-state=new; will retry"
            );
        }
        if log_limit.allows("waiting") {
            info!(peers = ?urls, "waiting for a member that accepts this node");
        }
        tokio::time::sleep(pause).await;
    }
}

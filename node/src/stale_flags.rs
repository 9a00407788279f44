//! Notices about flags that disagree with a member's data. A member without the operator raises them.

use std::time::{Duration, Instant};

use raftery_config::{BUMP_FLAG, ClusterStart, NodeConfig, Remedy, shell_path};
use raftery_raft::Membership;
use raftery_replica::FORCED_LINEAGE_FILE;
use raftery_replica::data::set_aside;
use raftery_replica::handle::Handle;
use raftery_replica::transport::PeerConnector;
use tokio::time::sleep;

use crate::roster::Roster;

const CHECK_PERIOD: Duration = Duration::from_secs(1);
/// After so many election timeouts without a leader, the quorum may be lost.
const LEADERLESS_TIMEOUTS: u32 = 3;
/// A quorum that is running gets this much longer to elect a leader. It waits for the other members after a start.
const ELECTION_PATIENCE: Duration = Duration::from_secs(10);

const STRANGERS: &str = "--initial-cluster lists members that this cluster never had";
const ALREADY_FORCED: &str = "--force-new-cluster was already applied, and there is no leader";

/// Raises and withdraws the notices as long as the member runs.
pub(crate) async fn watch(handle: Handle, connector: PeerConnector) {
    tokio::join!(
        watch_initial_cluster(&handle),
        watch_forced_quorum(&handle, &connector)
    );
}

async fn watch_initial_cluster(handle: &Handle) {
    let ClusterStart::Static {
        initial_cluster, ..
    } = &handle.config().start
    else {
        return;
    };
    let listed = initial_cluster.len();
    loop {
        sleep(CHECK_PERIOD).await;
        // The counted members only ever become more.
        if (handle.status()).is_none_or(|it| !lists_strangers(listed, &it.membership)) {
            break;
        }
        // A new member knows all members only once it has caught up.
        if !handle.has_leader() || handle.linearizable_barrier().await.is_err() {
            continue;
        }
        // The flags may date from the cluster whose data was imported.
        if handle.imports().import_progress().await.is_some() {
            break;
        }
        let status = handle.current_status().await;
        if status.is_some_and(|it| lists_strangers(listed, &it.membership)) {
            let text = describe_strangers(handle.config(), listed, &Roster::of(handle));
            handle.view().raise_notice(STRANGERS, text);
        }
    }
    handle.view().withdraw_notice(STRANGERS);
}

/// Names and URLs change, and those of removed members are not kept. So only the number of members is proof.
fn lists_strangers(listed: usize, membership: &Membership) -> bool {
    listed > membership.members().count() + membership.removed.len()
}

fn describe_strangers(config: &NodeConfig, listed: usize, roster: &Roster) -> String {
    let names = Vec::from_iter(roster.members.iter().map(|it| it.name.as_str())).join(", ");
    let remedy = Remedy::to("set this member's data aside and begin again at revision 1");
    let remedy = set_aside::add_steps_to_empty(remedy.stop([&config.name]), &config.data_dir);
    format!(
        "The flag lists {listed} members, but a member with data ignores it, and this cluster consists of {names}. \
         The other nodes may run separate clusters with different data. If the list is wrong, correct it. If the nodes \
         are meant to form one cluster, empty each one whose data you do not need. {}",
        remedy.start([&config.name])
    )
}

async fn watch_forced_quorum(handle: &Handle, connector: &PeerConnector) {
    let config = handle.config();
    if !config.force_new_cluster {
        return;
    }
    let patience = config.election_timeout * LEADERLESS_TIMEOUTS;
    let mut had_leader_at = Instant::now();
    loop {
        sleep(CHECK_PERIOD).await;
        if handle.has_leader() {
            had_leader_at = Instant::now();
            handle.view().withdraw_notice(ALREADY_FORCED);
        }
        let (waited, mut roster) = (had_leader_at.elapsed(), Roster::of(handle));
        if waited <= patience || roster.others().is_empty() {
            continue;
        }
        roster.find_running(connector).await;
        let is_stuck = !roster.has_running_quorum() || waited > patience + ELECTION_PATIENCE;
        if is_stuck && !handle.has_leader() {
            let text = describe_forcing_again(config, &roster, handle.header().revision);
            handle.view().raise_notice(ALREADY_FORCED, text);
        }
    }
}

fn describe_forcing_again(config: &NodeConfig, roster: &Roster, revision: i64) -> String {
    let mut sentences = vec![
        "The flag has an effect only once, so that a forgotten flag never splits a cluster."
            .to_owned(),
    ];
    let stopped = roster.stopped_voters();
    if !stopped.is_empty() {
        let restart = Remedy::to("regain the quorum without a loss").start(stopped);
        sentences.push(restart.to_string());
    }
    let (name, file) = (&config.name, config.data_dir.join(FORCED_LINEAGE_FILE));
    let goal = format!(
        "remove all other members again, which may lose the writes after revision {revision}"
    );
    let again = Remedy::to(goal)
        .stop([name])
        .run(format!("rm {}", shell_path(&file)))
        .start_with(name, format!("--force-new-cluster {BUMP_FLAG}"));
    sentences.push(again.to_string());
    sentences.join(" ")
}

#[cfg(test)]
mod tests {
    use raftery_raft::MemberId;

    use super::*;

    fn config() -> NodeConfig {
        NodeConfig {
            name: "m1".to_owned(),
            data_dir: "/data".into(),
            ..NodeConfig::default()
        }
    }

    #[test]
    fn removed_members_in_the_flags_are_no_strangers() {
        let shrunk = Membership {
            voters: [MemberId(1)].into(),
            removed: [2, 3].map(MemberId).into(),
            ..Membership::default()
        };
        assert!(!lists_strangers(3, &shrunk) && lists_strangers(4, &shrunk));
    }

    #[test]
    fn starting_the_others_comes_before_forcing_again() {
        let text = describe_forcing_again(&config(), &Roster::of_size(3, &[1]), 9);
        let expected = "without a loss: (1) start m2, m3. To remove all other members again, which may lose the writes \
                        after revision 9: (1) stop m1; (2) run `rm /data/forced-lineage`; (3) start m1 with \
                        `--force-new-cluster --bump-revision=1000000000`.";
        assert!(text.ends_with(expected), "{text}");
    }
}

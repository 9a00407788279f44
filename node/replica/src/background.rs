//! Background work of a member. After a start, each member publishes its name and client URLs. While it
//! lacks space, it reports that, so that every member lists the alarm NOSPACE. The leader also promotes
//! learners that have caught up, if they were added as voters, and raises the cluster version once all
//! members consent to a newer one.

pub(crate) mod auto_compaction;
pub(crate) mod cluster_version;
pub(crate) mod lease_expiry;
pub(crate) mod memory_limits;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raftery_config::NodeConfig;
use raftery_raft::ConfChange;
use raftery_state::command::Command;
use raftery_state::{SpaceAlarm, SpaceUsage, learners_to_promote};
use tokio::sync::watch;
use tracing::{debug, info};

use crate::availability::Availability;
use crate::clock;
use crate::data::volume;
use crate::running::RunningMember;
use crate::shared_status::SharedStatus;

/// How often the leader checks whether there is background work.
const LEADER_WORK_PERIOD: Duration = Duration::from_millis(500);
const SPACE_CHECK_PERIOD: Duration = Duration::from_millis(250);
/// How often the free space of the volume is measured for the status.
const VOLUME_CHECK_PERIOD: Duration = Duration::from_secs(1);
/// After so many election timeouts without a leader, streams whose clients need one end, as in etcd.
const LEADERLESS_TIMEOUTS: u32 = 3;
/// How long to wait before publishing this member's name and client URLs is tried again.
const PUBLISH_RETRY_AFTER: Duration = Duration::from_millis(50);

/// Publishes this member's name and client URLs, then logs that clients are served. Programs that wait
/// for this log line can rely on finding the member in the member list, and on its having caught up.
/// Returns false if the node stops before.
pub(crate) async fn publish_until_open(running: Arc<RunningMember>, config: NodeConfig) -> bool {
    let mut status = running.driver.status.clone();
    loop {
        let leads = status.wait_for(|status| status.leader.is_some());
        if leads.await.is_err() {
            return false; // The node is stopping.
        }
        if publish_member(&running, &config).await && running.shared.is_open() {
            break;
        }
        tokio::time::sleep(PUBLISH_RETRY_AFTER).await;
    }
    let is_serving = |now| now == Availability::Serving;
    running.shared.wait_for_availability(is_serving).await;
    info!("ready to serve client requests");
    true
}

/// Reports whether this member has space for more data, until the driver has ended.
pub(crate) async fn report_space(running: Arc<RunningMember>) {
    let mut ticks = tokio::time::interval(SPACE_CHECK_PERIOD);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let shared = &running.shared;
    let mut alarm = SpaceAlarm::new(
        clock::now(),
        running.me.id,
        running.quota(),
        running.request_timeout,
    );
    loop {
        ticks.tick().await;
        if running.driver.inputs.is_closed() {
            return;
        }
        alarm.set_quota(running.quota());
        let usage = SpaceUsage {
            bytes: shared.logical_bytes(),
            live_bytes: shared.live_bytes(),
            refuses_new_data: shared.refuses_new_data(),
            alarms: &shared.alarms(),
        };
        let Some(report) = alarm.check(clock::now(), usage) else {
            continue;
        };
        match running.proposer.replicate(&report).await {
            Ok(_) => alarm.on_reported(),
            Err(error) => {
                debug!(%error, ?report, "cannot report this member's disk space to the cluster yet; will retry");
            }
        }
    }
}

/// Measures the volume of `data_dir` regularly, so that no request for the status waits for the disk.
pub(crate) async fn measure_volume(shared: Arc<SharedStatus>, data_dir: PathBuf) {
    loop {
        let dir = data_dir.clone();
        let measured = tokio::task::spawn_blocking(move || volume::measure(&dir));
        shared.set_volume(measured.await.unwrap_or_default());
        tokio::time::sleep(VOLUME_CHECK_PERIOD).await;
    }
}

/// Publishes whether this member has known no leader for some election timeouts.
pub(crate) async fn observe_leader(
    shared: Arc<SharedStatus>,
    election_timeout: Duration,
    is_leaderless: watch::Sender<bool>,
) {
    let mut leaderless_timeouts = 0;
    loop {
        tokio::time::sleep(election_timeout).await;
        leaderless_timeouts = match shared.leader() {
            Some(_) => 0,
            None => leaderless_timeouts + 1,
        };
        is_leaderless.send_if_modified(|published| {
            let before = *published;
            *published = leaderless_timeouts >= LEADERLESS_TIMEOUTS;
            *published != before
        });
    }
}

/// Does the leader's background work until the driver has ended.
pub(crate) async fn run_leader_work(running: Arc<RunningMember>) {
    tokio::join!(
        cluster_version::raise_first(&running),
        cluster_version::save_trial_clock(&running),
        repeat_leader_work(&running)
    );
}

async fn repeat_leader_work(running: &RunningMember) {
    let mut ticks = tokio::time::interval(LEADER_WORK_PERIOD);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if running.driver.inputs.is_closed() {
            return;
        }
        promote_learners(running).await;
        cluster_version::raise(running);
    }
}

/// Publishes this member's name and client URLs, unless the state contains them already. Returns true if
/// it does.
async fn publish_member(running: &RunningMember, config: &NodeConfig) -> bool {
    let id = running.me.id;
    let is_known = {
        let state = running.read_state().await;
        let Some(record) = state.cluster.members.get(&id) else {
            return false; // This new member hasn't received the entry that added it.
        };
        record.name == config.name && record.client_urls == config.advertise_client_urls
    };
    if is_known {
        return true;
    }
    let command = Command::Publish {
        id: id.0,
        name: config.name.clone(),
        client_urls: config.advertise_client_urls.clone(),
    };
    match running.proposer.replicate(&command).await {
        Ok(_) => {
            info!(name = config.name, "published name and client URLs");
            true
        }
        Err(error) => {
            debug!(%error, "cannot publish name and client URLs yet; will retry");
            false
        }
    }
}

async fn promote_learners(running: &RunningMember) {
    if !running.is_leader() {
        return;
    }
    let membership = running.driver.status.borrow().membership.clone();
    let learners = learners_to_promote(&membership, &running.shared.members().borrow());
    for id in learners {
        match running
            .propose_membership_change(ConfChange::Promote { id }, None)
            .await
        {
            Ok(_) => info!(member = %id, "promoted the learner to voter: it has caught up"),
            Err(error) => {
                debug!(member = %id, %error, "cannot promote the learner yet; will retry");
            }
        }
    }
}

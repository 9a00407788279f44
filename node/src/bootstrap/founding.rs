//! The first start with `--initial-cluster-state=new`: the network and the disk around an [`Agreement`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftery_api::BootstrapInfo;
use raftery_config::NodeConfig;
use raftery_fs::RealFs;
use raftery_proto::peer as proto;
use raftery_replica::log_limit::LogLimit;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};

use super::agreement::{Agreement, Answer, Next, Stance};
use super::beginning::{Beginning, describe};
use super::calls::{Calls, Connection, Joined};
use super::codec;
use super::first_log::FirstLog;
use super::plan::{Founders, Plan};
use super::record::Record;
use crate::error::RunError;

/// Pause between two requests to a peer while a ballot is likely to be under way.
const BUSY_PAUSE: Duration = Duration::from_millis(3);
/// The same once this node's stance hasn't changed for [`BUSY_TIME`].
const IDLE_PAUSE: Duration = Duration::from_millis(25);
const BUSY_TIME: Duration = Duration::from_secs(1);

/// The end of a call to one peer. Each peer has one call at a time, so none waits for a silent one.
enum CallEnd {
    Asked(Option<Box<(Connection, proto::GetBootstrapInfoResponse)>>),
    Joined { url: String, joined: Joined },
}

struct Founding<'a> {
    plan: &'a Plan,
    agreement: Agreement,
    began: Instant,
    calls: Arc<Calls>,
    /// The running calls, each with the place of its peer.
    running: JoinSet<(usize, CallEnd)>,
    log_limit: LogLimit,
}

/// Runs until this disk is a founder or has joined as a latecomer. Returns its log.
pub(super) async fn found(
    config: &NodeConfig,
    incarnation: u64,
    (plan, place): (&Plan, usize),
    calls: Calls,
    info: &BootstrapInfo,
) -> Result<FirstLog, RunError> {
    let dir = &config.data_dir;
    let mut record = Record::load(&RealFs, dir, incarnation).map_err(RunError::DataDir)?;
    if !record.is_empty() {
        record.write(&RealFs, dir).map_err(RunError::DataDir)?;
    }
    let stance = record.stance(plan, place);
    let mut founding = Founding {
        plan,
        agreement: Agreement::new(Duration::ZERO, plan.clone(), place, incarnation, stance),
        began: Instant::now(),
        calls: Arc::new(calls),
        running: JoinSet::new(),
        log_limit: LogLimit::default(),
    };
    for peer in (0..plan.size()).filter(|peer| *peer != place) {
        founding.ask(peer, None, Duration::ZERO);
    }
    let mut ended = None;
    loop {
        let stance = founding.agreement.stance();
        let saved = record.save(&RealFs, dir, (plan, place), stance);
        saved.map_err(RunError::DataDir)?;
        info.publish(
            &plan.token,
            codec::encode(plan.fingerprint(), place, stance),
        );
        if let Stance::Founds(founders) = stance {
            return Ok(founders_log(plan, place, founders));
        }
        if let Some(ended) = ended {
            return ended;
        }
        founding.log_waiting(config);
        let Some(call) = founding.running.join_next().await else {
            return std::future::pending().await; // Unreachable: a node that is alone founds at once.
        };
        let (peer, end) = call?;
        ended = founding.on_call_end(peer, end).transpose();
    }
}

impl Founding<'_> {
    /// Returns the log of a latecomer that has joined. Otherwise starts the next call to the peer.
    fn on_call_end(&mut self, peer: usize, end: CallEnd) -> Result<Option<FirstLog>, RunError> {
        match end {
            CallEnd::Asked(answered) => self.on_answer(peer, answered.map(|boxed| *boxed))?,
            CallEnd::Joined { url, joined } => match joined {
                Joined::As(identity) => {
                    let cluster = format!("{:x}", identity.cluster_id);
                    info!(
                        cluster,
                        "joining the cluster that the peers have bootstrapped"
                    );
                    return Ok(Some(FirstLog::empty(identity)));
                }
                Joined::NotAdded(reason) | Joined::Refused(reason) => {
                    return Err(RunError::JoinRefused { url, reason });
                }
                Joined::Blank | Joined::Unreachable | Joined::NotYet => {
                    self.ask(peer, None, IDLE_PAUSE);
                }
            },
        }
        Ok(None)
    }

    fn on_answer(
        &mut self,
        peer: usize,
        answered: Option<(Connection, proto::GetBootstrapInfoResponse)>,
    ) -> Result<(), RunError> {
        let now = self.began.elapsed();
        let Some((connection, answer)) = answered else {
            self.agreement.on_answer(now, peer, Answer::None);
            self.ask(peer, None, self.pause());
            return Ok(());
        };
        let url = connection.url.clone();
        let answer = codec::decode(self.plan, peer, answer).unwrap_or_else(|reason| {
            if self.log_limit.allows(&format!("{url} {reason}")) {
                warn!(url, %reason, "cannot bootstrap a cluster with this peer; will retry");
            }
            reason.answer()
        });
        match self.agreement.on_answer(now, peer, answer) {
            Next::AskAgain => self.ask(peer, Some(connection), self.pause()),
            Next::Join => {
                let calls = Arc::clone(&self.calls);
                self.running.spawn(async move {
                    let joined = calls.join(&url).await;
                    (peer, CallEnd::Joined { url, joined })
                });
            }
            Next::GiveUp { cluster_id } => return Err(RunError::DiskReplaced { url, cluster_id }),
        }
        Ok(())
    }

    fn ask(&mut self, peer: usize, open: Option<Connection>, pause: Duration) {
        let (calls, urls) = (
            Arc::clone(&self.calls),
            self.plan.members[peer].urls.clone(),
        );
        self.running.spawn(async move {
            sleep(pause).await;
            (
                peer,
                CallEnd::Asked(calls.ask(&urls, open).await.map(Box::new)),
            )
        });
    }

    fn pause(&self) -> Duration {
        let is_busy = self.began.elapsed() < self.agreement.changed_at() + BUSY_TIME;
        if is_busy { BUSY_PAUSE } else { IDLE_PAUSE }
    }

    fn log_waiting(&self, config: &NodeConfig) {
        if self.began.elapsed() < BUSY_TIME {
            return;
        }
        let missing = self.agreement.missing();
        let missing: Vec<_> = missing.map(|at| &self.plan.members[at].name).collect();
        let dir = config.data_dir.display();
        let peers = self.agreement.committed_elsewhere();
        let peers: Vec<_> = peers.map(|at| &self.plan.members[at].name).collect();
        let with_data = self.agreement.peers_with_data();
        let with_data: Vec<_> = with_data.map(|at| &self.plan.members[at].name).collect();
        match self.agreement.stance() {
            Stance::Voting(_) if !with_data.is_empty() => {
                if self.log_limit.allows("data") {
                    warn!(
                        peers = ?with_data,
                        "not bootstrapping an empty cluster, because these peers have or await data. To use that data, \
                         restart this node with the same data and import flags as theirs, or with \
                         --initial-cluster-state=existing if they already serve it. To start empty, restart them \
                         without their data and import flags, or stop them and then restart this node"
                    );
                }
            }
            Stance::Voting(_) if !peers.is_empty() && self.log_limit.allows("elsewhere") => warn!(
                ?peers,
                "these peers wait for an earlier cluster with this token, and will not bootstrap another. If that \
                 cluster is permanently lost, empty their data directories"
            ),
            Stance::Voting(_) if self.log_limit.allows(&format!("{missing:?}")) => info!(
                ?missing,
                needed = self.plan.majority(),
                "waiting for peers listed in --initial-cluster"
            ),
            // The advice below would delete etcd's data.
            Stance::Reached(cluster_id) if describe(&self.plan.token).is_some() => {
                if self.log_limit.allows("reached") {
                    info!(
                        ?missing,
                        "waiting to join cluster {cluster_id:x}, which needs a quorum without this node"
                    );
                }
            }
            Stance::Reached(cluster_id) if self.log_limit.allows("reached") => warn!(
                ?missing,
                "waiting to join cluster {cluster_id:x}, which needs a quorum without this node. If that cluster is \
                 permanently lost, empty {dir} or use another --initial-cluster-token"
            ),
            Stance::Voting(_) | Stance::Reached(_) | Stance::Founds(_) => {}
        }
    }
}

fn founders_log(plan: &Plan, place: usize, founders: &Founders) -> FirstLog {
    let identity = plan.identity(founders, place);
    let cluster = format!("{:x}", identity.cluster_id);
    info!(
        cluster,
        members = plan.size(),
        "bootstrapping a new cluster"
    );
    let members = plan.members.iter().zip(&founders.0);
    let missing = members.filter(|(_, disk)| disk.is_none());
    let missing: Vec<_> = missing.map(|(member, _)| &member.name).collect();
    if !missing.is_empty() {
        warn!(
            cluster,
            ?missing,
            "bootstrapping the cluster without all members of --initial-cluster. The missing ones count as failed \
             until they start and join. If one of them has the data of an earlier cluster, stop this node: the new \
             cluster doesn't have that data"
        );
    }
    FirstLog {
        identity,
        initial_members: plan.initial_members(founders),
        beginning: Beginning::Open,
    }
}

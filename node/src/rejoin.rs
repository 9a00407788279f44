//! The remedy for a node that exits because it cannot continue as its member: it joins again under a new ID.
//!
//! Before it exits, the node asks its peers for the present members. Its own list may be missing or out of date.

use std::collections::BTreeSet;

use raftery_api::{BootstrapInfo, NodeTls};
use raftery_config::{
    BUMP_FLAG, ClusterStart, ClusterState, NodeConfig, Remedy, shell_path, shell_quote,
};
use raftery_fs::RealFs;
use raftery_proto::peer::KnownMember;
use raftery_replica::data::arrival::Arrival;
use raftery_replica::data::listing::unused_path;
use raftery_replica::data::set_aside;
use raftery_replica::data::stored::Stored;
use raftery_replica::error::StartError;
use raftery_replica::transport::PeerConnector;

use crate::error::RunError;
use crate::roster::{self, Roster, url_list};

/// Gives the members that a remedy has just started the time to elect a leader.
const PATIENCE: &str = "--dial-timeout=30s --command-timeout=30s";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cause {
    /// The member was removed, or its lineage has ended.
    Removed,
    /// The member's data is damaged or incomplete.
    Damaged,
    /// The node has no data, and the cluster does not accept it.
    Refused,
}

/// Adds a remedy to an error that a new member ID cures. `roster` is empty unless the member has run.
pub(crate) async fn advise(error: RunError, config: &NodeConfig, mut roster: Roster) -> RunError {
    let ClusterStart::Static {
        initial_cluster, ..
    } = &config.start
    else {
        return error;
    };
    let cause = match error.exit_code() {
        // That error has its own remedy.
        _ if matches!(&error, RunError::Start(it) if it.is_unusable_log()) => return error,
        10 => Cause::Removed,
        12 => Cause::Damaged,
        13 => Cause::Refused,
        _ => return error,
    };
    if let RunError::Start(StartError::LogMissing { .. } | StartError::NotMember(_)) = &error
        && let Some(stored) = Stored::read(config)
    {
        if cause == Cause::Damaged && stored.is_sole_member() {
            let remedy = continue_from_store(config, stored.revision);
            return error.with_advice(&format!(
                "Run the following commands as the user that owns the files. {remedy}"
            ));
        }
        let (members, membership) = (&stored.cluster.members, &stored.cluster.membership);
        roster.members = BootstrapInfo::list_members(members, &membership.learners);
        roster.cluster_id = stored.identity.map(|it| it.cluster_id);
        roster.own_id = stored.identity.map(|it| it.member_id.0);
    }
    let mut urls = match &error {
        RunError::DiskReplaced { url, .. } | RunError::JoinRefused { url, .. } => vec![url.clone()],
        _ if roster.members.is_empty() => initial_cluster.values().flatten().cloned().collect(),
        _ => roster.peer_urls(),
    };
    urls.retain(|url| !config.initial_advertise_peer_urls.contains(url));
    if !urls.is_empty() {
        update_from_peers(&mut roster, config, urls, cause).await;
    }
    let error = match bootstrap_advice(config, &roster, cause) {
        Some(advice) => error.with_advice(&advice),
        None => error,
    };
    match advice(config, roster, cause) {
        Some(advice) if config.tls.client.is_some() => error.with_advice(&format!(
            "First set ETCDCTL_CACERT and any other credentials of your clients in the environment. {advice}"
        )),
        Some(advice) => error.with_advice(&advice),
        None => error,
    }
}

/// Changes nothing unless a peer lists its members.
async fn update_from_peers(
    roster: &mut Roster,
    config: &NodeConfig,
    urls: Vec<String>,
    cause: Cause,
) {
    let Ok(tls) = NodeTls::load(config) else {
        return;
    };
    let connector = PeerConnector::new(config, tls.peer.as_ref().map(|port| port.tls.clone()));
    let (cluster_id, own_id) = (roster.cluster_id, roster.own_id);
    let answers = roster::ask(&connector, urls).await.into_values();
    let answers = answers
        .filter(|it| !it.members.is_empty() && cluster_id.is_none_or(|id| id == it.cluster_id));
    // A peer that still lists a removed member is behind, or belongs to the lineage that has ended.
    let newest = answers.min_by_key(|answer| {
        cause == Cause::Removed && answer.members.iter().any(|it| Some(it.id) == own_id)
    });
    if let Some(answer) = newest {
        (roster.cluster_id, roster.members) = (Some(answer.cluster_id), answer.members);
        roster.find_running(&connector).await;
    }
}

/// A restore that has left an old member running looks like the loss of this node's disk.
fn bootstrap_advice(config: &NodeConfig, roster: &Roster, cause: Cause) -> Option<String> {
    let is_new =
        matches!(config.start, ClusterStart::Static { state, .. } if state == ClusterState::New);
    let expects_data = config.import.is_awaited || config.import.file.is_some();
    let running = roster.members.iter().filter(|it| roster.is_running(it));
    let running = Vec::from_iter(running.map(|it| it.name.as_str())).join(", ");
    let may_be_restore = expects_data || !roster.has_running_quorum();
    (cause == Cause::Refused && is_new && may_be_restore && !running.is_empty()).then(|| {
        format!(
            "If you are replacing that cluster, stop {running}, and start every member with a new, empty data directory. \
             A restore also needs --wait-for-import or --import-file. The following steps apply only if you keep that \
             cluster."
        )
    })
}

/// Returns `None` if no cluster is known that the node could join.
fn advice(config: &NodeConfig, mut roster: Roster, cause: Cause) -> Option<String> {
    if cause == Cause::Removed {
        let own_id = roster.own_id;
        roster.members.retain(|it| Some(it.id) != own_id);
    }
    roster.own_id = find_place(config, &roster, cause);
    if roster.own().is_some_and(|it| roster.is_running(it)) {
        return Some(
            "Another node is running as that member. Give this node its own name and peer URLs, and start it again."
                .to_owned(),
        );
    }
    if cause == Cause::Refused && roster.members.is_empty() {
        return Some(rejoin_by_flags(config).to_string());
    }
    if cause == Cause::Damaged && roster.own().is_none() {
        return None;
    }
    let others = roster.others();
    if !roster.is_quorum(roster.other_voters().len()) {
        // In a cluster of two voters, each has all acknowledged writes.
        let survivor = others.into_iter().min_by_key(|it| it.is_learner)?;
        return Some(rejoin_survivor(config, survivor, cause, ""));
    }
    let rejoin = rejoin_quorum(config, &roster, cause);
    let running = Vec::from_iter(others.into_iter().filter(|it| roster.is_running(it)));
    Some(match running[..] {
        _ if roster.has_running_quorum() => rejoin.to_string(),
        [survivor] => format!(
            "{rejoin} If the stopped members or their data are lost for good, the writes that only they had are lost too. {}",
            rejoin_survivor(config, survivor, cause, &format!(" {BUMP_FLAG}"))
        ),
        _ => format!(
            "{rejoin} This needs a quorum of the other members. If that is lost for good, raftery status says how to \
             recover."
        ),
    })
}

/// Returns the member that this node replaces.
fn find_place(config: &NodeConfig, roster: &Roster, cause: Cause) -> Option<u64> {
    let own_urls = &config.initial_advertise_peer_urls;
    let members = || roster.members.iter();
    let by_url = members().find(|it| it.peer_urls.iter().any(|url| own_urls.contains(url)));
    // The node may have another address than before, or another spelling of it.
    let by_name = members().find(|it| cause == Cause::Refused && it.name == config.name);
    roster.own().or(by_url).or(by_name).map(|it| it.id)
}

fn rejoin_quorum(config: &NodeConfig, roster: &Roster, cause: Cause) -> Remedy {
    let mut remedy = Remedy::to("join again as a new member");
    let mut flags = match roster.other_endpoints() {
        endpoints if endpoints.is_empty() => String::new(),
        endpoints => format!(" --endpoints={endpoints}"),
    };
    // If no peer has answered, it is unknown which ones are stopped.
    let stopped = roster.stopped_voters();
    if !roster.running.is_empty() && !roster.has_running_quorum() && !stopped.is_empty() {
        remedy = remedy.start(stopped);
        flags = format!("{flags} {PATIENCE}");
    }
    if let Some(id) = roster.own_id {
        remedy = remedy.run(format!("raftery member remove {id:x}{flags}"));
    }
    let remedy = remedy.run(format!("raftery {}{flags}", member_add(config)));
    add_start(remedy, config, &roster.others(), cause)
}

/// The recovery removes all other members. Unlike `raftery`, `etcdctl` waits until the survivor has opened its port.
fn rejoin_survivor(
    config: &NodeConfig,
    survivor: &KnownMember,
    cause: Cause,
    bump: &str,
) -> String {
    let (name, endpoints) = (&survivor.name, url_list(&survivor.client_urls));
    let etcdctl = |words: &str| format!("ETCDCTL_ENDPOINTS={endpoints} etcdctl {words} {PATIENCE}");
    let goal = format!("let {name} continue alone and join it as a new member");
    // The survivor's data directory is unknown here, so a start without the flag has to delete `forced-lineage`.
    let remedy = Remedy::to(goal)
        .stop([name])
        .start_with(name, "--force-new-cluster=false")
        .run(etcdctl("endpoint status"))
        .stop([name])
        .start_with(name, format!("--force-new-cluster{bump}"))
        .run(etcdctl(&member_add(config)));
    let remedy = add_start(remedy, config, &[survivor], cause);
    format!("{remedy} Steps 1 to 3 matter only if {name} last started with --force-new-cluster.")
}

/// Peers before 0.12.0 don't list their members.
fn rejoin_by_flags(config: &NodeConfig) -> Remedy {
    let name = &config.name;
    Remedy::to("join again as a new member, with another member's client URL in ETCDCTL_ENDPOINTS")
        .run(format!("raftery member remove {}", shell_quote(name)))
        .run(format!("raftery {}", member_add(config)))
        .start_with(name, "--initial-cluster-state=existing")
}

/// A sole member has lost its log, which may have had later writes than its store.
fn continue_from_store(config: &NodeConfig, revision: i64) -> Remedy {
    let dir = &config.data_dir;
    let file = shell_path(&unused_path(&RealFs, dir, "salvaged"));
    let salvage = format!(
        "raftery-node salvage --data-dir={} --output={file}",
        shell_path(dir)
    );
    let goal =
        format!("continue without the log, which keeps the writes up to revision {revision}");
    let members = initial_cluster_flag(config, &[]);
    let flags = format!("--import-file={file} {BUMP_FLAG} --initial-cluster-state=new{members}");
    set_aside::add_steps_to_empty(Remedy::to(goal).run(salvage), dir)
        .start_with(&config.name, flags)
}

fn member_add(config: &NodeConfig) -> String {
    let urls = url_list(&config.initial_advertise_peer_urls);
    format!(
        "member add {} --peer-urls={urls}",
        shell_quote(&config.name)
    )
}

/// Adds the steps that start the added member. They come last, because a service manager may start it at any time.
fn add_start(remedy: Remedy, config: &NodeConfig, others: &[&KnownMember], cause: Cause) -> Remedy {
    let dir = &config.data_dir;
    let remedy = match cause == Cause::Refused && Arrival::find(dir).is_none() {
        true => remedy,
        false => set_aside::add_steps_to_empty(remedy, dir),
    };
    let members = initial_cluster_flag(config, others);
    let import = match config.import.file {
        Some(_) => " --import-file=",
        None => "",
    };
    let flags = format!("--initial-cluster-state=existing{members}{import}");
    remedy.start_with(&config.name, flags)
}

/// Returns the flag with a space before it; nothing if the node finds its peers in DNS, which excludes the flag.
fn initial_cluster_flag(config: &NodeConfig, others: &[&KnownMember]) -> String {
    if config.discovery.is_some() {
        return String::new();
    }
    let mut taken = BTreeSet::from([String::new(), config.name.clone()]);
    let mut members = vec![(config.name.clone(), &config.initial_advertise_peer_urls)];
    for member in others {
        // Members may share a name, or have none.
        let name = match taken.insert(member.name.clone()) {
            true => member.name.clone(),
            false => format!("{:x}", member.id),
        };
        members.push((name, &member.peer_urls));
    }
    let mut pairs = Vec::new();
    for (name, urls) in members {
        let name = shell_quote(&name);
        pairs.extend(
            urls.iter()
                .map(|url| format!("{name}={}", shell_quote(url))),
        );
    }
    format!(" --initial-cluster={}", pairs.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advice_for(size: u64, running: &[u64], cause: Cause) -> Option<String> {
        let config = NodeConfig {
            name: "m1".to_owned(),
            data_dir: "/no/data".into(),
            initial_advertise_peer_urls: vec!["http://10.0.0.1:2380".to_owned()],
            ..NodeConfig::default()
        };
        let mut roster = Roster::of_size(size, running);
        roster.own_id = roster.own_id.filter(|_| cause != Cause::Refused);
        advice(&config, roster, cause)
    }

    #[test]
    fn a_removed_member_is_added_and_keeps_its_old_data() {
        assert_eq!(
            advice_for(2, &[2], Cause::Removed).unwrap(),
            "To join again as a new member: \
             (1) run `raftery member add m1 --peer-urls=http://10.0.0.1:2380 --endpoints=http://10.0.0.2:2379`; \
             (2) run `touch /no/data/set-data-aside`; \
             (3) start m1 with `--initial-cluster-state=existing \
             --initial-cluster=m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380`."
        );
    }

    #[test]
    fn the_first_step_depends_on_the_running_members() {
        for (size, running, first_step) in [
            (3, &[2, 3][..], "run `raftery member remove 1 "),
            (3, &[2][..], "start m3;"),
            (3, &[][..], "run `raftery member remove 1 "),
            (5, &[2, 3][..], "start m4, m5;"),
            (2, &[2][..], "stop m2;"),
        ] {
            for cause in [Cause::Refused, Cause::Damaged] {
                let advice = advice_for(size, running, cause).unwrap();
                let (_, steps) = advice.split_once(": (1) ").unwrap();
                assert!(steps.starts_with(first_step), "{advice}");
                assert_eq!(advice.contains("touch"), cause == Cause::Damaged);
            }
        }
    }

    #[test]
    fn a_node_that_may_be_part_of_a_restore_names_the_old_members_that_run() {
        for (running, is_awaited, cause, expected) in [
            (&[3][..], false, Cause::Refused, Some("stop m3,")),
            (&[2, 3][..], true, Cause::Refused, Some("stop m2, m3,")),
            (&[2, 3][..], false, Cause::Refused, None),
            (&[][..], true, Cause::Refused, None),
            (&[3][..], true, Cause::Damaged, None),
        ] {
            let mut config = NodeConfig::default();
            config.import.is_awaited = is_awaited;
            let advice = bootstrap_advice(&config, &Roster::of_size(3, running), cause);
            match (advice, expected) {
                (Some(advice), Some(expected)) => assert!(advice.contains(expected), "{advice}"),
                (advice, expected) => assert_eq!(advice.as_deref(), expected),
            }
        }
    }

    #[test]
    fn no_remedy_removes_a_sole_or_running_member() {
        assert_eq!(advice_for(1, &[], Cause::Damaged), None);
        let advice = advice_for(3, &[1, 2, 3], Cause::Refused).unwrap();
        assert!(!advice.contains("member remove"), "{advice}");
    }
}

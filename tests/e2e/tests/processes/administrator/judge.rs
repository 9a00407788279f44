//! Decides whether the cluster is whole, whether the advice is gentle enough, and whether a write was lost in silence.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use raftery_proto::insight::{MemberResponse, Peer};

use super::remedy::Remedy;
use super::site::{Look, Site, State, Write};

/// A member logs this if it can prove a loss.
const PROVEN_LOSS: &str = "acknowledged writes are missing";
/// Each of these is followed by the last revision that a step keeps.
const LAST_KEPT: [&str; 4] = [
    "writes up to revision ",
    "writes after revision ",
    "returns to revision ",
    "returns the cluster to revision ",
];

/// Returns true if the members that run with this leader's lineage are those that it lists, and all serve and vote.
pub(super) fn is_whole(look: &Look, leader: &MemberResponse) -> bool {
    let views = look.of_lineage(leader.lineage);
    let serves = |it: &MemberResponse| {
        let is_fit = !it.is_rolled_back && it.quarantined.is_empty();
        it.is_open && it.is_serving && it.has_quorum && is_fit
    };
    let votes =
        |peer: &Peer| !peer.is_learner && views.iter().any(|it| it.id == peer.id && serves(it));
    views.len() == leader.members.len() && leader.members.iter().all(votes)
}

/// Returns true if the members that run must elect a leader by themselves: either all voters run, or a majority that
/// was not restored.
pub(super) fn must_elect(site: &Site, look: &Look) -> bool {
    let has_enough = |view: &MemberResponse| {
        let voters = Vec::from_iter(view.members.iter().filter(|peer| !peer.is_learner));
        let mut able = look.of_lineage(view.lineage);
        able.retain(|it| it.quarantined.is_empty() && voters.iter().any(|peer| peer.id == it.id));
        let intact = able.iter().filter(|it| !it.is_rolled_back).count();
        able.len() == voters.len() || 2 * intact > voters.len()
    };
    !site.hosts.iter().any(|host| host.has_moved) && look.views.iter().flatten().all(has_enough)
}

/// Returns true if a running member has logged that it can prove a loss. Only a forced recovery may end that.
pub(super) fn has_proven_loss(site: &Site, look: &Look) -> bool {
    let mut messages = look
        .responses()
        .flat_map(|(at, _)| site.hosts[at].messages());
    messages.any(|it| it.contains(PROVEN_LOSS))
}

/// Fails if two members of one lineage lead. No remedy can merge the writes that they acknowledge.
pub(super) fn check_one_leader(look: &Look) -> Result<()> {
    let leaders = look.leaders();
    let lineages = BTreeSet::from_iter(leaders.iter().map(|(_, view)| view.lineage));
    ensure!(
        lineages.len() == leaders.len(),
        "the cluster has split, and several leaders serve\n{}",
        look.describe()
    );
    Ok(())
}

/// Fails if `status` would replace a stopped voter, or continue without it, before it offers to start it.
pub(super) fn check_order(
    site: &Site,
    look: &Look,
    remedies: &[&Remedy],
    is_writable: bool,
) -> Result<()> {
    for (at, host) in site.hosts.iter().enumerate() {
        let name = &host.node.name;
        let is_voter = |view: &MemberResponse| {
            view.members
                .iter()
                .any(|it| it.name == *name && !it.is_learner)
        };
        if look.states[at] != State::Stopped || !look.views.iter().flatten().all(is_voter) {
            continue;
        }
        let mut all = remedies.iter();
        let first =
            all.find(|it| it.started_hosts(site).contains(&at) || (it.forces() && !is_writable));
        ensure!(
            first.is_none_or(|it| it.only_starts()),
            "{name} is only stopped, but the first remedy is {first:?}"
        );
    }
    Ok(())
}

/// No cluster can keep a write if the administrator has destroyed or removed every directory that had it.
pub(super) fn give_up_destroyed_writes(site: &mut Site) {
    let hosts = &site.hosts;
    (site.writes).retain(|key, _| {
        hosts
            .iter()
            .any(|host| host.is_member && host.keys.contains(key))
    });
}

/// Gives up the writes that only this host has. Unless it rejoins, the administrator does not start it again.
pub(super) fn give_up_host(site: &mut Site, at: usize, rejoins: bool) {
    site.hosts[at].keys.clear();
    site.hosts[at].is_member &= rejoins;
    give_up_destroyed_writes(site);
}

/// The writes that only this host has are not lost in silence: a message has warned of them, and saves them.
pub(super) async fn give_up_saved_writes(site: &mut Site, at: usize, leader: usize) -> Result<()> {
    let (kept, saved) = (site.hosts[leader].read().await?, &site.hosts[at].keys);
    (site.writes).retain(|key, _| kept.contains(key) || !saved.contains(key));
    Ok(())
}

/// Fails unless the leader takes a write, and a message has announced the loss of each earlier one that it lacks.
pub(super) async fn check_writes(site: &Site, leader: usize, followed: &[Remedy]) -> Result<()> {
    let host = &site.hosts[leader];
    host.node.client().await?.put("repaired", "", None).await?;
    let kept = host.read().await?;
    let logs = Vec::from_iter(site.hosts.iter().map(|host| host.node.log()));
    let silent = (site.writes.iter())
        .filter(|(key, write)| !kept.contains(*key) && !is_announced(write, &logs, followed));
    let silent = Vec::from_iter(silent.map(|(key, write)| (key, write.revision)));
    ensure!(
        silent.is_empty(),
        "these writes are lost, and no message has said so: {silent:?}"
    );
    Ok(())
}

/// Only a warning after the write counts, or the goal of a remedy that was followed. It must report a proven loss, or
/// say that the writes are kept only up to an earlier revision.
fn is_announced(write: &Write, logs: &[String], followed: &[Remedy]) -> bool {
    let later = logs.iter().enumerate().flat_map(|(at, log)| {
        let end = write.log_ends.get(at).copied().unwrap_or_default();
        log.get(end..).unwrap_or_default().lines()
    });
    // A remedy that was only offered has dropped nothing.
    let warnings = (later.filter(|line| !line.contains(r#""level":"info""#)))
        .filter(|line| line.contains(PROVEN_LOSS) || !line.contains(": (1) "));
    let mut messages = warnings.chain(followed.iter().map(|it| it.goal.as_str()));
    messages.any(|text| {
        text.contains(PROVEN_LOSS) || last_kept(text).is_some_and(|kept| kept < write.revision)
    })
}

fn last_kept(text: &str) -> Option<i64> {
    let (_, rest) = LAST_KEPT.iter().find_map(|words| text.split_once(words))?;
    rest.split(|c: char| !c.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

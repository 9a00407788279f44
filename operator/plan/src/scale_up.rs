//! Keeps a cluster that grows as safe as it is.
//!
//! Four voters on three Kubernetes nodes do not survive the loss of each node, although three and
//! five do. So a new member only votes if that does no harm, or if the members that repair the harm
//! already run with their volumes.

use crate::decision::{Decision, Obstacle};
use crate::disks;
use crate::domains::{Domain, Place};
use crate::view::ClusterView;

/// Returns what must happen before the next member may vote, or `None` if it may.
pub(crate) fn hold(view: &ClusterView<'_>) -> Option<Decision> {
    let (newcomers, size) = (view.newcomers(), view.voter_count() as usize);
    let first = *newcomers.first()?;
    let (domains, replicas) = (domains_to_survive(view), view.spec.replicas as usize);
    // Returns the kind of domain that these newcomers would crowd in a cluster of this size.
    let crowded = |ordinals: &[u32], other: Option<&Place>, size: usize| {
        domains.iter().copied().find(|domain| {
            let voters = view.voter_notes().flat_map(|it| &it.place);
            let new = ordinals.iter().filter_map(|it| view.place(*it));
            domain.excess(voters.chain(new).chain(other), size) > 0
        })
    };
    let at_risk = crowded(&[first], None, size + 1).or_else(|| exposed_domain(view, &newcomers))?;
    if (2..=newcomers.len()).any(|count| crowded(&newcomers[..count], None, size + count).is_none())
    {
        return None;
    }
    let misplaced =
        (0..newcomers.len()).find(|at| crowded(&newcomers[..=*at], None, replicas).is_some());
    let wait = if let Some(at) = misplaced {
        let mut places = view.observed.schedulable.iter();
        let has_better = places.any(|it| crowded(&newcomers[..at], Some(it), replicas).is_none());
        relocate(view, newcomers[at], has_better)?
    } else {
        let is_missing = |at: &u32| view.member_at(*at).is_none() && !newcomers.contains(at);
        view.wait_for((0..view.spec.replicas).find(is_missing)?)
    };
    if wait.step.is_some() {
        return Some(wait);
    }
    let domain = match at_risk {
        Domain::Node => "Kubernetes node",
        Domain::Zone => "zone",
    };
    let scale = format!("scale raftcluster {} --replicas={size}", view.spec.name);
    let advice = format!(
        "{} To stay at {size} members, run {}.",
        wait.advice.as_deref().unwrap_or_default(),
        view.spec.kubectl(&scale)
    );
    Some(wait.advise(advice.trim_start()).in_context(&format!(
        "keeping {size} voters, because with {} the quorum would not survive the loss of a {domain}",
        view.spec.pod_name(first)
    )))
}

fn relocate(view: &ClusterView<'_>, ordinal: u32, has_better_place: bool) -> Option<Decision> {
    if has_better_place && let Some(wipe) = disks::reschedule(view, ordinal) {
        return Some(wipe);
    }
    let (pod, claim) = (view.spec.pod_name(ordinal), view.spec.claim_name(ordinal));
    let delete = view.spec.kubectl(&format!("delete pvc/{claim} pod/{pod}"));
    let wait = Decision::wait(view.describe_misplaced(ordinal)?);
    Some(wait.because(Obstacle::PodUnschedulable).advise(format!(
        "Make room on a Kubernetes node, and in a zone, with fewer voters. The operator then \
         schedules the empty pod again; {delete} does so at once."
    )))
}

/// Voters that are poorly spread still survive the loss of some domains. Returns the kind of one that
/// the only newcomer would make indispensable, while the next one is missing.
fn exposed_domain(view: &ClusterView<'_>, newcomers: &[u32]) -> Option<Domain> {
    let size = view.voter_count();
    let &[only] = newcomers else {
        return None;
    };
    if !is_established(view) || size < 3 || size + 1 >= view.spec.replicas {
        return None;
    }
    let (place, size) = (view.place(only)?, size as usize);
    Domain::ALL.into_iter().find(|domain| {
        let counts = domain.count(view.voter_notes().flat_map(|it| &it.place));
        let count = domain.of(place).and_then(|name| counts.get(name));
        count.is_some_and(|it| {
            *it <= Domain::voters_max(size) && *it >= Domain::voters_max(size + 1)
        })
    })
}

/// After a recovery, each old disk stays until the previous new member votes.
fn is_established(view: &ClusterView<'_>) -> bool {
    view.notes.founded && view.notes.fence.is_none() && view.notes.recovery.is_none()
}

/// Returns the kinds of domain whose loss the voters survive, unless there are too few domains for
/// the size that the spec asks for.
fn domains_to_survive(view: &ClusterView<'_>) -> Vec<Domain> {
    if !is_established(view) {
        return Vec::new();
    }
    let replicas = view.spec.replicas as usize;
    let has_enough = |domain: &Domain| {
        let voters = view.voter_notes().flat_map(|it| &it.place);
        let known = domain.count(voters.chain(&view.observed.schedulable));
        known.len() * Domain::voters_max(replicas) >= replicas
    };
    let survived = Domain::ALL.into_iter().filter(|it| view.survives(*it));
    survived.filter(has_enough).collect()
}

impl ClusterView<'_> {
    /// Returns the ordinals that can supply the missing voters now, in the order in which they will.
    pub(crate) fn newcomers(&self) -> Vec<u32> {
        let missing = self.spec.replicas.saturating_sub(self.voter_count());
        let learner = self.learner().map(|it| it.ordinal);
        let blank = (0..self.spec.replicas).filter(|it| self.may_join(*it));
        let all = learner.into_iter().chain(blank);
        all.take(missing as usize).collect()
    }
}

//! Keeps planned disruptions from beginning outside the maintenance windows. One that has begun finishes.

use std::time::Duration;

use crate::decision::Decision;
use crate::spec::Spec;
use crate::view::ClusterView;
use crate::volumes;

/// Lets a change begin without a slot or a window. Its value is a generation, so that one which is left behind lets no
/// later change pass.
pub const SKIP_QUEUE_ANNOTATION: &str = "raftery.dev/skip-queue";

/// Reports what waits. It has no deadline, because the user has asked for it.
pub(crate) fn wait(view: &ClusterView<'_>) -> Option<Decision> {
    let (spec, start) = (
        view.spec,
        view.spec.next_window.filter(|_| view.is_outside_window())?,
    );
    let what = if view.lacks_slot() && view.template_awaits_window() {
        "restart the pods with the new template"
    } else if view.voters().any(|it| volumes::must_move(view, it)) {
        "move the members to the storage class of the spec"
    } else {
        return None;
    };
    let wait = Decision::wait(format!(
        "waiting for the maintenance window at {start:.0} to {what}"
    ));
    Some(
        wait.stalls_after(Duration::MAX)
            .advise(spec.advise_skipping_queue()),
    )
}

/// A move that improves the spread does not keep a cluster from matching its spec.
pub(crate) fn describe_wait_to_rebalance(view: &ClusterView<'_>) -> Option<String> {
    let start = (view.spec.next_window).filter(|_| view.notes.spread.wants_move())?;
    Some(format!(
        "no member moves to a better Kubernetes node before the maintenance window at {start:.0}"
    ))
}

impl Spec {
    /// Says how to begin a change that waits.
    pub fn advise_skipping_queue(&self) -> String {
        let (name, generation) = (&self.name, self.generation);
        let skip =
            format!("annotate --overwrite raftcluster {name} {SKIP_QUEUE_ANNOTATION}={generation}");
        format!("To begin now, run {}.", self.kubectl(&skip))
    }
}

impl ClusterView<'_> {
    /// Returns whether planned disruptions must wait. A cluster that takes no writes has nothing to lose, and the
    /// change may be its cure. An election is too short to count.
    pub fn is_outside_window(&self) -> bool {
        let has_no_quorum = || {
            self.leader.is_none()
                && self.time_without_progress() >= self.spec.patience() / 10
                && self.pods().all(|(_, pod)| !pod.ready)
        };
        self.spec.next_window.is_some()
            && self.spec.replicas > 0
            && !self.refuses_writes()
            && !has_no_quorum()
    }

    pub(crate) fn template_awaits_window(&self) -> bool {
        !self.spec.is_template_urgent && self.is_outside_window()
    }
}

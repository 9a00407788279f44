//! Decides whether a recovery from a lost quorum may be requested, explains it, and tells how far it is.

use anyhow::{Context, Result, bail, ensure};

use super::backup;
use super::freshness::Freshness;
use super::origin::{Recovery, Survivor};
use super::report::show_survivors;
use super::resource::{RECOVER, RaftCluster, is_same_hex};
use super::screen::Screen;

/// A recovery that the status allows.
pub(super) struct Choice<'a> {
    cluster: &'a RaftCluster,
    recovery: &'a Recovery,
    pub(super) survivor: &'a Survivor,
}

/// How far the operator is with a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Requested,
    /// Either it was declined, or the survivor has continued and does not lead yet.
    Handled,
    /// The survivor has begun a new lineage.
    Continuing,
    Serving,
}

impl<'a> Choice<'a> {
    /// `member` is a pod or an ID. Without it, the best survivor continues.
    pub(super) fn new(
        cluster: &'a RaftCluster,
        freshness: &Freshness<'_>,
        member: Option<&str>,
    ) -> Result<Self> {
        if let Some(finding) = freshness.findings.first() {
            bail!(
                "the status is stale. {} {}",
                finding.message,
                freshness.remedy()
            );
        }
        ensure!(
            !cluster.is_stopped(),
            "it is stopped; start it with {}",
            cluster.start_command()
        );
        ensure!(
            cluster.condition("QuorumHealthy", "True").is_none(),
            "it has a quorum, so there is nothing to recover. To replace a single member, use \
             `kubectl raftery replace POD`"
        );
        let recovery = cluster.status.recovery.as_ref().with_context(|| {
            format!(
                "its status lists no survivors. An operator of 0.5.0 or later lists them once the \
                 quorum has been lost for 30 s, no member is still starting, and one with data \
                 responds; see {}",
                cluster.kubectl("raftery status", &[])
            )
        })?;
        ensure!(
            !cluster.spec.paused,
            "it is paused; first run {}",
            cluster.pause_command(false)
        );
        let wanted = member.unwrap_or(&recovery.best);
        let mut survivors = recovery.survivors.iter();
        let survivor = survivors.find(|s| s.pod == wanted || is_same_hex(&s.id, wanted));
        let survivor = survivor.with_context(|| {
            let known = Vec::from_iter(recovery.survivors.iter().map(ToString::to_string));
            format!(
                "{wanted:?} is not a survivor; name one of: {}",
                known.join(", ")
            )
        })?;
        Ok(Self {
            cluster,
            recovery,
            survivor,
        })
    }

    pub(super) fn lineage(&self) -> &str {
        &self.recovery.lineage
    }

    /// Returns the value of the annotation.
    pub(super) fn value(&self) -> String {
        format!("{}@{}", self.survivor.id, self.recovery.lineage)
    }

    /// Returns whether a user who has agreed to `earlier` has seen all that this choice gives up.
    pub(super) fn is_covered_by(&self, earlier: &Choice<'_>) -> bool {
        let was_shown = |now: &Survivor| {
            let mut shown = earlier.recovery.survivors.iter();
            shown.any(|then| then.id == now.id && then.last_entry() == now.last_entry())
        };
        self.value() == earlier.value() && self.recovery.survivors.iter().all(was_shown)
    }

    pub(super) fn explain(&self, freshness: &Freshness<'_>, screen: &mut Screen) {
        let Self {
            cluster,
            recovery,
            survivor,
        } = self;
        screen.paragraph("", &format!("{cluster} has lost its quorum."));
        for note in freshness.lags.iter().chain(&freshness.unchecked) {
            screen.paragraph("Note:    ", note);
        }
        screen.section();
        show_survivors(recovery, screen);
        let stored = backup::of(cluster);
        let stored = stored.as_ref();
        if let Some(stored) = stored {
            screen.paragraph("Backup:  ", &backup::describe(stored));
        }
        screen.section();
        screen.paragraph(
            "",
            &format!("{survivor} will continue alone, and the cluster will grow back from it. This cannot be undone:"),
        );
        for consequence in [
            "Writes that only the lost or unreachable members had are lost, even if they were \
             acknowledged.",
            "Locks and leases that those writes granted are forgotten, while their holders may still \
             rely on them.",
            "If the unreachable members are only isolated by a network partition, a majority of \
             them can keep serving its own clients. Make sure that they are stopped.",
            "The revision rises by 1,000,000,000 and all history is compacted, so watchers must list \
             again.",
            "The volumes of all other members will be wiped, including those that return later.",
        ] {
            screen.paragraph("- ", consequence);
        }
        screen.section();
        let mut others = recovery.survivors.iter();
        if let Some(newer) = others.find(|other| other.last_entry() > survivor.last_entry()) {
            let warning =
                format!("{newer} has newer data than {survivor}, and that data will be lost.");
            screen.paragraph("Warning: ", &warning);
        }
        let revision = stored.and_then(|it| it.revision);
        if let Some(revision) = revision.filter(|it| *it > survivor.revision) {
            let warning = format!(
                "The backup has revision {revision}, but {survivor} has only applied revision {}. \
                 Restoring the backup may lose less.",
                survivor.revision
            );
            screen.paragraph("Warning: ", &warning);
        }
        if !recovery.silent.is_empty() {
            let advice = "If enough unreachable members can come back, wait for them instead: then \
                 nothing is lost.";
            screen.paragraph("Note:    ", advice);
        }
        let save = cluster.kubectl("raftery snapshot save", &["before-recovery.db"]);
        screen.paragraph(
            "Note:    ",
            &format!("To keep the history, first run {save}."),
        );
        if let Some(stored) = stored {
            screen.section();
            backup::show_restore(cluster, stored, screen);
        }
    }
}

/// Fails if the request `value`, which ends `lineage`, will not be carried out.
pub(super) fn stage(cluster: &RaftCluster, value: &str, lineage: &str) -> Result<Stage> {
    let has_quorum = cluster.condition("QuorumHealthy", "True").is_some();
    let status = &cluster.status;
    if status
        .lineage
        .as_ref()
        .is_some_and(|now| !is_same_hex(now, lineage))
    {
        let is_writable = cluster.condition("Writable", "True").is_some();
        // With an alarm, the cluster serves clients but refuses writes.
        let serves = is_writable || (has_quorum && !status.alarms.is_empty());
        return Ok(if serves {
            Stage::Serving
        } else {
            Stage::Continuing
        });
    }
    ensure!(
        cluster.annotation(RECOVER) == Some(value),
        "the annotation {RECOVER} was removed or changed meanwhile; see {}",
        cluster.kubectl("raftery status", &[])
    );
    if status.handled.recover.as_deref() != Some(value) {
        return Ok(Stage::Requested);
    }
    // Both would belong to the old lineage.
    if has_quorum || status.recovery.is_some() {
        let cause = if has_quorum {
            ", because the quorum is back"
        } else {
            ""
        };
        bail!(
            "the operator has declined the request{cause}; read its events with {}",
            cluster.kubectl("describe raftcluster", &[])
        );
    }
    Ok(Stage::Handled)
}

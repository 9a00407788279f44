//! Decides whether a recovery from a lost quorum or from a quarantined member may be requested, explains it, and tells
//! how far it is.

use anyhow::{Context, Result, bail, ensure};
use raftery_status::names::annotations::RECOVER;
use raftery_status::names::conditions::{QUORUM_HEALTHY, WRITABLE};
use raftery_status::{RecoveryStatus, SurvivorStatus, is_same_hex};

use super::backup;
use super::freshness::Freshness;
use super::resource::RaftCluster;
use super::screen::Screen;
use super::status::show_survivors;

const REVISION_RISES: &str = "The revision rises by 1,000,000,000 and all history is compacted, so watchers must list again.";

/// A recovery that the status allows.
pub(super) struct Choice<'a> {
    cluster: &'a RaftCluster,
    pub(super) lineage: &'a str,
    /// `None` if a quarantined member replaces a majority that still has a quorum.
    recovery: Option<&'a RecoveryStatus>,
    pub(super) survivor: SurvivorStatus,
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
        let choice = match cluster.condition(QUORUM_HEALTHY, "True") {
            Some(_) => Self::despite_quorum(cluster, member)?,
            None => Self::among_survivors(cluster, member)?,
        };
        ensure!(
            !cluster.spec.paused,
            "it is paused; first run {}",
            cluster.pause_command(false)
        );
        Ok(choice)
    }

    /// A quarantined member is never the default.
    fn despite_quorum(cluster: &'a RaftCluster, member: Option<&str>) -> Result<Self> {
        let chosen = member.and_then(|member| cluster.quarantined(member));
        let Some((chosen, lineage)) = chosen.zip(cluster.status.lineage.as_deref()) else {
            let mut members = cluster.status.members.iter();
            match members.find(|it| it.quarantined.is_some()) {
                Some(other) => bail!(
                    "it has a quorum. To discard the data of the majority and continue with the \
                     history of the quarantined member, add --member {}",
                    other.name
                ),
                None => bail!(
                    "it has a quorum, so there is nothing to recover. To replace a single member, \
                     use `kubectl raftery replace POD`"
                ),
            }
        };
        Ok(Self {
            cluster,
            lineage,
            recovery: None,
            survivor: SurvivorStatus {
                id: chosen.id.clone(),
                pod: chosen.name.clone(),
                ..SurvivorStatus::default()
            },
        })
    }

    fn among_survivors(cluster: &'a RaftCluster, member: Option<&str>) -> Result<Self> {
        let recovery = cluster.status.recovery.as_ref().with_context(|| {
            format!(
                "its status lists no survivors. The operator lists them once the \
                 quorum has been lost for 30 s, no member is still starting, and one with data \
                 responds; see {}",
                cluster.kubectl("raftery status", &[])
            )
        })?;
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
            lineage: &recovery.lineage,
            recovery: Some(recovery),
            survivor: survivor.clone(),
        })
    }

    /// Returns the value of the annotation.
    pub(super) fn value(&self) -> String {
        format!("{}@{}", self.survivor.id, self.lineage)
    }

    /// Returns whether a user who has agreed to `earlier` has seen all that this choice gives up.
    pub(super) fn is_covered_by(&self, earlier: &Choice<'_>) -> bool {
        let is_covered = match (self.recovery, earlier.recovery) {
            (Some(now), Some(then)) => now.survivors.iter().all(|now| {
                let mut shown = then.survivors.iter();
                shown.any(|then| then.id == now.id && then.last_entry() == now.last_entry())
            }),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        self.value() == earlier.value() && is_covered
    }

    pub(super) fn explain(&self, freshness: &Freshness<'_>, screen: &mut Screen) {
        match self.recovery {
            Some(recovery) => self.explain_lost_quorum(recovery, freshness, screen),
            None => self.explain_quarantine(screen),
        }
    }

    fn explain_quarantine(&self, screen: &mut Screen) {
        let (cluster, survivor) = (self.cluster, &self.survivor);
        let choice = format!(
            "{cluster} has a quorum and serves clients. The quarantined {survivor} will continue \
             alone with its own history, and the cluster will grow back from it. This cannot be \
             undone:"
        );
        screen.paragraph("", &choice);
        for consequence in [
            "All writes that the cluster has acknowledged since the two histories diverged are \
             lost, with the locks and leases that they granted.",
            REVISION_RISES,
            "The other members will be stopped, and their volumes will be wiped.",
        ] {
            screen.paragraph("- ", consequence);
        }
        screen.section();
        let save = cluster.kubectl("raftery snapshot save", &["majority.db"]);
        let note = format!("To keep the data of the majority, first run {save}.");
        screen.paragraph("Note:    ", &note);
    }

    fn explain_lost_quorum(
        &self,
        recovery: &RecoveryStatus,
        freshness: &Freshness<'_>,
        screen: &mut Screen,
    ) {
        let (cluster, survivor) = (self.cluster, &self.survivor);
        screen.paragraph("", &format!("{cluster} has lost its quorum."));
        for note in freshness.lags.iter().chain(&freshness.unchecked) {
            screen.paragraph("Note:    ", note);
        }
        screen.section();
        show_survivors(cluster, recovery, screen);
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
            REVISION_RISES,
            "The volumes of all other members will be wiped, including those that return later.",
        ] {
            screen.paragraph("- ", consequence);
        }
        screen.section();
        for diverged in (cluster.status.members.iter()).filter(|it| it.quarantined.is_some()) {
            let warning = if diverged.has_id(&survivor.id) {
                format!(
                    "{diverged} is quarantined. It lacks all writes that the cluster has \
                     acknowledged since their histories diverged."
                )
            } else {
                let arguments = ["quarantined.db", "--member", &diverged.name];
                format!(
                    "{diverged} is quarantined, and may hold the only copy of acknowledged writes. \
                     First save them with {}.",
                    cluster.kubectl("raftery snapshot save", &arguments)
                )
            };
            screen.paragraph("Warning: ", &warning);
        }
        // The logs of different histories cannot be compared.
        let is_comparable = |it: &SurvivorStatus| cluster.quarantined(&it.id).is_none();
        let mut others =
            (recovery.survivors.iter()).filter(|it| is_comparable(it) && is_comparable(survivor));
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
        let arguments = ["before-recovery.db", "--member", &survivor.pod];
        let save = cluster.kubectl("raftery snapshot save", &arguments);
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
    let has_quorum = cluster.condition(QUORUM_HEALTHY, "True").is_some();
    let status = &cluster.status;
    if status
        .lineage
        .as_ref()
        .is_some_and(|now| !is_same_hex(now, lineage))
    {
        let is_writable = cluster.condition(WRITABLE, "True").is_some();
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
        let was_quarantined = value.split('@').any(|id| cluster.quarantined(id).is_some());
        let cause = if has_quorum && !was_quarantined {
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

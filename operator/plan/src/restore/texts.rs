//! Describes a restore to users.

use crate::restore_state::{Note, Phase};
use crate::spec::Spec;

impl Note {
    /// Describes the phase, without a final full stop.
    pub fn summary(&self) -> String {
        let proof = self.proof.clone().unwrap_or_default();
        let data = format!("revision {} of history {}", proof.revision, proof.history);
        let cause = self
            .cause
            .as_deref()
            .unwrap_or_default()
            .trim_end_matches('.');
        match self.phase {
            Phase::Proving => {
                "the backup pod is performing a test restore and verifying the backup".to_owned()
            }
            Phase::Proven => format!(
                "{data} can be restored. That undoes all writes after {}",
                proof.time
            ),
            Phase::Fencing | Phase::Storing if self.is_held() => {
                format!("the old data is kept, because its last write is not verified: {cause}")
            }
            Phase::Fencing => "the members are restarting to lock clients out".to_owned(),
            Phase::Storing => "the backup is storing and verifying the last write".to_owned(),
            Phase::Replacing => {
                "the old members are stopping, and their data will be erased".to_owned()
            }
            Phase::Restoring => format!("new members are importing {data}"),

            Phase::Done => format!("restored {data}"),
            Phase::Refused => format!("nothing was restored: {cause}"),
            Phase::Cancelled => "nothing was restored: a user has cancelled the restore".to_owned(),
        }
    }

    /// Returns the commands that a person can use in this phase.
    pub fn advice(&self, spec: &Spec) -> Option<String> {
        let (name, key) = (&spec.name, &self.request.key);
        let annotate = |word: &str| {
            spec.kubectl(&format!(
                "annotate --overwrite raftcluster {name} raftery.dev/restore={key}{word}"
            ))
        };
        let cancel = format!(
            "To keep the data and admit clients, run {}.",
            annotate(",cancel")
        );
        Some(match (self.phase, &self.undo) {
            (Phase::Proven, _) => format!(
                "To restore it, run {}. To cancel the request, run {}.",
                annotate(""),
                annotate(",cancel")
            ),
            _ if self.is_held() && self.request.discards => format!(
                "The old data is deleted once the backup pod has confirmed the test restore. \
                 {cancel}"
            ),
            _ if self.is_held() => format!(
                "The restore continues once the cause is resolved. To discard the writes that \
                 the backup lacks, run {}. {cancel}",
                annotate(",discard")
            ),
            (Phase::Fencing | Phase::Storing, _) => cancel,
            (Phase::Restoring, _) => {
                "If the import fails permanently, delete the RaftCluster and its PVCs, and \
                 create it with a different recovery target in spec.bootstrap.backup."
                    .to_owned()
            }
            (Phase::Done, Some(undo)) => format!(
                "To undo it, run {}.",
                spec.kubectl(&format!(
                    "raftery restore {name} --history {} --revision {}",
                    undo.history, undo.revision
                ))
            ),
            _ => return None,
        })
    }
}

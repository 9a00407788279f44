//! Decides which steps of an import or a migration are administrative actions. Probes, batches of data and attempts
//! that the client repeats are not.

use tonic::{Code, Status};

use crate::trace;

#[derive(Clone, Copy)]
pub(super) enum Milestone {
    Begin,
    Seal,
    Cancel,
    Finish { revision: i64 },
}

impl Milestone {
    /// Notes the step for the report. `is_open` says whether the cluster serves clients after a successful step.
    pub(super) fn note(self, is_open: Result<bool, &Status>) {
        if let Some(subject) = self.subject(is_open.map_err(Status::code)) {
            trace::note_subject(subject);
        }
    }

    fn subject(self, is_open: Result<bool, Code>) -> Option<String> {
        Some(match (self, is_open) {
            // Only the last step has an effect on a cluster that serves clients afterwards.
            (_, Err(Code::Unavailable | Code::Aborted))
            | (Self::Begin | Self::Seal | Self::Cancel, Ok(true)) => return None,
            (Self::Begin, _) => "begin".to_owned(),
            (Self::Seal, _) => "seal".to_owned(),
            (Self::Cancel, _) => "cancel".to_owned(),
            (Self::Finish { revision }, Ok(_)) => format!("finish at revision {revision}"),
            (Self::Finish { .. }, Err(_)) => "finish".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_and_steps_without_an_effect_are_no_actions() {
        let finish = Milestone::Finish { revision: 7 };
        for (step, result, subject) in [
            (Milestone::Begin, Ok(false), Some("begin")),
            (Milestone::Begin, Ok(true), None),
            (Milestone::Begin, Err(Code::Unavailable), None),
            (Milestone::Begin, Err(Code::OutOfRange), Some("begin")),
            (Milestone::Cancel, Ok(true), None),
            (finish, Ok(true), Some("finish at revision 7")),
            (finish, Err(Code::DataLoss), Some("finish")),
        ] {
            assert_eq!(step.subject(result).as_deref(), subject);
        }
    }
}

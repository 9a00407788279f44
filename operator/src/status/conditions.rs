//! Builds the list of conditions in the status of a RaftCluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use raftery_status::names::reasons::NEEDS_ATTENTION;

/// Kubernetes limits the length of a condition's message.
const CONDITION_MESSAGE_LEN_MAX: usize = 32_768;

/// Value of a condition in the status of a RaftCluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConditionValue {
    /// `None` stands for `Unknown`.
    pub(crate) is_true: Option<bool>,
    /// Reason for this value, as a single word in CamelCase.
    pub(crate) reason: String,
    /// Text for users. It must not contain numbers that change all the time, because each change
    /// causes a write of the status.
    pub(crate) message: String,
}

impl ConditionValue {
    /// Returns the value of a condition that is in the status.
    pub(crate) fn of(condition: &Condition) -> Self {
        Self {
            is_true: (condition.status != "Unknown").then(|| condition.status == "True"),
            reason: condition.reason.clone(),
            message: condition.message.clone(),
        }
    }

    pub(crate) fn yes(reason: &str, message: impl Into<String>) -> Self {
        Self {
            is_true: Some(true),
            reason: reason.to_owned(),
            message: message.into(),
        }
    }

    pub(crate) fn no(reason: &str, message: impl Into<String>) -> Self {
        Self {
            is_true: Some(false),
            reason: reason.to_owned(),
            message: message.into(),
        }
    }

    pub(crate) fn unknown(reason: &str, message: impl Into<String>) -> Self {
        Self {
            is_true: None,
            reason: reason.to_owned(),
            message: message.into(),
        }
    }

    /// Adds something that needs a person, but leaves the condition's status as it is.
    pub(super) fn warn(&mut self, warning: &str) {
        self.message = format!("{}; {warning}", self.message);
        if self.is_true == Some(true) {
            NEEDS_ATTENTION.clone_into(&mut self.reason);
        }
    }
}

/// Returns the conditions with these values. A condition keeps its transition time if its status is
/// the same as before.
pub(crate) fn merge_conditions(
    previous: &[Condition],
    verdicts: impl IntoIterator<Item = (&'static str, ConditionValue)>,
    generation: i64,
    now: Timestamp,
) -> Vec<Condition> {
    verdicts
        .into_iter()
        .map(|(type_, verdict)| {
            let status = match verdict.is_true {
                Some(true) => "True",
                Some(false) => "False",
                None => "Unknown",
            };
            let known = previous.iter().find(|known| known.type_ == type_);
            let since = known
                .filter(|known| known.status == status)
                .map_or(Time(now), |known| known.last_transition_time.clone());
            Condition {
                type_: type_.to_owned(),
                status: status.to_owned(),
                reason: verdict.reason,
                message: verdict
                    .message
                    .chars()
                    .take(CONDITION_MESSAGE_LEN_MAX)
                    .collect(),
                last_transition_time: since,
                observed_generation: Some(generation),
            }
        })
        .collect()
}

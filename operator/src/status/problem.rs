//! The troubles that the planner does not know about.

use std::fmt::Display;
use std::time::{Duration, Instant};

use raftery_plan::{Obstacle, kubectl};

use crate::error::{Error, ErrorClass, format_error_chain};

/// An error that lasts this long probably needs a person.
const ERROR_STALLS_AFTER: Duration = Duration::from_secs(120);

/// Something that keeps the operator from applying the spec.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Problem {
    /// The reason of the condition that reports it.
    pub(crate) reason: &'static str,
    pub(crate) summary: String,
    /// What a user can do.
    pub(crate) advice: String,
    /// It is unlikely to go away by itself.
    pub(crate) stalls: bool,
}

impl Problem {
    pub(crate) fn invalid_spec(name: &str, namespace: &str, why: impl Display) -> Self {
        Self {
            reason: "InvalidSpec",
            summary: why.to_string(),
            advice: format!(
                "Correct the spec with {}.",
                kubectl(namespace, &format!("edit raftcluster {name}"))
            ),
            stalls: true,
        }
    }

    pub(crate) fn first_build() -> Self {
        Self {
            reason: Obstacle::OldMembers.name(),
            summary:
                "this cluster comes from the build e2a9e84, and the operator does not change it"
                    .to_owned(),
            advice:
                "Migrate it with the steps for e2a9e84 in the changelog of 0.13.0. They stop all \
                     members once, and keep the volumes."
                    .to_owned(),
            stalls: true,
        }
    }

    pub(crate) fn name_taken(namespace: &str, object: impl Display) -> Self {
        Self {
            reason: "NameTaken",
            summary: object.to_string(),
            advice: format!(
                "Find its owner with {}.",
                kubectl(namespace, "describe pods,pvc")
            ),
            stalls: true,
        }
    }

    pub(crate) fn policy_taken(namespace: &str, object: impl Display) -> Self {
        Self {
            advice: format!(
                "The cluster runs without its own NetworkPolicy, so spec.network has no effect. \
                 Rename the other one; see {}.",
                kubectl(namespace, "get networkpolicies")
            ),
            ..Self::name_taken(namespace, object)
        }
    }

    pub(crate) fn secret_malformed(namespace: &str, field: &str, name: &str) -> Self {
        Self {
            reason: "BadFile",
            summary: format!(
                "{field}: Secret {name} has a malformed certificate or key, or they do not match"
            ),
            advice: format!(
                "Pods cannot start with it, so rollouts wait. Correct the Secret; see {}.",
                kubectl(namespace, &format!("describe secret {name}"))
            ),
            stalls: true,
        }
    }

    pub(crate) fn secret_missing(namespace: &str, field: &str, what: &str) -> Self {
        Self {
            reason: "SecretMissing",
            summary: format!("{field}: {what}"),
            advice: format!(
                "Pods cannot start without it. Create or complete the Secret; see {}.",
                kubectl(namespace, "get secrets")
            ),
            stalls: true,
        }
    }

    pub(crate) fn other_operator(owner: &str, other: &str) -> Self {
        Self {
            reason: "OtherOperator",
            summary: format!(
                "two installations of the operator watch this cluster: {owner} manages it, and \
                 {other} leaves it alone"
            ),
            advice:
                "Uninstall one of them, or give them separate watchNamespaces; see `helm list -A`."
                    .to_owned(),
            stalls: true,
        }
    }
}

/// An error that has not gone away yet.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) class: ErrorClass,
    pub(crate) message: String,
    pub(crate) since: Instant,
    pub(crate) last_tried: Instant,
}

impl Failure {
    pub(crate) fn new(error: &Error, previous: Option<&Self>) -> Self {
        let now = Instant::now();
        Self {
            class: error.class(),
            message: format_error_chain(error),
            since: previous.map_or(now, |previous| previous.since),
            last_tried: now,
        }
    }

    pub(crate) fn problem(&self, namespace: &str) -> Problem {
        let is_refusal = self.class == ErrorClass::WaitForEdit;
        let advice = if is_refusal {
            format!(
                "Change the spec, or the role, quota or policy that refuses it. \
                 spec.inheritedMetadata sets labels and annotations. See \
                 `kubectl describe namespace {namespace}`."
            )
        } else {
            "The operator keeps trying. Find its pod with `kubectl get pods -A`, and read its log."
                .to_owned()
        };
        Problem {
            reason: if is_refusal { "Refused" } else { "Error" },
            summary: self.message.clone(),
            advice,
            stalls: is_refusal || self.since.elapsed() >= ERROR_STALLS_AFTER,
        }
    }
}

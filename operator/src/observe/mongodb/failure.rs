//! Finds out why the pod of a managed MongoDB does not run.

use k8s_openapi::api::core::v1::{ContainerStatus, PodStatus};
use raftery_plan::mongodb::image::PodFailure;
use serde_json::Value;

use crate::observe::pod::describe;
use crate::resources::mongodb::{PREPARE_CONTAINER, REFUSED_EXIT_CODE};

/// The exit code after SIGILL.
const ILLEGAL_INSTRUCTION: i32 = 132;

/// Returns `None` if nothing has failed so far.
pub(super) fn describe_failure(status: &PodStatus) -> Option<String> {
    let failure = first_container_failure(status).map(|failure| failure.message);
    failure.or_else(|| {
        let mut conditions = status.conditions.iter().flatten();
        let refusal =
            conditions.find(|known| known.type_ == "PodScheduled" && known.status == "False")?;
        let reason = refusal.reason.as_ref()?;
        Some(describe(reason, refusal.message.as_deref()))
    })
}

pub(super) fn first_container_failure(status: &PodStatus) -> Option<PodFailure> {
    let containers = [&status.init_container_statuses, &status.container_statuses];
    containers
        .into_iter()
        .flatten()
        .flatten()
        .find_map(container_failure)
}

fn container_failure(container: &ContainerStatus) -> Option<PodFailure> {
    let is_preparer = container.name == PREPARE_CONTAINER;
    let state = container.state.as_ref()?;
    if let Some(waiting) = &state.waiting
        && let Some(reason) = waiting.reason.as_deref()
        && !["ContainerCreating", "PodInitializing", "CrashLoopBackOff"].contains(&reason)
    {
        return Some(PodFailure {
            message: describe(reason, waiting.message.as_deref()),
            has_exited: false,
            is_of_preparer: is_preparer,
        });
    }
    let mut states = [state].into_iter().chain(&container.last_state);
    let ended = states.find_map(|state| state.terminated.as_ref());
    let ended = ended.filter(|ended| ended.exit_code != 0)?;
    let reason = ended.reason.as_deref().unwrap_or("Error");
    let exit = format!("exit code {} ({reason})", ended.exit_code);
    let error = if ended.exit_code == ILLEGAL_INSTRUCTION {
        Some("MongoDB needs a CPU with AVX or ARMv8.2-A".to_owned())
    } else {
        ended.message.as_deref().and_then(error_in_log)
    };
    Some(PodFailure {
        message: describe(&exit, error.as_deref()),
        has_exited: true,
        is_of_preparer: is_preparer && ended.exit_code != REFUSED_EXIT_CODE,
    })
}

/// MongoDB logs JSON, and the first error is the cause of the others. Scripts log plain lines.
fn error_in_log(log: &str) -> Option<String> {
    let mut entries = log
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let Some(entry) = entries.find(|entry| entry["s"] == "E" || entry["s"] == "F") else {
        // Kubernetes keeps only the end of the log, so the first line may be a part of an entry.
        let is_plain = |line: &&str| !line.trim().is_empty() && !line.ends_with('}');
        return log.lines().rfind(is_plain).map(str::to_owned);
    };
    let message = entry["msg"].as_str()?;
    let details = ["/attr/error", "/attr/message/error_str", "/attr/reason"];
    let detail = details
        .into_iter()
        .find_map(|path| entry.pointer(path)?.as_str());
    Some(detail.map_or_else(|| message.to_owned(), |why| format!("{message}: {why}")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_cause_of_a_failure_is_named_without_its_time() {
        let entry = |severity: &str, message: &str| json!({"t": {"$date": "2026-01-01T00:00:00Z"}, "s": severity, "msg": message});
        let log = format!(
            "cut\"}}\n{}\n{}\n",
            entry("F", "this kernel is not supported"),
            entry("I", "Shutting down")
        );
        let ended = |code: i32, reason: &str, message: &str| json!({"terminated": {"exitCode": code, "reason": reason, "message": message}});
        let waiting = |reason: &str| json!({"waiting": {"reason": reason}});
        let (crashing, none) = (waiting("CrashLoopBackOff"), json!({}));
        for (state, last, expected) in [
            (&waiting("PodInitializing"), &none, None),
            (&waiting("ErrImagePull"), &none, Some("ErrImagePull")),
            (
                &ended(132, "Error", ""),
                &none,
                Some("exit code 132 (Error): MongoDB needs a CPU with AVX or ARMv8.2-A"),
            ),
            (&ended(0, "Completed", ""), &ended(1, "Error", ""), None),
            (
                &crashing,
                &ended(1, "Error", &log),
                Some("exit code 1 (Error): this kernel is not supported"),
            ),
            (
                &crashing,
                &ended(137, "OOMKilled", ""),
                Some("exit code 137 (OOMKilled)"),
            ),
        ] {
            for list in ["initContainerStatuses", "containerStatuses"] {
                let status = json!({list: [{"name": "c", "state": state, "lastState": last}]});
                let status = serde_json::from_value(status).unwrap();
                assert_eq!(describe_failure(&status).as_deref(), expected);
            }
        }
    }
}

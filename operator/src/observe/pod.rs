//! Reads the state of a pod.

use std::time::Duration;

use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod, PodCondition};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use raftery_plan::{Container, Exit, WaitingFor};

use crate::kubernetes::version_of;
use crate::resources::{NODE_CONTAINER, TEMPLATE_HASH_ANNOTATION};

/// Maximum length of a container's last error in the status, in characters.
const FAILURE_MESSAGE_LEN_MAX: usize = 400;

pub(super) fn observed_pod(pod: &Pod) -> raftery_plan::Pod {
    observed_pod_with(pod, NODE_CONTAINER)
}

/// Describes a pod and its container of this name.
pub(super) fn observed_pod_with(pod: &Pod, name: &str) -> raftery_plan::Pod {
    let mut containers = pod
        .status
        .iter()
        .flat_map(|status| &status.container_statuses)
        .flatten();
    let container = containers.find(|container| container.name == name);
    raftery_plan::Pod {
        version: version_of(pod),
        created: pod
            .creation_timestamp()
            .map_or(Timestamp::UNIX_EPOCH, |at| at.0),
        template: template_of(pod).to_owned(),
        ready: has_condition(pod, "Ready"),
        terminating: pod.metadata.deletion_timestamp.is_some(),
        container: container
            .and_then(container_state)
            .or_else(|| why_not_placed(pod))
            .unwrap_or(Container::Creating),
        restarts: container.map_or(0, |container| container.restart_count.unsigned_abs()),
        last_exit: container.and_then(last_exit),
    }
}

pub(crate) fn template_of(pod: &Pod) -> &str {
    pod.annotations()
        .get(TEMPLATE_HASH_ANNOTATION)
        .map_or("", String::as_str)
}

pub(crate) fn node_name(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

/// A pod that has ended still shows its address, but another pod may have it by now.
pub(super) fn ip_of(pod: &Pod) -> Option<&str> {
    let status = pod.status.as_ref()?;
    let has_ended = matches!(status.phase.as_deref(), Some("Failed" | "Succeeded"));
    status
        .pod_ip
        .as_deref()
        .filter(|ip| !ip.is_empty() && !has_ended)
}

pub(super) fn has_condition(pod: &Pod, type_: &str) -> bool {
    condition(pod, type_).is_some_and(|condition| condition.status == "True")
}

/// Joins a reason and a message from Kubernetes.
pub(super) fn describe(reason: &str, message: Option<&str>) -> String {
    match message {
        Some(message) => format!("{reason}: {}", find_last_error_line(message)),
        None => reason.to_owned(),
    }
}

fn condition<'a>(pod: &'a Pod, type_: &str) -> Option<&'a PodCondition> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|condition| condition.type_ == type_)
}

/// Returns `None` while the container is being created.
fn container_state(container: &ContainerStatus) -> Option<Container> {
    let state = container.state.as_ref()?;
    if let Some(running) = &state.running {
        let since = running
            .started_at
            .as_ref()
            .filter(|_| container.started == Some(true));
        return Some(since.map_or(Container::Starting, |at| Container::Started(at.0)));
    }
    if state.terminated.is_some() {
        return Some(Container::Exited);
    }
    let waiting = state.waiting.as_ref()?;
    let reason = waiting.reason.as_deref()?;
    let lacks = match reason {
        "ContainerCreating" | "PodInitializing" => return None,
        "CrashLoopBackOff" | "RunContainerError" if last_exit(container).is_some() => {
            return Some(Container::Exited);
        }
        "ErrImagePull"
        | "ImagePullBackOff"
        | "ErrImageNeverPull"
        | "InvalidImageName"
        | "ImageInspectError"
        | "RegistryUnavailable"
        | "SignatureValidationFailed" => WaitingFor::Image,
        _ => WaitingFor::Other,
    };
    Some(Container::Waiting(
        lacks,
        describe(reason, waiting.message.as_deref()),
    ))
}

/// Returns why the scheduler or the kubelet does not accept a pod.
fn why_not_placed(pod: &Pod) -> Option<Container> {
    let status = pod.status.as_ref()?;
    let (lacks, reason, message) =
        match condition(pod, "PodScheduled").filter(|known| known.status == "False") {
            Some(known) => (WaitingFor::Machine, &known.reason, &known.message),
            None => (WaitingFor::Other, &status.reason, &status.message),
        };
    Some(Container::Waiting(
        lacks,
        describe(reason.as_ref()?, message.as_deref()),
    ))
}

fn last_exit(container: &ContainerStatus) -> Option<Exit> {
    let mut states = container.state.iter().chain(&container.last_state);
    let ended = states.find_map(|state| state.terminated.as_ref())?;
    Some(Exit {
        code: ended.exit_code,
        reason: ended.reason.clone().unwrap_or_default(),
        message: find_last_error_line(ended.message.as_deref().unwrap_or_default()),
        ran: container_run_time(ended),
    })
}

fn container_run_time(ended: &ContainerStateTerminated) -> Duration {
    let (Some(started), Some(finished)) = (&ended.started_at, &ended.finished_at) else {
        return Duration::ZERO;
    };
    Duration::try_from(finished.0.duration_since(started.0)).unwrap_or_default()
}

/// Returns the last line that mentions an error, or else the last line. Removes the timestamp,
/// which would make the same failure look different each time.
fn find_last_error_line(log: &str) -> String {
    // The keys of lost values must not reach Events and the status.
    let is_public = |line: &&str| !line.is_empty() && !line.contains("lost_key");
    let lines = || log.lines().map(str::trim).filter(is_public);
    let last = lines()
        .rfind(|line| line.to_ascii_lowercase().contains("error"))
        .or_else(|| lines().next_back())
        .unwrap_or_default();
    let text = match last.split_once(' ') {
        Some((first, rest)) if first.parse::<Timestamp>().is_ok() => rest.trim_start(),
        Some(_) | None => last,
    };
    text.chars().take(FAILURE_MESSAGE_LEN_MAX).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(status: &Value) -> Pod {
        serde_json::from_value(json!({"status": status})).unwrap()
    }

    #[test]
    fn the_key_of_a_lost_value_is_never_quoted() {
        let log = "INFO serving\nERROR no member has this value lost_key=\"/a\" revision=2\n";
        assert_eq!(find_last_error_line(log), "INFO serving");
    }

    fn after_crash(state: &Value, started: bool) -> raftery_plan::Pod {
        observed_pod(&pod(&json!({"containerStatuses": [{
            "name": "node", "restartCount": 4, "started": started, "state": state,
            "lastState": {"terminated": {
                "exitCode": 12, "reason": "Error",
                "startedAt": "2025-12-31T23:59:00Z", "finishedAt": "2025-12-31T23:59:50Z",
                "message": "begins\n2026-01-01T00:00:01Z ERROR the log is damaged\nbacktrace\n",
            }},
        }]})))
    }

    #[test]
    fn the_state_of_a_container_is_recognised() {
        let since = "2026-01-01T00:00:00Z".parse().unwrap();
        let running = json!({"running": {"startedAt": since}});
        let waiting = |reason: &str| json!({"waiting": {"reason": reason, "message": "no"}});
        let no_image = Container::Waiting(WaitingFor::Image, "ErrImagePull: no".to_owned());
        for (state, started, expected) in [
            (&running, false, Container::Starting),
            (&running, true, Container::Started(since)),
            (&waiting("CrashLoopBackOff"), false, Container::Exited),
            (&waiting("ContainerCreating"), false, Container::Creating),
            (&waiting("ErrImagePull"), false, no_image),
        ] {
            assert_eq!(after_crash(state, started).container, expected);
        }
    }

    #[test]
    fn an_exit_shows_the_last_error_without_its_time() {
        let seen = after_crash(&json!({}), false);
        let exit = seen.last_exit.unwrap();
        assert_eq!(
            exit.to_string(),
            "exit code 12 (Error): ERROR the log is damaged"
        );
        assert_eq!((seen.restarts, exit.ran.as_secs()), (4, 50));
    }

    #[test]
    fn an_unschedulable_pod_waits_for_a_machine() {
        let refusal = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable"});
        let seen = observed_pod(&pod(&json!({"conditions": [refusal]})));
        assert_eq!(
            seen.container,
            Container::Waiting(WaitingFor::Machine, "Unschedulable".to_owned())
        );
    }

    #[test]
    fn a_failed_pod_has_no_address() {
        for (phase, ip) in [("Failed", None), ("Running", Some("10.0.0.1"))] {
            assert_eq!(
                ip_of(&pod(&json!({"phase": phase, "podIP": "10.0.0.1"}))),
                ip
            );
        }
    }
}

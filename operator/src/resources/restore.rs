//! The marks of a restore in place on the StatefulSet and the client Service.
//!
//! A selector would neither end connections nor cover the pods' own DNS names. So fenced members
//! listen on another port. That is no part of the template's hash, and causes no rollout. The same
//! holds for the order to erase the old data.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PodSpec, Service};
use kube::ResourceExt;
use raftery_plan::Notes;
use raftery_plan::restore::{Attempt, Note, Reset};
use serde_json::json;

use super::names::FENCED_PORT;
use super::pod::NODE_CONTAINER;
use super::services::port;
use crate::api::DesiredCluster;
use crate::template::Template;

/// The client Service has a copy of the note here, which outlasts the loss of the status.
const NOTE_ANNOTATION: &str = "raftery.dev/restoring";
const RESET_ANNOTATION: &str = "raftery.dev/resetting";
const ATTEMPT_ANNOTATION: &str = "raftery.dev/restore-attempt";
/// No pod has this label. The write that abandons an attempt therefore also cuts off its clients.
const ABANDONED_LABEL: &str = "raftery.dev/abandoned";
/// A node that does not know it exits, and therefore never serves the old data.
const RESET_FLAG: &str = "--reset-data-of=";
/// It overrides the configuration file.
const LISTEN_FLAG: &str = "--listen-client-urls=";

/// Adds the fence and the order, or removes them from a template that was taken from the live StatefulSet.
pub(crate) fn fence_pods(desired: &DesiredCluster, template: &Template, set: &mut StatefulSet) {
    let scheme = template.inputs.client_access.unwrap_or_default().scheme();
    let containers = set
        .spec
        .template
        .spec
        .iter_mut()
        .flat_map(|it| &mut it.containers);
    let nodes = containers.filter(|it| it.name == NODE_CONTAINER);
    for arguments in nodes.flat_map(|it| &mut it.args) {
        arguments.retain(|it| !is_fence(it) && !it.starts_with(RESET_FLAG));
        arguments.extend(desired.reset.as_ref().map(reset_argument));
        if desired.is_fenced() {
            arguments.push(format!("{LISTEN_FLAG}{scheme}://0.0.0.0:{FENCED_PORT}"));
        }
    }
}

pub(crate) fn is_fenced(pod: Option<&PodSpec>) -> bool {
    let containers = pod.into_iter().flat_map(|it| &it.containers);
    containers
        .flat_map(|it| &it.args)
        .flatten()
        .any(|it| is_fence(it))
}

/// Adds the notes, and the port through which the backup's pod reaches fenced members.
pub(crate) fn with_notes(notes: &Notes, mut service: Service) -> Service {
    if let Some(note) = notes.restore.as_ref().filter(|it| it.is_under_way()) {
        (service.annotations_mut()).insert(NOTE_ANNOTATION.to_owned(), json!(note).to_string());
    }
    if let Some(reset) = &notes.reset {
        (service.annotations_mut()).insert(RESET_ANNOTATION.to_owned(), json!(reset).to_string());
    }
    if let Some(attempt) = &notes.attempt {
        (service.annotations_mut())
            .insert(ATTEMPT_ANNOTATION.to_owned(), json!(attempt).to_string());
        if attempt.is_abandoned() {
            let selector = &mut service.spec.get_or_insert_default().selector;
            (selector.get_or_insert_default())
                .insert(ABANDONED_LABEL.to_owned(), "true".to_owned());
        }
    }
    if notes.restore.as_ref().is_some_and(Note::is_fenced) {
        let ports = &mut service.spec.get_or_insert_default().ports;
        ports
            .get_or_insert_default()
            .push(port("fenced", FENCED_PORT));
    }
    service
}

pub(crate) fn note_of(service: &Service) -> Option<Note> {
    serde_json::from_str(service.annotations().get(NOTE_ANNOTATION)?).ok()
}

pub(crate) fn reset_of(service: &Service) -> Option<Reset> {
    serde_json::from_str(service.annotations().get(RESET_ANNOTATION)?).ok()
}

pub(crate) fn attempt_of(service: &Service) -> Option<Attempt> {
    serde_json::from_str(service.annotations().get(ATTEMPT_ANNOTATION)?).ok()
}

fn reset_argument(reset: &Reset) -> String {
    let clusters = Vec::from_iter(reset.cluster_ids.iter().map(ToString::to_string));
    let disks = Vec::from_iter(reset.incarnations.iter().map(ToString::to_string));
    format!("{RESET_FLAG}{}/{}", clusters.join(","), disks.join(","))
}

fn is_fence(argument: &str) -> bool {
    argument.starts_with(LISTEN_FLAG) && argument.ends_with(&format!(":{FENCED_PORT}"))
}

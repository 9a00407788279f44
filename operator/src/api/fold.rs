//! Moves the values of deprecated fields to today's fields, and describes what it found.

use super::deprecated::{DeprecatedBehaviour, DeprecatedPod, DeprecatedRaft};
use crate::api::cluster::RaftClusterSpec;
use crate::api::duration::DurationText;
use crate::api::version::version_in_tag;

/// Returns a spec without deprecated fields, and a warning if it had any. `retired_image` is the
/// image that the cluster ran under e2a9e84.
///
/// A value that equals the default of e2a9e84 is dropped, because the API server has added these
/// defaults to all stored objects, and today's defaults are the same. So removing such a value from
/// an object restarts no pod.
pub(crate) fn fold(
    spec: &RaftClusterSpec,
    retired_image: Option<&str>,
) -> (RaftClusterSpec, Option<String>) {
    let (mut spec, mut found) = (spec.clone(), Findings::default());
    if let Some(raft) = spec.raft.take() {
        fold_raft(raft, &mut spec, &mut found);
    }
    if let Some(behaviour) = spec.behaviour.take() {
        fold_behaviour(behaviour, &mut spec, &mut found);
    }
    if let Some(pod) = spec.pod.take() {
        fold_pod(pod, &mut spec, &mut found);
    }
    fold_mongodb(&mut spec, retired_image.is_some(), &mut found);
    fold_image(&mut spec, retired_image, &mut found);
    (spec, found.warning())
}

fn fold_raft(old: DeprecatedRaft, spec: &mut RaftClusterSpec, found: &mut Findings) {
    let (new, mut section) = (&mut spec.options, found.section("raft", "spec.options"));
    // A stored object has every field, even if its manifest has none.
    let given = [
        old.heartbeat_interval.is_some(),
        old.election_timeout.is_some(),
        old.adaptive.is_some(),
    ];
    if given.contains(&true) && given.contains(&false) {
        section.mention();
    }
    let heartbeat = unless_default(old.heartbeat_interval, "100ms");
    section.fold("heartbeatInterval", heartbeat, &mut new.heartbeat_interval);
    let election = unless_default(old.election_timeout, "1s");
    section.fold("electionTimeout", election, &mut new.election_timeout);
    let adaptive = old.adaptive.filter(|adaptive| !adaptive);
    section.fold("adaptive", adaptive, &mut new.adaptive_timers);
}

fn fold_behaviour(old: DeprecatedBehaviour, spec: &mut RaftClusterSpec, found: &mut Findings) {
    let new = &mut spec.scoring;
    let mut section = found.section("behaviour", "spec.scoring");
    // A stored object has the points, even if its manifest has no field.
    if old.points.is_none() && old != DeprecatedBehaviour::default() {
        section.mention();
    }
    section.fold("window", unless_default(old.window, "1s"), &mut new.window);
    let slow_ratio = old.slow_ratio.filter(|ratio| *ratio != 3);
    section.fold("slowRatio", slow_ratio, &mut new.slow_ratio);
    section.fold("floor", unless_default(old.floor, "5ms"), &mut new.floor);
    let half_life = unless_default(old.half_life, "10m");
    section.fold("halfLife", half_life, &mut new.half_life);
    let recovery = unless_default(old.recovery, "1m");
    section.fold("recovery", recovery, &mut new.recovery);
    let points = old.points.unwrap_or_default().differing();
    if !points.is_empty() {
        found.remarks.push(format!(
            "These fields of spec.behaviour.points are ignored, because points are fixed: {}.",
            points.join(", ")
        ));
    }
}

fn fold_pod(old: DeprecatedPod, spec: &mut RaftClusterSpec, found: &mut Findings) {
    let mut section = found.section("pod", "spec.resources and spec.podTemplate");
    let (metadata, new) = (&mut spec.pod_template.metadata, &mut spec.pod_template.spec);
    section.fold("resources", old.resources, &mut spec.resources);
    section.fold("labels", old.labels, &mut metadata.labels);
    section.fold("annotations", old.annotations, &mut metadata.annotations);
    section.fold("affinity", old.affinity, &mut new.affinity);
    section.fold(
        "topologySpreadConstraints",
        old.topology_spread_constraints,
        &mut new.topology_spread_constraints,
    );
    section.fold("tolerations", old.tolerations, &mut new.tolerations);
    section.fold("nodeSelector", old.node_selector, &mut new.node_selector);
    section.fold(
        "priorityClassName",
        old.priority_class_name,
        &mut new.priority_class_name,
    );
    section.fold(
        "imagePullSecrets",
        old.image_pull_secrets,
        &mut new.image_pull_secrets,
    );
}

fn fold_mongodb(spec: &mut RaftClusterSpec, is_from_e2a9e84: bool, found: &mut Findings) {
    let Some(mongodb) = &mut spec.ledger.mongodb else {
        return;
    };
    let retention = mongodb.retention.take();
    found
        .section("ledger.mongodb.retention", "spec.ledger.retention")
        .fold("", retention, &mut spec.ledger.retention);
    // The takeover keeps this default of e2a9e84, together with the cluster's other ways of access.
    if is_from_e2a9e84
        && mongodb.uri_secret_ref.is_some()
        && mongodb.ca_secret_ref.is_none()
        && mongodb.require_tls.is_none()
    {
        let remark = "MongoDB's connection string still decides about TLS: set \
                      spec.ledger.mongodb.requireTLS to true or false.";
        found.remarks.push(remark.to_owned());
    }
}

/// The retired image cannot read today's configuration. Even if its tag was pushed again, machines
/// may have the earlier content, so it is ignored whatever `spec.version` says.
fn fold_image(spec: &mut RaftClusterSpec, retired_image: Option<&str>, found: &mut Findings) {
    if spec.image.is_some() && spec.image.as_deref() == retired_image {
        spec.image = None;
        let remark = "spec.image is ignored, because it is the image of the earlier release: \
                      remove it, or name another image and its spec.version.";
        found.remarks.push(remark.to_owned());
    }
    if let (Some(image), None) = (&spec.image, &spec.version) {
        spec.version = version_in_tag(image).map(str::to_owned);
        let spelling = "spec.image without spec.version (set both)";
        found.spellings.push(spelling.to_owned());
    }
}

fn unless_default(text: Option<DurationText>, default: &str) -> Option<DurationText> {
    text.filter(|text| text.parse() != DurationText::from(default).parse())
}

#[derive(Default)]
struct Findings {
    /// The deprecated spellings that have a value, each with its successor.
    spellings: Vec<String>,
    /// Whole sentences about values that have no effect, or an unusual one.
    remarks: Vec<String>,
    /// The paths of deprecated fields whose successors have other values.
    overridden: Vec<String>,
}

impl Findings {
    fn section(&mut self, path: &'static str, successor: &'static str) -> Section<'_> {
        Section {
            found: self,
            path,
            spelling: format!("spec.{path} (use {successor})"),
        }
    }

    fn warning(self) -> Option<String> {
        let sentence = |start, list: Vec<String>| {
            (!list.is_empty()).then(|| format!("{start}: {}.", list.join(", ")))
        };
        let overridden = "Ignored, because their successors are set";
        let sentences: Vec<_> = sentence("Deprecated", self.spellings)
            .into_iter()
            .chain(self.remarks)
            .chain(sentence(overridden, self.overridden))
            .collect();
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }
}

/// Folds the fields of one deprecated section.
struct Section<'a> {
    found: &'a mut Findings,
    path: &'static str,
    spelling: String,
}

impl Section<'_> {
    /// `name` is empty if the section is a single field.
    fn fold<T: PartialEq>(&mut self, name: &str, old: Option<T>, new: &mut Option<T>) {
        let Some(old) = old else {
            return;
        };
        self.mention();
        if new.as_ref().is_some_and(|new| *new != old) {
            let path = format!("{}.{name}", self.path);
            let path = path.trim_end_matches('.');
            self.found.overridden.push(path.to_owned());
        }
        new.get_or_insert(old);
    }

    fn mention(&mut self) {
        if !self.found.spellings.contains(&self.spelling) {
            self.found.spellings.push(self.spelling.clone());
        }
    }
}

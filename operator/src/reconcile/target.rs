//! Derives the pod template from the spec, and from what the operator has latched.

use kube::ResourceExt;

use crate::api::{DesiredCluster, OperatorNotes, RaftClusterStatus, Release, parse_bytes};
use crate::images::Images;
use crate::observe::{BlockingObject, ObservedMongodb, Snapshot};
use crate::resources::{
    VERSION_ANNOTATION, mongodb_ca_secret, mongodb_tls_secret_name, mongodb_uri_secret,
    template_annotation,
};
use crate::template::{Inputs, Template};

/// `kubectl rollout restart` sets this annotation in the pod template.
const RESTARTED_AT_ANNOTATION: &str = "kubectl.kubernetes.io/restartedAt";

/// Returns the template that is most likely to work: the proven one, that of a ready pod, or that
/// of the StatefulSet.
pub(super) fn running_template<'a>(
    snapshot: &'a Snapshot,
    proven: Option<&str>,
) -> Option<&'a Template> {
    let pods = snapshot
        .observed
        .ordinals
        .values()
        .flat_map(|seen| &seen.pod);
    let ready = pods
        .filter(|pod| pod.ready)
        .map(|pod| pod.template.as_str());
    let mut hashes = proven
        .into_iter()
        .chain(ready)
        .chain(snapshot.children.statefulset_template());
    hashes.find_map(|hash| snapshot.children.templates.get(hash))
}

/// Returns the operator's notes with the latest requests for a restart. If the status was lost,
/// restores the latched values from the template that runs.
pub(super) fn latch(
    status: &RaftClusterStatus,
    desired: &DesiredCluster,
    snapshot: &Snapshot,
    running: Option<&Template>,
) -> OperatorNotes {
    let mut notes = status.operator.clone();
    let running = running.map(|template| &template.inputs);
    let set = snapshot.children.statefulset.as_ref();
    let restarted_at = set.and_then(|set| template_annotation(set, RESTARTED_AT_ANNOTATION));
    notes.restart = desired
        .restart
        .clone()
        .or(notes.restart)
        .or_else(|| running?.restart.clone());
    notes.rollout_restart = restarted_at
        .map(str::to_owned)
        .or(notes.rollout_restart)
        .or_else(|| running?.rollout_restart.clone());
    // Nothing is latched before the founding, so that correcting the operator's image takes effect.
    let mut claims = snapshot
        .observed
        .ordinals
        .values()
        .flat_map(|seen| &seen.claim);
    let was_lost = notes.installation.is_none() && claims.any(|claim| claim.member.is_some());
    if notes.release.is_none() && (status.founded || was_lost) {
        notes.release = running.map(|inputs| Release {
            version: inputs.version.clone(),
            image: inputs.image.clone(),
            is_custom: desired.spec.image.as_ref() == Some(&inputs.image),
        });
    }
    notes
}

/// Latches the image with which MongoDB is ready. A new RaftCluster takes over what has run on its
/// retained claims.
pub(super) fn latch_images(
    notes: &mut OperatorNotes,
    images: &Images,
    snapshot: &Snapshot,
    mongodb: Option<&ObservedMongodb>,
) {
    if notes.release.is_none() {
        let claims = snapshot.children.claims.values();
        notes.release = images
            .noted_release(claims.filter_map(|claim| claim.annotations().get(VERSION_ANNOTATION)));
    }
    notes.mongodb_image = mongodb
        .and_then(ObservedMongodb::ready_image)
        .or(notes.mongodb_image.take())
        .or_else(|| images.noted_mongodb(mongodb?.noted_image()?));
}

/// Returns the template that the spec asks for.
pub(super) fn wanted_template(
    desired: &DesiredCluster,
    release: &Release,
    notes: &OperatorNotes,
    snapshot: &Snapshot,
    mongodb: Option<&ObservedMongodb>,
) -> Template {
    let spec = &desired.spec;
    // Pods must not start to mount a Secret that may belong to somebody else. But once they use
    // MongoDB, its troubles must not restart them.
    let mongodb_uri = mongodb_uri_secret(desired).filter(|uri| {
        let mut known = snapshot.children.templates.values();
        spec.ledger.managed().is_none()
            || mongodb.is_some_and(|seen| {
                seen.blocking
                    .as_ref()
                    .is_none_or(BlockingObject::is_left_over)
            })
            || known.any(|template| template.inputs.mongodb_uri.as_ref() == Some(uri))
    });
    Template::new(Inputs {
        version: release.version.clone(),
        image: release.image.clone(),
        options: spec.options.clone(),
        quota_bytes: spec.storage.quota.as_deref().and_then(parse_bytes),
        resources: spec.resources.clone(),
        pod_template: spec.pod_template.clone(),
        peer_secret: desired.tls.peer_secret.clone(),
        server_secret: desired.tls.server_secret.clone(),
        client_ca_secret: desired.tls.client_ca_secret.clone(),
        skips_peer_addresses: (!desired.tls.verify_peer_addresses).then_some(true),
        mongodb_ca: mongodb_ca_secret(desired).filter(|_| mongodb_uri.is_some()),
        mongodb_client_secret: (spec.ledger.managed().is_some() && mongodb_uri.is_some())
            .then(|| mongodb_tls_secret_name(desired.name())),
        retention: spec
            .ledger
            .retention
            .clone()
            .filter(|_| mongodb_uri.is_some()),
        mongodb_uri,
        restart: notes.restart.clone(),
        rollout_restart: notes.rollout_restart.clone(),
    })
}

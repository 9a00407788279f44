//! Derives the pod template from the spec, and from what the operator has latched.

use std::collections::BTreeMap;

use kube::ResourceExt;

use super::first_build::MIGRATED;
use crate::api::{
    Annotations, ClientAccess, DesiredCluster, Labels, Metadata, OperatorNotes, PodSettings,
    PodTemplate, QUOTA_BYTES_DEFAULT, RaftClusterStatus, Release, V0_3, V0_11, V0_12,
    fitting_quota, is_at_least, largest_quota, parse_bytes,
};
use crate::images::Images;
use crate::observe::{
    BlockingObject, ObservedMongodb, Snapshot, claim_capacity, grown_bytes, template_of,
};
use crate::resources::mongodb::member_uri_secret;
use crate::resources::{
    VERSION_ANNOTATION, mongodb_ca_secret, mongodb_tls_secret_name, template_annotation,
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
    notes.takeover = desired.is_taken_over.then(|| MIGRATED.to_owned());
    notes.defaults.clone_from(&desired.recorded_defaults);
    notes.has_old_members = snapshot.observed.old_member().is_some()
        || (notes.has_old_members && snapshot.versions.is_empty());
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
    let was_lost = notes.installation.is_none() && has_members(snapshot);
    if notes.release.is_none() && (status.founded || was_lost) {
        notes.release = running.map(|inputs| Release {
            version: inputs.version.clone(),
            image: inputs.image.clone(),
            is_custom: desired.spec.image.as_ref() == Some(&inputs.image),
        });
    }
    // A cluster without this note is new, comes from an older operator, or has lost its status. A
    // quota that runs although the spec names none can only be a fitted one.
    notes.fits_quota.get_or_insert_with(|| match running {
        _ if status.founded => false,
        Some(inputs) => inputs.quota_bytes.is_some() && desired.spec.storage.quota.is_none(),
        // The members of e2a9e84 had the nodes' default quota, and the data may need all of it.
        None if desired.is_taken_over => false,
        None => !has_members(snapshot) || has_grown(desired, snapshot),
    });
    notes
}

/// Members that are too old cannot be upgraded one at a time. While they are stopped, the planner gets no
/// template to fall back to, so that all of them start with that of the spec.
pub(super) fn forget_old_templates(
    snapshot: &mut Snapshot,
    notes: &OperatorNotes,
    running: Option<&Template>,
) {
    let is_old =
        notes.has_old_members || running.is_some_and(|it| !is_at_least(&it.inputs.version, V0_11));
    let set = snapshot.observed.statefulset.as_ref();
    if is_old && set.is_some_and(|set| set.replicas == 0) {
        snapshot.observed.templates.clear();
    }
}

/// The data of volumes that `maxSize` has expanded is no larger than they allow.
fn has_grown(desired: &DesiredCluster, snapshot: &Snapshot) -> bool {
    let mut claims = snapshot.children.claims.values();
    desired.goal.growth.is_some() && claims.any(|it| grown_bytes(desired, it).is_some())
}

pub(super) fn has_members(snapshot: &Snapshot) -> bool {
    let ordinals = snapshot.observed.ordinals.values();
    ordinals
        .flat_map(|seen| &seen.claim)
        .any(|claim| claim.member.is_some())
}

/// Latches the image with which MongoDB is ready. A new RaftCluster takes over what has run on its
/// retained claims. A request for a restart moves the members to the operator's repository, and
/// asks for the operator's image of MongoDB.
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
    let noted = notes.mongodb_image.take();
    notes.mongodb_image = mongodb
        .and_then(ObservedMongodb::ready_image)
        .or(noted)
        .or_else(|| images.noted_mongodb(mongodb?.noted_image()?));
    if is_restart_new(notes, snapshot) {
        notes.release = notes.release.as_ref().map(|old| images.moved_release(old));
        if notes.mongodb_image.is_some() && notes.mongodb.restart != notes.restart {
            notes.mongodb.restart.clone_from(&notes.restart);
            notes.mongodb.requested = images.mongodb_after_restart(notes.mongodb_image.as_deref());
        }
    }
}

/// A request is new until a template has it. So one that an earlier operator has handled is not.
fn is_restart_new(notes: &OperatorNotes, snapshot: &Snapshot) -> bool {
    let templates = &snapshot.children.templates;
    notes.restart.is_some()
        && !templates.is_empty()
        && templates
            .values()
            .all(|template| template.inputs.restart != notes.restart)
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
    let mongodb_uri = member_uri_secret(desired, is_at_least(&release.version, V0_3));
    let mongodb_uri = mongodb_uri.filter(|uri| {
        let known = snapshot.children.templates.values();
        spec.ledger.managed().is_none()
            || mongodb.is_some_and(|seen| {
                seen.blocking
                    .as_ref()
                    .is_none_or(BlockingObject::is_left_over)
            })
            || known
                .flat_map(|template| &template.inputs.mongodb_uri)
                .any(|used| used.name == uri.name)
    });
    let mut options = spec.options.clone();
    // An older node would refuse to start with this option, and so prevent the rollback that it is for.
    (options.upgrade_delay).take_if(|_| !is_at_least(&release.version, V0_12));
    Template::new(Inputs {
        version: release.version.clone(),
        image: release.image.clone(),
        options,
        quota_bytes: quota_bytes(desired, notes, snapshot),
        resources: spec.resources.clone(),
        pod_template: with_inherited_metadata(desired),
        client_access: spec
            .client_access
            .filter(|access| *access != ClientAccess::MutualTls),
        advertised_urls: Some(spec.client_service.advertised_urls.clone())
            .filter(|urls| !urls.is_empty()),
        plain_metrics: desired.has_plain_metrics().then_some(true),
        peer_secret: desired.tls.peer_secret.clone(),
        server_secret: desired.tls.server_secret.clone(),
        client_ca_secret: desired.tls.client_ca_secret.clone(),
        skips_peer_addresses: (!desired.tls.verify_peer_addresses).then_some(true),
        mongodb_ca: mongodb_ca_secret(desired).filter(|_| mongodb_uri.is_some()),
        mongodb_tls_optional: spec.ledger.is_tls_optional().then_some(true),
        mongodb_client_secret: (spec.ledger.managed().is_some() && mongodb_uri.is_some())
            .then(|| mongodb_tls_secret_name(desired.name())),
        retention: spec
            .ledger
            .retention
            .clone()
            .filter(|_| mongodb_uri.is_some()),
        ledger_drops_oldest: (spec.ledger.drops_oldest() && mongodb_uri.is_some()).then_some(true),
        mongodb_uri,
        taken_over: desired.is_taken_over.then_some(true),
        restart: notes.restart.clone(),
        rollout_restart: notes.rollout_restart.clone(),
    })
}

/// Returns the settings for the backup and MongoDB. A template does not tell which of its metadata is
/// inherited, so the notes keep that.
pub(super) fn proven_settings(
    desired: &DesiredCluster,
    notes: &OperatorNotes,
    snapshot: &Snapshot,
) -> Option<Box<(PodSettings, Option<Metadata>)>> {
    let hash = notes.planner().proven_template.as_ref()?;
    let proven = &snapshot.children.templates.get(hash)?.inputs.pod_template;
    let wanted = &desired.spec.inherited_metadata;
    let metadata = match &notes.inherited_metadata {
        Some(noted)
            if Some(noted) != wanted.as_ref()
                && proven.metadata != with_inherited_metadata(desired).metadata =>
        {
            Some(noted.clone()).filter(|it| *it != Metadata::default())
        }
        Some(_) | None => wanted.clone(),
    };
    Some(Box::new((proven.spec.clone(), metadata)))
}

/// Returns `None` for the nodes' own default.
///
/// A fitted quota rises once all volumes have grown. It never falls below what members have, up to
/// the nodes' default, because the data may need that much. With `maxSize`, it has no such cap.
fn quota_bytes(
    desired: &DesiredCluster,
    notes: &OperatorNotes,
    snapshot: &Snapshot,
) -> Option<i64> {
    let (storage, children) = (&desired.spec.storage, &snapshot.children);
    if let Some(quota) = &storage.quota {
        return quota.bytes();
    }
    let claims = || children.claims.values();
    let fitted = match notes.fits_quota {
        Some(true) => claims()
            .filter_map(|claim| parse_bytes(claim_capacity(claim)?))
            .map(fitting_quota)
            .fold(storage.fitting_quota(), i64::min),
        Some(false) | None => QUOTA_BYTES_DEFAULT,
    };
    let hashes = children.pods.values().map(|pod| template_of(pod));
    let running = hashes
        .chain(children.statefulset_template())
        .filter_map(|hash| children.templates.get(hash))
        .filter(|_| has_members(snapshot))
        .map(|template| template.inputs.quota_bytes.unwrap_or(QUOTA_BYTES_DEFAULT))
        .max();
    let grown = notes.planner().grown.quota_bytes.map(u64::cast_signed);
    let floor = if storage.max_size.is_some() || grown.is_some() {
        // Retained volumes don't tell their quota, so their data may be as large as they allow.
        let retained = claims()
            .map(|claim| grown_bytes(desired, claim))
            .min()
            .flatten();
        let retained = retained.filter(|_| grown.is_none() && has_members(snapshot));
        running.or(retained.map(largest_quota)).max(grown)
    } else {
        running.min(Some(QUOTA_BYTES_DEFAULT))
    };
    let kept = desired.kept_room().map(|room| room.quota_bytes);
    let quota = floor.into_iter().chain(kept).fold(fitted, i64::max);
    (quota != QUOTA_BYTES_DEFAULT).then_some(quota)
}

fn with_inherited_metadata(desired: &DesiredCluster) -> PodTemplate {
    let inherit = |own: &mut Option<BTreeMap<_, _>>, inherited: BTreeMap<String, String>| {
        for (key, value) in inherited {
            own.get_or_insert_default().entry(key).or_insert(value);
        }
    };
    let mut template = desired.spec.pod_template.clone();
    if let Some(inherited) = &desired.spec.inherited_metadata {
        let own = &mut template.metadata;
        inherit(&mut own.labels, Labels::of(&inherited.labels));
        inherit(
            &mut own.annotations,
            Annotations::of(&inherited.annotations),
        );
    }
    template
}

//! The objects of a managed MongoDB, all named `<name>-mongodb`: volume claim, Secret, service and
//! a StatefulSet with one pod.
//!
//! The claim owns the Secret, because the Secret contains the password of the database on that
//! volume. Kubernetes therefore deletes both together.

mod cache;
mod workload;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, Service, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::ResourceExt;

use super::names::{
    CA_KEY, COMPONENT_MONGODB, MONGODB_PORT, MONGODB_URI_KEY, claim_metadata, managed_mongodb_name,
    metadata, mongodb_host, mongodb_tls_secret_name, selector_labels,
};
use super::services::port;
use super::statefulset::claim_spec;
use crate::api::{CaSecretRef, DesiredCluster, ManagedMongodb, SecretKeyRef};

pub(crate) use workload::{PREPARE_CONTAINER, REFUSED_EXIT_CODE, mongodb_statefulset};

const MONGODB_USERNAME: &str = "raftery";
const MONGODB_DATABASE: &str = "raftery";
const ROOT_PASSWORD_KEY: &str = "root-password";
const CREATE_USER_KEY: &str = "create-user.js";
/// The connection string for members. It names no namespace, so members that are restored into
/// another one never call the original's MongoDB.
const MEMBER_URI_KEY: &str = "member-uri";
/// Tells the exporter that all documents are this cluster's, also those of earlier lineages.
const EXCLUSIVE_OPTION: &str = "appName=raftery-exclusive";
/// Annotation of the claim with the class that the spec named. Kubernetes fills in the default
/// class, so the claim's own field does not tell.
const CLASS_ANNOTATION: &str = "raftery.dev/storage-class";

/// Returns where the connection string is, or `None` if no MongoDB is configured.
pub(crate) fn mongodb_uri_secret(desired: &DesiredCluster) -> Option<SecretKeyRef> {
    let external = desired.spec.ledger.mongodb.as_ref()?.uri_secret_ref.clone();
    Some(external.unwrap_or_else(|| SecretKeyRef {
        name: managed_mongodb_name(desired.name()),
        key: MONGODB_URI_KEY.to_owned(),
    }))
}

/// Returns where members read the connection string. `knows_short_name` is false for a template with a
/// version before 0.3, whose hash must stay as it is.
pub(crate) fn member_uri_secret(
    desired: &DesiredCluster,
    knows_short_name: bool,
) -> Option<SecretKeyRef> {
    let mut secret = mongodb_uri_secret(desired)?;
    if knows_short_name && desired.spec.ledger.managed().is_some() {
        MEMBER_URI_KEY.clone_into(&mut secret.key);
    }
    Some(secret)
}

/// Returns where the CA of MongoDB is, or `None` if the public CAs apply.
pub(crate) fn mongodb_ca_secret(desired: &DesiredCluster) -> Option<CaSecretRef> {
    let mongodb = desired.spec.ledger.mongodb.as_ref()?;
    let own = mongodb.managed.as_ref().map(|_| CaSecretRef {
        name: mongodb_tls_secret_name(desired.name()),
        key: CA_KEY.to_owned(),
    });
    own.or_else(|| mongodb.ca_secret_ref.clone())
}

pub(crate) fn mongodb_claim(
    desired: &DesiredCluster,
    managed: &ManagedMongodb,
) -> PersistentVolumeClaim {
    let (name, storage) = (managed_mongodb_name(desired.name()), &managed.storage);
    let class = storage.storage_class_name.clone();
    let mut claim = PersistentVolumeClaim {
        metadata: claim_metadata(desired, name, COMPONENT_MONGODB),
        spec: Some(claim_spec(&storage.size.text(), class.clone())),
        ..PersistentVolumeClaim::default()
    };
    let note = class.map(|class| (CLASS_ANNOTATION.to_owned(), class));
    claim.annotations_mut().extend(note);
    claim
}

/// Returns whether the claim was made for another class than the spec names now.
pub(crate) fn has_other_class(claim: &PersistentVolumeClaim, managed: &ManagedMongodb) -> bool {
    let class = claim.spec.as_ref();
    let class = class.and_then(|spec| spec.storage_class_name.as_ref());
    match &managed.storage.storage_class_name {
        Some(wanted) => class != Some(wanted),
        None => claim.annotations().contains_key(CLASS_ANNOTATION),
    }
}

/// Returns the owner reference from the Secret to its claim.
pub(crate) fn claim_owner_reference(name: &str, uid: &str) -> OwnerReference {
    OwnerReference {
        api_version: "v1".to_owned(),
        kind: "PersistentVolumeClaim".to_owned(),
        name: name.to_owned(),
        uid: uid.to_owned(),
        ..OwnerReference::default()
    }
}

/// Returns the Secret with the user, the password and the connection string of MongoDB. `password`
/// should be random and hexadecimal, so that it needs no escaping.
pub(crate) fn mongodb_secret(
    desired: &DesiredCluster,
    claim_uid: &str,
    password: &str,
    root_password: &str,
) -> Secret {
    let name = managed_mongodb_name(desired.name());
    let host = format!("{}:{MONGODB_PORT}", mongodb_host(desired));
    // A direct connection, because a single pod is not a replica set.
    let uri = format!(
        "mongodb://{MONGODB_USERNAME}:{password}@{host}/{MONGODB_DATABASE}?authSource={MONGODB_DATABASE}&directConnection=true&tls=true"
    );
    // The name of a command must be its first key.
    let command = format!(
        r#"{{"createUser":"{MONGODB_USERNAME}","pwd":"{password}","roles":["readWrite","dbAdmin"]}}"#
    );
    let script = format!(r#"db.getSiblingDB("{MONGODB_DATABASE}").runCommand({command});"#);
    let data = [
        ("username", MONGODB_USERNAME.to_owned()),
        ("password", password.to_owned()),
        (ROOT_PASSWORD_KEY, root_password.to_owned()),
        (CREATE_USER_KEY, script),
        (MEMBER_URI_KEY, member_uri(desired, &uri)),
        (MONGODB_URI_KEY, uri),
    ]
    .map(|(key, value)| (key.to_owned(), value));
    Secret {
        metadata: ObjectMeta {
            owner_references: Some(vec![claim_owner_reference(&name, claim_uid)]),
            ..metadata(desired, name, COMPONENT_MONGODB)
        },
        string_data: Some(data.into()),
        ..Secret::default()
    }
}

/// Returns the Secret with connection strings for this namespace. Credentials and options stay.
pub(crate) fn with_current_uris(desired: &DesiredCluster, live: &Secret) -> Secret {
    let mut secret = live.clone();
    if let Some(data) = &mut secret.data
        && let Some(Ok(stored)) = data.get(MONGODB_URI_KEY).map(|uri| str::from_utf8(&uri.0))
    {
        let uri = with_host(stored, &mongodb_host(desired));
        let uris = [
            (MEMBER_URI_KEY, member_uri(desired, &uri)),
            (MONGODB_URI_KEY, uri),
        ];
        data.extend(uris.map(|(key, uri)| (key.to_owned(), ByteString(uri.into_bytes()))));
    }
    secret
}

fn member_uri(desired: &DesiredCluster, uri: &str) -> String {
    let uri = with_host(uri.trim(), &managed_mongodb_name(desired.name()));
    let separator = if uri.contains('?') { '&' } else { '?' };
    format!("{uri}{separator}{EXCLUSIVE_OPTION}")
}

fn with_host(uri: &str, host: &str) -> String {
    let replaced = uri.split_once('@').and_then(|(user, rest)| {
        let (_, path) = rest.split_once('/')?;
        Some(format!("{user}@{host}:{MONGODB_PORT}/{path}"))
    });
    replaced.unwrap_or_else(|| uri.to_owned())
}

pub(crate) fn mongodb_service(desired: &DesiredCluster) -> Service {
    Service {
        metadata: metadata(
            desired,
            managed_mongodb_name(desired.name()),
            COMPONENT_MONGODB,
        ),
        spec: Some(ServiceSpec {
            selector: Some(selector_labels(desired.name(), COMPONENT_MONGODB)),
            ports: Some(vec![port("mongodb", MONGODB_PORT)]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_restored_secret_names_only_its_new_namespace() {
        let mut desired = DesiredCluster::example(json!({})).unwrap();
        let mut secret = mongodb_secret(&desired, "claim", "c0ffee", "r00t");
        let texts = secret.string_data.take().into_iter().flatten();
        let data = texts.map(|(key, text)| (key, ByteString(text.into_bytes())));
        secret.data = Some(data.collect());
        assert_eq!(with_current_uris(&desired, &secret), secret);

        let members = secret.data.as_mut().unwrap().remove(MEMBER_URI_KEY);
        desired.goal.namespace = "copy".to_owned();
        let data = with_current_uris(&desired, &secret).data.unwrap();
        assert_eq!(data.get(MEMBER_URI_KEY), members.as_ref());
        for (key, host) in [
            (MONGODB_URI_KEY, "demo-mongodb.copy.svc"),
            (MEMBER_URI_KEY, "demo-mongodb"),
        ] {
            let uri = str::from_utf8(&data[key].0).unwrap();
            let start = format!("mongodb://raftery:c0ffee@{host}:27017/raftery?authSource=");
            assert!(uri.starts_with(&start), "{uri}");
        }
    }
}

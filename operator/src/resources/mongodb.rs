//! The objects of a managed MongoDB, all named `<name>-mongodb`: volume claim, Secret, service and
//! a StatefulSet with one pod.
//!
//! The claim owns the Secret, because the Secret contains the password of the database on that
//! volume. Kubernetes therefore deletes both together.

use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetSpec};
use k8s_openapi::api::core::v1::{
    Container, ContainerPort, EmptyDirVolumeSource, EnvVar, EnvVarSource, PersistentVolumeClaim,
    PersistentVolumeClaimVolumeSource, PodSpec, PodTemplateSpec, Probe, Secret, SecretKeySelector,
    SecretVolumeSource, Service, ServiceSpec, TCPSocketAction, Volume,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::json;

use super::container::{container_security, mount, pod_security, with_default_requests};
use super::etc_volume::item;
use super::mongodb_tls::certificate;
use super::names::{
    CA_KEY, COMPONENT_MONGODB, MONGODB_PORT, MONGODB_SERVER_KEY, MONGODB_URI_KEY, claim_metadata,
    managed_mongodb_name, metadata, mongodb_host, mongodb_tls_secret_name, object_labels,
    pod_selector, selector_labels,
};
use super::services::port;
use super::statefulset::{claim_spec, with_template_hash};
use crate::api::{CaSecretRef, DesiredCluster, ManagedMongodb, SecretKeyRef};
use crate::template::{canonical_json, short_hash};

/// The user `mongodb` in the official image.
const MONGODB_USER_ID: i64 = 999;
const MONGODB_USERNAME: &str = "raftery";
const MONGODB_DATABASE: &str = "raftery";
const TLS_MOUNT_PATH: &str = "/etc/mongodb-tls";
const ROOT_PASSWORD_KEY: &str = "root-password";
const CREATE_USER_KEY: &str = "create-user.js";
/// Without it, the cluster autoscaler keeps every Kubernetes node that has a pod with an emptyDir.
const SAFE_TO_EVICT_ANNOTATION: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

/// Returns where the connection string is, or `None` if no MongoDB is configured.
pub(crate) fn mongodb_uri_secret(desired: &DesiredCluster) -> Option<SecretKeyRef> {
    let external = desired.spec.ledger.mongodb.as_ref()?.uri_secret_ref.clone();
    Some(external.unwrap_or_else(|| SecretKeyRef {
        name: managed_mongodb_name(desired.name()),
        key: MONGODB_URI_KEY.to_owned(),
    }))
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
    PersistentVolumeClaim {
        metadata: claim_metadata(desired, name, COMPONENT_MONGODB),
        spec: Some(claim_spec(
            &storage.size,
            storage.storage_class_name.clone(),
        )),
        ..PersistentVolumeClaim::default()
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
    // The name of a command must be its first key. Changing the time of a TTL index needs dbAdmin.
    let command = format!(
        r#"{{"createUser":"{MONGODB_USERNAME}","pwd":"{password}","roles":["readWrite","dbAdmin"]}}"#
    );
    let script = format!(r#"db.getSiblingDB("{MONGODB_DATABASE}").runCommand({command});"#);
    let data = [
        ("username", MONGODB_USERNAME.to_owned()),
        ("password", password.to_owned()),
        (ROOT_PASSWORD_KEY, root_password.to_owned()),
        (CREATE_USER_KEY, script),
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

/// A StatefulSet guarantees that no two pods use the volume at the same time.
pub(crate) fn mongodb_statefulset(
    desired: &DesiredCluster,
    managed: &ManagedMongodb,
    image: &str,
    tls_secret: &Secret,
    live: Option<&StatefulSet>,
) -> StatefulSet {
    let name = managed_mongodb_name(desired.name());
    let pod = &desired.spec.pod_template.spec;
    let inputs = canonical_json(json!({
        "image": image,
        // MongoDB does not reload its certificate by itself.
        "certificate": certificate(tls_secret, MONGODB_SERVER_KEY).map(|server| server.serial),
        "resources": managed.resources,
        "securityContext": pod.security_context,
        "tolerations": pod.tolerations,
        "nodeSelector": pod.node_selector,
        "imagePullSecrets": pod.image_pull_secrets,
    }));
    let template = PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(object_labels(desired.name(), COMPONENT_MONGODB)),
            annotations: Some([(SAFE_TO_EVICT_ANNOTATION.to_owned(), "true".to_owned())].into()),
            ..ObjectMeta::default()
        }),
        spec: Some(PodSpec {
            containers: vec![mongodb_container(&name, managed, image)],
            volumes: Some(volumes(&name, &mongodb_tls_secret_name(desired.name()))),
            security_context: Some(pod_security(MONGODB_USER_ID, pod.security_context.clone())),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            tolerations: pod.tolerations.clone(),
            node_selector: pod.node_selector.clone(),
            image_pull_secrets: pod.image_pull_secrets.clone(),
            ..PodSpec::default()
        }),
    };
    let set = StatefulSet {
        metadata: metadata(desired, name.clone(), COMPONENT_MONGODB),
        spec: StatefulSetSpec {
            replicas: Some(1),
            service_name: Some(name),
            selector: pod_selector(desired.name(), COMPONENT_MONGODB),
            // With the default policy, a pod that is not ready would never get a corrected template.
            pod_management_policy: Some("Parallel".to_owned()),
            template,
            ..StatefulSetSpec::default()
        },
        ..StatefulSet::default()
    };
    with_template_hash(set, &short_hash(&inputs), live)
}

fn volumes(name: &str, tls_secret: &str) -> Vec<Volume> {
    vec![
        Volume {
            name: "data".to_owned(),
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: name.to_owned(),
                read_only: None,
            }),
            ..Volume::default()
        },
        // mongod creates a socket in /tmp.
        Volume {
            name: "tmp".to_owned(),
            empty_dir: Some(EmptyDirVolumeSource::default()),
            ..Volume::default()
        },
        secret_volume("init", name, &[CREATE_USER_KEY]),
        secret_volume("tls", tls_secret, &[CA_KEY, MONGODB_SERVER_KEY]),
    ]
}

fn secret_volume(name: &str, secret: &str, keys: &[&str]) -> Volume {
    Volume {
        name: name.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret.to_owned()),
            items: Some(keys.iter().map(|key| item(key, key)).collect()),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    }
}

/// On an empty volume the official image creates the user that these environment variables name,
/// and then runs the scripts in /docker-entrypoint-initdb.d.
fn root_user(secret: &str) -> Vec<EnvVar> {
    let password = SecretKeySelector {
        name: secret.to_owned(),
        key: ROOT_PASSWORD_KEY.to_owned(),
        optional: None,
    };
    vec![
        EnvVar {
            name: "MONGO_INITDB_ROOT_USERNAME".to_owned(),
            value: Some("root".to_owned()),
            ..EnvVar::default()
        },
        EnvVar {
            name: "MONGO_INITDB_ROOT_PASSWORD".to_owned(),
            value_from: Some(EnvVarSource {
                secret_key_ref: Some(password),
                ..EnvVarSource::default()
            }),
            ..EnvVar::default()
        },
    ]
}

fn mongodb_container(secret: &str, managed: &ManagedMongodb, image: &str) -> Container {
    let port = MONGODB_PORT.to_string();
    let args = [
        "mongod",
        "--bind_ip_all",
        "--port",
        &port,
        "--dbpath",
        "/data/db",
        // While the official image creates the users, it allows plaintext on loopback by itself.
        "--tlsMode=requireTLS",
        &format!("--tlsCertificateKeyFile={TLS_MOUNT_PATH}/{MONGODB_SERVER_KEY}"),
        // With a CA, MongoDB requires client certificates.
        &format!("--tlsCAFile={TLS_MOUNT_PATH}/{CA_KEY}"),
    ];
    Container {
        name: "mongodb".to_owned(),
        image: Some(image.to_owned()),
        image_pull_policy: Some("IfNotPresent".to_owned()),
        args: Some(args.map(str::to_owned).into()),
        env: Some(root_user(secret)),
        resources: Some(with_default_requests(managed.resources.clone(), "256Mi")),
        ports: Some(vec![ContainerPort {
            name: Some("mongodb".to_owned()),
            container_port: i32::from(MONGODB_PORT),
            protocol: Some("TCP".to_owned()),
            ..ContainerPort::default()
        }]),
        security_context: Some(container_security()),
        volume_mounts: Some(vec![
            mount("data", "/data/db", false),
            mount("tmp", "/tmp", false),
            mount("init", "/docker-entrypoint-initdb.d", true),
            mount("tls", TLS_MOUNT_PATH, true),
        ]),
        readiness_probe: Some(Probe {
            tcp_socket: Some(TCPSocketAction {
                port: IntOrString::Int(i32::from(MONGODB_PORT)),
                host: None,
            }),
            period_seconds: Some(2),
            failure_threshold: Some(2),
            ..Probe::default()
        }),
        ..Container::default()
    }
}

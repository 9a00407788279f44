//! The StatefulSet of a managed MongoDB.

use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetSpec};
use k8s_openapi::api::core::v1::{
    Container, ContainerPort, EmptyDirVolumeSource, EnvVar, EnvVarSource,
    PersistentVolumeClaimVolumeSource, PodSpec, PodTemplateSpec, Probe, Secret, SecretKeySelector,
    SecretVolumeSource, TCPSocketAction, Volume,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use raftery_plan::mongodb::Plan;
use serde_json::json;

use super::cache::cache_flag;
use super::{CREATE_USER_KEY, ROOT_PASSWORD_KEY};
use crate::api::{ClientAccess, DesiredCluster, ManagedMongodb};
use crate::resources::container::{container_security, mount, pod_security, with_default_requests};
use crate::resources::etc_volume::item;
use crate::resources::mongodb_tls::certificate;
use crate::resources::names::{
    CA_KEY, COMPONENT_MONGODB, MONGODB_PORT, MONGODB_SERVER_KEY, SAFE_TO_EVICT_ANNOTATION,
    managed_mongodb_name, metadata, mongodb_tls_secret_name, pod_selector, proven_pod_metadata,
};
use crate::resources::statefulset::with_template_hash;
use crate::template::{canonical_json, short_hash};

/// The user `mongodb` in the official image.
const MONGODB_USER_ID: i64 = 999;
const DATA_PATH: &str = "/data/db";
const SCRIPTS_PATH: &str = "/docker-entrypoint-initdb.d";
const TLS_MOUNT_PATH: &str = "/etc/mongodb-tls";
const SETUP_SCRIPT: &str = include_str!("setup.sh");
const PREPARE_SCRIPT: &str = include_str!("prepare.sh");
const NEXT_VERSION_PATH: &str = "/tmp/next-version";
/// The init container in which the proven image prepares the files for a new one.
pub(crate) const PREPARE_CONTAINER: &str = "prepare";
/// That container exits with this code if the new image skips a major version.
pub(crate) const REFUSED_EXIT_CODE: i32 = 65;
/// The value that `raftery.dev/restart` had when the template was last brought up to date.
const RESTARTED_ANNOTATION: &str = "raftery.dev/restarted-for";

/// A StatefulSet guarantees that no two pods use the volume at the same time.
///
/// `working` is the live StatefulSet if its pod works. Only then does its template stay although
/// this operator would render the same inputs differently, until a restart is requested.
pub(crate) fn mongodb_statefulset(
    desired: &DesiredCluster,
    managed: &ManagedMongodb,
    plan: &Plan,
    tls_secret: &Secret,
    working: Option<&StatefulSet>,
) -> StatefulSet {
    let name = managed_mongodb_name(desired.name());
    let pod = desired.proven_pod();
    let (image, preparer) = (&plan.image.images.server, &plan.image.images.preparer);
    let inputs = canonical_json(json!({
        "image": image,
        "preparer": preparer,
        // MongoDB does not reload its certificate by itself.
        "certificate": certificate(tls_secret, MONGODB_SERVER_KEY).map(|server| server.serial),
        "resources": managed.resources,
        "securityContext": pod.security_context,
        "tolerations": pod.tolerations,
        "nodeSelector": pod.node_selector,
        "imagePullSecrets": pod.image_pull_secrets,
        "serviceAccountName": pod.service_account_name,
        "inheritedMetadata": desired.proven_metadata(),
        "acceptsPlaintext": accepts_plaintext(desired).then_some(true),
    }));
    let mut pod_metadata = proven_pod_metadata(desired, COMPONENT_MONGODB);
    let annotations = pod_metadata.annotations.get_or_insert_default();
    annotations
        .entry(SAFE_TO_EVICT_ANNOTATION.to_owned())
        .or_insert_with(|| "true".to_owned());
    let server = mongodb_container(desired, managed, image);
    let template = PodTemplateSpec {
        metadata: Some(pod_metadata),
        spec: Some(PodSpec {
            init_containers: Some(init_containers(&server, preparer.as_deref())),
            containers: vec![server],
            service_account_name: pod.service_account_name.clone(),
            volumes: Some(volumes(&name, &mongodb_tls_secret_name(desired.name()))),
            security_context: Some(pod_security(MONGODB_USER_ID, pod.security_context.clone())),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            tolerations: pod.tolerations.clone(),
            node_selector: pod.node_selector.clone(),
            image_pull_secrets: desired.pull_secrets(pod.image_pull_secrets.as_ref()),
            ..PodSpec::default()
        }),
    };
    let mut set = StatefulSet {
        metadata: metadata(desired, name.clone(), COMPONENT_MONGODB),
        spec: StatefulSetSpec {
            replicas: Some(i32::from(desired.spec.replicas != 0)),
            service_name: Some(name),
            selector: pod_selector(desired.name(), COMPONENT_MONGODB),
            pod_management_policy: Some("Parallel".to_owned()),
            template,
            ..StatefulSetSpec::default()
        },
        ..StatefulSet::default()
    };
    if let Some(time) = &plan.restart {
        set.annotations_mut()
            .insert(RESTARTED_ANNOTATION.to_owned(), time.clone());
    }
    let working = working.filter(|live| {
        plan.restart.is_none()
            || live.annotations().get(RESTARTED_ANNOTATION) == plan.restart.as_ref()
    });
    with_template_hash(set, &short_hash(&inputs), working)
}

/// The readers of a ledger from the release e2a9e84 have only a password. They keep their access for
/// as long as the cluster's own clients connect without TLS.
fn accepts_plaintext(desired: &DesiredCluster) -> bool {
    desired.is_taken_over && desired.client_access() == ClientAccess::Plaintext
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

fn variable(name: &str, value: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        ..EnvVar::default()
    }
}

fn environment(secret: &str) -> Vec<EnvVar> {
    let password = SecretKeySelector {
        name: secret.to_owned(),
        key: ROOT_PASSWORD_KEY.to_owned(),
        optional: None,
    };
    vec![
        // The official image sets 0, which lets MongoDB's allocator use per-CPU caches. With these,
        // MongoDB 8 refuses to start on Linux 6.19 to 7.0.13 (SERVER-121912).
        variable("GLIBC_TUNABLES", "glibc.pthread.rseq=1"),
        // With these two, the image's entrypoint turns on authentication.
        variable("MONGO_INITDB_ROOT_USERNAME", "root"),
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

fn mongodb_container(desired: &DesiredCluster, managed: &ManagedMongodb, image: &str) -> Container {
    let port = MONGODB_PORT.to_string();
    let resources =
        with_default_requests(managed.resources.clone(), "256Mi", &desired.limit_ranges);
    let args = [
        "mongod",
        "--bind_ip_all",
        "--ipv6",
        "--port",
        &port,
        "--dbpath",
        DATA_PATH,
        &cache_flag(&resources, &desired.limit_ranges),
        // The default would take a fifth of a volume of 1Gi.
        "--setParameter=diagnosticDataCollectionDirectorySizeMB=30",
        if accepts_plaintext(desired) {
            "--tlsMode=preferTLS"
        } else {
            "--tlsMode=requireTLS"
        },
        &format!("--tlsCertificateKeyFile={TLS_MOUNT_PATH}/{MONGODB_SERVER_KEY}"),
        // With a CA, MongoDB requires client certificates.
        &format!("--tlsCAFile={TLS_MOUNT_PATH}/{CA_KEY}"),
    ];
    Container {
        name: "mongodb".to_owned(),
        image: Some(image.to_owned()),
        image_pull_policy: Some("IfNotPresent".to_owned()),
        args: Some(args.map(str::to_owned).into()),
        env: Some(environment(&managed_mongodb_name(desired.name()))),
        resources: Some(resources),
        ports: Some(vec![ContainerPort {
            name: Some("mongodb".to_owned()),
            container_port: i32::from(MONGODB_PORT),
            protocol: Some("TCP".to_owned()),
            ..ContainerPort::default()
        }]),
        security_context: Some(container_security()),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(vec![
            mount("data", DATA_PATH, false),
            mount("tmp", "/tmp", false),
            mount("init", SCRIPTS_PATH, true),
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

fn init_containers(server: &Container, preparer: Option<&str>) -> Vec<Container> {
    let port = MONGODB_PORT.to_string();
    let mut containers = Vec::new();
    if let Some(image) = preparer {
        let version = format!("mongod --version > {NEXT_VERSION_PATH}");
        containers.push(shell_container(server, "version", &[&version]));
        let prepare = [
            PREPARE_SCRIPT,
            "prepare.sh",
            DATA_PATH,
            &port,
            NEXT_VERSION_PATH,
        ];
        containers.push(Container {
            image: Some(image.to_owned()),
            ..shell_container(server, PREPARE_CONTAINER, &prepare)
        });
    }
    let create_user = format!("{SCRIPTS_PATH}/{CREATE_USER_KEY}");
    let setup = [SETUP_SCRIPT, "setup.sh", DATA_PATH, &port, &create_user];
    containers.push(shell_container(server, "setup", &setup));
    containers
}

fn shell_container(server: &Container, name: &str, script_and_arguments: &[&str]) -> Container {
    let command = ["sh", "-c"].iter().chain(script_and_arguments);
    let mut container = Container {
        name: name.to_owned(),
        command: Some(command.copied().map(str::to_owned).collect()),
        args: None,
        ports: None,
        readiness_probe: None,
        ..server.clone()
    };
    // The image's home is the volume, but the setup keeps a password in a file there.
    let home = variable("HOME", "/tmp");
    container.env.get_or_insert_default().push(home);
    container
}

//! Builds the Kubernetes objects of a cluster. Each kind has a pure function in its own file.
//!
//! The functions set only the fields that the operator controls. Fields that others set stay.

mod account;
mod backup;
mod certificates;
mod config_map;
mod container;
mod etc_volume;
pub(crate) mod mongodb;
mod mongodb_tls;
mod names;
mod network_policy;
mod pdb;
mod pod;
mod pod_monitor;
pub(crate) mod restore;
mod secret_metadata;
mod services;
pub(crate) mod statefulset;
pub(crate) mod steering;

#[cfg(test)]
mod options_test;
#[cfg(test)]
mod platform_test;
#[cfg(test)]
mod resources_test;

pub(crate) use account::{has_same_hash, write_set_account};
pub(crate) use backup::{
    BACKUP_CONTAINER, BackupSecret, BackupWorkload, OwnBackup, backup_deployment, backup_secrets,
    own_url_in_pod, watches_orders, write_backup_account,
};
pub(crate) use certificates::{
    admin_host, admin_profile, certificate_secret, client_endpoint, client_profile, endpoint_for,
    limited_profile, node_profile, operator_profile, user_profile, with_claims_as_owners,
};
pub(crate) use config_map::{config_map, stored_template};
pub(crate) use etc_volume::user_secrets;
pub(crate) use mongodb::{
    claim_owner_reference, mongodb_ca_secret, mongodb_claim, mongodb_secret, mongodb_service,
    mongodb_statefulset, mongodb_uri_secret,
};
pub(crate) use mongodb_tls::{is_mongodb_tls_current, is_mongodb_tls_usable, mongodb_tls_secret};
pub(crate) use names::{
    ADMIN_PORT, BACKUP_PORT, BACKUP_URL_ANNOTATION, CA_KEY, CERTIFICATE_KEY, CLIENT_CA_KEY,
    COMPONENT_BACKUP, COMPONENT_MONGODB, COMPONENT_NODE, DEFAULTS_ANNOTATION, HOSTNAME_LABEL,
    LABEL_CLUSTER, LABEL_HAS_DATA, LABEL_REPLACES_LINEAGE, LABEL_SERVES, MEMBER_ID_ANNOTATION,
    METRICS_PORT, MONGODB_IMAGE_ANNOTATION, ORDER_ANNOTATION, ORDER_RESTARTS_ANNOTATION,
    PEER_CA_KEY, PRIVATE_KEY_KEY, PROBES_PORT, TAKEN_OVER_ANNOTATION, TEMPLATE_HASH_ANNOTATION,
    VERSION_ANNOTATION, ZONE_LABEL, admin_secret_name, app_labels, backup_name, ca_secret_name,
    client_secret_name, client_service_name, client_url, config_map_name, managed_mongodb_name,
    mongodb_tls_secret_name, owner_reference, peer_url, peers_service_name, selector_labels,
    selector_text,
};
pub(crate) use network_policy::{
    backup_network_policy, mongodb_network_policy, needs_network_policy, network_policy,
};
pub(crate) use pdb::pdb;
pub(crate) use pod::{DATA_VOLUME, DRAIN_SECONDS, NODE_CONTAINER};
pub(crate) use pod_monitor::{PodMonitor, Scrape, members_job, pod_monitor};
pub(crate) use secret_metadata::with_spec_metadata;
pub(crate) use services::{client_service, exposed_like, fence_of, peers_service};
pub(crate) use statefulset::{is_rendered_alike, statefulset, template_annotation};

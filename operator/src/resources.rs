//! Builds the Kubernetes objects of a cluster. Each kind has a pure function in its own file.
//!
//! The functions set only the fields that the operator controls. Fields that others set stay.

mod admin_secret;
mod config_map;
mod container;
mod mongodb;
mod names;
mod pdb;
mod pod;
mod services;
mod statefulset;

#[cfg(test)]
mod resources_test;

pub(crate) use admin_secret::admin_secret;
pub(crate) use config_map::{config_map, stored_template};
pub(crate) use mongodb::{
    claim_owner_reference, mongodb_claim, mongodb_secret, mongodb_service, mongodb_statefulset,
    mongodb_uri_secret,
};
pub(crate) use names::{
    ADMIN_PORT, COMPONENT_MONGODB, COMPONENT_NODE, LABEL_CLUSTER, MEMBER_ID_ANNOTATION,
    MONGODB_IMAGE_ANNOTATION, TEMPLATE_HASH_ANNOTATION, VERSION_ANNOTATION, admin_secret_name,
    client_service_name, client_url, config_map_name, managed_mongodb_name, owner_reference,
    peer_url, peers_service_name, selector_labels, selector_text,
};
pub(crate) use pdb::pdb;
pub(crate) use pod::{ADMIN_TOKEN_KEY, DATA_VOLUME, NODE_CONTAINER};
pub(crate) use services::{client_service, peers_service};
pub(crate) use statefulset::{statefulset, template_annotation};

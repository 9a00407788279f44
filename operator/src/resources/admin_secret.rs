//! Secret `<name>-admin` with the token for the nodes' admin service. It is created once and never
//! overwritten.

use k8s_openapi::api::core::v1::Secret;

use super::names::{COMPONENT_NODE, admin_secret_name, metadata};
use super::pod::ADMIN_TOKEN_KEY;
use crate::api::DesiredCluster;

/// Returns the admin Secret with this token, which should be random.
pub(crate) fn admin_secret(desired: &DesiredCluster, token: &str) -> Secret {
    Secret {
        metadata: metadata(desired, admin_secret_name(desired.name()), COMPONENT_NODE),
        string_data: Some([(ADMIN_TOKEN_KEY.to_owned(), token.to_owned())].into()),
        ..Secret::default()
    }
}

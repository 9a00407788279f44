//! `spec.auth`: the users of a cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::KubeSchema;
use kube::core::Selector;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::invalid::{InvalidSpec, require};
use super::metadata::Metadata;
use super::patterns::{KEY_PREFIX, OBJECT_NAME, SECRET_KEY, TEAM_PREFIX, USER_NAME};

/// The operator reads up to two Secrets for each user, and the leader hashes each password.
const USERS_MAX: usize = 64;

/// Authentication, and the users that the operator declares.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AuthSpec {
    /// Each user gets the Secret `<name>-user-<user>` with a certificate, unless
    /// tls.clientCASecretRef is set. An existing user of the same name is adopted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = USERS_MAX))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub(crate) users: Vec<UserSpec>,
    /// Lets teams get access with a RaftUser in their own namespace. Default: no RaftUser is admitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) raft_users: Option<RaftUsersSpec>,
}

/// Which RaftUsers are admitted, and to which keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RaftUsersSpec {
    /// The namespaces whose RaftUsers are admitted. {} selects all namespaces. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    namespace_selector: Option<LabelSelector>,
    /// The keys of each namespace, such as /teams/{namespace}/. spec.quotas must have a rule with each
    /// and size for the part before {namespace}.
    #[schemars(length(max = 128), regex(pattern = TEAM_PREFIX))]
    pub(crate) prefix: String,
}

impl RaftUsersSpec {
    /// Returns `None` if no namespace is selected.
    pub(crate) fn selector(&self) -> Result<Option<Selector>, InvalidSpec> {
        let selector = self.namespace_selector.clone().map(Selector::try_from);
        let invalid = |error| {
            InvalidSpec::new(
                "spec.auth.raftUsers.namespaceSelector",
                format!("is invalid: {error}"),
            )
        };
        selector.transpose().map_err(invalid)
    }
}

/// A user and its permissions.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("self.name != 'root' || (!has(self.read) && !has(self.write))")
        .message("the user root has all rights: remove read and write, or choose another name")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UserSpec {
    /// Name of the user, and common name of its certificates. The user root has all permissions.
    #[schemars(length(min = 1, max = 63), regex(pattern = USER_NAME))]
    pub(crate) name: String,
    /// Prefixes of the keys that the user may read and watch. "" stands for all keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 256), regex(pattern = KEY_PREFIX)))]
    pub(crate) read: Vec<String>,
    /// Prefixes of the keys that the user may write and delete. This does not include reading them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 256), regex(pattern = KEY_PREFIX)))]
    pub(crate) write: Vec<String>,
    /// Secret with the user's password: one line of at most 72 bytes. A final line break is
    /// ignored. Default: the user can only log in with a certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) password_secret_ref: Option<PasswordSecretRef>,
    /// Labels and annotations of the Secret `<name>-user-<user>`, for example for a tool that
    /// copies it to the namespace of the application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) secret: Option<Metadata>,
}

/// A password in a Secret in the namespace of the RaftCluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct PasswordSecretRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub(crate) name: String,
    /// Key within the Secret.
    #[serde(default = "default_password_key")]
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_KEY))]
    pub(crate) key: String,
}

impl AuthSpec {
    /// Returns the names of the users.
    pub(super) fn validate(&self, cluster: &str) -> Result<Vec<String>, InvalidSpec> {
        let field = "spec.auth.users";
        let mut names = Vec::new();
        for UserSpec { name, .. } in &self.users {
            let is_reserved = name.strip_suffix("-client") == Some(cluster);
            let rule = format!("must not contain {name}, the user of the Secret {name}");
            require(!is_reserved, field, &rule)?;
            require(!names.contains(name), field, &format!("has {name} twice"))?;
            names.push(name.clone());
        }
        Ok(names)
    }
}

fn default_password_key() -> String {
    "password".to_owned()
}

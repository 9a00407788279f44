//! Finds a user of `spec.auth`, and its password.

use anyhow::{Context, Result, ensure};

use super::api::ClusterApi;
use super::resource::{RaftCluster, User};

impl User {
    pub(super) fn find<'a>(cluster: &'a RaftCluster, name: &str) -> Result<&'a Self> {
        let users = &cluster.spec.auth.users;
        users
            .iter()
            .find(|user| user.name == name)
            .with_context(|| {
                let names = Vec::from_iter(users.iter().map(|user| user.name.as_str()));
                format!("{cluster} has no user {name:?}; spec.auth.users has {names:?}")
            })
    }

    pub(super) fn secret_name(&self, cluster: &RaftCluster) -> String {
        format!("{}-user-{}", cluster.metadata.name, self.name)
    }

    /// Reads the password as the operator does: without a byte order mark and a final line break.
    pub(super) async fn password(&self, api: &ClusterApi) -> Result<String> {
        let user = &self.name;
        let source = self.password_secret_ref.as_ref().with_context(|| {
            format!(
                "user {user} cannot log in, because the members do not request client \
                 certificates; give it a passwordSecretRef, or set spec.clientAccess to \
                 MutualTLS"
            )
        })?;
        let (name, key) = (&source.name, source.key.as_deref().unwrap_or("password"));
        let secret = api.secret(name).await?;
        let value = secret.and_then(|secret| secret.data?.remove(key));
        let text = value.and_then(|value| String::from_utf8(value.0).ok());
        let text = text.with_context(|| {
            format!("the Secret {name} is missing or has no text under the key {key}; put the password of user {user} there")
        })?;
        let line = text.trim_start_matches('\u{feff}');
        let line = line.trim_end_matches(['\r', '\n']);
        ensure!(
            !line.is_empty() && !line.contains(['\r', '\n']),
            "the Secret {name} must have one line under the key {key}: the password of user {user}"
        );
        Ok(line.to_owned())
    }
}

//! Finds the CAs that clients must trust. During a rollout, pods may differ in their CA.

use std::collections::BTreeSet;

use raftery_tls::Certificate;

use super::children::own_config_maps;
use super::secrets::{Secrets, text_of};
use crate::api::DesiredCluster;
use crate::error::Error;
use crate::kubernetes::{Cache, Objects};
use crate::resources::{CA_KEY, stored_template};

/// The CA of one source of server certificates.
#[derive(PartialEq)]
pub(super) enum ServerCa {
    Operator,
    /// As PEM. Empty if the user's Secret names none, as for a public CA.
    User(String),
    /// The user's Secret is missing or damaged. Pods keep what they have loaded.
    Unknown,
}

/// Covers the spec and all templates. A template's ConfigMap stays while a pod may need it.
pub(super) async fn read(
    objects: Objects<'_>,
    cache: &Cache,
    secrets: &mut Secrets,
    desired: &DesiredCluster,
) -> Result<Vec<ServerCa>, Error> {
    let mut names = BTreeSet::from([desired.tls.server_secret.clone()]);
    for map in own_config_maps(cache, desired) {
        let template = stored_template(desired.name(), &map);
        names.extend(template.map(|template| template.inputs.server_secret));
    }
    let mut cas = Vec::new();
    for name in names {
        let Some(name) = name else {
            cas.push(ServerCa::Operator);
            continue;
        };
        let secret = secrets.get(objects, &name).await?;
        let pem = secret
            .map(|secret| text_of(&secret, CA_KEY).unwrap_or_default().to_owned())
            .filter(|pem| pem.is_empty() || Certificate::parse_all(pem).is_ok());
        cas.push(pem.map_or(ServerCa::Unknown, ServerCa::User));
    }
    Ok(cas)
}

/// Returns all CAs as PEM. While one is unknown, those that are `published` stay.
pub(super) fn bundle(cas: &[ServerCa], of_operator: &str, published: &str) -> String {
    let kept = cas.contains(&ServerCa::Unknown).then_some(published);
    let known = cas.iter().filter_map(|ca| match ca {
        ServerCa::Operator => Some(of_operator),
        ServerCa::User(pem) => Some(pem.as_str()),
        ServerCa::Unknown => None,
    });
    let mut bundle = String::new();
    for pem in kept.into_iter().chain(known).map(str::trim) {
        if !bundle.contains(pem) {
            bundle.extend([pem, "\n"]);
        }
    }
    bundle
}

//! Keeps the Secret of a RaftUser up to date.

use std::sync::Arc;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt};
use raftery_tls::Certificate;
use serde_json::json;

use super::directory::Issuing;
use crate::api::RaftUser;
use crate::error::Error;
use crate::kubernetes::Objects;
use crate::observe::{BlockingObject, DerivedSecret, Owner};
use crate::resources::{CERTIFICATE_KEY, user_profile};

const PREFIX_KEY: &str = "prefix";
/// A Secret with this label and without an owner was restored from a backup of the namespace, and is adopted.
const LABEL_USER_SECRET: &str = "raftery.dev/user-secret";

/// Writes the Secret if it is missing or outdated. Returns the object that is in the way, if there is one. Unless the
/// user `is_granted`, only a certificate of this cluster is renewed.
pub(super) async fn keep(
    objects: Objects<'_>,
    user: &RaftUser,
    (prefix, is_granted): (&str, bool),
    Issuing {
        credentials,
        lifetime,
    }: &Issuing,
) -> Result<Option<BlockingObject>, Error> {
    let (name, user_name) = (user.name_any(), user.user_name());
    let owner = Owner {
        reference: user.owner_ref(&()).unwrap_or_default(),
        labels: [(LABEL_USER_SECRET.to_owned(), "true".to_owned())].into(),
    };
    let live = objects.get::<Secret>(&name).await?;
    if let Some(blocking) = owner.check(live.as_ref()) {
        return Ok(Some(blocking));
    }
    let mut secret = DerivedSecret {
        live: live.clone().map(Arc::new),
        wanted: credentials.client.wanted.clone(),
    };
    secret
        .wanted
        .insert(PREFIX_KEY.to_owned(), prefix.to_owned());
    let (authorities, policy) = (credentials
        .authorities
        .as_ref()
        .zip(credentials.observed.authorities.as_ref()))
    .expect("a cluster offers its credentials only once they have CAs");
    let (seen, data) = (secret.observe(), secret.data());
    let present = (data.get(CERTIFICATE_KEY)).and_then(|pem| Certificate::parse_all(pem).ok());
    let is_own = present
        .iter()
        .flatten()
        .next()
        .is_some_and(|it| it.common_name == user_name);
    let own = seen.certificate.filter(|_| is_own);
    let is_renewal = own
        .iter()
        .any(|it| policy.signing.contains(&it.issuer) || policy.retired.contains(&it.issuer));
    let reissues =
        own.is_none_or(|it| policy.would_replace(&it, *lifetime, None, Timestamp::now()));
    if !(is_granted || is_renewal) || (!reissues && seen.is_current) {
        return Ok(None);
    }
    let issued = reissues.then(|| {
        authorities
            .client
            .signing
            .issue(&user_profile(user_name, *lifetime))
    });
    let data = secret.next_data(issued.transpose()?).into_iter();
    let mut next = live.unwrap_or_else(|| Secret {
        metadata: ObjectMeta {
            name: Some(name),
            labels: Some(owner.labels),
            ..ObjectMeta::default()
        },
        type_: Some("kubernetes.io/tls".to_owned()),
        ..Secret::default()
    });
    if next.owner_references().is_empty() {
        next.owner_references_mut().push(owner.reference);
    }
    next.data = Some(
        data.map(|(key, text)| (key, ByteString(text.into())))
            .collect(),
    );
    match secret.live {
        Some(_) => objects.replace(&next).await?,
        None => drop(objects.create::<Secret>(json!(next)).await?),
    }
    Ok(None)
}

//! Secret `<name>-mongodb-tls`: the certificates of a managed MongoDB and of its clients.
//!
//! They have a CA of their own, whose key is discarded. So all of them are replaced together.
//! MongoDB then restarts, and the export pauses until the kubelet has updated the leader's files.

use std::time::{Duration, SystemTime};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use raftery_tls::{Authority, Certificate, Profile, Usage, valid_for};

use super::names::{
    CA_KEY, COMPONENT_MONGODB, MONGODB_CLIENT_KEY, MONGODB_SERVER_KEY, managed_mongodb_name,
    metadata, mongodb_host, mongodb_tls_secret_name,
};
use crate::api::DesiredCluster;

const LIFETIME: Duration = Duration::from_hours(365 * 24);
/// The value that `raftery.dev/rotate-ca` had when the certificates were issued.
const ROTATED_ANNOTATION: &str = "raftery.dev/rotated-for";

/// Returns the Secret with new keys.
pub(crate) fn mongodb_tls_secret(desired: &DesiredCluster) -> Result<Secret, raftery_tls::Error> {
    let authority = Authority::generate("Raftery MongoDB CA", valid_for(LIFETIME))?;
    let server = authority.issue(&Profile {
        common_name: "mongodb".to_owned(),
        // The last two are for `kubectl port-forward`.
        hosts: vec![
            mongodb_host(desired),
            managed_mongodb_name(desired.name()),
            "localhost".into(),
            "127.0.0.1".into(),
        ],
        usage: Usage::Server,
        validity: valid_for(LIFETIME),
    })?;
    let client = authority.issue(&Profile {
        common_name: "raftery".to_owned(),
        hosts: Vec::new(),
        usage: Usage::Client,
        validity: valid_for(LIFETIME),
    })?;
    let data = [
        (CA_KEY, authority.pem().certificate.clone()),
        (MONGODB_SERVER_KEY, server.combined()),
        (MONGODB_CLIENT_KEY, client.combined()),
    ]
    .map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes())));
    let name = mongodb_tls_secret_name(desired.name());
    let mut metadata = metadata(desired, name, COMPONENT_MONGODB);
    let request = desired.tls.rotate_ca.clone();
    if let Some(time) = request {
        let annotations = metadata.annotations.get_or_insert_default();
        annotations.insert(ROTATED_ANNOTATION.to_owned(), time);
    }
    Ok(Secret {
        metadata,
        data: Some(data.into()),
        ..Secret::default()
    })
}

/// Returns false if the Secret is unusable, has lived two thirds of its time, or precedes a request
/// for new CAs.
pub(crate) fn is_mongodb_tls_current(
    desired: &DesiredCluster,
    secret: &Secret,
    needs_short_name: bool,
    now: SystemTime,
) -> bool {
    let request = desired.tls.rotate_ca.as_ref();
    request.is_none_or(|time| secret.annotations().get(ROTATED_ANNOTATION) == Some(time))
        && is_mongodb_tls_usable(desired, secret, needs_short_name, now + LIFETIME / 3)
}

/// Returns false if the Secret is damaged, or has expired by the time `at`. One that was restored into
/// another namespace names the wrong host.
///
/// Certificates of operators before 0.3 lack the host name without a namespace. Replacing them
/// restarts MongoDB, so that waits until members need the name.
pub(crate) fn is_mongodb_tls_usable(
    desired: &DesiredCluster,
    secret: &Secret,
    needs_short_name: bool,
    at: SystemTime,
) -> bool {
    let names_hosts = |server: Certificate| {
        server.names_host(&mongodb_host(desired))
            && (!needs_short_name || server.names_host(&managed_mongodb_name(desired.name())))
    };
    let fresh = |key| certificate(secret, key).filter(|found| at < found.not_after);
    fresh(CA_KEY).is_some()
        && fresh(MONGODB_CLIENT_KEY).is_some()
        && fresh(MONGODB_SERVER_KEY).is_some_and(names_hosts)
}

pub(super) fn certificate(secret: &Secret, key: &str) -> Option<Certificate> {
    let pem = &secret.data.as_ref()?.get(key)?.0;
    Certificate::parse(str::from_utf8(pem).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn old_damaged_and_moved_secrets_are_replaced() {
        let mut desired = DesiredCluster::example(json!({})).unwrap();
        let secret = mongodb_tls_secret(&desired).unwrap();
        let day = |days: u64| SystemTime::now() + Duration::from_hours(24 * days);
        assert!(is_mongodb_tls_current(&desired, &secret, true, day(243)));
        assert!(!is_mongodb_tls_current(&desired, &secret, true, day(244)));
        let mut damaged = secret.clone();
        damaged.data.as_mut().unwrap().remove(MONGODB_CLIENT_KEY);
        assert!(!is_mongodb_tls_current(&desired, &damaged, true, day(0)));
        desired.goal.namespace = "other".to_owned();
        assert!(!is_mongodb_tls_current(&desired, &secret, true, day(0)));
    }

    #[test]
    fn the_short_name_is_only_required_once_members_use_it() {
        let desired = DesiredCluster::example(json!({})).unwrap();
        let authority = Authority::generate("CA", valid_for(LIFETIME)).unwrap();
        let profile = Profile {
            common_name: "mongodb".to_owned(),
            hosts: vec![mongodb_host(&desired)],
            usage: Usage::Server,
            validity: valid_for(LIFETIME),
        };
        let server = ByteString(authority.issue(&profile).unwrap().combined().into_bytes());
        let mut secret = mongodb_tls_secret(&desired).unwrap();
        let data = secret.data.as_mut().unwrap();
        data.insert(MONGODB_SERVER_KEY.to_owned(), server);
        let now = SystemTime::now();
        assert!(is_mongodb_tls_current(&desired, &secret, false, now));
        assert!(!is_mongodb_tls_current(&desired, &secret, true, now));
    }
}

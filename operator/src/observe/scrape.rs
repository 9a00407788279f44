//! Finds out how Prometheus can connect to the members. The Prometheus Operator ignores a whole
//! PodMonitor if one of its Secrets or keys is missing, so only existing ones are named.

use raftery_plan::certificates::{ClientSecret, Holder};
use raftery_tls::Certificate;

use super::pod::template_of;
use super::secrets::{Secrets, text_of};
use super::snapshot::Snapshot;
use crate::api::{ClientAccess, DesiredCluster};
use crate::error::Error;
use crate::kubernetes::Objects;
use crate::resources::{
    CA_KEY, CERTIFICATE_KEY, CLIENT_CA_KEY, PRIVATE_KEY_KEY, Scrape, admin_secret_name,
    client_service_name,
};

/// The inner error says which certificate is missing, and what to do.
pub(crate) async fn find_scrape(
    objects: Objects<'_>,
    secrets: &mut Secrets,
    desired: &DesiredCluster,
    snapshot: &Snapshot,
) -> Result<Result<Scrape, String>, Error> {
    let children = &snapshot.children;
    // Until `plainMetrics` has reached all pods, only the port with TLS serves on each of them.
    let lacks_plain_port = (children.pods.values())
        .filter_map(|pod| children.templates.get(template_of(pod)))
        .any(|template| template.inputs.plain_metrics.is_none());
    if desired.has_plain_metrics() && !lacks_plain_port {
        return Ok(Ok(Scrape::Plain));
    }
    let mut scrape = find_tls(objects, secrets, desired, snapshot).await?;
    if scrape.is_err() && desired.has_plain_metrics() {
        scrape = Ok(Scrape::Plain);
    }
    Ok(scrape)
}

async fn find_tls(
    objects: Objects<'_>,
    secrets: &mut Secrets,
    desired: &DesiredCluster,
    snapshot: &Snapshot,
) -> Result<Result<Scrape, String>, Error> {
    let credentials = &snapshot.credentials;
    let issued_name = Holder::Monitoring.secret_name(desired.name());
    let issued = credentials.limited.get(&Holder::Monitoring);
    let issued = issued.and_then(|secret| secret.live.as_deref());
    let not_issued = match credentials.observed.limited.get(&Holder::Monitoring) {
        Some(ClientSecret::Unavailable(why)) => {
            return Err(Error::Request {
                what: format!("use Secret {issued_name}"),
                source: why.clone().into(),
            });
        }
        Some(ClientSecret::NameTaken(why)) => why.clone(),
        Some(ClientSecret::Managed(_)) => format!(
            "Secret {issued_name} does not exist yet. The operator writes it once the cluster has a leader"
        ),
        Some(ClientSecret::Unwanted) | None => "with spec.tls.clientCASecretRef, set \
            spec.monitoring.clientSecretRef to a certificate of that CA with the common name \
            raftery:monitoring"
            .to_owned(),
    };
    let own = (desired.spec.monitoring.as_ref()).and_then(|it| it.client_secret_ref.as_ref());
    let identity = match (own, issued) {
        (Some(own), _) => {
            let keys = [CERTIFICATE_KEY, PRIVATE_KEY_KEY];
            if let Some(what) = secrets.find_missing(objects, &own.name, &keys).await? {
                return Ok(Err(format!("spec.monitoring.clientSecretRef: {what}")));
            }
            Some(own.name.clone())
        }
        (None, Some(_)) => Some(issued_name.clone()),
        (None, None) if desired.client_access() == ClientAccess::Tls => None,
        (None, None) => return Ok(Err(not_issued)),
    };

    let service = client_service_name(desired.name());
    let mut server_name = format!("{service}.{}.svc", desired.namespace());
    let mut ca = Some((admin_secret_name(desired.name()), CLIENT_CA_KEY));
    if let Some(name) = &desired.tls.server_secret {
        let Some(secret) = secrets.get(objects, name).await? else {
            let why = format!("spec.tls.serverSecretRef: Secret {name} does not exist");
            return Ok(Err(why));
        };
        ca = text_of(&secret, CA_KEY).map(|_| (name.clone(), CA_KEY));
        if let Some(Ok(certificate)) = text_of(&secret, CERTIFICATE_KEY).map(Certificate::parse)
            && !certificate.names_host(&server_name)
            && let Some(host) = certificate.hosts().first()
        {
            server_name = host.replace('*', &service);
        }
    }
    // While pods change their server certificates, this Secret has the old and the new CA.
    if issued.is_some_and(|secret| text_of(secret, CA_KEY).is_some()) {
        ca = Some((issued_name, CA_KEY));
    }
    Ok(Ok(Scrape::Tls {
        server_name,
        ca,
        identity,
    }))
}

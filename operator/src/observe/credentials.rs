//! Reads the Secrets with the CAs and certificates of a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use raftery_plan::certificates::{self, ClientSecret, Holder};
use raftery_plan::{Blocker, ObjectVersion};
use raftery_tls::{Issued, Source, Tls};

use super::blocking_object::{BlockingObject, Owner};
use super::certificates::{observed_authorities, observed_certificate};
use super::limited::{self, Reading};
use super::node_client::NodeClient;
use super::secrets::{Secrets, data_of, text_of};
use super::server_cas::{self, ServerCa};
use crate::api::DesiredCluster;
use crate::authorities::{Authorities, SecretData};
use crate::error::{Error, format_error_chain};
use crate::kubernetes::{Cache, Objects, version_of};
use crate::resources::{
    CA_KEY, CERTIFICATE_KEY, CLIENT_CA_KEY, COMPONENT_NODE, PEER_CA_KEY, PRIVATE_KEY_KEY,
    admin_host, admin_secret_name, ca_secret_name, client_endpoint, client_secret_name,
};

const ENDPOINTS_KEY: &str = "endpoints";

/// What follows from one version of these Secrets and of the spec.
#[derive(Default)]
pub(crate) struct Credentials {
    sources: Sources,
    /// While it is set, the operator writes none of the Secrets and signs nothing.
    pub(crate) blocker: Option<Blocker>,
    pub(crate) ca: Option<Arc<Secret>>,
    pub(crate) authorities: Option<Authorities>,
    pub(crate) admin: DerivedSecret,
    pub(crate) client: DerivedSecret,
    /// The Secrets of users, monitoring and backup, except those that the operator cannot write.
    pub(crate) limited: BTreeMap<Holder, DerivedSecret>,
    pub(crate) node_client: NodeClient,
    /// Replaces `node_client` for signing while the retired CA must not be trusted for that.
    pub(crate) signing_client: Option<NodeClient>,
    /// Without the nodes.
    pub(crate) observed: certificates::Observed,
}

/// A Secret with a certificate, and with the CAs that its holder trusts.
#[derive(Default)]
pub(crate) struct DerivedSecret {
    /// Only if it belongs to the cluster.
    pub(crate) live: Option<Arc<Secret>>,
    /// What it should contain besides its certificate and key.
    pub(crate) wanted: SecretData,
}

#[derive(Default, PartialEq)]
struct Sources {
    generation: Option<i64>,
    versions: [Option<ObjectVersion>; 3],
    limited: Vec<(Holder, Result<Option<ObjectVersion>, String>)>,
    server_cas: Vec<ServerCa>,
    client_error: Option<String>,
    ca_blocking: Option<BlockingObject>,
}

impl Credentials {
    /// Returns the present credentials. If nothing has changed, these are the same, with their
    /// open connections. `noted_users` may have Secrets although the spec does not name them.
    pub(crate) async fn refresh(
        self: &Arc<Self>,
        objects: Objects<'_>,
        cache: &Cache,
        secrets: &mut Secrets,
        desired: &DesiredCluster,
        noted_users: &[String],
    ) -> Result<Arc<Self>, Error> {
        let limited = limited::read(objects, secrets, desired, noted_users).await;
        let for_clients = read_for_clients(objects, cache, secrets, desired).await;
        let admin = secrets
            .get(objects, &admin_secret_name(desired.name()))
            .await?;
        // The CAs come last, so that they are not older than the Secrets which they overwrite.
        let ca = secrets
            .get(objects, &ca_secret_name(desired.name()))
            .await?;
        let client_error = for_clients
            .as_ref()
            .err()
            .map(|error| format_error_chain(error));
        let (client, server_cas) = for_clients.unwrap_or_default();
        let version = |(holder, reading): (&Holder, &Reading)| {
            let version = reading.clone().map(|it| it.as_deref().map(version_of));
            (holder.clone(), version)
        };
        let owner = Owner::new(desired, COMPONENT_NODE);
        let claims = cache.claims.of_cluster(objects.namespace, desired.name());
        let sources = Sources {
            ca_blocking: owner.check_retained(ca.as_deref(), &claims),
            limited: limited.iter().map(version).collect(),
            generation: Some(desired.goal.generation),
            versions: [&ca, &admin, &client].map(|secret| secret.as_deref().map(version_of)),
            server_cas,
            client_error,
        };
        if sources == self.sources {
            return Ok(Arc::clone(self));
        }
        let mut own = Self {
            sources,
            ..Self::default()
        };
        own.blocker = (own.sources.ca_blocking.clone())
            .or(owner.check(admin.as_deref()))
            .map(Blocker::from);
        own.ca = ca.filter(|_| own.sources.ca_blocking.is_none());
        own.admin.live = admin.filter(|secret| owner.owns(&**secret));
        if let Err(error) = own.load_authorities(desired, client.as_deref()) {
            own.blocker = Some(damaged(desired, &error));
        }
        own.observed.admin = own.admin.observe();
        if own.is_ca_outdated() {
            own.blocker = Some(outdated(desired));
        }
        // A Secret that was restored from another namespace names the wrong host.
        let admin = &mut own.observed.admin.certificate;
        admin.take_if(|certificate| !certificate.hosts.contains(&admin_host(desired)));
        own.observed.client = own.admit_client(desired, &owner, client);
        for (holder, reading) in limited {
            let secret = own.admit_limited(&owner, &holder, reading);
            own.observed.limited.insert(holder, secret);
        }
        Ok(Arc::new(own))
    }

    fn load_authorities(
        &mut self,
        desired: &DesiredCluster,
        client: Option<&Secret>,
    ) -> Result<(), raftery_tls::Error> {
        let Some(secret) = &self.ca else {
            return Ok(());
        };
        let authorities = Authorities::parse(&data_of(secret))?;
        let published = client.and_then(|secret| text_of(secret, CA_KEY));
        let server_ca = server_cas::bundle(
            &self.sources.server_cas,
            &authorities.client.bundle(),
            published.unwrap_or_default(),
        );
        self.client.wanted = [
            (CA_KEY.to_owned(), server_ca),
            (ENDPOINTS_KEY.to_owned(), client_endpoint(desired)),
        ]
        .into();
        self.admin.wanted = [
            (PEER_CA_KEY.to_owned(), authorities.peer.bundle()),
            (CLIENT_CA_KEY.to_owned(), authorities.client.bundle()),
        ]
        .into();
        self.node_client = NodeClient::new(desired, &authorities.peer)?;
        let phase = authorities.rotation.phase;
        if phase.requires_new_admin_certificate(desired.tls.certificate_lifetime) {
            self.signing_client = Some(NodeClient::without_retired(desired, &authorities.peer)?);
        }
        self.observed.authorities = Some(observed_authorities(&authorities));
        self.authorities = Some(authorities);
        Ok(())
    }

    /// Returns whether later CAs have signed the admin certificate. Publishing the present ones
    /// would make the members refuse each other.
    fn is_ca_outdated(&self) -> bool {
        let seen = &self.observed;
        let (Some(own), Some(admin)) = (&seen.authorities, &seen.admin.certificate) else {
            return false;
        };
        admin.issued >= own.certificate.issued
            && !own.signing.contains(&admin.issuer)
            && !own.retired.contains(&admin.issuer)
    }

    /// The members do not need this Secret, so its troubles block nothing.
    fn admit_client(
        &mut self,
        desired: &DesiredCluster,
        owner: &Owner,
        secret: Option<Arc<Secret>>,
    ) -> ClientSecret {
        if let Some(error) = &self.sources.client_error {
            return ClientSecret::Unavailable(error.clone());
        }
        match owner.check(secret.as_deref()) {
            Some(object) => refused(&object),
            None if desired.tls.client_ca_secret.is_some() => ClientSecret::Unwanted,
            None => {
                self.client.live = secret;
                ClientSecret::Managed(self.client.observe())
            }
        }
    }

    /// These Secrets have the same keys as `<name>-client`.
    fn admit_limited(&mut self, owner: &Owner, holder: &Holder, reading: Reading) -> ClientSecret {
        let live = match self.sources.client_error.clone().map_or(reading, Err) {
            Ok(live) => live,
            Err(why) => return ClientSecret::Unavailable(why),
        };
        if let Some(object) = owner.check(live.as_deref()) {
            return refused(&object);
        }
        let wanted = self.client.wanted.clone();
        let secret = DerivedSecret { live, wanted };
        let observed = ClientSecret::Managed(secret.observe());
        self.limited.insert(holder.clone(), secret);
        observed
    }
}

impl DerivedSecret {
    /// Returns what it contains now.
    pub(crate) fn data(&self) -> SecretData {
        self.live.as_deref().map(data_of).unwrap_or_default()
    }

    /// Returns what it should contain. Without a new certificate, the present one stays.
    pub(crate) fn next_data(&self, issued: Option<Issued>) -> SecretData {
        let mut data = self.data();
        data.extend(self.wanted.clone());
        if let Some(issued) = issued {
            data.insert(CERTIFICATE_KEY.to_owned(), issued.certificate);
            data.insert(PRIVATE_KEY_KEY.to_owned(), issued.key);
        }
        data
    }

    pub(crate) fn observe(&self) -> certificates::Secret {
        let data = self.data();
        let text = |key: &str| data.get(key).cloned().unwrap_or_default();
        let pem = Issued {
            certificate: text(CERTIFICATE_KEY),
            key: text(PRIVATE_KEY_KEY),
        };
        // This also checks that the key belongs to the certificate.
        let loaded = Tls::client(Source::Pem(pem.certificate.clone()), Some((&pem).into()));
        let certificate = loaded.ok().and_then(|tls| tls.status().certificate);
        certificates::Secret {
            is_current: self.wanted.iter().all(|(key, wanted)| text(key) == *wanted),
            certificate: certificate.as_ref().map(observed_certificate),
        }
    }
}

/// Returns `<name>-client`, and the CAs that belong in it.
async fn read_for_clients(
    objects: Objects<'_>,
    cache: &Cache,
    secrets: &mut Secrets,
    desired: &DesiredCluster,
) -> Result<(Option<Arc<Secret>>, Vec<ServerCa>), Error> {
    if desired.tls.client_ca_secret.is_some() {
        return Ok((None, Vec::new()));
    }
    let client = secrets
        .get(objects, &client_secret_name(desired.name()))
        .await?;
    let cas = server_cas::read(objects, cache, secrets, desired).await?;
    Ok((client, cas))
}

fn refused(object: &BlockingObject) -> ClientSecret {
    if object.is_left_over() {
        return ClientSecret::Unavailable(object.to_string());
    }
    ClientSecret::NameTaken(object.to_string())
}

fn outdated(desired: &DesiredCluster) -> Blocker {
    let name = ca_secret_name(desired.name());
    Blocker::SecretIncomplete(format!(
        "Secret {name} does not match Secret {}. Delete the one that was restored from a backup, \
         probably with {}; the operator replaces it",
        admin_secret_name(desired.name()),
        desired.goal.kubectl(&format!("delete secret {name}"))
    ))
}

fn damaged(desired: &DesiredCluster, error: &raftery_tls::Error) -> Blocker {
    let name = ca_secret_name(desired.name());
    Blocker::SecretIncomplete(format!(
        "Secret {name} is damaged: {error}. To let the operator move the cluster to new \
         CAs, run {}",
        desired.goal.kubectl(&format!("delete secret {name}"))
    ))
}

//! Takes the steps that keep certificates up to date.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use raftery_plan::certificates::{Holder, Port, Step};
use raftery_proto::admin;
use raftery_tls::Issued;
use serde_json::json;
use tonic::Status;

use super::writer::{Writer, worst};
use crate::api::DesiredCluster;
use crate::authorities::{Authorities, SecretData};
use crate::error::{Error, format_error_chain};
use crate::kubernetes::{Objects, version_of};
use crate::observe::{Credentials, DerivedSecret, Snapshot, data_of};
use crate::resources::{
    CLIENT_CA_KEY, COMPONENT_MONGODB, PEER_CA_KEY, admin_profile, admin_secret_name,
    ca_secret_name, certificate_secret, client_profile, client_secret_name, limited_profile,
    managed_mongodb_name, mongodb_tls_secret_name, node_profile, selector_labels,
    with_claims_as_owners, with_spec_metadata,
};

/// The next step of healing waits at most this long for a node whose disk hangs.
const ISSUE_TIMEOUT: Duration = Duration::from_secs(5);

/// Signs certificates and writes their Secrets.
pub(crate) struct Issuer<'a> {
    pub(crate) objects: Objects<'a>,
    pub(crate) desired: &'a DesiredCluster,
    pub(crate) snapshot: &'a Snapshot,
    /// Just read from the API server, unlike those of the snapshot.
    pub(crate) credentials: &'a Credentials,
}

impl Issuer<'_> {
    pub(crate) async fn take(&self, step: Step) -> Result<(), Error> {
        let (desired, own) = (self.desired, self.credentials);
        let (name, request) = (desired.name(), desired.tls.rotate_ca.clone());
        let next = match step {
            Step::Issue { ordinal, port } => return self.issue(ordinal, port).await,
            Step::PublishAdmin { reissues } => {
                let issued = reissues.then(|| {
                    self.authorities()
                        .peer
                        .signing
                        .issue(&admin_profile(desired))
                });
                return self
                    .publish(admin_secret_name(name), &own.admin, issued.transpose()?)
                    .await;
            }
            Step::PublishClient { reissues } => {
                let issued = reissues.then(|| {
                    self.authorities()
                        .client
                        .signing
                        .issue(&client_profile(desired))
                });
                return self
                    .publish(client_secret_name(name), &own.client, issued.transpose()?)
                    .await;
            }
            Step::PublishLimited { holder, reissues } => {
                let ca = &self.authorities().client.signing;
                let issued = reissues.then(|| ca.issue(&limited_profile(desired, &holder)));
                return self
                    .publish(
                        holder.secret_name(name),
                        &own.limited[&holder],
                        issued.transpose()?,
                    )
                    .await;
            }
            Step::DeleteUserSecret { user } => {
                return self.delete(&own.limited[&Holder::User(user)]).await;
            }
            Step::CreateCa => {
                let data = own.admin.data();
                let trusted = [PEER_CA_KEY, CLIENT_CA_KEY]
                    .map(|key| data.get(key).map_or("", String::as_str));
                Authorities::generate(name, trusted, request)?
            }
            Step::TrustNewCa => self.authorities().clone().trust_new(name, request)?,
            Step::StartOverlap => self.authorities().clone().start_overlap(),
            Step::SwitchCa => self.authorities().clone().switch(),
            Step::DropOldCa => self.authorities().clone().drop_old(),
        };
        self.write(ca_secret_name(name), own.ca.as_deref(), next.to_data())
            .await
    }

    /// The names in the certificate depend only on the pod, not on what its node asks for.
    async fn issue(&self, ordinal: u32, port: Port) -> Result<(), Error> {
        let profile = node_profile(self.desired, ordinal, port);
        let (port, ca) = match port {
            Port::Peer => (admin::Port::Peer.into(), &self.authorities().peer),
            Port::Client => (admin::Port::Client.into(), &self.authorities().client),
            Port::Admin => unreachable!("the admin port gets its certificate from a Secret"),
        };
        let report = self.snapshot.observed.ordinals[&ordinal].node.as_ref();
        let incarnation = report.map_or(0, |report| report.incarnation.0);
        let (pod, own) = (&self.snapshot.children.pods[&ordinal], self.credentials);
        let client = own.signing_client.as_ref().unwrap_or(&own.node_client);
        let installed = client.call(pod, ISSUE_TIMEOUT, |mut node| async move {
            let request = admin::RequestCertificateRequest { port, incarnation };
            let answer = node.request_certificate(request).await?.into_inner();
            let certificate = ca
                .signing
                .sign(&answer.signing_request, &profile)
                .map_err(|error| Status::invalid_argument(format_error_chain(&error)))?;
            let request = admin::InstallCertificateRequest { port, certificate };
            node.install_certificate(request).await.map(drop)
        });
        installed
            .await
            .map_err(|status| Error::from_node(pod.name_any(), "IssueCertificate", &status))
    }

    async fn publish(
        &self,
        name: String,
        secret: &DerivedSecret,
        issued: Option<Issued>,
    ) -> Result<(), Error> {
        self.write(name, secret.live.as_deref(), secret.next_data(issued))
            .await
    }

    async fn delete(&self, secret: &DerivedSecret) -> Result<(), Error> {
        let live = secret.live.as_deref();
        let live = live.expect("a former user is only observed while it has a Secret");
        let (name, version) = (live.name_any(), version_of(live));
        self.objects.delete::<Secret>(&name, &version, None).await
    }

    async fn write(
        &self,
        name: String,
        live: Option<&Secret>,
        data: SecretData,
    ) -> Result<(), Error> {
        let secret = certificate_secret(self.desired, name, live, data);
        match live {
            Some(_) => self.objects.replace(&secret).await,
            None => self.objects.create::<Secret>(json!(secret)).await.map(drop),
        }
    }

    fn authorities(&self) -> &Authorities {
        let authorities = self.credentials.authorities.as_ref();
        authorities.expect("the only step without CAs is to create them")
    }
}

impl Writer<'_> {
    /// Becomes the owner of Secrets that were orphaned, or restored from a backup, and gives all
    /// Secrets the labels and annotations of the spec.
    pub(super) async fn adopt_secrets(&mut self) -> Result<(), Error> {
        let (desired, own) = (self.desired, &self.snapshot.credentials);
        let mut results = Vec::new();
        let mut all = vec![&own.ca, &own.admin.live, &own.client.live];
        all.extend(own.limited.values().map(|secret| &secret.live));
        for live in all.into_iter().flatten() {
            let mut owned = certificate_secret(desired, live.name_any(), Some(live), data_of(live));
            if live.name_any() == ca_secret_name(desired.name()) {
                let claims = self.snapshot.children.claims.values().map(AsRef::as_ref);
                owned = with_claims_as_owners(desired, owned, claims);
            }
            results.push(self.update_metadata(live, owned).await);
        }
        worst(results)
    }

    /// Gives the Secrets of a managed MongoDB the labels and annotations of the spec.
    pub(super) async fn label_mongodb_secrets(&mut self) -> Result<(), Error> {
        let (desired, mut results) = (self.desired, Vec::new());
        if desired.spec.ledger.managed().is_some() {
            for name in [managed_mongodb_name, mongodb_tls_secret_name] {
                let live = self
                    .secrets
                    .get(self.objects, &name(desired.name()))
                    .await?;
                if let Some(live) = live.filter(|live| is_of_mongodb(desired, live)) {
                    results.push(self.update_metadata(&live, Secret::clone(&live)).await);
                }
            }
        }
        worst(results)
    }

    async fn update_metadata(&mut self, live: &Secret, wanted: Secret) -> Result<(), Error> {
        let wanted = with_spec_metadata(self.desired, wanted);
        if wanted.metadata == live.metadata {
            return Ok(());
        }
        self.secrets.forget(&live.name_any());
        self.objects.replace(&wanted).await
    }
}

/// The Secret with the password belongs to MongoDB's claim instead of the RaftCluster.
fn is_of_mongodb(desired: &DesiredCluster, secret: &Secret) -> bool {
    let labels = selector_labels(desired.name(), COMPONENT_MONGODB);
    let is_own = |owner: &OwnerReference| {
        owner.uid == desired.uid
            || (owner.kind == "PersistentVolumeClaim"
                && owner.name == managed_mongodb_name(desired.name()))
    };
    let owners = secret.owner_references();
    labels
        .iter()
        .all(|(key, value)| secret.labels().get(key) == Some(value))
        && (owners.is_empty() || owners.iter().any(is_own))
}

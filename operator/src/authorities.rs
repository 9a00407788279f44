//! The content of Secret `<name>-ca`: the CAs of a cluster, and how far their rotation has come.
//! Keys and progress change in one write, so the operator can stop at any moment.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use raftery_plan::certificates::{CA_LIFETIME, Phase};
use raftery_tls::{Authority, Certificate, Error, Issued, valid_for};
use serde::{Deserialize, Serialize};
use serde_json::json;

const ROTATION_KEY: &str = "rotation.json";

/// The texts in a Secret, by key.
pub(crate) type SecretData = BTreeMap<String, String>;

#[derive(Clone)]
pub(crate) struct Authorities {
    /// Also signs the certificates on both ends of the admin port.
    pub(crate) peer: Generations,
    pub(crate) client: Generations,
    pub(crate) rotation: Rotation,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Rotation {
    pub(crate) phase: Phase,
    pub(crate) published: Option<Timestamp>,
    pub(crate) request: Option<String>,
}

/// The CAs that are trusted for one purpose.
#[derive(Clone)]
pub(crate) struct Generations {
    purpose: &'static str,
    pub(crate) signing: Arc<Authority>,
    pub(crate) next: Option<Arc<Authority>>,
    /// Certificates as PEM, or empty.
    pub(crate) retired: String,
}

impl Authorities {
    /// Creates CAs. The bundles are what the members of a running cluster trust so far.
    pub(crate) fn generate(
        cluster: &str,
        [peer_bundle, client_bundle]: [&str; 2],
        request: Option<String>,
    ) -> Result<Self, Error> {
        let peer = Generations::generate(cluster, "peer", peer_bundle)?;
        let client = Generations::generate(cluster, "client", client_bundle)?;
        let phase = if peer.retired.is_empty() && client.retired.is_empty() {
            Phase::Stable
        } else {
            Phase::Recovering
        };
        Ok(Self {
            peer,
            client,
            rotation: Rotation {
                phase,
                published: None,
                request,
            },
        })
    }

    pub(crate) fn parse(data: &SecretData) -> Result<Self, Error> {
        let rotation = data
            .get(ROTATION_KEY)
            .map(|text| serde_json::from_str(text));
        let rotation = rotation.transpose().map_err(|_| Error::Unusable {
            what: ROTATION_KEY.to_owned(),
            reason: "its format is unknown".to_owned(),
        })?;
        Ok(Self {
            peer: Generations::parse("peer", data)?,
            client: Generations::parse("client", data)?,
            rotation: rotation.unwrap_or_default(),
        })
    }

    pub(crate) fn to_data(&self) -> SecretData {
        let mut data = [(ROTATION_KEY.to_owned(), json!(self.rotation).to_string())].into();
        self.peer.write_to(&mut data);
        self.client.write_to(&mut data);
        data
    }

    pub(crate) fn trust_new(
        mut self,
        cluster: &str,
        request: Option<String>,
    ) -> Result<Self, Error> {
        for own in [&mut self.peer, &mut self.client] {
            own.next = Some(new_authority(cluster, own.purpose)?);
        }
        self.rotation.request = request.or(self.rotation.request);
        Ok(self.enter(Phase::Trusting))
    }

    pub(crate) fn start_overlap(mut self) -> Self {
        self.rotation.published = Some(Timestamp::now());
        self
    }

    pub(crate) fn switch(mut self) -> Self {
        for own in [&mut self.peer, &mut self.client] {
            if let Some(next) = own.next.take() {
                own.retired = join_pem([&own.retired, &own.signing.pem().certificate]);
                own.signing = next;
            }
        }
        self.enter(Phase::Reissuing)
    }

    pub(crate) fn drop_old(mut self) -> Self {
        self.peer.retired.clear();
        self.client.retired.clear();
        self.enter(Phase::Stable)
    }

    fn enter(mut self, phase: Phase) -> Self {
        (self.rotation.phase, self.rotation.published) = (phase, None);
        self
    }
}

impl Generations {
    /// Returns the certificates of all generations as PEM.
    pub(crate) fn bundle(&self) -> String {
        let next = self.next.iter().map(|next| &next.pem().certificate);
        join_pem(
            [&self.signing.pem().certificate, &self.retired]
                .into_iter()
                .chain(next),
        )
    }

    fn generate(cluster: &str, purpose: &'static str, trusted: &str) -> Result<Self, Error> {
        Ok(Self {
            purpose,
            signing: new_authority(cluster, purpose)?,
            next: None,
            retired: valid_bundle(trusted),
        })
    }

    fn parse(purpose: &'static str, data: &SecretData) -> Result<Self, Error> {
        let text = |prefix: &str, suffix: &str| {
            data.get(&format!("{prefix}{purpose}.{suffix}"))
                .cloned()
                .unwrap_or_default()
        };
        let load = |prefix| {
            Authority::load(Issued {
                certificate: text(prefix, "crt"),
                key: text(prefix, "key"),
            })
            .map(Arc::new)
        };
        let has_next = !text("next-", "crt").is_empty();
        Ok(Self {
            purpose,
            signing: load("")?,
            next: has_next.then(|| load("next-")).transpose()?,
            retired: valid_bundle(&text("retired-", "crt")),
        })
    }

    fn write_to(&self, data: &mut SecretData) {
        let purpose = self.purpose;
        let next = self.next.iter().map(|next| ("next-", next.pem()));
        for (prefix, pem) in next.chain([("", self.signing.pem())]) {
            data.insert(format!("{prefix}{purpose}.crt"), pem.certificate.clone());
            data.insert(format!("{prefix}{purpose}.key"), pem.key.clone());
        }
        data.insert(format!("retired-{purpose}.crt"), self.retired.clone());
    }
}

fn new_authority(cluster: &str, purpose: &str) -> Result<Arc<Authority>, Error> {
    Authority::generate(&format!("{cluster} {purpose} CA"), valid_for(CA_LIFETIME)).map(Arc::new)
}

/// A malformed part would make the whole bundle unusable.
fn valid_bundle(pem: &str) -> String {
    Certificate::parse_all(pem)
        .map(|_| pem.to_owned())
        .unwrap_or_default()
}

fn join_pem<'a>(texts: impl IntoIterator<Item = &'a String>) -> String {
    let texts = texts.into_iter().filter(|text| !text.is_empty());
    texts.flat_map(|text| [text.trim(), "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores and loads the CAs. Returns the trusted client CAs, the signing one first.
    fn reload(authorities: &mut Authorities) -> Vec<Certificate> {
        *authorities = Authorities::parse(&authorities.to_data()).unwrap();
        Certificate::parse_all(&authorities.client.bundle()).unwrap()
    }

    #[test]
    fn a_rotation_survives_a_restart_after_each_step() {
        let mut own = Authorities::generate("demo", ["", "damaged"], None).unwrap();
        let (old, old_key) = (reload(&mut own), own.client.signing.pem().key.clone());
        own = own.trust_new("demo", None).unwrap().start_overlap();
        let mut both = reload(&mut own);
        assert_eq!((both.len(), &both[..1]), (2, &old[..]));
        assert!(own.rotation.published.is_some());
        own = own.switch();
        both.reverse();
        assert_eq!(reload(&mut own), both);
        assert_eq!(own.rotation.published, None);
        assert!(own.to_data().values().all(|text| *text != old_key));
        assert_eq!(reload(&mut own.drop_old()), both[..1]);
    }
}

//! Remembers Secrets for a while, because the operator has no right to watch them.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Secret;
use raftery_tls::{Identity, Source, Tls};

use crate::authorities::SecretData;
use crate::error::Error;
use crate::kubernetes::Objects;
use crate::resources::{CA_KEY, CERTIFICATE_KEY, PRIVATE_KEY_KEY};

/// The Secrets of one cluster.
#[derive(Default)]
pub(crate) struct Secrets {
    /// By name, each with the time at which it was read.
    known: HashMap<String, (Instant, Option<Arc<Secret>>)>,
    /// Those that may still be in use elsewhere, even if they are forgotten here.
    shared: Vec<Weak<Secret>>,
    /// How many were read from the API server.
    pub(crate) reads: u64,
}

impl Secrets {
    pub(crate) async fn get(
        &mut self,
        objects: Objects<'_>,
        name: &str,
    ) -> Result<Option<Arc<Secret>>, Error> {
        if let Some((_, secret)) = self.known.get(name) {
            return Ok(secret.clone());
        }
        let secret = objects.get(name).await?.map(|it| self.share(it));
        self.reads += 1;
        self.known
            .insert(name.to_owned(), (Instant::now(), secret.clone()));
        Ok(secret)
    }

    /// Avoids a second copy of a Secret that was read again and has not changed.
    fn share(&mut self, secret: Secret) -> Arc<Secret> {
        self.shared.retain(|it| it.strong_count() > 0);
        let known = (self.shared.iter().filter_map(Weak::upgrade)).find(|it| **it == secret);
        known.unwrap_or_else(|| {
            let secret = Arc::new(secret);
            self.shared.push(Arc::downgrade(&secret));
            secret
        })
    }

    /// Describes what is missing, unless the Secret exists and has all of these keys.
    pub(crate) async fn find_missing(
        &mut self,
        objects: Objects<'_>,
        name: &str,
        keys: &[&str],
    ) -> Result<Option<String>, Error> {
        let Some(secret) = self.get(objects, name).await? else {
            return Ok(Some(format!("Secret {name} does not exist")));
        };
        let missing = keys.iter().find(|key| text_of(&secret, key).is_none());
        Ok(missing.map(|key| format!("Secret {name} has no key {key}")))
    }

    /// Returns whether a node could load these keys of a Secret as its TLS files.
    pub(crate) async fn is_loadable(
        &mut self,
        objects: Objects<'_>,
        name: &str,
        keys: &[&str],
    ) -> Result<bool, Error> {
        let secret = self.get(objects, name).await?;
        let data = secret.as_deref().map(data_of).unwrap_or_default();
        let pem = |key: &str| Source::Pem(data.get(key).cloned().unwrap_or_default());
        let identity = keys.contains(&CERTIFICATE_KEY).then(|| Identity {
            certificate: pem(CERTIFICATE_KEY),
            key: pem(PRIVATE_KEY_KEY),
        });
        let trusted = if keys.contains(&CA_KEY) {
            CA_KEY
        } else {
            CERTIFICATE_KEY
        };
        Ok(Tls::client(pem(trusted), identity).is_ok())
    }

    pub(crate) fn forget(&mut self, name: &str) {
        self.known.remove(name);
    }

    pub(crate) fn forget_all(&mut self) {
        self.known.clear();
    }

    pub(crate) fn forget_older_than(&mut self, age: Duration) {
        self.known.retain(|_, (read, _)| read.elapsed() < age);
    }
}

/// Returns all values that are text.
pub(crate) fn data_of(secret: &Secret) -> SecretData {
    let values = secret.data.iter().flatten();
    values
        .filter_map(|(key, value)| Some((key.clone(), String::from_utf8(value.0.clone()).ok()?)))
        .collect()
}

/// Returns the text under a key, unless it is empty.
pub(super) fn text_of<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    let text = str::from_utf8(&secret.data.as_ref()?.get(key)?.0)
        .ok()?
        .trim();
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unchanged_secret_is_shared() {
        let (mut secrets, mut secret) = (Secrets::default(), Secret::default());
        let first = secrets.share(secret.clone());
        assert!(Arc::ptr_eq(&first, &secrets.share(secret.clone())));
        secret.immutable = Some(true);
        assert_eq!(*secrets.share(secret.clone()), secret);
    }
}

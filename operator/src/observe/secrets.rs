//! Remembers Secrets for a while, because the operator has no right to watch them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Secret;

use crate::error::Error;
use crate::kubernetes::Objects;

/// The Secrets of one cluster by name, each with the time at which it was read.
#[derive(Default)]
pub(crate) struct Secrets(HashMap<String, (Instant, Option<Arc<Secret>>)>);

impl Secrets {
    pub(super) async fn get(
        &mut self,
        objects: Objects<'_>,
        name: &str,
    ) -> Result<Option<Arc<Secret>>, Error> {
        if let Some((_, secret)) = self.0.get(name) {
            return Ok(secret.clone());
        }
        let secret = objects.get(name).await?.map(Arc::new);
        self.0
            .insert(name.to_owned(), (Instant::now(), secret.clone()));
        Ok(secret)
    }

    pub(crate) fn forget(&mut self, name: &str) {
        self.0.remove(name);
    }

    pub(crate) fn forget_older_than(&mut self, age: Duration) {
        self.0.retain(|_, (read, _)| read.elapsed() < age);
    }
}

/// Returns the text under a key, unless it is empty.
pub(super) fn text_of<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    let text = str::from_utf8(&secret.data.as_ref()?.get(key)?.0)
        .ok()?
        .trim();
    (!text.is_empty()).then_some(text)
}

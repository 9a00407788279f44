//! Reuses the API server's answers about objects that the operator doesn't watch.
//!
//! Each reconciliation reads Secrets, a Deployment, and for a broken pod its Node and its events.
//! With many clusters, that would be most of the requests. A reused answer is good enough to find
//! that there is nothing to do; see [`Answers::confirm`] for the other case.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::{Method, Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use serde_json::Value;
use tower::{BoxError, service_fn};

use super::pace::Pace;

/// A pod that keeps crashing changes several times a minute, and each change puts answers in doubt.
const DOUBTED_AGE_MAX: Duration = Duration::from_secs(60);

/// The answers for one cluster.
#[derive(Clone, Default)]
pub(crate) struct Answers(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// By path and query.
    known: HashMap<String, Answer>,
    /// This reconciliation has used an answer that an earlier one got, other than a Secret.
    has_reused: bool,
}

struct Answer {
    status: StatusCode,
    body: Vec<u8>,
    read: Instant,
    is_earlier: bool,
    /// An object of the cluster has changed since.
    is_doubted: bool,
    /// It is a Secret that exists. Those don't change with pods or steps.
    is_secret: bool,
}

impl Answers {
    /// Forgets the answers that are due, and returns the client for one reconciliation.
    pub(crate) fn client(&self, client: &Client, pace: Pace, is_waiting: bool) -> Client {
        let mut state = self.lock();
        state.has_reused = false;
        state.known.retain(|uri, answer| {
            answer.is_earlier = true;
            let is_calm = !is_waiting && answer.status.is_success();
            let pace = if is_calm { pace.calm() } else { pace };
            let is_outdated =
                answer.is_doubted && (!is_waiting || answer.read.elapsed() >= DOUBTED_AGE_MAX);
            !is_outdated && !pace.is_due(uri, answer.read)
        });
        if !pace.is_stretched() {
            return client.clone();
        }
        let (answers, inner) = (self.clone(), client.clone());
        let service = service_fn(move |request| answers.clone().send(inner.clone(), request));
        Client::new(service, client.default_namespace())
    }

    /// Returns whether this reconciliation may act on what it has read. The next one reads again in
    /// any case. Secrets don't count, because the steps that write them read them again anyway.
    pub(crate) fn confirm(&self) -> bool {
        self.keep_only_secrets();
        !self.lock().has_reused
    }

    pub(crate) fn keep_only_secrets(&self) {
        self.lock().known.retain(|_, answer| answer.is_secret);
    }

    /// Like [`Self::keep_only_secrets`], but young answers stay for a while.
    pub(crate) fn doubt(&self) {
        self.lock().known.retain(|_, answer| {
            answer.is_doubted = !answer.is_secret;
            answer.is_secret || answer.read.elapsed() < DOUBTED_AGE_MAX
        });
    }

    pub(crate) fn forget_all(&self) {
        self.lock().known.clear();
    }

    async fn send(
        self,
        client: Client,
        request: Request<Body>,
    ) -> Result<Response<Body>, BoxError> {
        let uri = request.uri().to_string();
        let after_namespace = request.uri().path().split_once("/namespaces/");
        let kind = after_namespace.and_then(|(_, rest)| rest.split('/').nth(1));
        let is_secret = kind == Some("secrets");
        if matches!(kind, Some("raftclusters" | "podmonitors")) || uri.contains("dryRun=") {
            return Ok(client.send(request).await?);
        }
        if request.method() != Method::GET {
            self.lock().known.retain(|_, it| it.is_secret && !is_secret);
            return Ok(client.send(request).await?);
        }
        let (status, body) = match self.reuse(&uri) {
            Some(known) => known,
            None => {
                let response = client.send(request).await?;
                let status = response.status();
                let body = trim(&response.into_body().collect_bytes().await?);
                if matches!(status.as_u16(), 200 | 403 | 404) {
                    let answer = Answer {
                        status,
                        body: body.clone(),
                        read: Instant::now(),
                        is_earlier: false,
                        is_doubted: false,
                        is_secret: is_secret && status.is_success(),
                    };
                    self.lock().known.insert(uri, answer);
                }
                (status, body)
            }
        };
        Ok(Response::builder().status(status).body(body.into())?)
    }

    fn reuse(&self, uri: &str) -> Option<(StatusCode, Vec<u8>)> {
        let state = &mut *self.lock();
        let answer = state.known.get(uri)?;
        state.has_reused |= answer.is_earlier && !answer.is_secret;
        Some((answer.status, answer.body.clone()))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The managed fields are up to half of an object, and the operator never reads them.
fn trim(body: &[u8]) -> Vec<u8> {
    let trimmed = || {
        let mut object: Value = serde_json::from_slice(body).ok()?;
        object
            .get_mut("metadata")?
            .as_object_mut()?
            .remove("managedFields")?;
        serde_json::to_vec(&object).ok()
    };
    trimmed().unwrap_or_else(|| body.to_vec())
}

//! Adds time limits, a counter and the check of the Lease to the Kubernetes client.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{Method, Request, Response};
use kube::client::Body;
use kube::{Client, Config};
use tower::{BoxError, service_fn};

use super::lease::LeaseDeadline;
use crate::metrics::Metrics;

/// Time limit for a whole request, or for the start of a watch.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A dry run must outlast the webhooks that it waits for. Their timeout is 10 s by default, and at most 30 s.
const DRY_RUN_FACTOR: u32 = 4;

pub(crate) async fn connect(metrics: Arc<Metrics>) -> Result<Client, kube::Error> {
    let mut config = Config::infer().await.map_err(kube::Error::InferConfig)?;
    // kube would repeat a refused eviction long after the plan was made.
    config.default_retry = false;
    Ok(limit(config.try_into()?, REQUEST_TIMEOUT, metrics))
}

/// Returns a client that only writes while this replica holds the Lease.
pub(crate) fn fence(client: Client, lease: LeaseDeadline) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = service_fn(move |request: Request<Body>| {
        let (client, lease) = (client.clone(), lease.clone());
        async move {
            if request.method() != Method::GET {
                lease.check()?;
            }
            Ok::<_, BoxError>(client.send(request).await?)
        }
    });
    Client::new(service, namespace)
}

fn limit(client: Client, timeout: Duration, metrics: Arc<Metrics>) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = service_fn(move |request: Request<Body>| {
        metrics.count_api_request();
        let is_dry_run = request
            .uri()
            .query()
            .is_some_and(|it| it.contains("dryRun="));
        let timeout = timeout * if is_dry_run { DRY_RUN_FACTOR } else { 1 };
        let sending = tokio::time::timeout(timeout, send(client.clone(), request));
        async move {
            let answer = sending
                .await
                .map_err(|_| format!("the API server did not respond within {timeout:?}"))?;
            Ok::<_, BoxError>(answer?)
        }
    });
    Client::new(service, namespace)
}

pub(super) fn is_watch(request: &Request<Body>) -> bool {
    request
        .uri()
        .query()
        .is_some_and(|query| query.contains("watch=true"))
}

async fn send(client: Client, request: Request<Body>) -> Result<Response<Body>, kube::Error> {
    let is_watch = is_watch(&request);
    let response = client.send(request).await?;
    if is_watch {
        return Ok(response);
    }
    let (parts, body) = response.into_parts();
    Ok(Response::from_parts(
        parts,
        body.collect_bytes().await?.into(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_that_hangs_is_counted_and_given_up() {
        let silent = service_fn(|_| std::future::pending::<Result<Response<Body>, BoxError>>());
        let metrics = Arc::new(Metrics::default());
        let client = limit(
            Client::new(silent, "default"),
            Duration::from_millis(10),
            Arc::clone(&metrics),
        );
        let error = client.apiserver_version().await.unwrap_err();
        assert!(error.to_string().contains("did not respond"), "{error}");
        assert!(
            metrics
                .text()
                .contains("raftery_operator_api_requests_total 1")
        );
    }
}

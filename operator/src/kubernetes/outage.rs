//! Tells whether a watch keeps failing. It looks at the requests, because a watch that works again
//! may have no events.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::Request;
use kube::Client;
use kube::client::Body;
use tower::service_fn;

use super::client::is_watch;

/// A cache that is incomplete or outdated for this long is reported as an error.
pub(crate) const CACHE_TIMEOUT: Duration = Duration::from_secs(30);

/// Since when the requests of one watch have failed.
#[derive(Clone, Default)]
pub(super) struct Outage(Arc<Mutex<Option<Instant>>>);

impl Outage {
    /// Returns the client that the watch must use.
    pub(super) fn track(&self, client: Client) -> Client {
        let (outage, namespace) = (self.clone(), client.default_namespace().to_owned());
        let service = service_fn(move |request: Request<Body>| {
            let (client, outage) = (client.clone(), outage.clone());
            async move {
                let is_watch = is_watch(&request);
                let answer = client.send(request).await;
                if !answer
                    .as_ref()
                    .is_ok_and(|answer| answer.status().is_success())
                {
                    outage.since().get_or_insert_with(Instant::now);
                } else if is_watch {
                    *outage.since() = None;
                }
                answer
            }
        });
        Client::new(service, namespace)
    }

    pub(super) fn is_long(&self) -> bool {
        self.since()
            .is_some_and(|since| since.elapsed() >= CACHE_TIMEOUT)
    }

    fn since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Response;

    use super::*;

    #[tokio::test]
    async fn an_outage_lasts_until_a_watch_starts() {
        let server = service_fn(|request: Request<Body>| async move {
            Response::builder()
                .status(&request.uri().path()[1..])
                .body(Body::empty())
        });
        let outage = Outage::default();
        let client = outage.track(Client::new(server, "default"));
        let get = |uri: &str| client.send(Request::get(uri).body(Body::empty()).unwrap());
        get("/403?watch=true").await.unwrap();
        assert!(!outage.is_long());
        *outage.since().as_mut().unwrap() -= CACHE_TIMEOUT;
        for (uri, lasts) in [
            ("/403?watch=true", true),
            ("/200", true),
            ("/200?watch=true", false),
        ] {
            get(uri).await.unwrap();
            assert_eq!(outage.is_long(), lasts, "{uri}");
        }
    }
}

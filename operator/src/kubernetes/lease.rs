//! Leader election between the replicas of one installation, as in client-go.
//!
//! Each write of the Lease has its resource version as a precondition. A replica measures all times
//! on its own clock, so the clocks need not agree.
//!
//! Only one replica may delete pods and disks. `kube-lease-manager` 0.13 doesn't ensure that: it renews the Lease
//! without a precondition, and reports no loss while the API server is unreachable.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, ResourceExt};
use raftery_status::names::annotations::WATCHED_NAMESPACES;
use tracing::warn;

use crate::error::{Error, format_error_chain};

/// How often a replica renews the Lease, or looks whether it is free.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Returns whether the last holder of a Lease watches a namespace.
pub(crate) fn holder_watches(lease: &Lease, namespace: &str) -> bool {
    lease
        .annotations()
        .get(WATCHED_NAMESPACES)
        .is_none_or(|list| {
            list.split(',').all(str::is_empty) || list.split(',').any(|name| name == namespace)
        })
}

/// The time until which no other replica can have taken over.
#[derive(Clone, Default)]
pub(crate) struct LeaseDeadline(Arc<Mutex<Option<Instant>>>);

impl LeaseDeadline {
    pub(crate) fn check(&self) -> Result<(), Error> {
        let until = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        until
            .is_some_and(|until| Instant::now() < until)
            .then_some(())
            .ok_or(Error::LeaseExpired)
    }

    pub(crate) fn set(&self, until: Option<Instant>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = until;
    }
}

/// One replica's part in the election.
pub(crate) struct Election {
    api: Api<Lease>,
    name: String,
    identity: String,
    duration: Duration,
    namespaces: String,
    pub(crate) deadline: LeaseDeadline,
    /// The Lease of another replica, and since when it has not changed.
    seen: Option<(LeaseSpec, Instant)>,
}

impl Election {
    pub(crate) fn new(
        api: Api<Lease>,
        name: String,
        identity: String,
        duration: Duration,
        namespaces: &[String],
    ) -> Self {
        Self {
            api,
            name,
            identity,
            duration,
            namespaces: namespaces.join(","),
            deadline: LeaseDeadline::default(),
            seen: None,
        }
    }

    /// Takes part in the election until the result is `wanted`, where true means that this replica
    /// leads. While the API server is away there is no result, and only the deadline passes.
    pub(crate) async fn run_until(&mut self, wanted: impl Fn(bool) -> bool) {
        loop {
            match self.try_hold().await {
                Ok(leads) if wanted(leads) => return,
                Ok(_) => {}
                Err(kube::Error::Api(status)) if status.code == 409 => {}
                Err(error) => {
                    // The holder may not have been able to renew it either.
                    self.seen = None;
                    warn!(
                        error = format_error_chain(&error),
                        "cannot update the operator's Lease"
                    );
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Lets another replica take over at once. The time of the last renewal stays: it tells other
    /// installations that this one may only be restarting.
    pub(crate) async fn release(&self) -> Result<(), kube::Error> {
        self.deadline.set(None);
        let mut lease = self.api.get(&self.name).await?;
        let holder = &mut lease.spec.get_or_insert_default().holder_identity;
        if holder.take_if(|holder| *holder == self.identity).is_some() {
            self.api
                .replace(&self.name, &PostParams::default(), &lease)
                .await?;
        }
        Ok(())
    }

    /// Acquires or renews the Lease. Returns false if another replica holds it.
    async fn try_hold(&mut self) -> Result<bool, kube::Error> {
        let mut lease = self.api.get_opt(&self.name).await?.unwrap_or_default();
        let (began, now) = (Instant::now(), MicroTime(Timestamp::now()));
        let spec = lease.spec.get_or_insert_default();
        if spec.holder_identity.as_ref() != Some(&self.identity) {
            self.deadline.set(None);
            if spec.holder_identity.is_some() && !self.has_expired(spec) {
                return Ok(false);
            }
            spec.holder_identity = Some(self.identity.clone());
            spec.acquire_time = Some(now.clone());
        }
        spec.renew_time = Some(now);
        spec.lease_duration_seconds = self.duration.as_secs().try_into().ok();
        lease
            .annotations_mut()
            .insert(WATCHED_NAMESPACES.to_owned(), self.namespaces.clone());
        let params = PostParams::default();
        if lease.metadata.name.is_some() {
            self.api.replace(&self.name, &params, &lease).await?;
        } else {
            lease.metadata.name = Some(self.name.clone());
            self.api.create(&params, &lease).await?;
        }
        // The last third is left for writes that are on their way.
        self.deadline.set(Some(began + self.duration * 2 / 3));
        Ok(true)
    }

    fn has_expired(&mut self, spec: &LeaseSpec) -> bool {
        self.seen.take_if(|(known, _)| known != spec);
        let (_, since) = self
            .seen
            .get_or_insert_with(|| (spec.clone(), Instant::now()));
        let seconds = spec.lease_duration_seconds.unwrap_or(0).unsigned_abs();
        since.elapsed() >= Duration::from_secs(seconds.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_api_test::FakeApi;

    fn replicas() -> [Election; 2] {
        let api = Api::default_namespaced(FakeApi::default().client());
        ["a", "b"].map(|name| {
            Election::new(
                api.clone(),
                "lease".into(),
                name.into(),
                Duration::from_secs(15),
                &["shop".into(), "bank".into()],
            )
        })
    }

    #[tokio::test]
    async fn only_a_lease_that_is_not_renewed_is_taken() {
        let [mut a, mut b] = replicas();
        assert!(a.try_hold().await.unwrap());
        assert!(!b.try_hold().await.unwrap());
        b.seen.as_mut().unwrap().1 -= a.duration;
        assert!(a.try_hold().await.unwrap());
        assert!(!b.try_hold().await.unwrap());
        b.seen.as_mut().unwrap().1 -= a.duration;
        assert!(b.try_hold().await.unwrap());
        assert!(!a.try_hold().await.unwrap());
        assert!(a.deadline.check().is_err() && b.deadline.check().is_ok());
    }

    #[tokio::test]
    async fn a_released_lease_is_free_and_keeps_its_time() {
        let [mut a, mut b] = replicas();
        assert!(a.try_hold().await.unwrap());
        b.release().await.unwrap();
        assert!(!b.try_hold().await.unwrap());
        a.release().await.unwrap();
        let lease = a.api.get("lease").await.unwrap();
        assert!(lease.spec.unwrap().renew_time.is_some());
        assert!(b.try_hold().await.unwrap());
    }

    #[tokio::test]
    async fn the_lease_names_the_watched_namespaces() {
        let [mut a, _] = replicas();
        a.try_hold().await.unwrap();
        let lease = a.api.get("lease").await.unwrap();
        assert!(holder_watches(&lease, "bank") && !holder_watches(&lease, "default"));
    }
}

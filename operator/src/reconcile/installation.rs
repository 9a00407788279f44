//! Lets only one installation of the operator manage a cluster.
//!
//! The first one notes its name in the status. Another one only adds itself there as the contender,
//! and the first one reports that. So the two never overwrite each other's conditions.

use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::pass::Pass;
use crate::api::{Contender, OperatorNotes};
use crate::error::Error;
use crate::events;
use crate::kubernetes::{Objects, holder_watches};
use crate::status::Problem;

/// An installation whose Lease expired this long ago is not just restarting.
const ABANDONED_AFTER: SignedDuration = SignedDuration::from_secs(60);
/// After an outage of the API server every Lease looks abandoned, until its holder renews it.
pub(super) const CONFIRM_AFTER: Duration = Duration::from_secs(15);
const CONTENDER_RENEWED_AFTER: SignedDuration = SignedDuration::from_secs(15);
const CONTENDER_EXPIRES_AFTER: SignedDuration = SignedDuration::from_secs(45);

impl Pass<'_> {
    /// Returns the installation that manages the cluster, unless it is this one.
    pub(super) fn other_owner(&self) -> Option<String> {
        self.status
            .operator
            .installation
            .clone()
            .filter(|owner| *owner != self.context.installation)
    }

    /// Returns false while another installation manages the cluster.
    pub(super) async fn may_manage(&mut self) -> Result<bool, Error> {
        let Some(owner) = self.other_owner() else {
            return Ok(true);
        };
        let (own, now) = (&self.context.installation, Timestamp::now());
        let mut next = self.status.clone();
        if self.is_gone(&owner, now).await? {
            next.operator.installation = Some(own.clone());
            next.operator.contender = None;
            self.write_status(next).await?;
            return Ok(true);
        }
        let known = self.status.operator.contender.clone();
        if known
            .as_ref()
            .is_none_or(|known| now.duration_since(known.seen) >= CONTENDER_RENEWED_AFTER)
        {
            next.operator.contender = Some(Contender {
                installation: own.clone(),
                seen: now,
            });
            self.write_status(next).await?;
        }
        if known.is_none() {
            let note = format!("installation {own} leaves this cluster to {owner}");
            self.events.push(events::warning("OtherOperator", &note));
        }
        Ok(false)
    }

    /// Notes that this installation manages the cluster, and returns whether another one tries to.
    pub(super) fn note_owner(&self, notes: &mut OperatorNotes, now: Timestamp) -> Option<Problem> {
        let own = notes.installation.insert(self.context.installation.clone());
        notes.contender.take_if(|other| {
            other.installation == *own || now.duration_since(other.seen) >= CONTENDER_EXPIRES_AFTER
        });
        Some(Problem::other_operator(
            own,
            &notes.contender.as_ref()?.installation,
        ))
    }

    async fn is_gone(&mut self, owner: &str, now: Timestamp) -> Result<bool, Error> {
        let absent_since = self.memory.owner_absent_since.take();
        let Some((namespace, name)) = owner.split_once('/') else {
            return Ok(true);
        };
        let lease = Objects::new(&self.context.client, namespace)
            .get::<Lease>(name)
            .await?;
        let Some(lease) = lease.filter(|lease| holder_watches(lease, self.objects.namespace))
        else {
            return Ok(true);
        };
        let spec = lease.spec.unwrap_or_default();
        let duration = SignedDuration::from_secs(spec.lease_duration_seconds.unwrap_or(0).into());
        if spec
            .renew_time
            .is_some_and(|at| now.duration_since(at.0) < duration + ABANDONED_AFTER)
        {
            return Ok(false);
        }
        let since = absent_since.unwrap_or_else(Instant::now);
        self.memory.owner_absent_since = Some(since);
        Ok(since.elapsed() >= CONFIRM_AFTER)
    }
}

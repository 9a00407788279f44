//! Keeps the PodMonitor of a cluster up to date, and reports it in the condition `MonitoringReady`.
//! A failure here never ends the reconciliation.
//!
//! PodMonitors are not watched, because their CRD and the right to read them may be missing. The
//! condition is written before the PodMonitor, and stays until that is gone. So a cluster without
//! monitoring costs no request.

use std::time::{Duration, Instant};

use raftery_status::names::conditions::MONITORING_READY;

use super::memory::MonitorCheck;
use super::pass::Pass;
use super::prepare::Prepared;
use crate::act::Writer;
use crate::api::DesiredCluster;
use crate::error::{Error, format_error_chain};
use crate::observe::{BlockingObject, find_scrape};
use crate::resources::{members_job, pod_monitor};
use crate::status::ConditionValue;
use crate::template::fingerprint;

/// After this time the operator notices a new CRD, new rights, and changes by others.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(60);

impl Pass<'_> {
    /// Returns whether the condition may have changed.
    pub(super) async fn monitor(&mut self, prepared: &Prepared) -> bool {
        let (desired, snapshot) = (&prepared.desired, &prepared.snapshot);
        let is_wanted = desired.is_monitored();
        if prepared.plan.workload.is_none() || self.status.condition(MONITORING_READY).is_none() {
            return false;
        }
        let memory = &mut self.memory;
        let mut wanted = Ok((None, None));
        if is_wanted {
            let scrape = find_scrape(self.objects, &mut memory.secrets, desired, snapshot);
            wanted = (Box::pin(scrape).await)
                .map(|scrape| (pod_monitor(desired, scrape.as_ref().ok()), scrape.err()));
        }
        let inputs = fingerprint(&(desired.goal.generation, wanted.as_ref().ok()));
        let is_recent = |last: &MonitorCheck| {
            last.inputs == inputs
                && (last.at.elapsed() < CHECK_INTERVAL
                    || !self.pace.calm().is_due(&desired.uid, last.at))
        };
        if memory.monitor_check.as_ref().is_some_and(is_recent) {
            return false;
        }
        let mut writer = Writer {
            objects: self.objects,
            desired,
            snapshot,
            applied: &mut memory.applied,
            secrets: &mut memory.secrets,
        };
        let outcome = match wanted {
            Ok((monitor, missing)) => Box::pin(writer.apply_pod_monitor(monitor))
                .await
                .map(|blocking| is_wanted.then(|| of_write(desired, blocking, missing))),
            Err(error) => Err(error),
        };
        let condition = match outcome {
            Ok(condition) => condition,
            Err(error) if error.is_conflict() => return false,
            Err(error) => Some(of_error(&error)),
        };
        memory.monitor_check = Some(MonitorCheck {
            inputs,
            at: Instant::now(),
            condition,
        });
        true
    }

    pub(super) fn monitoring_condition(&self, desired: &DesiredCluster) -> Option<ConditionValue> {
        let known = match &self.memory.monitor_check {
            Some(check) => check.condition.clone(),
            None => (self.status.condition(MONITORING_READY)).map(ConditionValue::of),
        };
        let pending =
            "the PodMonitor is not written yet, nor while the cluster is paused or blocked";
        known.or_else(|| {
            (desired.is_monitored()).then(|| ConditionValue::unknown("Pending", pending))
        })
    }
}

/// `missing` describes a certificate without which the members can't be scraped.
fn of_write(
    desired: &DesiredCluster,
    blocking: Option<BlockingObject>,
    missing: Option<String>,
) -> ConditionValue {
    let name = desired.name();
    match (blocking, missing) {
        (Some(object), _) if object.is_left_over() => {
            ConditionValue::unknown("WaitingForDeletion", object.to_string())
        }
        (Some(_), _) => ConditionValue::no(
            "NameTaken",
            format!(
                "PodMonitor {name} has a different owner, and the operator does not change it. \
                 Run {}, or set spec.monitoring.enabled to false.",
                desired.goal.kubectl(&format!("delete podmonitor {name}"))
            ),
        ),
        (None, Some(why)) => ConditionValue::no(
            "CertificateMissing",
            format!("the members are not scraped: {why}."),
        ),
        (None, None) => {
            let job = members_job(desired);
            let mut message =
                format!("PodMonitor {name} scrapes the members with the job label {job}");
            if desired.spec.network.monitoring.is_some() {
                message.push_str("; spec.network.monitoring must admit Prometheus");
            }
            ConditionValue::yes("PodMonitorWritten", message)
        }
    }
}

fn of_error(error: &Error) -> ConditionValue {
    let text = format_error_chain(error);
    match error.code() {
        Some(404) => ConditionValue::no(
            "CRDMissing",
            "The PodMonitor CRD is not installed. Install the Prometheus Operator; the \
             PodMonitor is then created within two minutes, or within ten if there are many \
             clusters.",
        ),
        Some(400 | 403 | 422) => ConditionValue::no(
            "Refused",
            format!(
                "{text}. Check the labels, and that the operator may get, create, patch and delete \
                 podmonitors.monitoring.coreos.com."
            ),
        ),
        Some(_) | None => ConditionValue::no("Error", text),
    }
}

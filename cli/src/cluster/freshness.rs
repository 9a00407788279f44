//! Decides whether the stored status of a RaftCluster still describes it. The operator writes the
//! status only when something changes, so the status alone does not tell.

use jiff::{SignedDuration, Timestamp};
use raftery_diagnosis::Overview;
use serde::Serialize;

use super::evidence::{Evidence, Lease, Pod};
use super::namespace::list;
use super::resource::RaftCluster;
use crate::output::format_seconds;

/// How long the operator may be silent or behind. It renews its Lease every 2 s. After a crash,
/// another replica takes over within 19 s.
const GRACE: SignedDuration = SignedDuration::from_secs(25);
const OPERATOR_PODS: &str = "-l app.kubernetes.io/name=raftery-operator";

/// The result of the comparison.
pub(super) struct Freshness<'a> {
    /// Why the status is stale. Empty if it is not.
    pub(super) findings: Vec<Finding>,
    /// Changes so recent that a working operator may not have recorded them yet.
    pub(super) lags: Vec<String>,
    /// What could not be compared, and why.
    pub(super) unchecked: Vec<String>,
    /// The members' pods, if they could be read.
    pub(super) pods: Option<Vec<&'a Pod>>,
    /// The diagnosis from the members' responses, or the reason why they could not be queried.
    pub(super) diagnosis: Option<&'a Result<Overview, String>>,
    cluster: &'a RaftCluster,
    now: Timestamp,
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    cause: Cause,
    /// Absent if Kubernetes keeps no time for it.
    since: Option<Timestamp>,
    pub(super) message: String,
}

/// The names are part of the JSON output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
enum Cause {
    NeverSeen,
    OperatorAway,
    NamespaceNotWatched,
    SpecNotSeen,
    PodsDiffer,
}

impl<'a> Freshness<'a> {
    pub(super) fn new(cluster: &'a RaftCluster, evidence: &'a Evidence) -> Self {
        let mut this = Self {
            findings: Vec::new(),
            lags: Vec::new(),
            unchecked: Vec::new(),
            pods: None,
            diagnosis: evidence.diagnosis.as_ref(),
            cluster,
            now: evidence.now,
        };
        if cluster.has_status() {
            this.check_operator(evidence);
            this.check_generation();
        } else {
            this.check_age();
        }
        match &evidence.pods {
            Ok(all) => this.check_pods(all.iter().filter(|p| p.belongs_to(cluster)).collect()),
            Err(reason) => this.skip(&format!("the pods: {reason}")),
        }
        this
    }

    pub(super) fn overview(&self) -> Option<&'a Overview> {
        self.diagnosis?.as_ref().ok()
    }

    pub(super) fn is_stale(&self) -> bool {
        !self.findings.is_empty()
    }

    /// Returns whether no finding has a known age, so that only another look tells if they last.
    pub(super) fn may_be_momentary(&self) -> bool {
        self.is_stale() && self.findings.iter().all(|finding| finding.since.is_none())
    }

    /// Returns whether no operator attends to the cluster.
    pub(super) fn lacks_operator(&self) -> bool {
        self.findings.iter().any(|finding| match finding.cause {
            Cause::NeverSeen | Cause::OperatorAway | Cause::NamespaceNotWatched => true,
            Cause::SpecNotSeen | Cause::PodsDiffer => false,
        })
    }

    /// Returns one word for the table of all clusters.
    pub(super) fn label(&self) -> String {
        match self.findings.first() {
            Some(finding) => format!("stale ({:?})", finding.cause),
            None if !self.lags.is_empty() => "changing".to_owned(),
            None if !self.unchecked.is_empty() => "unchecked".to_owned(),
            None => "current".to_owned(),
        }
    }

    /// Returns how to check the operator.
    pub(super) fn remedy(&self) -> String {
        let Some((namespace, _)) = self.cluster.operator_lease() else {
            return format!(
                "Check that an operator runs and watches this namespace: \
                 `kubectl get deployments,pods -A {OPERATOR_PODS}`."
            );
        };
        let list = format!("`kubectl get deployments,pods -n {namespace} {OPERATOR_PODS}`");
        let logs = format!("`kubectl logs -n {namespace} {OPERATOR_PODS} --tail=50`");
        let mut causes = self.findings.iter().map(|finding| finding.cause);
        if causes.any(|cause| cause == Cause::NamespaceNotWatched) {
            let own = &self.cluster.metadata.namespace;
            return format!("Add {own} to the chart value watchNamespaces of the operator {list}.");
        }
        format!("Check that the operator runs with {list}, and read its log with {logs}.")
    }

    /// Describes the pods as they are now, if they could be read.
    pub(super) fn describe_pods(&self) -> Option<String> {
        let pods = self.pods.as_ref()?;
        if pods.is_empty() {
            return Some("No pod of a member exists.".to_owned());
        }
        let names = |is_ready| {
            let matching = pods.iter().filter(|pod| pod.is_ready() == is_ready);
            list(matching.map(|pod| pod.name()))
        };
        Some(format!(
            "Ready: {}. Not ready: {}.",
            names(true),
            names(false)
        ))
    }

    fn check_age(&mut self) {
        let created = self.cluster.metadata.creation_timestamp;
        if self.is_recent(created) {
            let lag = "This RaftCluster is new and has no status yet.";
            return self.lags.push(lag.to_owned());
        }
        let what = "This RaftCluster has no status yet: no operator has ever seen it";
        self.find(Cause::NeverSeen, created, what);
    }

    fn check_operator(&mut self, evidence: &Evidence) {
        let Some((namespace, name)) = self.cluster.operator_lease() else {
            return self.skip("the operator's Lease, because it names none");
        };
        let key = format!("{namespace}/{name}");
        match evidence.leases.get(&key).unwrap_or(&Ok(None)) {
            Ok(Some(lease)) => self.check_lease(lease, &key),
            Ok(None) => {
                let what = format!("No operator runs: its Lease {key} does not exist");
                self.find(Cause::OperatorAway, None, &what);
            }
            Err(reason) => self.skip(&format!("the operator's Lease {key}: {reason}")),
        }
    }

    /// A released Lease counts like a held one while it is recent: the next replica is about to
    /// take it.
    fn check_lease(&mut self, lease: &Lease, key: &str) {
        let namespace = &self.cluster.metadata.namespace;
        if !self.is_recent(lease.renewed_at()) {
            let what = if lease.is_released() {
                format!("No operator runs: it was stopped, and nobody has held its Lease {key}")
            } else {
                format!("No operator runs: nobody has renewed its Lease {key}")
            };
            self.find(Cause::OperatorAway, lease.renewed_at(), &what);
        } else if !lease.covers(namespace) {
            let what = format!("The operator {key} no longer watches the namespace {namespace}");
            self.find(Cause::NamespaceNotWatched, None, &what);
        }
    }

    fn check_generation(&mut self) {
        let current = self.cluster.metadata.generation;
        let seen = self.cluster.status.observed_generation;
        if let Some(seen) = seen.filter(|seen| (0..current).contains(seen)) {
            let what = format!(
                "The status is older than the spec: it describes generation {seen}, not {current}"
            );
            self.find(Cause::SpecNotSeen, None, &what);
        }
    }

    fn check_pods(&mut self, pods: Vec<&'a Pod>) {
        let (mut lasting, mut times) = (Vec::new(), Vec::new());
        for member in &self.cluster.status.members {
            let pod = pods.iter().find(|pod| pod.name() == member.name);
            let state = match (pod.map(|pod| pod.is_ready()), member.ready) {
                (None, true) => "does not exist",
                (Some(false), true) => "is not ready",
                (Some(true), false) => "is ready",
                (None | Some(false), false) | (Some(true), true) => continue,
            };
            let since = pod.and_then(|pod| pod.changed_at());
            if self.is_recent(since) {
                let lag = format!("Pod {} has just changed, and {state}.", member.name);
                self.lags.push(lag);
            } else {
                lasting.push(format!("{} {state}", member.name));
                times.extend(since);
            }
        }
        if !lasting.is_empty() {
            let what = format!("The pods contradict the status: {}", lasting.join(", "));
            self.find(Cause::PodsDiffer, times.into_iter().min(), &what);
        }
        self.pods = Some(pods);
    }

    fn is_recent(&self, time: Option<Timestamp>) -> bool {
        time.is_some_and(|time| self.now.duration_since(time) < GRACE)
    }

    fn find(&mut self, cause: Cause, since: Option<Timestamp>, what: &str) {
        let message = match since {
            Some(since) => {
                let seconds = self.now.duration_since(since).as_secs();
                let age = format_seconds(seconds.try_into().unwrap_or(0));
                format!("{what} since {since:.0} ({age} ago).")
            }
            None => format!("{what}."),
        };
        self.findings.push(Finding {
            cause,
            since,
            message,
        });
    }

    fn skip(&mut self, what: &str) {
        let note = format!("The status may be stale. It was not compared with {what}.");
        self.unchecked.push(note);
    }
}

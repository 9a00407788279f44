//! Decides which RaftUsers a cluster admits, and tells their controller. Nothing here makes a request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kube::core::SelectorExt;
use kube::{Resource, ResourceExt};
use raftery_plan::certificates::ClientSecret;
use raftery_plan::teams::{self, Applicant, NAMESPACE_PLACEHOLDER, Terms, Verdicts};
use raftery_plan::{ClusterView, Plan, users};

use super::pass::Pass;
use crate::api::{ClientAccess, DesiredCluster, OperatorNotes};
use crate::observe::{Snapshot, template_of};
use crate::status::UsersInputs;
use crate::teams::Issuing;

/// From this cluster version on, no member gives the certificate of a RaftUser any permission while authentication is
/// off, and no member can be downgraded to one that would.
const CLUSTER_VERSION_MIN: u32 = 11;

impl Pass<'_> {
    pub(super) fn admit_teams(
        &self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        plan: &Plan,
    ) -> Arc<Verdicts> {
        let (directory, view) = (&self.context.teams, snapshot.view(desired, &plan.notes));
        let settings = desired.raft_users();
        let selector = settings.map_or(Ok(None), |it| it.selector());
        let is_selected = |namespace: &str| match &selector {
            Ok(Some(selector)) => Some(selector.matches(directory.namespace(namespace)?.labels())),
            Ok(None) => Some(false),
            Err(_) => None,
        };
        let (mut generations, mut applicants) = (BTreeMap::new(), Vec::new());
        for user in directory.users_of((desired.namespace(), desired.name())) {
            // Somebody else's finalizer must not prolong the access.
            if user.meta().deletion_timestamp.is_none() {
                let (name, namespace) = (user.user_name(), user.namespace().unwrap_or_default());
                generations.insert(name.clone(), user.meta().generation);
                applicants.push(Applicant {
                    name,
                    is_selected: is_selected(&namespace),
                    namespace,
                    created: user.creation_timestamp().map(|it| it.0).unwrap_or_default(),
                    read: user.spec.read.clone(),
                    write: user.spec.write.clone(),
                });
            }
        }
        let terms = Terms {
            prefix: settings.map(|it| &*it.prefix),
            obstacle: settings.and_then(|it| self.why_closed(&view, snapshot, &it.prefix)),
            declared: view
                .auth()
                .iter()
                .flat_map(|it| &it.declared)
                .map(String::as_str)
                .collect(),
        };
        let verdicts = teams::admit(&terms, applicants, |it| directory.is_listed(it)).into_iter();
        let with_generation = |(name, verdict)| {
            let generation = generations.get(&name).copied().flatten();
            (name, (generation, verdict))
        };
        Arc::new(verdicts.map(with_generation).collect())
    }

    /// Returns why the cluster, as it runs, could not keep a new user within its prefix and its quota.
    fn why_closed(
        &self,
        view: &ClusterView<'_>,
        snapshot: &Snapshot,
        prefix: &str,
    ) -> Option<String> {
        let (children, name) = (&snapshot.children, &view.spec.name);
        let asks_for_certificates = children.pods.values().all(|pod| {
            let inputs = children
                .templates
                .get(template_of(pod))
                .map(|it| &it.inputs);
            inputs.is_some_and(|it| {
                it.client_access.unwrap_or_default() == ClientAccess::MutualTls
                    && it.client_ca_secret.is_none()
            })
        });
        let parent = prefix
            .split(NAMESPACE_PLACEHOLDER)
            .next()
            .unwrap_or_default();
        let mut rules = snapshot
            .leaders_quotas(view)
            .into_iter()
            .flat_map(|it| &it.rules)
            .map(|it| &it.rule);
        Some(if !view.auth().is_some_and(|it| it.is_enabled) {
            "authentication is not on".to_owned()
        } else if !asks_for_certificates {
            "not all members require a certificate of the operator's CA".to_owned()
        } else if self.cluster_version(snapshot) < Some(CLUSTER_VERSION_MIN) {
            let finalize = view
                .spec
                .kubectl(&format!("raftery upgrade {name} --finalize"));
            format!(
                "its members must run 0.13.0 or later. After their upgrade, its owner can end the trial period with {finalize}"
            )
        } else if !rules
            .any(|it| it.each && it.bytes_max.is_some() && it.prefix == parent.as_bytes())
        {
            format!("no quota with each and size is in force for {parent}")
        } else {
            return None;
        })
    }

    /// Publishes the verdicts once the leader has applied them. `is_declared` tells that it has just done so.
    pub(super) fn offer_to_teams(
        &self,
        desired: &DesiredCluster,
        users: &UsersInputs,
        is_declared: bool,
    ) {
        let holds =
            is_declared || users.plan == users::Plan::Declared || desired.raft_users().is_none();
        let verdicts = holds.then(|| Arc::clone(&users.teams));
        (self.context.teams).publish(self.cluster.meta(), verdicts, self.issuing(desired));
    }

    /// Returns the credentials that were read last, if they are complete.
    pub(super) fn issuing(&self, desired: &DesiredCluster) -> Option<Issuing> {
        let credentials = &self.memory.credentials;
        let is_read = matches!(
            credentials.observed.client,
            ClientSecret::Managed(_) | ClientSecret::NameTaken(_)
        );
        (is_read && credentials.authorities.is_some() && credentials.blocker.is_none()).then(|| {
            Issuing {
                credentials: Arc::clone(credentials),
                lifetime: desired.tls.certificate_lifetime,
            }
        })
    }

    /// Without a leader the last namespaces stay, so that an election cuts no team off.
    pub(super) fn note_team_namespaces(
        &mut self,
        view: &ClusterView<'_>,
        notes: &mut OperatorNotes,
    ) {
        let Some(auth) = view.auth() else {
            return;
        };
        let namespaces = auth
            .declared
            .iter()
            .filter_map(|it| teams::namespace_of(it));
        let namespaces = BTreeSet::from_iter(namespaces.map(str::to_owned));
        if notes.team_namespaces != namespaces {
            notes.team_namespaces = namespaces;
            self.memory.unsettle();
        }
    }
}

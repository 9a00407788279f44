//! Keeps the users of a cluster as `spec.auth` and its RaftUsers say. A failure here never ends the reconciliation.

use std::sync::Arc;

use raftery_plan::ClusterView;
use raftery_plan::certificates::{ClientSecret, Holder};
use raftery_plan::teams::Verdicts;
use raftery_plan::users::{self, Inputs, Plan};
use tracing::info;

use super::memory::{is_due, record};
use super::pass::Pass;
use crate::act::{declaration, declare_users, team_users};
use crate::api::{ClientAccess, DesiredCluster};
use crate::events;
use crate::observe::{Passwords, Snapshot};
use crate::status::UsersInputs;
use crate::template::{Template, fingerprint};

impl Pass<'_> {
    pub(super) fn plan_users(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        main: &raftery_plan::Plan,
        mut passwords: Passwords,
        teams: Arc<Verdicts>,
    ) -> UsersInputs {
        let (granted, kept) = team_users(&teams);
        if !granted.is_empty() || !kept.is_empty() {
            passwords.digest.spec = fingerprint(&(&passwords.digest.spec, granted, kept));
        }
        let is_mutual = |access| access == ClientAccess::MutualTls;
        let inputs = Inputs {
            digest: passwords.digest.clone(),
            has_unread_password: passwords.error.is_some(),
            noted: self.status.operator.users.clone(),
            awaits_mutual_tls: is_mutual(desired.client_access())
                && !snapshot.served_access().all(is_mutual),
            is_read_only: main.workload.is_none(),
        };
        let plan = users::plan(&snapshot.view(desired, &main.notes), &inputs);
        if plan.step_kind().is_none() {
            self.memory.users_failure = None;
        }
        UsersInputs {
            plan,
            passwords,
            teams,
        }
    }

    /// Returns the users to note. A former one stays until it and its Secret are known to be gone.
    pub(super) fn noted_users(&self, view: &ClusterView<'_>, snapshot: &Snapshot) -> Vec<String> {
        let secrets = &snapshot.credentials.observed.limited;
        let remains = |name: &&String| {
            let secret = secrets.get(&Holder::User((*name).clone()));
            view.spec.paused
                || view
                    .leader
                    .is_none_or(|it| it.identity.members_may_be_stale)
                || view.auth().is_some_and(|auth| auth.declared.contains(name))
                || secret.is_some_and(|secret| !matches!(secret, ClientSecret::NameTaken(_)))
        };
        let former = self.status.operator.users.iter().filter(remains);
        let mut names: Vec<_> = view
            .spec
            .users
            .iter()
            .flatten()
            .chain(former)
            .cloned()
            .collect();
        names.sort();
        names.dedup();
        names
    }

    /// Returns the template without a more open way of access, until authentication is on.
    pub(super) fn hold_back_access(
        &self,
        view: &ClusterView<'_>,
        wanted: Template,
        running: Option<&Template>,
    ) -> Template {
        let was_enabled = self.status.auth.as_ref().is_some_and(|auth| auth.enabled);
        let is_enabled = view.auth().map_or(was_enabled, |auth| auth.is_enabled);
        if view.spec.users.is_none() || is_enabled {
            return wanted;
        }
        let Some(running) = running else {
            let mut inputs = wanted.inputs;
            // Retained volumes may have data, but no users.
            if view.has_only_retained_volumes() {
                (inputs.client_access, inputs.client_ca_secret) = (None, None);
            }
            return Template::new(inputs);
        };
        let (mut inputs, running) = (wanted.inputs, &running.inputs);
        // Another CA for clients may have signed certificates for people without any right here.
        if running.client_access.unwrap_or_default() <= inputs.client_access.unwrap_or_default() {
            inputs.client_access = running.client_access;
            inputs
                .client_ca_secret
                .clone_from(&running.client_ca_secret);
        }
        Template::new(inputs)
    }

    /// Returns whether `keep_users` would call the leader.
    pub(super) fn is_declaration_due(&self, users: &UsersInputs) -> bool {
        users.plan.step_kind().is_some() && is_due(self.memory.users_failure.as_ref())
    }

    /// Returns whether the users were declared.
    pub(super) async fn keep_users(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        view: &ClusterView<'_>,
        users: &UsersInputs,
    ) -> bool {
        let (Some(kind), Some(leader)) = (users.plan.step_kind(), view.leader) else {
            return false;
        };
        let request = declaration(desired, &users.passwords, &users.teams);
        let result = match self.context.lease.check() {
            Ok(()) => Box::pin(declare_users(desired, snapshot, leader.ordinal, request)).await,
            Err(error) => Err(error),
        };
        let is_taken = result.is_ok();
        record(&mut self.memory.users_failure, result);
        if is_taken {
            let summary = describe(users.plan, view, &self.status.operator.users);
            info!(step = kind, "{summary}");
            self.context.metrics.count_step(kind);
            self.events.push(events::normal(kind, &summary));
        }
        is_taken
    }
}

/// Says what a declaration changes.
fn describe(plan: Plan, view: &ClusterView<'_>, noted: &[String]) -> String {
    let (spec, auth) = (view.spec, view.auth().cloned().unwrap_or_default());
    let mut parts = vec![
        match plan {
            Plan::Withdraw => "spec.auth was removed, which does not turn authentication off",
            _ if !auth.is_enabled => "turn authentication on",
            _ if auth.digest.is_empty() => {
                "declare the users again after an import or a change by a client"
            }
            _ => "update the users",
        }
        .to_owned(),
    ];
    for (verb, is_added) in [("add", true), ("delete", false)] {
        let names = noted.iter().filter(|name| {
            spec.has_user(name) == is_added && auth.declared.contains(name) != is_added
        });
        let names: Vec<&str> = names.map(String::as_str).collect();
        if !names.is_empty() {
            parts.push(format!("{verb} {}", names.join(", ")));
        }
    }
    parts.join("; ")
}

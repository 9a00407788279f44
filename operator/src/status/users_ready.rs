//! `status.auth`, and the condition `UsersReady`: the users of `spec.auth` exist, and have their
//! passwords and certificates.

use raftery_plan::certificates::{ClientSecret, Holder};
use raftery_plan::users::Plan;

use super::cluster_version::awaiting_version;
use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use super::problem::Problem;
use crate::api::{AuthStatus, ClientAccess};

/// Without a leader, the last report stays.
pub(super) fn auth(inputs: &StatusInputs<'_>, previous: Option<&AuthStatus>) -> Option<AuthStatus> {
    let Some(report) = inputs.view.auth() else {
        return previous.cloned();
    };
    let wanted = inputs.desired.goal.users.as_ref();
    let users = wanted.into_iter().flatten();
    (report.is_enabled || wanted.is_some()).then(|| AuthStatus {
        enabled: report.is_enabled,
        users: users
            .filter(|name| report.declared.contains(name))
            .cloned()
            .collect(),
    })
}

pub(super) fn condition(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    if let Some(Problem {
        reason,
        summary,
        advice,
        ..
    }) = problem(inputs)
    {
        return Some(ConditionValue::no(reason, format!("{summary}. {advice}")));
    }
    let pending = |message: &str| ConditionValue::no("Pending", message);
    Some(match inputs.users.plan {
        Plan::Unmanaged => return None,
        Plan::NoLeader => ConditionValue::unknown("NoLeader", "no leader reports the users"),
        Plan::AwaitVersion => pending(&awaiting_version(inputs)),
        Plan::AwaitMutualTls => pending("waiting until all pods require client certificates"),
        Plan::ReadOnly => pending("the users do not change while the cluster is paused or blocked"),
        Plan::Declare => pending("declaring the users"),
        Plan::Withdraw => pending("deleting the users of the removed spec.auth"),
        Plan::Declared => match inputs
            .users
            .passwords
            .error
            .clone()
            .or(missing_secret(inputs))
        {
            Some(why) => pending(&why),
            None => ConditionValue::yes("Declared", describe_users(inputs)),
        },
    })
}

/// Returns what a person must correct. The other users work meanwhile.
pub(super) fn problem(inputs: &StatusInputs<'_>) -> Option<Problem> {
    let goal = &inputs.desired.goal;
    let users = inputs.users;
    if let Some(Err(error)) = inputs.desired.raft_users().map(|it| it.selector()) {
        return Some(Problem::invalid_spec(&goal.name, &goal.namespace, error));
    }
    let (reason, summary, advice) = if !users.passwords.unusable.is_empty() {
        (
            "PasswordMissing",
            users.passwords.unusable.join("; "),
            format!(
                "Create or correct the Secret; see {}.",
                goal.kubectl("get secrets")
            ),
        )
    } else {
        let summary = secrets(inputs).find_map(|(user, secret)| match secret {
            ClientSecret::NameTaken(why) => Some(format!("user {user} gets no certificate: {why}")),
            ClientSecret::Unwanted | ClientSecret::Unavailable(_) | ClientSecret::Managed(_) => {
                None
            }
        })?;
        let advice = format!("Or rename the user with {}.", goal.edit_command());
        ("NameTaken", summary, advice)
    };
    Some(Problem {
        reason,
        summary,
        advice,
        stalls: true,
    })
}

fn missing_secret(inputs: &StatusInputs<'_>) -> Option<String> {
    secrets(inputs).find_map(|(user, secret)| match secret {
        ClientSecret::Unavailable(why) => Some(why.clone()),
        ClientSecret::Managed(secret) if secret.certificate.is_none() => {
            Some(format!("issuing the certificate of user {user}"))
        }
        ClientSecret::Managed(_) | ClientSecret::Unwanted | ClientSecret::NameTaken(_) => None,
    })
}

/// Returns the Secrets of the users in the spec.
fn secrets<'a>(
    inputs: &StatusInputs<'a>,
) -> impl Iterator<Item = (&'a str, &'a ClientSecret)> + use<'a> {
    let all = &inputs.snapshot.credentials.observed.limited;
    let users = inputs.desired.users().iter();
    users.filter_map(|user| Some((&*user.name, all.get(&Holder::User(user.name.clone()))?)))
}

fn describe_users(inputs: &StatusInputs<'_>) -> String {
    let users = inputs.desired.users().iter();
    let without_password = users.filter(|user| user.password_secret_ref.is_none());
    let names: Vec<&str> = without_password.map(|user| &*user.name).collect();
    let message = "authentication is on, and the users match the spec";
    if inputs.desired.client_access() == ClientAccess::MutualTls {
        return message.to_owned();
    }
    if inputs.desired.users().is_empty() {
        return format!(
            "{message}. No declared user can log in: add one with a passwordSecretRef to spec.auth.users, \
             or set spec.clientAccess: MutualTLS"
        );
    }
    if names.is_empty() {
        return message.to_owned();
    }
    format!(
        "{message}. These users have no password, and need spec.clientAccess: MutualTLS to log \
         in: {}",
        names.join(", ")
    )
}

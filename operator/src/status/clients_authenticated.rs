//! `status.clientAccess`, and the condition `ClientsAuthenticated`: clients need a certificate or
//! a password.

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use crate::api::ClientAccess;

/// Returns the way that all pods serve, or `None` while they differ.
pub(super) fn access(inputs: &StatusInputs<'_>) -> Option<ClientAccess> {
    let mut ways = inputs.snapshot.served_access();
    let first = ways.next()?;
    ways.all(|way| way == first).then_some(first)
}

/// Reports the weakest way that the spec asks for or that a pod still serves.
pub(super) fn condition(inputs: &StatusInputs<'_>, is_auth_enabled: bool) -> ConditionValue {
    let wanted = inputs.desired.spec.client_access.unwrap_or_default();
    // With spec.auth, a new cluster serves nobody before it has its users, and the way of the spec
    // reaches the pods of an older one only afterwards.
    let has_auth = inputs.desired.spec.auth.is_some();
    let demands_login = is_auth_enabled || (has_auth && !inputs.plan.notes.founded);
    let wanted = (demands_login || !has_auth).then_some(wanted);
    let allows = |way| wanted == Some(way) || inputs.snapshot.served_access().any(|it| it == way);
    let risk = "anyone who can connect to port 2379 can read and change all data";
    if demands_login && allows(ClientAccess::Plaintext) {
        let message = "clients need a password, but passwords and data are not encrypted";
        ConditionValue::yes("Password", message)
    } else if demands_login && allows(ClientAccess::Tls) {
        ConditionValue::yes("Password", "clients need a password")
    } else if allows(ClientAccess::Plaintext) {
        let message = format!("clients connect without TLS: {risk}, and traffic is not encrypted");
        ConditionValue::no("Plaintext", message)
    } else if allows(ClientAccess::Tls) {
        ConditionValue::no("TLS", format!("clients need no certificate: {risk}"))
    } else {
        ConditionValue::yes("MutualTLS", "clients need a certificate")
    }
}

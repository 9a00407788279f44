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
pub(super) fn condition(inputs: &StatusInputs<'_>, demands_login: bool) -> ConditionValue {
    let wanted = inputs.desired.spec.client_access.unwrap_or_default();
    let allows = |way| wanted == way || inputs.snapshot.served_access().any(|served| served == way);
    let risk = "whoever can connect to port 2379 can read and change all data";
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

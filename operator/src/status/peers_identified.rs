//! `PeersIdentified`: no member has a peer certificate with which it could speak for another.

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;

pub(super) fn condition(inputs: &StatusInputs<'_>) -> ConditionValue {
    let reports = &inputs.snapshot.tls;
    if reports.values().any(|tls| tls.peer_certificate_shared) {
        return ConditionValue::no(
            "SharedCertificate",
            "a peer certificate names several members, so one of them could impersonate the others",
        );
    }
    if inputs.view.identities().next().is_none() {
        return ConditionValue::unknown("NoContact", "no member reports its certificates");
    }
    ConditionValue::yes("OwnCertificates", "each peer certificate names one member")
}

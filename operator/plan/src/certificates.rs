//! Decides which certificates to issue, and when to rotate the certificate authorities (CAs).
//!
//! This plan needs no quorum. It is separate from the plan for the membership, so that neither
//! waits for the other.
//!
//! The operator issues certificates itself, so TLS needs no other software and can always be on. A member creates its
//! keys on its own disk, because all pods of the `StatefulSet` could read keys in Secrets. The operator signs them
//! through the admin port, whose certificate lasts as long as the CA, so a blank or expired member is still reachable.
//! The members share that certificate, so only the pod's IP address tells the operator for whom it signs.

mod issue;
mod limited;
mod observed;
mod rotation;
mod state;
mod step;

use jiff::Timestamp;

use crate::spec::Spec;
use observed::View;

pub use observed::{
    Authorities, CA_LIFETIME, Certificate, ClientSecret, Contact, Holder, Observed, Phase, Port,
    PortReport, Secret, Settings,
};
pub use state::{Report, State};
pub use step::Step;

/// The next steps for the certificates of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The steps are independent: any of them may fail or be left out.
    pub steps: Vec<Step>,
    /// The state and message for the status.
    pub report: Report,
}

/// Plans the next steps. A paused cluster gets its certificates, but a rotation does not advance.
pub fn plan(spec: &Spec, settings: &Settings, observed: &Observed, now: Timestamp) -> Plan {
    let Some(authorities) = &observed.authorities else {
        return Plan {
            steps: vec![Step::CreateCa],
            report: Report::new(State::Issuing, Step::CreateCa.describe(spec)),
        };
    };
    let view = View {
        spec,
        settings,
        observed,
        authorities,
        now,
    };
    let mut steps: Vec<Step> = limited::steps(&view).chain(issue::steps(&view)).collect();
    let (step, rotation) = rotation::plan(&view).unzip();
    let report = state::report(&view, &steps, rotation);
    steps.extend(step.flatten());
    Plan { steps, report }
}

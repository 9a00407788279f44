//! Tells users the most important fact about the certificates.

use std::time::Duration;

use super::observed::{ClientSecret, Contact, Port, PortReport, View};
use super::step::Step;

/// The name is the reason of the condition `CertificatesReady`. The most urgent state comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// A port uses a certificate that has expired.
    Expired,
    /// A node cannot use the files of a Secret, and keeps the previous ones.
    BadFile,
    /// A certificate should have been renewed long ago.
    Expiring,
    /// Secret `<name>-client` belongs to somebody else.
    NameTaken,
    /// A certificate is missing, or has the wrong names or an unknown issuer.
    Issuing,
    /// The CAs are being replaced.
    RotatingCA,
    /// No node responds, or one refuses the operator.
    NoContact,
    /// All nodes that respond have valid certificates.
    Valid,
}

/// A state with its explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The most urgent state that applies.
    pub state: State,
    /// The step, the wait or the problem.
    pub summary: String,
    /// Set if a user has to act.
    pub advice: Option<String>,
    /// How long the operator expects no change, apart from renewals.
    pub idle_for: Duration,
}

impl Report {
    pub(super) fn new(state: State, summary: impl Into<String>) -> Self {
        let idle_for = if state == State::Valid {
            Duration::MAX
        } else {
            Duration::ZERO
        };
        Self {
            state,
            summary: summary.into(),
            advice: None,
            idle_for,
        }
    }
}

pub(super) fn report(view: &View<'_>, steps: &[Step], rotation: Option<Report>) -> Report {
    view.ports()
        .filter_map(|(ordinal, port)| of_port(view, ordinal, port, steps))
        .chain(of_client_secret(view))
        .chain(rotation)
        .chain(of_contact(view))
        .min_by_key(|report| report.state)
        .unwrap_or_else(|| {
            Report::new(
                State::Valid,
                "all members that respond have valid certificates",
            )
        })
}

fn of_port(view: &View<'_>, ordinal: u32, report: &PortReport, steps: &[Step]) -> Option<Report> {
    let (spec, own, port) = (view.spec, view.authorities, report.port);
    let step = Step::Issue { ordinal, port };
    let issuing = || {
        steps
            .contains(&step)
            .then(|| Report::new(State::Issuing, step.describe(spec)))
    };
    let Some(certificate) = &report.certificate else {
        return issuing();
    };
    let (issuer, end) = (&certificate.issuer, certificate.expires);
    let (state, problem) = if end <= view.now {
        (
            State::Expired,
            format!("has a certificate that expired at {end}"),
        )
    } else if let Some(error) = &report.error {
        (
            State::BadFile,
            format!("keeps its previous TLS files: {error}"),
        )
    } else if certificate.is_expiring(view.now) {
        (
            State::Expiring,
            format!("has a certificate that expires at {end}"),
        )
    } else {
        let is_usable = report.wanted_hosts.as_ref() == Some(&certificate.hosts)
            && (own.signing.contains(issuer) || own.retired.contains(issuer));
        return issuing().filter(|_| !is_usable);
    };
    let is_from_user = report.wanted_hosts.is_none() && port != Port::Admin;
    let advice = is_from_user.then(|| {
        let get = spec.kubectl(&format!("get raftcluster {} -o yaml", spec.name));
        format!("Update the Secret that spec.tls names for this port; see {get}.")
    });
    let summary = format!("the {port} of {} {problem}", spec.pod_name(ordinal));
    Some(Report {
        advice,
        ..Report::new(state, summary)
    })
}

fn of_client_secret(view: &View<'_>) -> Option<Report> {
    match &view.observed.client {
        ClientSecret::NameTaken(why) => {
            let get = view
                .spec
                .kubectl(&format!("describe secret {}-client", view.spec.name));
            Some(Report {
                advice: Some(format!("Find out who uses it with {get}.")),
                ..Report::new(State::NameTaken, why)
            })
        }
        ClientSecret::Unavailable(why) => Some(Report::new(State::Issuing, why)),
        ClientSecret::Managed(secret) if secret.certificate.is_none() => {
            let step = Step::PublishClient { reissues: true };
            Some(Report::new(State::Issuing, step.describe(view.spec)))
        }
        ClientSecret::Managed(_) | ClientSecret::Unwanted => None,
    }
}

fn of_contact(view: &View<'_>) -> Option<Report> {
    let mut nodes = view.observed.nodes.iter();
    let summary = match nodes.find(|(_, contact)| matches!(contact, Contact::Refused)) {
        Some((ordinal, _)) => format!(
            "TLS between the operator and {} fails",
            view.spec.pod_name(*ordinal)
        ),
        None if view.ports().next().is_none() => "no member reports its certificates".to_owned(),
        None => return None,
    };
    Some(Report::new(State::NoContact, summary))
}

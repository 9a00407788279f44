//! Finds the Secrets and certificates that are missing or out of date.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;

use super::observed::{
    Authorities, CA_LIFETIME, Certificate, ClientSecret, Phase, Port, Secret, View, time_between,
};
use super::step::Step;

/// Certificates contain whole seconds.
const ROUNDING: Duration = Duration::from_secs(2);
/// A certificate from further in the future was signed by an operator with a wrong clock.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(300);

pub(super) fn steps(view: &View<'_>) -> Vec<Step> {
    let ports = view
        .ports()
        .filter(|(ordinal, _)| !awaits_admin_certificate(view, *ordinal));
    let issues = ports.filter_map(|(ordinal, report)| {
        let hosts = report.wanted_hosts.as_ref()?;
        needs_new(
            view,
            report.certificate.as_ref(),
            view.settings.lifetime,
            Some(hosts),
        )
        .then_some(Step::Issue {
            ordinal,
            port: report.port,
        })
    });
    secret_steps(view).chain(issues).collect()
}

pub(super) fn secret_steps(view: &View<'_>) -> impl Iterator<Item = Step> {
    let publish = |secret: &Secret, lifetime, step: fn(bool) -> Step| {
        let reissues = needs_new(view, secret.certificate.as_ref(), lifetime, None);
        (reissues || !secret.is_current).then(|| step(reissues))
    };
    let admin = publish(&view.observed.admin, CA_LIFETIME, |reissues| {
        Step::PublishAdmin { reissues }
    });
    let client = match &view.observed.client {
        ClientSecret::Managed(secret) => publish(secret, view.settings.lifetime, |reissues| {
            Step::PublishClient { reissues }
        }),
        ClientSecret::Unwanted | ClientSecret::NameTaken(_) | ClientSecret::Unavailable(_) => None,
    };
    admin.into_iter().chain(client)
}

fn awaits_admin_certificate(view: &View<'_>, node: u32) -> bool {
    let (own, lifetime) = (view.authorities, view.settings.lifetime);
    own.phase.requires_new_admin_certificate(lifetime)
        && view
            .ports()
            .filter(|(ordinal, report)| *ordinal == node && report.port == Port::Admin)
            .filter_map(|(_, report)| report.certificate.as_ref())
            .any(|used| !own.signing.contains(&used.issuer))
}

pub(super) fn needs_new(
    view: &View<'_>,
    certificate: Option<&Certificate>,
    lifetime: Duration,
    hosts: Option<&BTreeSet<String>>,
) -> bool {
    certificate.is_none_or(|it| {
        view.authorities
            .would_replace(it, lifetime, hosts, view.now)
    })
}

impl Authorities {
    /// Returns whether a certificate is due for renewal. `hosts` are the names that it should have, if they matter.
    pub fn would_replace(
        &self,
        certificate: &Certificate,
        lifetime: Duration,
        hosts: Option<&BTreeSet<String>>,
        now: Timestamp,
    ) -> bool {
        // Not everybody would accept its successor yet.
        if self.phase == Phase::Recovering && self.retired.contains(&certificate.issuer) {
            return certificate.is_expiring(now);
        }
        certificate.is_due(now)
            || !self.signing.contains(&certificate.issuer)
            || hosts.is_some_and(|hosts| *hosts != certificate.hosts)
            || certificate.lifetime() > lifetime + ROUNDING
            || time_between(now, certificate.issued) > CLOCK_SKEW_MAX
    }
}

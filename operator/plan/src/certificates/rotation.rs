//! Replaces the CAs so that everybody trusts everybody's certificate at all times:
//!
//! ```text
//! TrustNewCA   wait until every member trusts both, and clients had their time
//! SwitchCA     wait until every member has new certificates, and clients had their time
//! DropOldCA
//! ```

use std::time::Duration;

use super::issue::secret_steps;
use super::limited::find_outdated;
use super::observed::{ClientSecret, Contact, Phase, PortReport, View, time_between};
use super::state::{Report, State};
use super::step::Step;

/// A kubelet may take two minutes to update a Secret in a pod.
const MEMBER_DEADLINE: Duration = Duration::from_secs(180);

/// Returns the next step, if any, with its report. Returns `None` if no rotation is needed.
pub(super) fn plan(view: &View<'_>) -> Option<(Option<Step>, Report)> {
    let (authorities, request) = (view.authorities, &view.settings.rotate);
    let is_requested = request.is_some() && *request != authorities.request;
    let next = match authorities.phase {
        Phase::Stable if !is_requested && !authorities.certificate.is_due(view.now) => return None,
        _ if view.spec.paused => Err(rotating("waiting until the cluster is no longer paused")),
        Phase::Stable => Ok(Step::TrustNewCa),
        // Nobody accepts an expired CA, so no member could report that it trusts the next one.
        Phase::Trusting if authorities.certificate.expires < view.now => Ok(Step::SwitchCa),
        Phase::Trusting | Phase::Recovering => end_phase(view, Step::SwitchCa),
        Phase::Reissuing => end_phase(view, Step::DropOldCa),
    };
    let (step, mut report) = match next {
        Ok(step) => (Some(step.clone()), rotating(&step.describe(view.spec))),
        Err(wait) => (None, wait),
    };
    if is_requested && authorities.phase != Phase::Stable {
        report.summary.push_str("; another rotation follows");
    }
    Some((step, report))
}

/// Returns `last` once nobody needs the present phase any more.
fn end_phase(view: &View<'_>, last: Step) -> Result<Step, Report> {
    if let Some(step) = secret_steps(view).next() {
        return Err(rotating(&step.describe(view.spec)));
    }
    if let ClientSecret::NameTaken(why) | ClientSecret::Unavailable(why) = &view.observed.client {
        return Err(rotating(why));
    }
    if let Some(why) = find_outdated(view) {
        return Err(rotating(&why));
    }
    let Some(published) = view.authorities.published else {
        return Ok(Step::StartOverlap);
    };
    let (waited, overlap) = (time_between(published, view.now), view.settings.overlap);
    let mut nodes = view.observed.nodes.iter();
    if let Some((ordinal, _)) = nodes.find(|(_, contact)| !is_node_done(view, contact)) {
        return Err(wait_for_member(
            view,
            *ordinal,
            waited >= overlap.max(MEMBER_DEADLINE),
        ));
    }
    if waited >= overlap {
        return Ok(last);
    }
    let end = published.checked_add(overlap).unwrap_or(published);
    Err(Report {
        idle_for: overlap - waited,
        ..rotating(&format!(
            "waiting until {end:.0} (spec.tls.caOverlap) for clients to {}",
            goal(view)
        ))
    })
}

fn is_node_done(view: &View<'_>, contact: &Contact) -> bool {
    match contact {
        Contact::Reports(ports) => ports.iter().all(|port| is_port_done(view, port)),
        Contact::Absent | Contact::Refused => false,
    }
}

/// A port that only uses the CAs of a user has nothing to do.
fn is_port_done(view: &View<'_>, port: &PortReport) -> bool {
    let own = view.authorities;
    let trusts = |names: &[String]| names.iter().any(|name| port.authorities.contains(name));
    match own.phase {
        Phase::Stable => true,
        Phase::Trusting => trusts(&own.next) || !trusts(&own.signing),
        Phase::Recovering => trusts(&own.signing) || !trusts(&own.retired),
        Phase::Reissuing => port
            .certificate
            .as_ref()
            .is_none_or(|used| !own.retired.contains(&used.issuer)),
    }
}

fn wait_for_member(view: &View<'_>, ordinal: u32, is_overdue: bool) -> Report {
    let pod = view.spec.pod_name(ordinal);
    let advice = is_overdue.then(|| {
        format!(
            "The old CAs stay trusted meanwhile. Check that the pod runs and receives Secret \
             {}-admin with {}. If it cannot be recovered, run {}.",
            view.spec.name,
            view.spec.kubectl(&format!("describe pod {pod}")),
            view.spec.kubectl(&format!("raftery replace {pod}")),
        )
    });
    Report {
        advice,
        ..rotating(&format!("waiting for {pod} to {}", goal(view)))
    }
}

fn goal(view: &View<'_>) -> &'static str {
    if view.authorities.phase == Phase::Reissuing {
        "use certificates of the new CAs"
    } else {
        "trust the new CAs"
    }
}

fn rotating(what: &str) -> Report {
    Report::new(State::RotatingCA, format!("rotating the CAs: {what}"))
}

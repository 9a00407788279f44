//! The Secrets of users, of the monitoring and of the backup.
//!
//! Members give all rights to a certificate whose limits they do not know. So the first certificate
//! of a Secret waits until the leader reports those limits.

use super::issue::needs_new;
use super::observed::{ClientSecret, Holder, Secret, View};
use super::step::Step;

pub(super) fn steps(view: &View<'_>) -> impl Iterator<Item = Step> {
    let secrets = view.observed.limited.iter();
    secrets.filter_map(|(holder, secret)| match secret {
        ClientSecret::Managed(secret) => step(view, holder, secret),
        ClientSecret::Unwanted | ClientSecret::NameTaken(_) | ClientSecret::Unavailable(_) => None,
    })
}

/// Describes a Secret that clients may use, and that does not match the phase of a rotation yet.
pub(super) fn find_outdated(view: &View<'_>) -> Option<String> {
    let mut secrets = view.observed.limited.iter();
    secrets.find_map(|(holder, secret)| match secret {
        ClientSecret::Managed(secret) if secret.certificate.is_some() => {
            Some(step(view, holder, secret)?.describe(view.spec))
        }
        ClientSecret::Unavailable(why) => Some(why.clone()),
        ClientSecret::Managed(_) | ClientSecret::Unwanted | ClientSecret::NameTaken(_) => None,
    })
}

fn step(view: &View<'_>, holder: &Holder, secret: &Secret) -> Option<Step> {
    let (auth, own) = (view.observed.auth.as_ref(), view.authorities);
    let is_limited = match holder {
        Holder::Monitoring | Holder::Backup => auth.is_some(),
        Holder::User(name) if !view.spec.has_user(name) && !view.spec.paused => {
            let user = name.clone();
            return Some(Step::DeleteUserSecret { user });
        }
        Holder::User(name) => {
            auth.is_some_and(|auth| auth.is_enabled && auth.declared.contains(name))
        }
    };
    // A renewal gives no new right, so it needs no leader.
    let is_renewal = secret.certificate.as_ref().is_some_and(|present| {
        own.signing.contains(&present.issuer) || own.retired.contains(&present.issuer)
    });
    let lifetime = view.settings.lifetime;
    let reissues = needs_new(view, secret.certificate.as_ref(), lifetime, None);
    ((is_limited || is_renewal) && (reissues || !secret.is_current)).then(|| Step::PublishLimited {
        holder: holder.clone(),
        reissues,
    })
}

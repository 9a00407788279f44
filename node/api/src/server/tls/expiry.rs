//! Warns about certificates that expire soon or have expired.

use std::time::{Duration, SystemTime};

use raftery_tls::Certificate;
use tracing::warn;

/// A certificate expires soon once less than its lifetime divided by this is left, as in the alert.
const LIFETIME_DIVISOR: u32 = 5;
const WARNING_INTERVAL: Duration = Duration::from_secs(86_400);

/// The certificates of a port that have had a warning, with its time.
#[derive(Default)]
pub(super) struct ExpiryWarnings(Vec<(Certificate, SystemTime)>);

impl ExpiryWarnings {
    /// Logs the warnings that are due for the certificates that a port uses.
    pub(super) fn log(&mut self, port: &str, in_use: &[Certificate]) {
        let now = SystemTime::now();
        for certificate in self.take_due(in_use, now) {
            let not_after = humantime::format_rfc3339_seconds(certificate.not_after);
            if now > certificate.not_after {
                warn!(port, %certificate, %not_after, "the TLS certificate has expired; renew it");
            } else {
                warn!(port, %certificate, %not_after, "the TLS certificate expires soon; renew it");
            }
        }
    }

    fn take_due<'a>(&mut self, in_use: &'a [Certificate], now: SystemTime) -> Vec<&'a Certificate> {
        self.0.retain(|(certificate, warned_at)| {
            let has_expired_since = (*warned_at..now).contains(&certificate.not_after);
            in_use.contains(certificate)
                && now < *warned_at + WARNING_INTERVAL
                && !has_expired_since
        });
        let mut due = Vec::new();
        for certificate in in_use.iter().filter(|it| expires_soon(it, now)) {
            if self.0.iter().all(|(warned, _)| warned != certificate) {
                self.0.push((certificate.clone(), now));
                due.push(certificate);
            }
        }
        due
    }
}

fn expires_soon(certificate: &Certificate, now: SystemTime) -> bool {
    let until_expiry = |time| certificate.not_after.duration_since(time);
    let lifetime = until_expiry(certificate.not_before).unwrap_or_default();
    (until_expiry(now).ok()).is_none_or(|left| left < lifetime / LIFETIME_DIVISOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_come_daily_at_expiry_and_after_a_reload() {
        let hour = |number: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(3_600 * number);
        let certificate = |serial: &str| Certificate {
            common_name: String::new(),
            issuer: String::new(),
            serial: serial.to_owned(),
            dns_names: Vec::new(),
            ip_addresses: Vec::new(),
            not_before: hour(0),
            not_after: hour(300),
        };
        let mut warnings = ExpiryWarnings::default();
        let is_warned = |number: &u64| {
            let serial = if *number < 330 { "1" } else { "2" };
            // A port usually has the same certificate for incoming and for outgoing connections.
            let in_use = [certificate(serial), certificate(serial)];
            let due = warnings.take_due(&in_use, hour(*number)).len();
            assert!(due <= 1);
            due == 1
        };
        let hours = Vec::from_iter((0..340).filter(is_warned));
        assert_eq!(hours, [241, 265, 289, 301, 325, 330]);
    }
}

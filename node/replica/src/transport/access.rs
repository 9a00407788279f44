//! The rules that say for which member a caller may speak, and what it may change. ADR 22 explains them.

use raftery_config::{host_of, socket_of};
use raftery_state::MemberRecord;
use raftery_state::command::Command;
use raftery_tls::Certificate;
use tonic::transport::Uri;

/// Election timeouts without a leader before a member counts as moved. Its certificate may simply be
/// wrong, so the other members get time to elect one of themselves.
const MOVED_AFTER_TIMEOUTS: u64 = 5;
/// The most client URLs of a managed member. Each status that the operator reads contains them.
const CLIENT_URLS_MAX: usize = 16;
const CLIENT_URL_BYTES_MAX: usize = 512;

/// Returns true if the certificate names the host of this URL.
#[must_use]
pub fn names_url(certificate: &Certificate, url: &str) -> bool {
    if socket_of(url).is_some() {
        return host_of(url).is_some_and(|host| certificate.names_host(host));
    }
    let url = url.parse::<Uri>();
    url.is_ok_and(|url| url.host().is_some_and(|host| certificate.names_host(host)))
}

/// Returns true if the holder of the certificate may speak for this member.
pub(crate) fn names_member(certificate: &Certificate, record: &MemberRecord) -> bool {
    (record.peer_urls.iter()).any(|url| names_url(certificate, url))
}

/// How a caller's certificate compares with the record of the member that the caller claims to be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Identification {
    /// The certificate names the member, or the port asks for no certificates.
    Accepted,
    /// This member has no record with that ID.
    UnknownMember,
    /// The certificate names none of the recorded hosts.
    OtherHost,
}

/// The facts that tell whether this member's record of a caller may be outdated.
#[derive(Clone, Copy, Debug)]
pub(super) struct Circumstances {
    /// Whole election timeouts since this member last led or heard a leader that it has identified.
    pub(super) leaderless_timeouts: u64,
    /// Peer URLs never change in managed clusters.
    pub(super) is_managed: bool,
    /// The member that the caller claims to be answers at its recorded URL.
    pub(super) is_reachable: bool,
}

impl Identification {
    pub(super) fn of(certificate: Option<&Certificate>, record: Option<&MemberRecord>) -> Self {
        match (certificate, record) {
            (None, _) => Self::Accepted,
            (Some(certificate), Some(record)) if names_member(certificate, record) => {
                Self::Accepted
            }
            (Some(_), Some(_)) => Self::OtherHost,
            (Some(_), None) => Self::UnknownMember,
        }
    }

    /// Returns why the caller is refused. A member with outdated records must accept Raft messages from
    /// callers that it can't identify, because it may need them to catch up.
    pub(super) fn objection(self, now: Circumstances) -> Option<&'static str> {
        let may_have_moved =
            now.leaderless_timeouts >= MOVED_AFTER_TIMEOUTS && !now.is_managed && !now.is_reachable;
        match self {
            Self::Accepted => None,
            Self::UnknownMember => {
                (now.leaderless_timeouts == 0).then_some("no member has this ID")
            }
            Self::OtherHost => (!may_have_moved)
                .then_some("the certificate does not name the host of that member's peer URL"),
        }
    }
}

/// Returns true if the leader of a managed cluster accepts this command from the member `sender`.
pub(super) fn may_forward_if_managed(command: &Command, sender: Option<&MemberRecord>) -> bool {
    let Command::Publish {
        name, client_urls, ..
    } = command
    else {
        return !command.is_administrative();
    };
    // The operator finds the pod and the disk of a member by its name.
    sender.is_some_and(|record| record.name == *name)
        && client_urls.len() <= CLIENT_URLS_MAX
        && (client_urls.iter()).all(|url| url.len() <= CLIENT_URL_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::Identification::{Accepted, OtherHost, UnknownMember};
    use super::*;

    fn record(url: &str) -> MemberRecord {
        MemberRecord {
            name: "a".to_owned(),
            peer_urls: vec!["https://elsewhere:2380".to_owned(), url.to_owned()],
            ..MemberRecord::default()
        }
    }

    #[test]
    fn a_certificate_speaks_for_the_hosts_that_it_names() {
        let certificate = Certificate {
            common_name: "b.peers".to_owned(),
            issuer: String::new(),
            serial: String::new(),
            dns_names: vec!["a.peers".to_owned(), "*.shared".to_owned()],
            ip_addresses: vec!["::1".parse().unwrap()],
            not_before: SystemTime::UNIX_EPOCH,
            not_after: SystemTime::UNIX_EPOCH,
        };
        for (url, expected) in [
            ("https://a.peers:2380", Accepted),
            ("https://b.shared:2380", Accepted),
            ("https://[::1]:2380", Accepted),
            ("https://b.peers:2380", OtherHost),
            ("https://a.peers:1@b.peers:2380", OtherHost),
            ("unixs://a.peers:2380", Accepted),
            ("unixs:///run/a.peers", Accepted),
            ("unixs://a.peers/b.peers", OtherHost),
            ("no URL", OtherHost),
        ] {
            let found = Identification::of(Some(&certificate), Some(&record(url)));
            assert_eq!(found, expected, "{url}");
        }
        assert_eq!(Identification::of(Some(&certificate), None), UnknownMember);
        assert_eq!(Identification::of(None, None), Accepted);
    }

    #[test]
    fn unidentified_callers_pass_only_if_records_may_be_outdated() {
        let passing = |change: fn(&mut Circumstances)| {
            let mut now = Circumstances {
                leaderless_timeouts: MOVED_AFTER_TIMEOUTS,
                is_managed: false,
                is_reachable: false,
            };
            change(&mut now);
            let mut callers = vec![Accepted, UnknownMember, OtherHost];
            callers.retain(|caller| caller.objection(now).is_none());
            callers
        };
        assert_eq!(passing(|_| {}), [Accepted, UnknownMember, OtherHost]);
        assert_eq!(passing(|now| now.leaderless_timeouts = 0), [Accepted]);
        assert_eq!(
            passing(|now| now.leaderless_timeouts = 1),
            [Accepted, UnknownMember]
        );
        assert_eq!(
            passing(|now| now.is_managed = true),
            [Accepted, UnknownMember]
        );
        assert_eq!(
            passing(|now| now.is_reachable = true),
            [Accepted, UnknownMember]
        );
    }

    #[test]
    fn a_managed_member_keeps_its_name_and_a_small_record() {
        let may_publish = |name: &str, urls: usize, bytes: usize| {
            let command = Command::Publish {
                id: 1,
                name: name.to_owned(),
                client_urls: vec!["u".repeat(bytes); urls],
            };
            may_forward_if_managed(&command, Some(&record("https://a:2380")))
        };
        assert!(may_publish("a", 1, 50));
        assert!(!may_publish("b", 1, 50));
        assert!(!may_publish("a", 1_000, 0));
        assert!(!may_publish("a", 1, 1_000));
    }
}

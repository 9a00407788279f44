//! The annotations with which users ask for a replacement, a restart, a leadership transfer, new
//! CAs, a recovery or a restore.

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;
use raftery_plan::{ClusterId, MemberId, RecoverRequest, TransferRequest, restore};
use raftery_status::names::annotations::{RECOVER, REPLACE, RESTART, RESTORE, ROTATE_CA, TRANSFER};

/// The requests in the annotations of a RaftCluster. The API server does not validate annotations,
/// and a typing error must not stop healing. So malformed values only cause warnings.
pub(super) struct Levers {
    pub(super) replace: Option<MemberId>,
    pub(super) restart: Option<String>,
    pub(super) rotate_ca: Option<String>,
    pub(super) transfer: Option<TransferRequest>,
    pub(super) recover: Option<RecoverRequest>,
    pub(super) restore: Option<restore::Request>,
    pub(super) abandon_restore: Option<ClusterId>,
    pub(super) warnings: Vec<String>,
}

impl Levers {
    pub(super) fn parse(annotations: &BTreeMap<String, String>) -> Self {
        let mut reader = Reader {
            annotations,
            warnings: Vec::new(),
        };
        Self {
            replace: reader.read(REPLACE, "a member ID", |text| text.parse().ok()),
            restart: reader.read_time(RESTART),
            rotate_ca: reader.read_time(ROTATE_CA),
            transfer: reader.read(TRANSFER, "<member ID>@<time>", |text| {
                let to = text.split_once('@')?.0.parse().ok()?;
                Some(TransferRequest {
                    to,
                    value: text.to_owned(),
                })
            }),
            // More may follow a second @, so that a person can repeat a request that was declined.
            recover: reader.read(RECOVER, "<member ID>@<lineage>", |text| {
                let mut parts = text.split('@');
                Some(RecoverRequest {
                    member: parts.next()?.parse().ok()?,
                    lineage: parts.next()?.parse().ok()?,
                    value: text.to_owned(),
                })
            }),
            restore: reader.read_restore(),
            abandon_restore: reader.read(
                restore::ABANDON_RESTORE_ANNOTATION,
                "a cluster ID",
                |text| text.parse().ok(),
            ),
            warnings: reader.warnings,
        }
    }
}

struct Reader<'a> {
    annotations: &'a BTreeMap<String, String>,
    warnings: Vec<String>,
}

impl Reader<'_> {
    fn read_time(&mut self, key: &str) -> Option<String> {
        self.read(key, "an RFC 3339 time", |text| {
            text.parse::<Timestamp>().is_ok().then(|| text.to_owned())
        })
    }

    fn read_restore(&mut self) -> Option<restore::Request> {
        let key = RESTORE;
        let request = self.annotations.get(key)?.parse();
        let warn = |why| {
            self.warnings
                .push(format!("the annotation {key} is ignored: {why}"));
        };
        request.map_err(warn).ok()
    }

    fn read<T>(&mut self, key: &str, form: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let text = self.annotations.get(key)?;
        let value = parse(text);
        if value.is_none() {
            self.warnings.push(format!(
                "the annotation {key} is ignored: it must be {form}, but is {text:?}"
            ));
        }
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_names_a_member_and_a_lineage() {
        for (text, expected) in [
            ("a@1f", Some((10, 31))),
            ("a@1f@2026-01-31T12:00:00Z", Some((10, 31))),
            ("a", None),
            ("demo-0@1f", None),
            ("a@0", None),
        ] {
            let annotations = [("raftery.dev/recover".to_owned(), text.to_owned())].into();
            let levers = Levers::parse(&annotations);
            let found = levers.recover.map(|it| (it.member.0, it.lineage.0));
            assert_eq!(found, expected, "{text}");
            assert_eq!(levers.warnings.is_empty(), expected.is_some(), "{text}");
        }
    }
}

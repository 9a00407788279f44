//! The annotations with which users ask for a replacement, a restart, a leadership transfer or new
//! CAs.

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;
use raftery_plan::{MemberId, TransferRequest};

/// The requests in the annotations of a RaftCluster. The API server does not validate annotations,
/// and a typing error must not stop healing. So malformed values only cause warnings.
pub(super) struct Levers {
    pub(super) replace: Option<MemberId>,
    pub(super) restart: Option<String>,
    pub(super) rotate_ca: Option<String>,
    pub(super) transfer: Option<TransferRequest>,
    pub(super) warnings: Vec<String>,
}

impl Levers {
    pub(super) fn parse(annotations: &BTreeMap<String, String>) -> Self {
        let mut reader = Reader {
            annotations,
            warnings: Vec::new(),
        };
        Self {
            replace: reader.read("raftery.dev/replace", "a member ID", |text| {
                text.parse().ok()
            }),
            restart: reader.read_time("raftery.dev/restart"),
            rotate_ca: reader.read_time("raftery.dev/rotate-ca"),
            transfer: reader.read("raftery.dev/transfer", "<member ID>@<time>", |text| {
                let to = text.split_once('@')?.0.parse().ok()?;
                Some(TransferRequest {
                    to,
                    value: text.to_owned(),
                })
            }),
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

    fn read<T>(&mut self, key: &str, form: &str, parse: fn(&str) -> Option<T>) -> Option<T> {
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

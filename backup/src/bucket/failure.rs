//! Why a store has failed, in one line that stays the same while the cause does.

use std::error::Error;
use std::io;

use super::xml;

const TEXT_CHARS_MAX: usize = 400;
/// Shorter words of hexadecimal digits are ports, addresses and accounts.
const ID_CHARS_MIN: usize = 16;
/// Stores have no common code for a retention lock. These are from GCS, Azure, Amazon, MinIO and R2.
const LOCKED: [&str; 8] = [
    "retentionpolicynotmet",
    "objectunderactivehold",
    "cannot be deleted, overwritten",
    "blob is immutable",
    "protected by object lock",
    "worm protected",
    "objectlocked",
    "objectunderretention",
];

pub(super) type Result<T, E = Failure> = std::result::Result<T, E>;

#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct Failure {
    pub(super) cause: Cause,
    pub(super) text: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    /// The store says that the object doesn't exist.
    Missing,
    /// A retention lock protects the object.
    Locked,
    /// The store has any other objection.
    Refused,
    /// The store doesn't work now.
    Unavailable,
}

impl Cause {
    pub(super) fn because(self, text: impl std::fmt::Display) -> Failure {
        Failure {
            cause: self,
            text: text.to_string(),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Cause::Missing.because(error),
            _ => Cause::Refused.because(error),
        }
    }
}

/// The outer errors add only the request's URL and its duration.
impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        let first = first_cause(&error);
        if let Some(failure) = first.downcast_ref::<Self>() {
            return failure.clone();
        }
        let text = match first.is::<io::Error>() {
            // Only the outer error names the file with the credentials.
            true => error.to_string(),
            false => first.to_string(),
        };
        let lower = text.to_lowercase();
        let says = |phrases: &[&str]| phrases.iter().any(|it| lower.contains(it));
        let cause = match error {
            _ if says(&["nosuchbucket", "containernotfound"]) => Cause::Refused,
            object_store::Error::NotFound { .. } => Cause::Missing,
            _ if says(&LOCKED) => Cause::Locked,
            _ => Cause::Refused,
        };
        cause.because(text.trim_start_matches("Server returned non-2xx status code: "))
    }
}

pub(super) fn first_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    error.source().map_or(error, first_cause)
}

/// Returns the reason in the body of a refusal, without the IDs and times that differ for each request.
pub(super) fn reason(body: &str) -> String {
    let parts = ["Code", "Message", "Details"].map(|name| xml::text(body, name));
    let parts = Vec::from_iter(parts.iter().flatten().map(|it| it.trim_end_matches('.')));
    let mut text = match parts.is_empty() && !body.contains("</") {
        true => body.to_owned(),
        false => parts.join(": "),
    };
    for label in ["requestid", "request id", "trace id"] {
        text.truncate(text.to_ascii_lowercase().find(label).unwrap_or(text.len()));
    }
    let in_id = |it: char| it.is_ascii_hexdigit() || "-:.TZ".contains(it);
    let ids = text.split(|it| !in_id(it));
    let ids = ids.filter(|it| it.len() >= ID_CHARS_MIN);
    let text = ids.fold(text.clone(), |text, id| text.replacen(id, "…", 1));
    let line = Vec::from_iter(text.split_whitespace()).join(" ");
    match line.trim_end_matches(['.', ',', '(', ' ']) {
        "" => "no reason given".to_owned(),
        line => line.chars().take(TEXT_CHARS_MAX).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_have_no_ids_and_no_times() {
        for (body, expected) in [
            (
                "<Error><Code>A</Code><Message>Wrong key.\nRequestId:f28\nTime:2026</Message></Error>",
                "A: Wrong key",
            ),
            (
                "<Code>A</Code><Message>It&#39;s late.</Message><Details>Since 2026-01-01T00:00:00Z</Details>",
                "A: It's late: Since …",
            ),
            ("no role (17A2B3C4D5E6F708)\n", "no role (…)"),
            ("<html>Ray 8a1b</html>", "no reason given"),
        ] {
            assert_eq!(reason(body), expected);
        }
    }
}

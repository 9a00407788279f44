//! Errors of a reconciliation, and how to proceed after each.

use thiserror::Error;

/// Why a reconciliation, or a part of it, failed.
#[derive(Debug, Error)]
pub(crate) enum Error {
    /// The API server answered with an error. `what` is, for example, `delete Pod demo-1`.
    #[error("cannot {what}: {message}")]
    Api {
        what: String,
        code: u16,
        message: String,
    },
    #[error("cannot {what}")]
    Request {
        what: String,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("the admin request {call} to {pod} failed with {code:?}: {message}")]
    Node {
        pod: String,
        call: &'static str,
        code: tonic::Code,
        message: String,
    },
    #[error("cannot list and watch {0} objects; check the operator's roles")]
    NotWatching(String),
    #[error("this replica of the operator could not renew its Lease in time")]
    LeaseExpired,
    #[error("the operating system returned no random numbers")]
    Random(#[source] getrandom::Error),
    #[error(transparent)]
    Certificate(#[from] raftery_tls::Error),
    /// The operator continues with other clusters.
    #[error("the operator has a bug and panicked: {0}. Please report it")]
    Panic(String),
}

/// What resolves an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ErrorClass {
    /// A retry is likely to succeed.
    RetrySoon,
    /// A user has to edit the spec, or an object that it refers to.
    WaitForEdit,
    /// The operator itself has to be fixed.
    Bug,
}

impl ErrorClass {
    /// Returns the name for metrics and logs.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::RetrySoon => "retry_soon",
            Self::WaitForEdit => "wait_for_edit",
            Self::Bug => "bug",
        }
    }
}

impl Error {
    pub(crate) fn from_kube(what: impl Into<String>, error: kube::Error) -> Self {
        let what = what.into();
        match error {
            kube::Error::Api(status) => Self::Api {
                what,
                code: status.code,
                message: status.message,
            },
            error => Self::Request {
                what,
                source: error.into(),
            },
        }
    }

    pub(crate) fn from_node(pod: String, call: &'static str, status: &tonic::Status) -> Self {
        Self::Node {
            pod,
            call,
            code: status.code(),
            message: status.message().to_owned(),
        }
    }

    /// Returns the HTTP status with which the API server answered.
    pub(crate) fn code(&self) -> Option<u16> {
        if let Self::Api { code, .. } = self {
            Some(*code)
        } else {
            None
        }
    }

    /// The object changed after it was observed. That is normal: the next plan sees the change.
    pub(crate) fn is_conflict(&self) -> bool {
        self.code() == Some(409)
    }

    /// Returns whether an object could be created once its predecessor is gone.
    pub(crate) fn is_occupied(&self) -> bool {
        self.is_conflict()
            || matches!(self, Self::Api { message, .. } if message.contains("exceeded quota"))
    }

    pub(crate) fn class(&self) -> ErrorClass {
        match self {
            // The object is invalid, or permissions, a quota or a policy forbid it.
            Self::Api {
                code: 400 | 403 | 422,
                ..
            } => ErrorClass::WaitForEdit,
            Self::Panic(_) => ErrorClass::Bug,
            Self::Api { .. }
            | Self::Request { .. }
            | Self::Node { .. }
            | Self::NotWatching(_)
            | Self::LeaseExpired
            | Self::Certificate(_)
            | Self::Random(_) => ErrorClass::RetrySoon,
        }
    }
}

/// Formats an error and all its causes in one line.
pub(crate) fn format_error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let next = error.to_string();
        // Some errors repeat their cause in their own text.
        if !text.contains(&next) {
            text.push_str(": ");
            text.push_str(&next);
        }
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api_error(code: u16) -> Error {
        let status = kube::core::Status::failure("no", "Because").with_code(code);
        Error::from_kube("read", kube::Error::Api(Box::new(status)))
    }

    #[test]
    fn rejected_objects_wait_for_an_edit_and_conflicts_do_not() {
        for (code, class) in [
            (409, ErrorClass::RetrySoon),
            (500, ErrorClass::RetrySoon),
            (403, ErrorClass::WaitForEdit),
            (422, ErrorClass::WaitForEdit),
        ] {
            assert_eq!(api_error(code).class(), class, "{code}");
        }
    }

    #[test]
    fn a_chain_names_every_cause_once() {
        let error = Error::from_kube("read", kube::Error::Service("no route".into()));
        assert_eq!(format_error_chain(&error).matches("no route").count(), 1);
    }
}

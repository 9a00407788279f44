//! Logs in with a password, and recognises the refusals of a cluster with authentication.
//!
//! No message names the user: after a mistake, the name may contain the password.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use raftery_proto::Failure;
use raftery_proto::etcdserverpb::AuthenticateRequest;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

const ROOT_ADVICE: &str = ". This needs a user with the role root: name one with --user, or present its \
                           certificate with --cert and --key";

/// A name with its password.
///
/// A Secret that was made from a file often ends with a line break, which the operator drops when it sets the
/// password. But a password may also really end so. Therefore both forms are tried.
#[derive(Clone)]
pub struct User {
    given: AuthenticateRequest,
    /// The form that has worked comes first, so that later logins cause no failures in the members' logs.
    prefers_trimmed: Arc<AtomicBool>,
}

/// Adds the token of a login to each call, once there is one.
#[derive(Clone, Default)]
pub struct Token(Option<AsciiMetadataValue>);

impl User {
    /// Keeps both for later logins.
    #[must_use]
    pub fn new(name: String, password: String) -> Self {
        Self {
            given: AuthenticateRequest { name, password },
            prefers_trimmed: Arc::default(),
        }
    }

    /// Returns the name as it was given.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.given.name
    }

    /// A wrong name or password results in the code Unauthenticated.
    pub(crate) async fn log_in(&self, channel: Channel) -> Result<Token, Status> {
        let is_trimmed = self.prefers_trimmed.load(Ordering::Relaxed);
        let (first, second) = (self.request(is_trimmed), self.request(!is_trimmed));
        let has_two_forms = first != second;
        match Token::request(channel.clone(), first).await {
            Err(status) if has_two_forms && status.code() == Code::Unauthenticated => {
                let token = Token::request(channel, second).await?;
                self.prefers_trimmed.store(!is_trimmed, Ordering::Relaxed);
                Ok(token)
            }
            answer => answer,
        }
    }

    fn request(&self, is_trimmed: bool) -> AuthenticateRequest {
        let trim = |text: &str| {
            text.trim_start_matches('\u{feff}')
                .trim_end_matches(['\r', '\n'])
                .to_owned()
        };
        match is_trimmed {
            true => AuthenticateRequest {
                name: trim(&self.given.name),
                password: trim(&self.given.password),
            },
            false => self.given.clone(),
        }
    }
}

impl Token {
    async fn request(channel: Channel, login: AuthenticateRequest) -> Result<Self, Status> {
        let answer = AuthClient::new(channel).authenticate(login).await;
        let answer = answer.map_err(|status| match status.code() {
            Code::InvalidArgument | Code::FailedPrecondition | Code::Unknown
                if status.source().is_none() =>
            {
                let refusal = Status::unauthenticated(format!(
                    "cannot log in: {}. Check --user and --password, and $ETCDCTL_USER and \
                     $ETCDCTL_PASSWORD",
                    status.message()
                ));
                match Failure::of(&status) {
                    Failure::AuthDisabled => Failure::AuthDisabled.mark(refusal),
                    _ => refusal,
                }
            }
            _ => status,
        })?;
        let token = AsciiMetadataValue::try_from(answer.into_inner().token);
        let mut token = token.map_err(|_| Status::unauthenticated("its token is no text"))?;
        token.set_sensitive(true);
        Ok(Self(Some(token)))
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.is_some()
    }
}

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

/// Returns true if the server has refused a call because of who made it.
pub fn is_denial(status: &Status) -> bool {
    Failure::of(status).is_denial()
}

/// Describes a denial of a call that does not need the role root. `permission` continues "a user who may".
pub fn describe_denial(status: &Status, permission: &str) -> String {
    let cause = status.message().trim_end_matches(ROOT_ADVICE);
    format!("{cause}. Use --user, or --cert and --key, for a user who may {permission}")
}

/// Adds advice to a denial.
pub(crate) fn with_advice(status: Status) -> Status {
    match is_denial(&status) {
        true => Status::permission_denied(format!("{}{ROOT_ADVICE}", status.message())),
        false => status,
    }
}

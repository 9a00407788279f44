//! Logs in with a password, and recognises the refusals of a cluster with authentication.
//!
//! No message names the user: after a mistake, the name may contain the password.

use std::error::Error;
use std::io::{self, IsTerminal};

use anyhow::{Context, Result, ensure};
use raftery_proto::etcdserverpb::AuthenticateRequest;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::args::LoginArgs;

/// The refusals whose codes don't show that a login is needed. etcd sends some with the code Unknown.
const DENIALS: [&str; 7] = [
    "user name is empty",
    "user name not found",
    "user not found",
    "permission denied",
    "invalid auth token",
    "revision of auth store is old",
    "revision in header is old",
];

/// A name with its password.
pub(crate) struct User(AuthenticateRequest);

/// Adds the token of a login to each call, once there is one.
#[derive(Clone, Default)]
pub(crate) struct Token(Option<AsciiMetadataValue>);

impl User {
    /// Returns `None` if no user is named. May ask on the terminal, so call it before progress is shown.
    pub(crate) fn from_args(args: &LoginArgs) -> Result<Option<Self>> {
        let [user, password] = [&args.user, &args.password]
            .map(|text| text.as_deref().filter(|text| !text.is_empty()));
        let Some(user) = user else {
            return Ok(None);
        };
        let (name, password) = match password.map(|it| (user, it)).or(user.split_once(':')) {
            Some((name, password)) => (name.to_owned(), password.to_owned()),
            None => (user.to_owned(), ask_for_password()?),
        };
        Ok(Some(Self(AuthenticateRequest { name, password })))
    }

    /// A wrong name or password results in the code Unauthenticated.
    pub(crate) async fn log_in(&self, channel: Channel) -> Result<Token, Status> {
        let answer = AuthClient::new(channel).authenticate(self.0.clone()).await;
        let answer = answer.map_err(|status| match status.code() {
            Code::InvalidArgument | Code::FailedPrecondition | Code::Unknown
                if status.source().is_none() =>
            {
                Status::unauthenticated(format!(
                    "cannot log in: {}. Check --user and --password, and $ETCDCTL_USER and \
                     $ETCDCTL_PASSWORD",
                    status.message()
                ))
            }
            _ => status,
        })?;
        let token = AsciiMetadataValue::try_from(answer.into_inner().token);
        let mut token = token.map_err(|_| Status::unauthenticated("its token is no text"))?;
        token.set_sensitive(true);
        Ok(Token(Some(token)))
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

fn ask_for_password() -> Result<String> {
    ensure!(
        io::stdin().is_terminal(),
        "--user or $ETCDCTL_USER has no password, and there is no terminal to ask for it; set \
         $ETCDCTL_PASSWORD"
    );
    rpassword::prompt_password("Password: ")
        .context("cannot ask for the password; set $ETCDCTL_PASSWORD")
}

/// Returns true if the server has refused a call because of who made it.
pub(crate) fn is_denial(status: &Status) -> bool {
    let has_code = matches!(
        status.code(),
        Code::PermissionDenied | Code::Unauthenticated
    );
    let has_text = DENIALS.iter().any(|text| status.message().ends_with(text));
    status.source().is_none() && (has_code || has_text)
}

/// Adds advice to a denial.
pub(crate) fn with_advice(status: Status) -> Status {
    match is_denial(&status) {
        true => Status::permission_denied(format!(
            "{}. This needs a user with the role root: name one with --user, or present its \
             certificate with --cert and --key",
            status.message()
        )),
        false => status,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_and_password_are_split_as_by_etcdctl() {
        for (user, password, expected) in [
            ("", "left over", None),
            ("root:a:b", "", Some(("root", "a:b"))),
            ("root:", "", Some(("root", ""))),
            ("system:a", "b", Some(("system:a", "b"))),
        ] {
            let args = LoginArgs {
                user: Some(user.to_owned()),
                password: Some(password.to_owned()),
            };
            let found = User::from_args(&args).unwrap();
            let found = found.as_ref().map(|it| (&*it.0.name, &*it.0.password));
            assert_eq!(found, expected);
        }
    }
}

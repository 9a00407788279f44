//! Sets the users that the operator declares.

use raftery_login::{LoginError, Passwords};
use raftery_proto::admin as pb;
use raftery_replica::handle::Handle;
use raftery_replica::identity::random_token_key;
use raftery_state::auth::{Declaration, DeclaredUser};
use tonic::Status;

/// Hashes the passwords of a request. A user keeps its hash, and so its tokens, if the password is the same.
///
/// Many new passwords take longer than the caller may wait. Its next call continues where this one ended.
pub(super) async fn declaration(
    handle: &Handle,
    passwords: &Passwords,
    request: pb::DeclareUsersRequest,
) -> Result<Declaration, Status> {
    // A new leader may not yet have applied the last declaration.
    handle.linearizable_barrier().await?;
    let auth = handle.auth();
    let mut users = Vec::from_iter(request.kept.iter().filter_map(|it| auth.declared_user(it)));
    for user in request.users {
        let name = user.name;
        let present = auth.user(&name).and_then(|user| user.password.as_ref());
        let password = match user.password {
            Some(password) => Some(passwords.hash(&name, &password, present).await),
            None => None,
        };
        users.push(DeclaredUser {
            password: password
                .transpose()
                .map_err(|error| hash_error_status(&name, error))?,
            name,
            read: user.read,
            write: user.write,
            is_root: user.root,
        });
    }
    Ok(Declaration {
        users,
        enable: request.enable.then(random_token_key).transpose()?,
        digest: request.digest,
    })
}

fn hash_error_status(name: &str, error: LoginError) -> Status {
    match error {
        LoginError::PasswordTooLong => Status::invalid_argument(format!(
            "the password of user {name:?} is longer than 72 bytes; choose a shorter one"
        )),
        error => error.into(),
    }
}

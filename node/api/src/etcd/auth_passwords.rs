//! Turns the passwords in requests into hashes, with the rules of etcd. No entry contains a password.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raftery_login::{LoginError, Logins};
use raftery_proto::etcdserverpb as pb;
use raftery_replica::client::Client;
use raftery_state::auth::{AuthChange, AuthError, Need, PasswordHash};

/// As in etcd, `hashedPassword` is ignored, and the empty password is a password.
pub(super) async fn add_user(
    logins: &Logins,
    request: pb::AuthUserAddRequest,
) -> Result<AuthChange, LoginError> {
    let name = request.name;
    let password = match request.options.is_some_and(|options| options.no_password) {
        true => None,
        false => Some(logins.hash(&name, request.password.as_ref()).await?),
    };
    Ok(AuthChange::AddUser { name, password })
}

/// As in etcd, `hashedPassword` counts if the password is empty. If both are, no password matches any more.
pub(super) async fn change_password(
    logins: &Logins,
    client: &Client,
    request: pb::AuthUserChangePasswordRequest,
) -> Result<AuthChange, LoginError> {
    let name = request.name;
    let password = match request.password.is_empty() {
        true => decode_hash(client, &name, &request.hashed_password).await?,
        false => logins.hash(&name, request.password.as_ref()).await?,
    };
    Ok(AuthChange::ChangePassword { name, password })
}

async fn decode_hash(
    client: &Client,
    name: &str,
    encoded: &str,
) -> Result<PasswordHash, LoginError> {
    // Go skips line ends, which `base64` writes after 76 characters.
    if let Ok(hash) = STANDARD.decode(encoded.replace(['\r', '\n'], "")) {
        return Ok(PasswordHash(hash));
    }
    // etcd decodes the hash only for an existing user with a password.
    let (_, auth) = client.read_auth(Need::Root).await?;
    match auth.user(name).ok_or(AuthError::UserNotFound)?.password {
        Some(_) => Err(LoginError::NoPassword),
        None => Ok(PasswordHash(Vec::new())),
    }
}

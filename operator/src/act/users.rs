//! Declares the users through the leader's admin service.

use std::time::Duration;

use raftery_plan::teams::{Verdict, Verdicts};
use raftery_proto::admin::{DeclareUsersRequest, DeclaredUser};
use tonic::Request;

use crate::api::{DesiredCluster, UserSpec};
use crate::error::Error;
use crate::observe::{CHANGE_TIMEOUT, Passwords, Snapshot};
use crate::resources::client_profile;

/// Additional time for each password, which the leader must hash.
const PASSWORD_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the declaration for a spec. The certificate of `<name>-client` always has all rights, so
/// its holders keep working. Without `spec.auth` it is the only user, and the digest is empty.
pub(crate) fn declaration(
    desired: &DesiredCluster,
    passwords: &Passwords,
    teams: &Verdicts,
) -> DeclareUsersRequest {
    let (granted, kept) = team_users(teams);
    let bytes = |text: &String| text.clone().into_bytes().into();
    let user = |user: &UserSpec| DeclaredUser {
        name: user.name.clone(),
        password: passwords.usable.get(&user.name).map(bytes),
        read: user.read.iter().map(bytes).collect(),
        write: user.write.iter().map(bytes).collect(),
        root: false,
    };
    let root = DeclaredUser {
        name: client_profile(desired).common_name,
        root: true,
        ..DeclaredUser::default()
    };
    let auth = desired.spec.auth.as_ref();
    DeclareUsersRequest {
        users: desired
            .users()
            .iter()
            .chain(&granted)
            .map(user)
            .chain([root])
            .collect(),
        kept,
        enable: auth.is_some(),
        digest: auth
            .map(|_| passwords.digest.to_string())
            .unwrap_or_default(),
    }
}

/// Returns the RaftUsers to declare, and the names of those that stay as they are.
pub(crate) fn team_users(verdicts: &Verdicts) -> (Vec<UserSpec>, Vec<String>) {
    let (mut granted, mut kept) = (Vec::new(), Vec::new());
    for (name, (_, verdict)) in verdicts {
        match verdict {
            Verdict::Granted { read, write, .. } => granted.push(UserSpec {
                name: name.clone(),
                read: read.clone(),
                write: write.clone(),
                password_secret_ref: None,
                secret: None,
            }),
            Verdict::Kept => kept.push(name.clone()),
            Verdict::Refused { .. } => {}
        }
    }
    (granted, kept)
}

/// Sends a declaration to the leader, which has this ordinal.
pub(crate) async fn declare_users(
    desired: &DesiredCluster,
    snapshot: &Snapshot,
    leader: u32,
    declaration: DeclareUsersRequest,
) -> Result<(), Error> {
    let passwords = declaration.users.iter().flat_map(|user| &user.password);
    let limit = CHANGE_TIMEOUT + passwords.map(|_| PASSWORD_TIMEOUT).sum::<Duration>();
    let mut request = Request::new(declaration);
    request.set_timeout(limit);
    let (client, pod) = (
        &snapshot.credentials.node_client,
        &snapshot.children.pods[&leader],
    );
    let call = client.call(pod, limit, |mut node| async move {
        node.declare_users(request).await.map(drop)
    });
    call.await
        .map_err(|status| Error::from_node(desired.goal.pod_name(leader), "DeclareUsers", &status))
}

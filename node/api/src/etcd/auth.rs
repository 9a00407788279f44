//! etcd's Auth service.

use std::sync::Arc;

use bytes::Bytes;
use raftery_login::Logins;
use raftery_proto::authpb::{self, permission};
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::auth_server::Auth;
use raftery_replica::client::Client;
use raftery_replica::error::RequestError;
use raftery_replica::grpc_status::for_resuming;
use raftery_replica::handle::Header;
use raftery_replica::identity::random_token_key;
use raftery_state::auth::{Access, AuthChange, AuthError, Need, Permission, ROOT};
use tonic::{Request, Response, Status};

use super::{auth_passwords, client_of, convert, open};

pub(super) struct AuthService(pub(super) Arc<Logins>);

type Answer<T> = Result<Response<T>, Status>;

fn refusal(error: AuthError) -> Status {
    RequestError::from(error).into()
}

fn current_header(header: &Header) -> Option<pb::ResponseHeader> {
    Some(convert::header(header, header.revision))
}

async fn change(client: &Client, change: AuthChange) -> Result<Option<pb::ResponseHeader>, Status> {
    Ok(current_header(&client.change_auth(change).await?))
}

fn permission(given: Option<authpb::Permission>) -> Result<Permission, AuthError> {
    let given = given.ok_or(AuthError::PermissionNotGiven)?;
    let access = match permission::Type::try_from(given.perm_type) {
        Ok(permission::Type::Read) => Access::Read,
        Ok(permission::Type::Write) => Access::Write,
        Ok(permission::Type::Readwrite) => Access::ReadWrite,
        Err(_) => return Err(AuthError::InvalidChange),
    };
    Ok(Permission {
        access,
        key: given.key,
        range_end: given.range_end,
    })
}

fn proto_permission(permission: &Permission) -> authpb::Permission {
    let kind = match permission.access {
        Access::Read => permission::Type::Read,
        Access::Write => permission::Type::Write,
        Access::ReadWrite => permission::Type::Readwrite,
    };
    authpb::Permission {
        perm_type: kind.into(),
        key: permission.key.clone(),
        range_end: permission.range_end.clone(),
    }
}

#[tonic::async_trait]
impl Auth for AuthService {
    #[inline]
    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Answer<pb::AuthenticateResponse> {
        let (client, request) = open(request)?;
        let token = self
            .0
            .log_in(&request.name, request.password.as_ref())
            .await
            .map_err(|error| for_resuming(error.into()))?;
        let header = current_header(&client.handle().header());
        Ok(Response::new(pb::AuthenticateResponse { header, token }))
    }

    #[inline]
    async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> Answer<pb::AuthUserAddResponse> {
        let (client, request) = open(request)?;
        let added = auth_passwords::add_user(&self.0, request).await?;
        let header = change(&client, added).await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    #[inline]
    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Answer<pb::AuthUserChangePasswordResponse> {
        let (client, request) = open(request)?;
        let changed = auth_passwords::change_password(&self.0, &client, request).await?;
        let header = change(&client, changed).await?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    #[inline]
    async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> Answer<pb::AuthEnableResponse> {
        let (client, _) = open(request)?;
        let header = change(&client, AuthChange::Enable(random_token_key()?)).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    #[inline]
    async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> Answer<pb::AuthDisableResponse> {
        let (client, _) = open(request)?;
        let header = change(&client, AuthChange::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    #[inline]
    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Answer<pb::AuthUserDeleteResponse> {
        let (client, pb::AuthUserDeleteRequest { name }) = open(request)?;
        let header = change(&client, AuthChange::DeleteUser { name }).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    #[inline]
    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Answer<pb::AuthUserGrantRoleResponse> {
        let (client, pb::AuthUserGrantRoleRequest { user: name, role }) = open(request)?;
        let header = change(&client, AuthChange::GrantRole { name, role }).await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    #[inline]
    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Answer<pb::AuthUserRevokeRoleResponse> {
        let (client, pb::AuthUserRevokeRoleRequest { name, role }) = open(request)?;
        let header = change(&client, AuthChange::RevokeRole { name, role }).await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    #[inline]
    async fn role_add(
        &self,
        request: Request<pb::AuthRoleAddRequest>,
    ) -> Answer<pb::AuthRoleAddResponse> {
        let (client, pb::AuthRoleAddRequest { name: role }) = open(request)?;
        let header = change(&client, AuthChange::AddRole { role }).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    #[inline]
    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Answer<pb::AuthRoleDeleteResponse> {
        let (client, pb::AuthRoleDeleteRequest { role }) = open(request)?;
        let header = change(&client, AuthChange::DeleteRole { role }).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    #[inline]
    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Answer<pb::AuthRoleGrantPermissionResponse> {
        let (client, pb::AuthRoleGrantPermissionRequest { name: role, perm }) = open(request)?;
        let permission = permission(perm).map_err(refusal)?;
        let header = change(&client, AuthChange::GrantPermission { role, permission }).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse {
            header,
        }))
    }

    #[inline]
    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Answer<pb::AuthRoleRevokePermissionResponse> {
        let (
            client,
            pb::AuthRoleRevokePermissionRequest {
                role,
                key,
                range_end,
            },
        ) = open(request)?;
        let header = change(
            &client,
            AuthChange::RevokePermission {
                role,
                key,
                range_end,
            },
        )
        .await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse {
            header,
        }))
    }

    #[inline]
    async fn auth_status(
        &self,
        request: Request<pb::AuthStatusRequest>,
    ) -> Answer<pb::AuthStatusResponse> {
        let (header, auth) = client_of(&request)?.read_auth(Need::Anyone).await?;
        Ok(Response::new(pb::AuthStatusResponse {
            header: current_header(&header),
            enabled: auth.is_enabled(),
            auth_revision: auth.revision(),
        }))
    }

    #[inline]
    async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> Answer<pb::AuthUserGetResponse> {
        let (client, request) = open(request)?;
        let (header, auth) = client.read_auth(Need::ReadUser(&request.name)).await?;
        let user = auth.user(&request.name).ok_or(AuthError::UserNotFound);
        Ok(Response::new(pb::AuthUserGetResponse {
            header: current_header(&header),
            roles: user.map_err(refusal)?.roles.iter().cloned().collect(),
        }))
    }

    #[inline]
    async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> Answer<pb::AuthUserListResponse> {
        let (header, auth) = client_of(&request)?.read_auth(Need::Root).await?;
        Ok(Response::new(pb::AuthUserListResponse {
            header: current_header(&header),
            users: auth.user_names().map(str::to_owned).collect(),
        }))
    }

    #[inline]
    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> Answer<pb::AuthRoleGetResponse> {
        let (client, request) = open(request)?;
        let (header, auth) = client.read_auth(Need::ReadRole(&request.role)).await?;
        let role = auth.role(&request.role).ok_or(AuthError::RoleNotFound);
        let granted = role.map_err(refusal)?.permissions();
        let everything = Permission {
            access: Access::ReadWrite,
            key: Bytes::new(),
            range_end: Bytes::from_static(&[0]),
        };
        let granted = if request.role == ROOT {
            &[everything]
        } else {
            granted
        };
        Ok(Response::new(pb::AuthRoleGetResponse {
            header: current_header(&header),
            perm: granted.iter().map(proto_permission).collect(),
        }))
    }

    #[inline]
    async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> Answer<pb::AuthRoleListResponse> {
        let (header, auth) = client_of(&request)?.read_auth(Need::Root).await?;
        Ok(Response::new(pb::AuthRoleListResponse {
            header: current_header(&header),
            roles: auth.role_names().map(str::to_owned).collect(),
        }))
    }
}

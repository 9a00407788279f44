//! etcd's Auth service.

use std::sync::Arc;

use bytes::Bytes;
use raftery_login::Logins;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::auth_server::Auth;
use raftery_replica::client::Client;
use raftery_replica::error::RequestError;
use raftery_replica::grpc_status::for_resuming;
use raftery_replica::identity::random_token_key;
use raftery_replica::user_table;
use raftery_state::auth::{Access, AuthChange, AuthError, Need, Permission, ROOT};
use tonic::{Request, Response, Status};

use super::{auth_passwords, client_of, open};

pub(super) struct AuthService(pub(super) Arc<Logins>);

type Answer<T> = Result<Response<T>, Status>;

fn refusal(error: AuthError) -> Status {
    RequestError::from(error).into()
}

async fn change(client: &Client, change: AuthChange) -> Result<Option<pb::ResponseHeader>, Status> {
    Ok(Some(client.change_auth(change).await?))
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
        let header = Some(client.handle().header());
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
        let given = perm.ok_or_else(|| refusal(AuthError::PermissionNotGiven))?;
        let known = user_table::permission(given);
        let permission = known.ok_or_else(|| refusal(AuthError::InvalidChange))?;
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
            header: Some(header),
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
            header: Some(header),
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
            header: Some(header),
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
            header: Some(header),
            perm: granted.iter().map(user_table::permission_to_etcd).collect(),
        }))
    }

    #[inline]
    async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> Answer<pb::AuthRoleListResponse> {
        let (header, auth) = client_of(&request)?.read_auth(Need::Root).await?;
        Ok(Response::new(pb::AuthRoleListResponse {
            header: Some(header),
            roles: auth.role_names().map(str::to_owned).collect(),
        }))
    }
}

//! etcd's Auth service. There are no users and roles, so it answers as an etcd that has none and whose
//! authentication is off. Clients that have a password then go on without a token.

use raftery_proto::etcdserverpb::auth_server::Auth;
use raftery_proto::etcdserverpb::{AuthRequest, AuthResponse, AuthStatusResponse, ResponseHeader};
use raftery_replica::handle::Handle;
use tonic::{Request, Response, Status};

use crate::convert;

/// etcd's count of changes to users and roles begins here.
const FIRST_AUTH_REVISION: u64 = 1;

pub(super) struct AuthService(pub(super) Handle);

type Call = Request<AuthRequest>;
type Answer<T = AuthResponse> = Result<Response<T>, Status>;

impl AuthService {
    fn header(&self) -> Result<Option<ResponseHeader>, Status> {
        self.0.check_can_serve()?;
        let header = self.0.header();
        Ok(Some(convert::header(&header, header.revision)))
    }

    fn only_header(&self) -> Answer {
        let header = self.header()?;
        Ok(Response::new(AuthResponse { header }))
    }
}

/// Nobody may believe that a password protects the data.
fn unsupported() -> Answer {
    Err(Status::unimplemented(
        "this version has no users and roles; protect the data with client certificates",
    ))
}

fn no_user() -> Answer {
    Err(Status::failed_precondition(
        "etcdserver: user name not found",
    ))
}

fn no_role() -> Answer {
    Err(Status::failed_precondition(
        "etcdserver: role name not found",
    ))
}

#[tonic::async_trait]
impl Auth for AuthService {
    /// Clients recognise this text.
    async fn authenticate(&self, _: Call) -> Answer {
        Err(Status::failed_precondition(
            "etcdserver: authentication is not enabled",
        ))
    }

    async fn auth_status(&self, _: Call) -> Answer<AuthStatusResponse> {
        Ok(Response::new(AuthStatusResponse {
            header: self.header()?,
            enabled: false,
            auth_revision: FIRST_AUTH_REVISION,
        }))
    }

    async fn auth_disable(&self, _: Call) -> Answer {
        self.only_header()
    }

    async fn user_list(&self, _: Call) -> Answer {
        self.only_header()
    }

    async fn role_list(&self, _: Call) -> Answer {
        self.only_header()
    }

    async fn auth_enable(&self, _: Call) -> Answer {
        unsupported()
    }

    async fn user_add(&self, _: Call) -> Answer {
        unsupported()
    }

    async fn role_add(&self, _: Call) -> Answer {
        unsupported()
    }

    async fn user_get(&self, _: Call) -> Answer {
        no_user()
    }

    async fn user_delete(&self, _: Call) -> Answer {
        no_user()
    }

    async fn user_change_password(&self, _: Call) -> Answer {
        no_user()
    }

    async fn user_grant_role(&self, _: Call) -> Answer {
        no_user()
    }

    async fn user_revoke_role(&self, _: Call) -> Answer {
        no_user()
    }

    async fn role_get(&self, _: Call) -> Answer {
        no_role()
    }

    async fn role_delete(&self, _: Call) -> Answer {
        no_role()
    }

    async fn role_grant_permission(&self, _: Call) -> Answer {
        no_role()
    }

    async fn role_revoke_permission(&self, _: Call) -> Answer {
        no_role()
    }
}
